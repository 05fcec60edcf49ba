//! Each `undercroft …` command that a message, a help text, a page of the console or an alert names must parse.

use std::path::{Path, PathBuf};

use clap::error::ErrorKind;
use clap::{Arg, Command};
use settings::SettingsCatalog;

const NAME: &str = "undercroft ";
/// Texts that follow the program's name and are no commands, such as the labels of derived keys.
const NO_COMMANDS: [&str; 13] = [
    "' ||",
    "admin",
    "customer key",
    "frames 1",
    "is running",
    "join secret 1",
    "mirror ' ||",
    "order key",
    "site call\\n",
    "site cluster\\n",
    "site reply\\n",
    "tenant key 1",
    "unlock file 1",
];

/// A command in a text.
#[derive(Debug, PartialEq)]
struct AdvisedCommand {
    words: Vec<String>,
    /// Quotes or tags mark its end. Otherwise prose may follow it.
    is_delimited: bool,
    /// The text tells the reader to run it, so its required arguments must be there.
    is_ordered: bool,
}

fn source_files(dir: &Path, found: &mut Vec<PathBuf>) {
    for entry in std::fs::read_dir(dir).expect("a directory") {
        let path = entry.expect("an entry").path();
        let name = path.file_name().expect("a name").to_string_lossy();
        let is_text = [".rs", ".html", ".js", "alerts.yaml"].iter().any(|end| name.ends_with(end));
        if name.contains("test") {
            continue;
        } else if path.is_dir() {
            source_files(&path, found);
        } else if is_text {
            found.push(path);
        }
    }
}

/// The text without unit tests and plain comments, with continued strings and doc comments on one line each.
fn product_text(source: &str) -> String {
    let product = source.split("#[cfg(test)]\nmod tests {").next().unwrap_or_default();
    let mut text = String::new();
    let mut is_in_doc = false;
    for line in product.lines().map(str::trim_start) {
        let doc = line.strip_prefix("///");
        if doc.is_none() && line.starts_with("//") {
            continue;
        }
        let is_continued = text.ends_with('\\') && text.pop().is_some();
        let is_same_paragraph = is_in_doc && doc.is_some();
        if !is_continued && !is_same_paragraph {
            text.push('\n');
        }
        text += doc.unwrap_or(line);
        is_in_doc = doc.is_some();
    }
    text
}

fn advised_commands(text: &str) -> Vec<AdvisedCommand> {
    let command = |(at, _): (usize, &str)| {
        let before = &text[..at];
        let rest = &text[at + NAME.len()..];
        let opening = before.chars().next_back()?;
        if !"`\"> (\n".contains(opening) || NO_COMMANDS.iter().any(|it| rest.starts_with(it)) {
            return None;
        }
        let is_delimited = "`\">".contains(opening);
        let ends = if is_delimited { "`\"<\n" } else { "`\"<\n\\),;" };
        let line = rest.split(|letter| ends.contains(letter)).next()?;
        // A template's expression is one word, although it has spaces.
        let line = line.replace("{{ ", "{{").replace(" }}", "}}");
        let lead = before.trim_end_matches("<code>").trim_end_matches('`').to_lowercase();
        Some(AdvisedCommand {
            words: line.split_whitespace().map(str::to_owned).collect(),
            is_delimited,
            is_ordered: is_delimited && lead.ends_with("run "),
        })
    };
    text.match_indices(NAME).filter_map(command).collect()
}

/// Whether the program or the reader replaces the word.
fn is_placeholder(word: &str) -> bool {
    word.contains(['{', '…']) || word.chars().all(|letter| letter.is_ascii_uppercase())
}

/// Takes any value, because most are placeholders, and requires no setting, because a file may have it.
fn with_any_values(command: Command) -> Command {
    let relax = |arg: Arg| {
        let arg = if arg.get_env().is_some() { SettingsCatalog::optional(arg) } else { arg };
        if arg.get_action().takes_values() {
            arg.value_parser(clap::value_parser!(String))
        } else {
            arg
        }
    };
    command.mut_args(relax).mut_subcommands(with_any_values)
}

/// The reason why `advised` would fail when pasted.
fn fault(program: &mut Command, advised: &AdvisedCommand) -> Option<String> {
    let mut words = advised.words.as_slice();
    let mut command = &*program;
    while command.has_subcommands()
        && let Some((word, rest)) = words.split_first().filter(|(word, _)| !word.starts_with('-'))
    {
        if is_placeholder(word) {
            return None;
        }
        let name = word.trim_end_matches(['.', ':']);
        let Some(inner) = command.find_subcommand(name) else {
            return Some(format!("{name} is no command"));
        };
        command = inner;
        words = if name == word { rest } else { &[] };
    }
    if !advised.is_delimited {
        let has = |flag: &str| command.get_arguments().any(|arg| arg.get_long() == Some(flag));
        let mut flags = words.iter().filter_map(|word| word.strip_prefix("--"));
        return flags.find(|flag| !has(flag.trim_end_matches('.'))).map(|it| format!("no --{it}"));
    }
    // A placeholder at the end may stand for further arguments.
    let is_open = words.last().is_some_and(|last| last == "…" || last.contains('{'));
    let line = advised.words.iter().map(String::as_str).filter(|word| *word != "…");
    let error = program.try_get_matches_from_mut(["undercroft"].into_iter().chain(line)).err()?;
    let is_accepted = match error.kind() {
        ErrorKind::DisplayHelp | ErrorKind::DisplayVersion => true,
        ErrorKind::MissingRequiredArgument
        | ErrorKind::MissingSubcommand
        | ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand
        | ErrorKind::InvalidValue => !advised.is_ordered,
        ErrorKind::UnknownArgument => is_open && error.to_string().contains("argument '{"),
        _ => false,
    };
    (!is_accepted).then(|| error.to_string().lines().take(2).collect())
}

#[test]
fn every_advised_command_parses() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../..");
    let mut files = Vec::new();
    source_files(&root.join("crates"), &mut files);
    source_files(&root.join("deploy"), &mut files);
    let mut program = with_any_values(super::command());
    let mut faults = Vec::new();
    let mut count = 0;
    for file in files {
        let source = std::fs::read_to_string(&file).expect("text");
        for advised in advised_commands(&product_text(&source)) {
            count += 1;
            let line = advised.words.join(" ");
            let found = fault(&mut program, &advised);
            faults.extend(found.map(|why| format!("{}: `{line}`: {why}", file.display())));
        }
    }
    assert!(count > 300, "the search found only {count} commands");
    assert!(faults.is_empty(), "correct these, or extend NO_COMMANDS:\n{}", faults.join("\n"));
}

#[test]
fn the_search_finds_wrong_advice() {
    let mut program = with_any_values(super::command());
    for (text, is_wrong) in [
        ("run `undercroft drive replace {id}`", false),
        ("see `undercroft drive replace`", false),
        ("run `undercroft drive replace`", true),
        ("see `undercroft drive swap ID`", true),
        ("see <code>undercroft status --all</code>", true),
        ("see `undercroft status now`", true),
        ("\"see `undercroft key \\\n     safe FILE`\"", true),
        ("Run undercroft drive list for the cause.", false),
        ("Run undercroft drives list for the cause.", true),
        ("it ends (undercroft node remove --hard)", true),
    ] {
        let found = advised_commands(&product_text(text));
        let [advised] = found.as_slice() else { panic!("{text}: {found:?}") };
        assert_eq!(fault(&mut program, advised).is_some(), is_wrong, "{text}");
    }
}
