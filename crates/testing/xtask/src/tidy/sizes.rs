//! Sizes of crates, files and functions, in lines of production code. Tests do not count.

use std::collections::BTreeMap;

use super::Violation;
use super::ratchet::Figure;
use super::workspace::ProductionFile;

const CRATE_MAX_LINES: usize = 25_000;
/// The binary holds only command line, configuration and wiring.
const BINARY_MAX_LINES: usize = 6_000;
const FILE_MAX_LINES: usize = 800;
/// From the `fn` to the closing brace.
const FUNCTION_MAX_LINES: usize = 70;

/// Measures every crate, file and function.
pub(super) fn measure(files: &[ProductionFile<'_>]) -> Vec<Figure> {
    let figure = |name: String, value, limit, path: &str, line| Figure {
        name: format!("lines:{name}"),
        value,
        limit,
        violation: Violation::new(path, line, "too long: split it"),
    };
    let mut figures = Vec::new();
    let mut crates = BTreeMap::<&str, usize>::new();
    for ProductionFile { path, package, source, .. } in files {
        *crates.entry(package).or_default() += source.production_lines;
        figures.push(figure((*path).to_owned(), source.production_lines, FILE_MAX_LINES, path, 0));
        for function in &source.functions {
            let name = format!("{path}:{}", function.name);
            figures.push(figure(name, function.lines, FUNCTION_MAX_LINES, path, function.line));
        }
    }
    for (package, lines) in crates {
        let limit = if package == "undercroft" { BINARY_MAX_LINES } else { CRATE_MAX_LINES };
        figures.push(figure(package.to_owned(), lines, limit, &format!("crates/{package}"), 0));
    }
    figures
}
