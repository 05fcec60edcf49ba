//! The parts of Markdown that the rules need: prose, links, and anchors as GitHub derives them.

/// The lines outside fenced code, numbered from 1.
pub(super) fn prose(text: &str) -> impl Iterator<Item = (usize, &str)> {
    let mut is_code = false;
    (1..).zip(text.lines()).filter(move |(_, line)| {
        let is_fence = line.trim_start().starts_with("```");
        is_code ^= is_fence;
        !is_code && !is_fence
    })
}

/// The line and the target of each link, image and link definition.
pub(super) fn links(text: &str) -> Vec<(usize, &str)> {
    let mut links = Vec::new();
    // A code span may continue on the next line, but ends with its paragraph.
    let mut is_code = false;
    for (number, line) in prose(text) {
        is_code &= !line.is_empty() && !line.starts_with('|');
        let defined =
            line.strip_prefix('[').and_then(|rest| rest.split_once(']')?.1.strip_prefix(": "));
        let mut starts = Vec::from_iter(defined);
        for (index, piece) in line.split('`').enumerate() {
            is_code ^= index > 0;
            if !is_code {
                starts.extend(piece.split("](").skip(1));
            }
        }
        links.extend(
            starts.into_iter().filter_map(|rest| Some((number, rest.split([')', ' ']).next()?))),
        );
    }
    links
}

/// The anchors of a page's headings. A repeated one gets a number.
pub(super) fn anchors(text: &str) -> Vec<String> {
    let mut anchors = Vec::new();
    let headings = prose(text)
        .filter_map(|(_, line)| line.strip_prefix('#')?.trim_start_matches('#').strip_prefix(' '));
    for heading in headings {
        let mut slug = heading.trim().to_lowercase().replace(' ', "-");
        slug.retain(|letter| letter.is_alphanumeric() || "-_".contains(letter));
        let numbered = (1..).map(|number| format!("{slug}-{number}"));
        let free =
            std::iter::once(slug.clone()).chain(numbered).find(|anchor| !anchors.contains(anchor));
        anchors.extend(free);
    }
    anchors
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn links_in_code_do_not_count() {
        let text = "[`a`](a#b) `[x](y)\nz` ![c](c \"title\")\n```\n[x](y)\n```\n[d]: d";
        assert_eq!(links(text), [(1, "a#b"), (2, "c"), (6, "d")]);
    }

    #[test]
    fn anchors_lose_punctuation_and_are_unique() {
        let text = "# MinIO's `--a_b`\n## 0.3\n```\n# comment\n```\n### 0.3";
        assert_eq!(anchors(text), ["minios---a_b", "03", "03-1"]);
    }
}
