//! References to pages lead somewhere: relative links of Markdown, and the pages that code and deployment files cite.
//! The index links to every page of the manual.

use super::workspace::{MANUAL_FOLDER, SourceFile, Workspace};
use super::{Violation, markdown};

const INDEX: &str = "docs/README.md";

/// Checks the file and the anchor of each reference, and the index.
pub(super) fn check(workspace: &Workspace) -> Vec<Violation> {
    let mut violations = Vec::new();
    let mut indexed = vec![INDEX.to_owned()];
    for file in &workspace.files {
        for (line, target) in references(file) {
            let (path, anchor) = target.split_once('#').unwrap_or((&target, ""));
            let exists = match workspace.file(path).filter(|_| path.ends_with(".md")) {
                Some(page) => {
                    anchor.is_empty()
                        || markdown::anchors(&page.text).iter().any(|known| known == anchor)
                }
                None => !path.starts_with("..") && workspace.root.join(path).exists(),
            };
            if !exists {
                violations.push(Violation::new(
                    &file.path,
                    line,
                    format!("`{target}` does not exist"),
                ));
            }
            if file.path == INDEX {
                indexed.push(path.to_owned());
            }
        }
    }
    let pages = workspace.files.iter().filter(|file| file.is_manual());
    for page in pages.filter(|page| !indexed.contains(&page.path)) {
        violations.push(Violation::new(INDEX, 0, format!("must link to {}", page.path)));
    }
    violations
}

/// The line of each reference, and its target from the workspace's root.
fn references(file: &SourceFile) -> Vec<(usize, String)> {
    let mut found = Vec::new();
    for (number, line) in (1..).zip(file.text.lines()).filter(|(_, line)| line.contains(".md")) {
        found.extend(cited_pages(line).map(|page| (number, page.to_owned())));
    }
    if file.path.ends_with(".md") {
        let relative =
            markdown::links(&file.text).into_iter().filter(|(_, link)| !link.contains(':'));
        found.extend(relative.map(|(number, link)| (number, resolve(&file.path, link))));
    }
    found.sort();
    found.dedup();
    found
}

/// The pages of the manual that a line names by their path in the repository or in a package.
fn cited_pages(line: &str) -> impl Iterator<Item = &str> {
    line.split(|letter: char| !letter.is_alphanumeric() && !"/-_.#".contains(letter))
        .map(|word| word.trim_start_matches("/usr/share/doc/undercroft").trim_matches(['.', '/']))
        .filter(|word| word.starts_with(MANUAL_FOLDER) && word.contains(".md"))
}

fn resolve(page: &str, link: &str) -> String {
    if link.starts_with('#') {
        return format!("{page}{link}");
    }
    let mut parts: Vec<_> = page.split('/').collect();
    parts.pop();
    for part in link.split('/').filter(|part| !matches!(*part, "" | ".")) {
        if part == ".." && parts.last().is_some_and(|last| *last != "..") {
            parts.pop();
        } else {
            parts.push(part);
        }
    }
    parts.join("/")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn dead_files_dead_anchors_and_unlisted_pages_are_found() {
        // `@` stands for the manual's folder, so that this file keeps its own rule.
        let expand = |text: &str| text.replace('@', MANUAL_FOLDER);
        let files = [
            (INDEX, "[a](x/a.md) [licence](../LICENSE) [web](https://example.com/@z.md)"),
            ("@x/a.md", "# One\n[](#one) [](../b.md#two) [](c.md) [](../../..)"),
            ("@b.md", "[](./x/a.md#one)"),
            ("deploy/a.yaml", "See @x/a.md#one.\nSee @gone.md."),
        ];
        let files = files.map(|(path, text)| SourceFile { path: expand(path), text: expand(text) });
        let workspace =
            Workspace { root: crate::workspace_root(), packages: Vec::new(), files: files.into() };
        let found: Vec<_> = check(&workspace).iter().map(ToString::to_string).collect();
        let expected = [
            "@x/a.md:2: `..` does not exist",
            "@x/a.md:2: `@b.md#two` does not exist",
            "@x/a.md:2: `@x/c.md` does not exist",
            "deploy/a.yaml:2: `@gone.md` does not exist",
            "@README.md: must link to @b.md",
        ];
        assert_eq!(found, expected.map(expand));
    }
}
