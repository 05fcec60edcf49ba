//! Words that mean the same in every command and flag.

use clap::{Arg, Command};

/// A name, and an alias that it gets.
const ALIASES: &[(&str, &str)] = &[
    ("remove", "delete"),
    ("delete", "remove"),
    ("delete-inline", "remove-inline"),
    ("revoke", "remove"),
    ("revoke", "delete"),
    ("force", "forced"),
    ("forced", "force"),
];

/// Adds the aliases to the flags and direct subcommands of `command`, unless a subcommand has that name.
pub(super) fn with_aliases(command: Command) -> Command {
    let taken: Vec<_> = command.get_subcommands().map(|sub| sub.get_name().to_owned()).collect();
    let is_free = |alias: &&str| taken.iter().all(|name| name != alias);
    command
        .mut_args(|arg| {
            aliases(arg.get_long().unwrap_or_default()).into_iter().fold(arg, Arg::visible_alias)
        })
        .mut_subcommands(|sub| {
            aliases(sub.get_name()).into_iter().filter(is_free).fold(sub, Command::visible_alias)
        })
}

fn aliases(name: &str) -> Vec<&'static str> {
    ALIASES.iter().filter(|(own, _)| *own == name).map(|(_, alias)| *alias).collect()
}
