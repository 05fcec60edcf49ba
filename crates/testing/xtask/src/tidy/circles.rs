//! Import circles between the top-level folders of a crate. The figure is the number of folder-to-folder imports that lie on a circle.

use std::collections::{BTreeMap, BTreeSet};

use super::Violation;
use super::ratchet::Figure;
use super::workspace::ProductionFile;

/// Pairs of an importing and an imported folder.
type Imports<'a> = BTreeSet<(&'a str, &'a str)>;

/// Measures every crate.
pub(super) fn measure(files: &[ProductionFile<'_>]) -> Vec<Figure> {
    let mut crates = BTreeMap::<&str, Vec<_>>::new();
    for file in files {
        crates.entry(file.package).or_default().push(file);
    }
    let figure = |(package, files): (&str, Vec<_>)| {
        let imports = imports(&files);
        let circular = imports.iter().filter(|(from, to)| reaches(&imports, to, from));
        let circular: Vec<_> = circular.map(|(from, to)| format!("{from} -> {to}")).collect();
        let message = format!("folders import each other: {}", circular.join(", "));
        Figure {
            name: format!("circles:{package}"),
            value: circular.len(),
            limit: 0,
            violation: Violation::new(format!("crates/*/{package}"), 0, message),
        }
    };
    crates.into_iter().map(figure).collect()
}

fn imports<'a>(files: &[&'a ProductionFile<'_>]) -> Imports<'a> {
    let below_src = |file: &'a ProductionFile<'_>| file.path.split_once("/src/").map(|(_, p)| p);
    let folders = files.iter().filter_map(|file| Some(below_src(file)?.split_once('/')?.0));
    // The folder behind each name that `crate::` can be followed by.
    let mut homes: BTreeMap<&str, &str> = folders.map(|folder| (folder, folder)).collect();
    for root in files.iter().filter(|file| below_src(file) == Some("lib.rs")) {
        for statement in root.source.code.split("use ").skip(1) {
            let mut names = identifiers(statement.split(';').next().unwrap_or_default());
            if let Some(folder) = names.next().and_then(|first| homes.get(first).copied()) {
                names.for_each(|name| _ = homes.entry(name).or_insert(folder));
            }
        }
    }
    let mut imports = Imports::new();
    for file in files {
        let module = below_src(file).and_then(|path| path.split(['/', '.']).next());
        let Some(from) = module.filter(|module| homes.get(module) == Some(module)) else {
            continue;
        };
        let paths = file.source.code.split("crate::").skip(1);
        let imported = paths.flat_map(first_segments).filter_map(|name| homes.get(name));
        imports.extend(imported.filter(|to| **to != from).map(|to| (from, *to)));
    }
    imports
}

fn identifiers(code: &str) -> impl Iterator<Item = &str> {
    code.split(|c: char| !c.is_alphanumeric() && c != '_').filter(|word| !word.is_empty())
}

/// The first segments of the path that `code` begins with: `a` of `a::b`, and `a` and `c` of `{a::b, c}`.
fn first_segments(code: &str) -> Vec<&str> {
    if !code.starts_with('{') {
        return identifiers(code).take(1).collect();
    }
    let (mut depth, mut segments) = (0, Vec::new());
    for (at, c) in code.char_indices() {
        depth += i32::from(c == '{') - i32::from(c == '}');
        match (depth, c) {
            (0, _) => break,
            (1, '{' | ',') => {
                let rest = code[at + 1..].trim_start();
                segments.extend(identifiers(rest).next().filter(|name| rest.starts_with(name)));
            }
            _ => {}
        }
    }
    segments
}

fn reaches(imports: &Imports<'_>, start: &str, goal: &str) -> bool {
    let (mut seen, mut waiting) = (BTreeSet::from([start]), vec![start]);
    while let Some(folder) = waiting.pop() {
        let next = imports.iter().filter(|(from, _)| *from == folder).map(|(_, to)| *to);
        waiting.extend(next.filter(|to| seen.insert(to)));
    }
    seen.contains(goal)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn circles(last: &str) -> usize {
        let files = [
            ("crates/base/x/src/lib.rs", "pub use a::{Exported, Other};"),
            ("crates/base/x/src/a/mod.rs", "use crate::{b::{One, Two}, d::Leaf};"),
            ("crates/base/x/src/b.rs", "fn f() { crate::c::g() }"),
            ("crates/base/x/src/b/part.rs", "use crate::b::f;"),
            ("crates/base/x/src/d/mod.rs", ""),
            ("crates/base/x/src/c/mod.rs", last),
        ];
        measure(&files.map(|(path, text)| ProductionFile::new(path, text)))[0].value
    }

    #[test]
    fn a_circle_is_found_through_paths_groups_and_exports() {
        assert_eq!(circles("use crate::a::Exported;"), 3);
        assert_eq!(circles("use crate::{d, Exported};"), 3);
        assert_eq!(circles("use crate::b::f;"), 2);
    }

    #[test]
    fn comments_and_tests_make_no_circle() {
        assert_eq!(circles("//! [`crate::a`]\n#[cfg(test)]\nmod tests { use crate::a; }"), 0);
    }
}
