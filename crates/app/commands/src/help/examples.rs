//! Finds a command's examples. Each line of `examples.txt` is a command line, optionally followed by ` # ` and a title.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use clap::Command;

const EXAMPLES: &str = include_str!("examples.txt");
/// A command shows the first examples that begin with its path, including those of its subcommands.
const MAX_SHOWN: usize = 4;

/// The examples by their first word, because each start of the program looks up every command.
static BY_FIRST_WORD: LazyLock<BTreeMap<&str, Vec<&str>>> = LazyLock::new(|| {
    let mut groups: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    for line in EXAMPLES.lines() {
        groups.entry(first_word(line)).or_default().push(line);
    }
    groups
});

fn first_word(text: &str) -> &str {
    text.split(' ').next().unwrap_or_default()
}

pub(super) fn section(command: &Command, path: &str) -> Option<String> {
    let group = BY_FIRST_WORD.get(first_word(path))?;
    let own = group.iter().copied().filter(|line| format!("{line} ").starts_with(path));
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
