//! Each test has a place in the table of groups, and each row of the table names something that exists.
//!
//! The rule compiles nothing, so it works by files: a file with tests needs a row for its crate or for its top module.

use super::Violation;
use super::workspace::{SourceFile, Workspace};
use crate::groups::{FILE, GroupTable, TestRow};

pub(super) fn check(workspace: &Workspace) -> Vec<Violation> {
    let text = workspace.file(FILE).map_or("", |file| &file.text);
    check_table(text, &workspace.files)
}

fn check_table(text: &str, files: &[SourceFile]) -> Vec<Violation> {
    let table = match GroupTable::parse(text) {
        Ok(table) => table,
        Err(error) => return vec![Violation::new(FILE, 0, format!("{error:#}"))],
    };
    let sources: Vec<_> = files.iter().filter_map(CrateSource::of).collect();
    let mut violations = Vec::new();
    for source in sources.iter().filter(|source| source.has_tests()) {
        let module = format!("{}::{}", source.package, source.top_module);
        if table.place(&module).is_none() {
            let message = format!("its tests have no group: add `{module}` or its crate to {FILE}");
            violations.push(Violation::new(&source.file.path, 0, message));
        }
    }
    for row in table.places().map(|place| place.row).filter(|row| !exists(row, &sources)) {
        let message = format!("`{}` names no test: rename or remove the row", row.prefix);
        violations.push(Violation::new(FILE, row.line, message));
    }
    let known = crate::setup::all_tools();
    for group in &table.groups {
        for tool in group.tools.iter().filter(|tool| !known.contains(tool.as_str())) {
            let message = format!("`cargo xtask setup` knows no tool `{tool}`");
            violations.push(Violation::new(FILE, group.line, message));
        }
    }
    violations
}

/// A Rust file below `src` or `tests` of a crate.
struct CrateSource<'a> {
    file: &'a SourceFile,
    package: &'a str,
    top_module: &'a str,
}

impl<'a> CrateSource<'a> {
    fn of(file: &'a SourceFile) -> Option<Self> {
        match file.path.strip_suffix(".rs")?.split('/').collect::<Vec<_>>()[..] {
            ["crates", _, package, "src" | "tests", top_module, ..] => {
                Some(Self { file, package, top_module })
            }
            _ => None,
        }
    }

    fn has_tests(&self) -> bool {
        let mut lines = self.file.text.lines().map(str::trim_start);
        lines.any(|line| line.starts_with("#[test]") || line.starts_with("#[tokio::test"))
    }

    fn declares(&self, name: &str) -> bool {
        let forms = [format!("mod {name};"), format!("mod {name} {{"), format!("fn {name}(")];
        forms.iter().any(|form| self.file.text.contains(form))
    }
}

/// Whether the row's crate has tests, and declares each part of the row's path.
fn exists(row: &TestRow, sources: &[CrateSource<'_>]) -> bool {
    let own = || sources.iter().filter(|source| source.package == row.package());
    let mut parts = row.prefix.split("::").skip(1);
    own().any(CrateSource::has_tests) && parts.all(|part| own().any(|it| it.declares(part)))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn blamed(rows: &str) -> Vec<String> {
        let files = [
            ("crates/a/kv/src/lib.rs", "mod tests {\n    #[tokio::test]\n    async fn get() {}\n}"),
            ("crates/a/suite/tests/main.rs", "mod tls;\nmod web;"),
            ("crates/a/suite/tests/tls.rs", "#[test]\nfn acme() {}"),
            ("crates/a/suite/tests/web/cors.rs", "#[test]\nfn origin() {}"),
        ];
        let files =
            files.map(|(path, text)| SourceFile { path: path.to_owned(), text: text.to_owned() });
        let violations = check_table(&format!("group core budget 1\n{rows}"), &files);
        violations.iter().map(|it| format!("{}:{}", it.path, it.line)).collect()
    }

    #[test]
    fn a_file_with_tests_needs_a_row_for_its_crate_or_its_module() {
        assert!(blamed("kv\nsuite::tls\nsuite::web\nsuite::tls::acme").is_empty());
        assert_eq!(blamed("suite"), ["crates/a/kv/src/lib.rs:0"]);
        assert_eq!(blamed("kv\nsuite::tls"), ["crates/a/suite/tests/web/cors.rs:0"]);
        assert_eq!(blamed("kv\nsuite::tls::acme\nsuite::web"), ["crates/a/suite/tests/tls.rs:0"]);
    }

    #[test]
    fn a_row_or_a_tool_that_does_not_exist_is_reported() {
        assert_eq!(blamed("kv\nsuite\nsuite::tls::renamed"), [format!("{FILE}:4")]);
        assert_eq!(blamed("kv\nsuite\nremoved"), [format!("{FILE}:4")]);
        assert_eq!(blamed("tools python pyton\nkv\nsuite"), [format!("{FILE}:1")]);
    }
}
