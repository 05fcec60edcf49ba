//! A document as a tree, which a caller can search, change and write back.

use std::fmt;

use crate::{EscapeStyle, Malformed};

/// An element with its text and its children, in order.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Element {
    /// Its name without a namespace prefix.
    pub name: String,
    /// All text directly in it.
    pub text: String,
    /// Its child elements.
    pub children: Vec<Element>,
}

impl Element {
    /// An element with text and no children.
    pub fn leaf(name: &str, text: &str) -> Self {
        Self { name: name.to_owned(), text: text.to_owned(), children: Vec::new() }
    }

    /// An element with children and no text.
    pub fn branch(name: &str, children: impl IntoIterator<Item = Self>) -> Self {
        Self { children: Vec::from_iter(children), ..Self::leaf(name, "") }
    }

    /// An element with a child for each text that is not empty; `None` if all are.
    pub fn filled<const N: usize>(name: &str, texts: [(&str, &str); N]) -> Option<Self> {
        let given = texts.into_iter().filter(|(_, text)| !text.is_empty());
        let node = Self::branch(name, given.map(|(name, text)| Self::leaf(name, text)));
        (!node.children.is_empty()).then_some(node)
    }

    /// The text of the only child of that name; `None` when there is none.
    pub fn only(&self, name: &str) -> Result<Option<&str>, Malformed> {
        let mut found = self.children.iter().filter(|c| c.name == name);
        match (found.next(), found.next()) {
            (None, _) => Ok(None),
            (Some(child), None) if child.children.is_empty() => Ok(Some(&child.text)),
            _ => Err(Malformed),
        }
    }

    /// The children of this name.
    pub fn all<'a>(&'a self, name: &'a str) -> impl Iterator<Item = &'a Self> {
        self.children.iter().filter(move |child| child.name == name)
    }

    /// The first element at a path such as `Expiration/Days`.
    pub fn find(&self, path: &str) -> Option<&Self> {
        path.split('/').try_fold(self, |node, name| node.children.iter().find(|it| it.name == name))
    }

    /// The text at a path; empty if there is no such element.
    pub fn at(&self, path: &str) -> &str {
        self.find(path).map_or("", |node| &node.text)
    }

    /// Replaces all children of this name.
    pub fn set(&mut self, name: &str, nodes: impl IntoIterator<Item = Self>) {
        self.children.retain(|child| child.name != name);
        self.children.extend(nodes);
    }
}

impl fmt::Display for Element {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "<{}>{}", self.name, EscapeStyle::Entities.escape(&self.text))?;
        self.children.iter().try_for_each(|child| child.fmt(f))?;
        write!(f, "</{}>", self.name)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn texts_survive_a_round_trip_with_their_spaces() {
        let document = "<?xml version=\"1.0\"?>\n<A xmlns=\"x\"><B> a&amp;&lt;&#xd;&#x1; </B><C><D> </D><E/></C></A>";
        let root = Element::parse_trusted(document.as_bytes()).expect("XML");
        assert_eq!([root.at("B"), root.at("C/D"), root.at("C/F")], [" a&<\r\u{1} ", " ", ""]);
        assert_eq!(Element::parse_trusted(root.to_string().as_bytes()), Ok(root));
        assert_eq!(Element::parse_trusted(b"<A><B></B>"), Err(Malformed));
    }
}
