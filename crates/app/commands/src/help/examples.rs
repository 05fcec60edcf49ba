//! Finds a command's examples. Each line of `examples.txt` is a command line, optionally followed by ` # ` and a title.

use clap::Command;

const EXAMPLES: &str = include_str!("examples.txt");
/// A command shows the first examples that begin with its path, including those of its subcommands.
const MAX_SHOWN: usize = 4;

pub(super) fn section(command: &Command, path: &str) -> Option<String> {
    let own = EXAMPLES.lines().filter(|line| format!("{line} ").starts_with(path));
    let lines: Vec<_> = own.take(MAX_SHOWN).map(render).collect();
    (!lines.is_empty())
        .then(|| format!("{}\n{}", super::heading(command, "Examples"), lines.join("\n")))
}

fn render(line: &str) -> String {
    match line.split_once(" # ") {
        Some((line, title)) => format!("  # {title}\n  undercroft {line}"),
        None => format!("  undercroft {line}"),
    }
}
