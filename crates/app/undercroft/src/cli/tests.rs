//! Rules for the whole command tree: its help, its spellings, and the names that releases have promised.

use std::path::Path;

use clap::error::ErrorKind;
use clap::{Arg, Command};

const RELEASED: &str = include_str!("released.txt");
const SCREEN_COLUMNS: usize = 100;
const SCREEN_LINES: usize = 42;

fn program() -> Command {
    let program = crate::invocation::catalog().program().clone();
    let mut program = program.term_width(SCREEN_COLUMNS).disable_help_subcommand(true);
    program.build();
    program
}

/// The program and every subcommand, each with the words that call it.
fn all_commands() -> Vec<(String, Command)> {
    let (mut found, mut open) = (Vec::new(), vec![("undercroft".to_owned(), program())]);
    while let Some((path, command)) = open.pop() {
        open.extend(
            command
                .get_subcommands()
                .map(|sub| (format!("{path} {}", sub.get_name()), sub.clone())),
        );
        found.push((path, command));
    }
    found
}

fn find_flag<'a>(command: &'a Command, long: &str) -> Option<&'a Arg> {
    command.get_arguments().find(|arg| {
        arg.get_long() == Some(long) || arg.get_all_aliases().unwrap_or_default().contains(&long)
    })
}

#[test]
fn every_command_and_flag_has_a_short_summary() {
    program().debug_assert();
    for (path, command) in all_commands() {
        let summary = command.get_about().map(ToString::to_string).unwrap_or_default();
        assert!((1..=64).contains(&summary.len()), "{path}: {summary:?}");
        for arg in command.get_arguments() {
            let summary = arg.get_help().map(ToString::to_string).unwrap_or_default();
            assert!((1..=100).contains(&summary.len()), "{path} {arg}: {summary:?}");
        }
    }
}

#[test]
fn short_help_fits_a_screen_and_long_help_has_everything() {
    for (path, mut command) in all_commands() {
        let short = command.render_help().to_string();
        assert!(short.lines().count() <= SCREEN_LINES, "{path}:\n{short}");
        let long = command.render_long_help().to_string();
        for arg in command.get_arguments().filter(|arg| !arg.is_hide_set()) {
            let flag = arg.get_long().map(|name| format!("--{name}"));
            let variable = arg.get_env().map(|name| name.to_string_lossy().into_owned());
            assert!(flag.iter().chain(&variable).all(|name| long.contains(name)), "{path} {arg}");
        }
    }
}

#[test]
fn every_command_and_setting_is_in_a_group() {
    let advice = "add it to commands/src/help/groups.rs";
    for (path, mut command) in all_commands() {
        let help = command.render_long_help().to_string();
        for sub in command.get_subcommands().filter(|sub| !sub.is_hide_set()) {
            assert!(help.contains(&format!("\n  {} ", sub.get_name())), "{path} {sub}: {advice}");
        }
        for arg in command.get_arguments().filter(|arg| arg.get_env().is_some()) {
            assert!(arg.get_help_heading().is_some(), "{path} {arg}: {advice}");
        }
    }
}

#[test]
fn examples_parse_and_commands_with_several_inputs_have_one() {
    let mut program = program();
    let mut shown = String::new();
    for (path, mut command) in all_commands() {
        let help = command.render_long_help().to_string();
        let examples: Vec<_> =
            help.lines().filter(|line| line.starts_with("  undercroft ")).collect();
        let is_input = |arg: &&Arg| arg.is_positional() || arg.is_required_set();
        let needs_one = command.get_arguments().filter(is_input).count() > 1;
        assert!(!needs_one || !examples.is_empty(), "add {path} to commands/src/help/examples.txt");
        for example in examples {
            shown += &format!("{example}\n");
            let words = example.split_whitespace().take_while(|word| !matches!(*word, ">" | "|"));
            let mut words: Vec<_> = words.map(|word| word.trim_matches('\'')).collect();
            if words[1] == "bench" {
                // Users have these in their environment.
                words.extend(["--access-key-id=id", "--secret-access-key=secret"]);
            }
            if let Err(error) = program.try_get_matches_from_mut(words) {
                panic!("{example}\n{error}");
            }
        }
    }
    for line in include_str!("../../../commands/src/help/examples.txt").lines() {
        let example = line.split(" # ").next().unwrap();
        assert!(
            shown.contains(&format!("{example}\n")),
            "no help shows this on one line: {example}"
        );
    }
}

#[test]
fn help_cites_only_pages_that_exist() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../..");
    let help: String = all_commands()
        .iter_mut()
        .map(|(_, command)| command.render_long_help().to_string())
        .collect();
    let pages = help.split_whitespace().filter(|word| word.starts_with("docs/"));
    let mut pages: Vec<_> = pages.map(|page| page.trim_end_matches(['.', ',', ';', ')'])).collect();
    assert!(pages.contains(&"docs/operate/cluster.md"));
    pages.retain(|page| !root.join(page).is_file());
    assert!(pages.is_empty(), "missing: {pages:?}");
    assert!(
        include_str!("../../../../../docs/operate/cluster.md").contains("--config cluster.toml")
    );
}

