//! A library has `test = false` exactly when it has no unit tests.
//!
//! Cargo compiles the whole crate again for an empty test program. The opposite mistake is worse: the first test of a crate
//! with `test = false` would never run.

use super::Violation;
use super::workspace::Workspace;

/// Compares each library's manifest with its sources.
pub(super) fn check(workspace: &Workspace) -> Vec<Violation> {
    let mut violations = Vec::new();
    for package in &workspace.packages {
        let Some(library) = package.targets.iter().find(|target| target.kind == ["lib"]) else {
            continue;
        };
        let folder = format!("{}/src/", package.folder());
        let mut sources = workspace.files.iter().filter(|file| file.path.starts_with(&folder));
        let has_tests = sources.any(|file| declares_tests(&file.text));
        if has_tests == library.test {
            continue;
        }
        let message = if has_tests {
            "its unit tests never run: remove `test = false` from `[lib]`"
        } else {
            "it has no unit tests: add one, or set `test = false` in `[lib]`"
        };
        violations.push(Violation::new(package.manifest(), 0, message));
    }
    violations
}

fn declares_tests(source: &str) -> bool {
    ["#[cfg(test)]", "#[test]", "#[tokio::test"].iter().any(|mark| source.contains(mark))
}
