//! Lists all commands in their groups: in the program's help, and in Markdown.

use clap::{Arg, Command};

use super::groups::COMMANDS;
use super::heading;

/// Replaces clap's single list of commands. `-h` has the names of each group, and `--help` a line for each command.
pub(super) fn with_groups(program: Command) -> Command {
    let style = program.get_styles().get_literal();
    let (mut short, mut long) = (Vec::new(), Vec::new());
    for (title, names) in COMMANDS {
        let mut group = heading(&program, title);
        short.push(format!("{group}\n  {style}{}{style:#}", names.join("  ")));
        for command in names.iter().filter_map(|name| program.find_subcommand(name)) {
            group += &format!("\n  {style}{:13}{style:#}{}", command.get_name(), summary(command));
        }
        long.push(group);
    }
    short.extend(program.get_after_help().map(ToString::to_string));
    long.extend(program.get_after_long_help().map(ToString::to_string));
    program
        .before_help(short.join("\n\n"))
        .before_long_help(long.join("\n\n"))
        .help_template("{about}\n\n{usage-heading} {usage}\n\n{before-help}")
}

/// A table for each group of commands, with a row for each command that a user can run.
pub fn command_reference(program: &Command) -> String {
    let mut page = String::new();
    for (title, names) in COMMANDS {
        page += &format!("\n## {title}\n\n| command | purpose |\n|---|---|\n");
        let commands = names.iter().filter_map(|name| program.find_subcommand(name));
        page.extend(commands.map(|command| rows(command, "")));
    }
    page
}

fn rows(command: &Command, parents: &str) -> String {
    let path = format!("{parents}{}", command.get_name());
    if command.has_subcommands() {
        let visible = command.get_subcommands().filter(|sub| !sub.is_hide_set());
        return visible.map(|sub| rows(sub, &format!("{path} "))).collect();
    }
    let operands: String = command.get_positionals().map(operand).collect();
    format!("| `{path}{operands}` | {} |\n", summary(command))
}

fn operand(arg: &Arg) -> String {
    let name = arg.get_value_names().and_then(<[_]>::first).map_or("VALUE", |name| name.as_str());
    if arg.is_required_set() { format!(" {name}") } else { format!(" [{name}]") }
}

fn summary(command: &Command) -> String {
    command.get_about().map(ToString::to_string).unwrap_or_default()
}