#[test]
fn remove_and_delete_and_force_and_forced_work_everywhere() {
    let pairs =
        [("remove", "delete"), ("delete", "remove"), ("force", "forced"), ("forced", "force")];
    for (path, command) in all_commands() {
        for (word, other) in pairs {
            for sub in command.get_subcommands() {
                let name = sub.get_name().replace(word, other);
                assert!(command.find_subcommand(&name).is_some(), "{path} {name}");
            }
            let id = |long: &str| find_flag(&command, long).map(Arg::get_id);
            assert_eq!(id(word), id(other), "{path}");
        }
    }
    let mut program = program();
    for noun in ["node", "drive", "user", "group", "role"] {
        for (verb, flag) in [("remove", "--force"), ("delete", "--forced")] {
            let words = ["undercroft", noun, verb, "00000000000000a1", flag];
            let matches = program.try_get_matches_from_mut(words).unwrap();
            let (_, matches) = matches.subcommand().unwrap().1.subcommand().unwrap();
            assert!(matches.get_flag("forced"), "{words:?}");
        }
    }
}

/// The lines of `released.txt`, each as its name and its words.
fn released_lines() -> impl Iterator<Item = (&'static str, &'static str)> {
    let lines = RELEASED.lines().filter(|line| !line.is_empty() && !line.starts_with('#'));
    lines.map(|line| line.split_once(':').unwrap())
}

fn expand(word: &'static str) -> Vec<&'static str> {
    if !word.starts_with('@') {
        return vec![word];
    }
    let lines = released_lines().filter(|(name, _)| *name == word);
    let words: Vec<_> =
        lines.flat_map(|(_, words)| words.split_whitespace().flat_map(expand)).collect();
    assert!(!words.is_empty(), "{word} is not defined");
    words
}

#[test]
fn released_commands_flags_and_variables_still_parse() {
    let program = program();
    for (path, words) in released_lines().filter(|(name, _)| !name.starts_with('@')) {
        let command =
            path.split(' ').try_fold(&program, |command, name| command.find_subcommand(name));
        let mut command = command.unwrap_or_else(|| panic!("{path} is gone")).clone();
        let (flags, operands): (Vec<_>, Vec<_>) =
            words.split_whitespace().flat_map(expand).partition(|word| word.starts_with('-'));
        assert!(command.get_positionals().count() >= operands.len(), "{path} {operands:?}");
        for flag in flags {
            assert_parses(&mut command, path, flag);
        }
    }
    for flag in ["-V", "--version"] {
        let answer = program.clone().try_get_matches_from(["undercroft", flag]).unwrap_err();
        assert_eq!(answer.kind(), ErrorKind::DisplayVersion);
    }
}

fn assert_parses(command: &mut Command, path: &str, word: &str) {
    let (flag, variable) =
        word.split_once('$').map_or((word, None), |(flag, name)| (flag, Some(name)));
    let has_any_value = flag.ends_with('=');
    let given = if has_any_value { format!("{flag}1") } else { flag.to_owned() };
    if let Err(error) = command.try_get_matches_from_mut([path, given.as_str()]) {
        let is_about_value =
            matches!(error.kind(), ErrorKind::ValueValidation | ErrorKind::InvalidValue);
        let is_known =
            error.kind() == ErrorKind::MissingRequiredArgument || (has_any_value && is_about_value);
        assert!(is_known, "{path} {given}: {error}");
    }
    if let Some(variable) = variable {
        let long = flag.trim_matches(['-', '=']);
        let usual = format!("UNDERCROFT_{}", long.to_uppercase().replace('-', "_"));
        let expected = if variable.is_empty() { usual.as_str() } else { variable };
        let actual = find_flag(command, long).and_then(Arg::get_env).and_then(|name| name.to_str());
        assert_eq!(actual, Some(expected), "{path} {flag}");
    }
}

#[test]
fn released_variables_of_minio_are_still_read() {
    let names = expand("@minio").into_iter().chain(["MINIO_UNKNOWN"]);
    let value = |name: &str| if name.ends_with("ADDRESS") { "127.0.0.1:0" } else { "example" };
    let mut environment = names.map(|name| (name, value(name))).collect();
    let catalog = crate::invocation::catalog();
    let (_, warnings) =
        container::as_serve(vec!["server".into()], catalog.main_command(), &mut environment)
            .unwrap();
    assert_eq!(warnings, ["these variables of MinIO have no effect: MINIO_UNKNOWN"]);
}
