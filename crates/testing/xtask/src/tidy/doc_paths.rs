//! A source path that a page names in backticks exists, so the map stays true when files move.

use super::Violation;
use super::layers::LAYERS;
use super::workspace::Workspace;

/// Checks the paths in every Markdown file that begin with a crate's `src/`, `tests/`, `examples/` or `clients/`.
/// A path may omit `crates/` and the layer.
pub(super) fn check(workspace: &Workspace) -> Vec<Violation> {
    let crates = workspace.root.join("crates");
    let exists = |path: &str| {
        let mut in_layers = LAYERS.iter().map(|layer| crates.join(layer).join(path));
        crates.join(path).exists() || in_layers.any(|path| path.exists())
    };
    let mut violations = Vec::new();
    for page in workspace.files.iter().filter(|file| file.path.ends_with(".md")) {
        for (index, line) in page.text.lines().enumerate() {
            for path in source_paths(line).into_iter().filter(|path| !exists(path)) {
                let message = format!("`{path}` does not exist: name today's path");
                violations.push(Violation::new(&page.path, index + 1, message));
            }
        }
    }
    violations
}

/// The paths below `crates/` in a line, with `{a,b}` expanded.
fn source_paths(line: &str) -> Vec<String> {
    let quoted = line.split('`').skip(1).step_by(2).filter(|text| !text.contains([' ', '*']));
    let paths = quoted.map(|text| text.trim_start_matches("crates/").trim_end_matches('/'));
    let is_source = |path: &&str| {
        let mut from_crate = path.split('/').skip_while(|part| LAYERS.contains(part));
        matches!(from_crate.nth(1), Some("src" | "tests" | "examples" | "clients"))
    };
    let expand = |path: &str| match path.split(['{', '}']).collect::<Vec<_>>()[..] {
        [before, names, after] => names.split(',').map(|n| format!("{before}{n}{after}")).collect(),
        _ => vec![path.to_owned()],
    };
    paths.filter(is_source).flat_map(expand).collect()
}

#[cfg(test)]
mod tests {
    #[test]
    fn paths_are_found_and_expanded() {
        let line = "`crates/base/a/src/b/`, a/src/no.rs, `c/tests/{d,e}.rs`, `/v1/nodes`";
        assert_eq!(super::source_paths(line), ["base/a/src/b", "c/tests/d.rs", "c/tests/e.rs"]);
    }
}
