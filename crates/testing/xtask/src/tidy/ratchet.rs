//! The ratchet: figures that exceed their limit today and may only fall.
//!
//! `crates/testing/xtask/ratchet.txt` has a line `NAME VALUE` for each such figure. A higher figure is a violation. A lower one is a violation too, until
//! `cargo xtask fix` has lowered the line, so an improvement cannot be lost again.

use std::collections::BTreeMap;

use super::Violation;

/// Path of the ratchet file.
pub(super) const FILE: &str = "crates/testing/xtask/ratchet.txt";

const HEADER: &str = "# Figures above their limit: NAME VALUE. `cargo xtask fix` lowers them; never raise one by hand.\n";

/// One measurement of the source.
#[derive(Debug)]
pub(super) struct Figure {
    /// Its name in the ratchet file, without spaces.
    pub(super) name: String,
    pub(super) value: usize,
    /// The highest value that needs no line in the ratchet file.
    pub(super) limit: usize,
    /// The report for a value that is too high.
    pub(super) violation: Violation,
}

/// Compares the figures with their limits and with the text of the ratchet file.
pub(super) fn check(text: &str, figures: &[Figure]) -> Vec<Violation> {
    let (mut allowed, mut violations) = parse(text);
    let outdated = |name: &str| {
        let value =
            figures.iter().find(|figure| figure.name == name).map_or(0, |figure| figure.value);
        Violation::new(FILE, 0, format!("`{name}` has fallen to {value}: run `cargo xtask fix`"))
    };
    for figure in figures.iter().filter(|figure| figure.value > figure.limit) {
        let most = allowed.remove(figure.name.as_str()).unwrap_or(figure.limit);
        if figure.value > most {
            let mut violation = figure.violation.clone();
            violation.message += &format!(" ({} is {}, at most {most})", figure.name, figure.value);
            violations.push(violation);
        } else if figure.value < most {
            violations.push(outdated(&figure.name));
        }
    }
    violations.extend(allowed.into_keys().map(outdated));
    violations
}

/// The text of the ratchet file with each line lowered to its figure. It adds no line and raises none.
pub(super) fn lowered(text: &str, figures: &[Figure]) -> String {
    let lines = parse(text).0.into_iter().filter_map(|(name, most)| {
        let figure = figures.iter().find(|f| f.name == name && f.value > f.limit)?;
        Some(format!("{name} {}\n", figure.value.min(most)))
    });
    HEADER.to_owned() + &lines.collect::<String>()
}

fn parse(text: &str) -> (BTreeMap<&str, usize>, Vec<Violation>) {
    let (mut allowed, mut malformed) = (BTreeMap::new(), Vec::new());
    for (index, line) in text.lines().map(str::trim).enumerate() {
        if line.is_empty() || line.starts_with('#') {
            continue;
        }
        let entry = line.split_once(char::is_whitespace);
        match entry.and_then(|(name, value)| Some((name, value.trim().parse().ok()?))) {
            Some((name, value)) => drop(allowed.insert(name, value)),
            None => malformed.push(Violation::new(FILE, index + 1, "must be `NAME VALUE`")),
        }
    }
    (allowed, malformed)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn figure(value: usize) -> [Figure; 1] {
        let violation = Violation::new("a.rs", 3, "split it");
        [Figure { name: "f".to_owned(), value, limit: 70, violation }]
    }

    fn blamed(text: &str, value: usize) -> Vec<String> {
        check(text, &figure(value)).into_iter().map(|violation| violation.path).collect()
    }

    #[test]
    fn a_figure_must_meet_its_limit_or_its_line() {
        assert!(blamed("", 70).is_empty());
        assert!(blamed("# comment\n\nf 80\n", 80).is_empty());
        assert_eq!(blamed("", 71), ["a.rs"]);
        assert_eq!(blamed("f 80", 81), ["a.rs"]);
        assert_eq!(blamed("f 80", 79), [FILE]);
        assert_eq!(blamed("f 80", 70), [FILE]);
        assert_eq!(blamed("f eighty", 70), [FILE]);
    }

    #[test]
    fn fixing_only_lowers() {
        let fixed = |text, value| lowered(text, &figure(value)).replace(HEADER, "");
        assert_eq!(fixed("f 80", 75), "f 75\n");
        assert_eq!(fixed("f 80", 90), "f 80\n");
        assert_eq!(fixed("f 80", 70), "");
        assert_eq!(fixed("", 90), "");
    }
}
