//! Finds the known name that a wrong one probably means. Names are in lower case, with hyphens.

/// The name with the fewest edits to `wrong`; one that adds or lacks whole words counts as near.
pub(crate) fn nearest<'a>(wrong: &str, known: impl Iterator<Item = &'a str>) -> Option<&'a str> {
    known.min_by_key(|name| {
        let edits = strsim::damerau_levenshtein(wrong, name);
        (!is_typo(wrong, name), !shares_words(wrong, name), edits)
    })
}

/// Whether `wrong` is close enough to `name` to be a mistake, rather than a name with another purpose.
pub(crate) fn is_near(wrong: &str, name: &str) -> bool {
    is_typo(wrong, name) || shares_words(wrong, name)
}

fn is_typo(wrong: &str, name: &str) -> bool {
    strsim::damerau_levenshtein(wrong, name) <= (name.len() / 4).clamp(1, 3)
}

/// Whether one name has all words of the other.
fn shares_words(a: &str, b: &str) -> bool {
    let covers = |a: &str, b: &str| b.split('-').all(|word| a.split('-').any(|own| own == word));
    covers(a, b) || covers(b, a)
}
