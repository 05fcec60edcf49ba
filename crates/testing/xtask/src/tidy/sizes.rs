//! Sizes of crates, files and functions, in lines of production code. Tests do not count.
//!
//! Only a long file fails the check, because splitting it is easy. A hard limit on crates and functions rewards packed code.

use std::collections::BTreeMap;

use super::Violation;
use super::ratchet::Figure;
use super::workspace::ProductionFile;

const FILE_MAX_LINES: usize = 800;
const LONG_CRATE_LINES: usize = 25_000;
/// The binary holds only command line, configuration and wiring.
const LONG_BINARY_LINES: usize = 6_000;
/// From the `fn` to the closing brace.
const LONG_FUNCTION_LINES: usize = 70;

/// Measures every file.
pub(super) fn measure(files: &[ProductionFile<'_>]) -> Vec<Figure> {
    let figure = |file: &ProductionFile<'_>| Figure {
        name: format!("lines:{}", file.path),
        value: file.source.production_lines,
        limit: FILE_MAX_LINES,
        violation: Violation::new(file.path, 0, "too long: split it"),
    };
    files.iter().map(figure).collect()
}

/// Names the long crates and functions.
pub(super) fn notes(files: &[ProductionFile<'_>]) -> Vec<String> {
    let mut notes = Vec::new();
    let mut crates = BTreeMap::<&str, usize>::new();
    for ProductionFile { path, package, source } in files {
        *crates.entry(package).or_default() += source.production_lines;
        for long in source.functions.iter().filter(|found| found.lines > LONG_FUNCTION_LINES) {
            notes.push(format!("{path}:{}: `{}` has {} lines", long.line, long.name, long.lines));
        }
    }
    for (package, lines) in crates {
        let threshold = if package == "undercroft" { LONG_BINARY_LINES } else { LONG_CRATE_LINES };
        if lines > threshold {
            notes.push(format!("the crate `{package}` has {lines} lines"));
        }
    }
    notes
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_function_is_noted_and_exceeds_no_limit() {
        let text = format!("fn long() {{\n{}}}\nfn short() {{}}\n", "    step();\n".repeat(69));
        let files = [ProductionFile::new("crates/base/a/src/lib.rs", &text)];
        assert_eq!(notes(&files), ["crates/base/a/src/lib.rs:1: `long` has 71 lines"]);
        assert!(measure(&files).iter().all(|figure| figure.value <= figure.limit));
    }
}
