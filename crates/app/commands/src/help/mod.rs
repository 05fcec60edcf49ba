//! Lays out the help of the whole command line: groups, examples and alternative spellings.
//!
//! The texts are the doc comments of the commands and flags. The first paragraph is a one-line summary for `-h`;
//! `--help` adds the rest. A text may end with `[default: …]` if the default is no fixed value.
//! A new command or setting needs its name in `groups.rs`, and a command with arguments a line in `examples.txt`.

mod examples;
mod groups;
mod options;
mod overview;
mod spellings;

use clap::Command;

pub(crate) use groups::STORE_HEADING;
pub use overview::command_reference;

/// Applies the layout to `program` and all its subcommands.
pub fn arrange(program: Command) -> Command {
    overview::with_groups(program.mut_subcommands(|command| arrange_command(command, "")))
}

/// `parents` has the names of the enclosing subcommands, each followed by a space.
fn arrange_command(command: Command, parents: &str) -> Command {
    let path = format!("{parents}{} ", command.get_name());
    let command = command.mut_subcommands(|command| arrange_command(command, &path));
    let command = options::arrange(spellings::with_aliases(command));
    let mut sections = Vec::from_iter(examples::section(&command, &path));
    sections.extend(command.get_after_help().map(ToString::to_string));
    if sections.is_empty() {
        return command;
    }
    let long = sections.join("\n\n");
    sections.extend(options::pointer_to_long_help(&command));
    command.after_help(sections.join("\n\n")).after_long_help(long)
}

fn heading(command: &Command, title: &str) -> String {
    let style = command.get_styles().get_header();
    format!("{style}{title}:{style:#}")
}
