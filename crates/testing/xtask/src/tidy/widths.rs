//! The prose of the manual is wrapped, so that it reads well in a terminal and in a diff.

use super::workspace::Workspace;
use super::{Violation, markdown};

const COLUMNS_MAX: usize = 120;

/// Checks every page of the manual.
pub(super) fn check(workspace: &Workspace) -> Vec<Violation> {
    let mut violations = Vec::new();
    for page in workspace.files.iter().filter(|file| file.is_manual()) {
        let lines = long_lines(&page.text);
        if let Some(first) = lines.first() {
            let message =
                format!("wrap prose at {COLUMNS_MAX} columns; {} line(s) are longer", lines.len());
            violations.push(Violation::new(&page.path, *first, message));
        }
    }
    violations
}

/// Code, table rows and a single word, such as an address, cannot be wrapped.
fn long_lines(text: &str) -> Vec<usize> {
    let can_wrap = |line: &str| !line.starts_with('|') && line.contains(' ');
    markdown::prose(text)
        .filter(|(_, line)| line.chars().count() > COLUMNS_MAX && can_wrap(line.trim()))
        .map(|(number, _)| number)
        .collect()
}

#[cfg(test)]
mod tests {
    #[test]
    fn only_prose_beyond_the_limit_counts() {
        let (full, word) = ("ä ä".repeat(40), "a".repeat(121));
        let text = format!("{full}\n{full}.\n| {full}\n  {word}\n```\n{full}.\n```");
        assert_eq!(super::long_lines(&text), [2]);
    }
}
