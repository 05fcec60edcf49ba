//! Rules about the source that no compiler checks. Each file here is one rule; a rule is a function from
//! the workspace to violations, or to figures for the [`ratchet`], and knows nothing of the others.

mod banned;
mod circles;
mod dependencies;
mod doc_paths;
mod language;
mod layers;
mod lexer;
mod links;
mod manifests;
mod markdown;
mod module_docs;
mod ratchet;
mod sizes;
mod test_groups;
mod test_programs;
mod widths;
mod workspace;

use std::fmt;
use std::path::Path;

use anyhow::Context as _;

use workspace::{ProductionFile, Workspace};

/// One broken rule at one place.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Violation {
    /// Path from the workspace's root.
    pub(crate) path: String,
    /// From 1; 0 for the whole file.
    pub(crate) line: usize,
    /// What is wrong, and what to do.
    pub(crate) message: String,
}

impl Violation {
    fn new(path: impl Into<String>, line: usize, message: impl Into<String>) -> Self {
        Self { path: path.into(), line, message: message.into() }
    }
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.line {
            0 => write!(f, "{}: {}", self.path, self.message),
            line => write!(f, "{}:{}: {}", self.path, line, self.message),
        }
    }
}

/// The result of all rules.
pub(crate) struct TidyReport {
    /// In order of path and line.
    pub(crate) violations: Vec<Violation>,
    /// Findings that deserve a look, and fail nothing.
    pub(crate) notes: Vec<String>,
}

/// Checks the workspace at `root`.
///
/// # Errors
/// When the workspace cannot be read.
pub(crate) fn check(root: &Path) -> anyhow::Result<TidyReport> {
    let workspace = Workspace::load(root)?;
    let rules: [fn(&Workspace) -> Vec<Violation>; 10] = [
        layers::check,
        test_groups::check,
        test_programs::check,
        doc_paths::check,
        dependencies::check,
        manifests::check,
        module_docs::check,
        banned::check,
        links::check,
        widths::check,
    ];
    let mut violations: Vec<_> = rules.iter().flat_map(|rule| rule(&workspace)).collect();
    let files = workspace.production_files();
    violations.extend(ratchet::check(ratchet_text(&workspace), &figures(&files)));
    violations.sort();
    Ok(TidyReport { violations, notes: sizes::notes(&files) })
}

/// Lowers the lines of the ratchet file to today's figures.
///
/// # Errors
/// When the workspace cannot be read or the file cannot be written.
pub(crate) fn lower_ratchet(root: &Path) -> anyhow::Result<()> {
    let workspace = Workspace::load(root)?;
    let text = ratchet::lowered(ratchet_text(&workspace), &figures(&workspace.production_files()));
    std::fs::write(root.join(ratchet::FILE), text).context(ratchet::FILE)
}

fn ratchet_text(workspace: &Workspace) -> &str {
    workspace.file(ratchet::FILE).map_or("", |file| &file.text)
}

fn figures(files: &[ProductionFile<'_>]) -> Vec<ratchet::Figure> {
    [sizes::measure, circles::measure, language::measure]
        .iter()
        .flat_map(|rule| rule(files))
        .collect()
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_workspace_is_tidy() {
        let report = super::check(&crate::workspace_root()).expect("the workspace can be read");
        let lines: Vec<_> = report.violations.iter().map(ToString::to_string).collect();
        assert!(lines.is_empty(), "{}", lines.join("\n"));
    }
}
