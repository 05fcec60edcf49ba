//! The language of production code: names that say enough, and comments with a subject, a verb and an object.

use super::Violation;
use super::ratchet::Figure;
use super::workspace::ProductionFile;

/// Limits in percent, from comparable code bases.
const ONE_WORD_TYPES_MAX_PERCENT: usize = 12;
const NOUNLESS_DOCS_MAX_PERCENT: usize = 1;

/// A doc comment that begins with one of these words names no subject. "Whether" is the usual form for a boolean.
const NOUNLESS_OPENINGS: [&str; 9] =
    ["What", "Whatever", "Who", "Whoever", "Whose", "Which", "Where", "How", "Why"];

/// Words that hide the actor or replace the field's term.
const VAGUE_WORDS: [&str; 9] =
    ["nobody", "somebody", "whoever", "anew", "for ever", "beside", "is told", "is asked", "hears"];

/// Measures the whole workspace.
pub(super) fn measure(files: &[ProductionFile<'_>]) -> Vec<Figure> {
    let figure = |name: &str, value, limit, advice: &str| Figure {
        name: name.to_owned(),
        value,
        limit,
        violation: Violation::new("crates", 0, advice),
    };
    let types = files.iter().flat_map(|file| type_names(&file.source.code));
    let docs = files.iter().flat_map(|file| doc_openings(&file.source.comments));
    let vague = files.iter().map(|file| vague_words(&file.source.comments)).sum();
    vec![
        figure(
            "percent:one-word-types",
            percent(types.map(is_one_word)),
            ONE_WORD_TYPES_MAX_PERCENT,
            "give a new type two words when one does not say what it is",
        ),
        figure(
            "percent:docs-without-a-noun",
            percent(docs.map(|word| NOUNLESS_OPENINGS.contains(&word))),
            NOUNLESS_DOCS_MAX_PERCENT,
            &format!("begin a new doc comment with a noun or a verb, not {NOUNLESS_OPENINGS:?}"),
        ),
        figure(
            "count:vague-words",
            vague,
            0,
            &format!("name the actor in new comments, and avoid {VAGUE_WORDS:?}"),
        ),
    ]
}

/// The share of `true`, rounded up.
fn percent(answers: impl Iterator<Item = bool>) -> usize {
    let (yes, all) =
        answers.fold((0, 0), |(yes, all), answer| (yes + usize::from(answer), all + 1));
    (100 * yes).div_ceil(usize::max(all, 1))
}

fn words(text: &str) -> impl Iterator<Item = &str> {
    text.split(|c: char| !c.is_alphanumeric() && c != '_').filter(|word| !word.is_empty())
}

fn type_names(code: &str) -> impl Iterator<Item = &str> {
    let pairs = words(code).zip(words(code).skip(1));
    let declared = pairs.filter(|(word, _)| ["struct", "enum", "trait"].contains(word));
    declared.map(|(_, name)| name).filter(|name| name.starts_with(char::is_uppercase))
}

fn is_one_word(name: &str) -> bool {
    name.chars().filter(char::is_ascii_uppercase).count() == 1
}

/// The first word of each doc comment.
fn doc_openings(comments: &str) -> impl Iterator<Item = &str> {
    fn doc(line: &str) -> Option<&str> {
        line.strip_prefix("///").or_else(|| line.strip_prefix("//!"))
    }
    let before = std::iter::once("").chain(comments.lines());
    let first_lines = before.zip(comments.lines()).filter(|(before, _)| doc(before).is_none());
    first_lines.filter_map(|(_, line)| words(doc(line)?).next())
}

fn vague_words(comments: &str) -> usize {
    let text = format!(" {} ", words(comments).collect::<Vec<_>>().join(" ").to_lowercase());
    VAGUE_WORDS.iter().map(|word| text.matches(&format!(" {word} ")).count()).sum()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_figure_counts_production_code_only() {
        let text = "/// What somebody is told.\n/// What follows is no opening.\nstruct Desk;\n\n\
            /// A lease; besides, it expires.\nenum UpkeepLease {}\nconst A: &str = \"struct Nobody\";\n\
            #[cfg(test)]\nmod tests {\n    /// Who hears.\n    struct Bed;\n}\n";
        let figures = measure(&[ProductionFile::new("crates/base/a/src/lib.rs", text)]);
        assert_eq!(figures.iter().map(|figure| figure.value).collect::<Vec<_>>(), [50, 50, 2]);
    }
}
