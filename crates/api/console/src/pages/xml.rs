//! A setting's XML as a tree. A form changes some elements, and all others return to the server as they came.

use std::fmt;

use quick_xml::Reader;
use quick_xml::escape::{escape, unescape};
use quick_xml::events::{BytesStart, Event};

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct XmlNode {
    pub(super) name: String,
    pub(super) text: String,
    pub(super) children: Vec<XmlNode>,
}

impl XmlNode {
    pub(super) fn leaf(name: &str, text: &str) -> Self {
        Self { name: name.to_owned(), text: text.to_owned(), children: Vec::new() }
    }

    pub(super) fn branch(name: &str, children: impl IntoIterator<Item = Self>) -> Self {
        Self { children: Vec::from_iter(children), ..Self::leaf(name, "") }
    }

    /// An element with a child for each text that is not empty; `None` if all are.
    pub(super) fn filled<const N: usize>(name: &str, texts: [(&str, &str); N]) -> Option<Self> {
        let given = texts.into_iter().filter(|(_, text)| !text.is_empty());
        let node = Self::branch(name, given.map(|(name, text)| Self::leaf(name, text)));
        (!node.children.is_empty()).then_some(node)
    }

    /// Reads a reply of the S3 face. It drops attributes and keeps spaces, which matter in a prefix.
    pub(super) fn parse(document: &[u8]) -> Option<Self> {
        let named = |start: &BytesStart<'_>| {
            Self::leaf(&String::from_utf8_lossy(start.local_name().as_ref()), "")
        };
        let (mut reader, mut open) = (Reader::from_reader(document), vec![Self::default()]);
        loop {
            match reader.read_event().ok()? {
                Event::Start(start) => open.push(named(&start)),
                Event::Empty(start) => open.last_mut()?.children.push(named(&start)),
                Event::End(_) => {
                    let closed = open.pop()?;
                    open.last_mut()?.children.push(closed);
                }
                Event::Text(text) => open.last_mut()?.text += str::from_utf8(&text).ok()?,
                Event::GeneralRef(name) => {
                    let reference = format!("&{};", str::from_utf8(&name).ok()?);
                    open.last_mut()?.text += &unescape(&reference).ok()?;
                }
                Event::Eof => return open.pop().filter(|_| open.is_empty())?.children.pop(),
                _ => {}
            }
        }
    }

    pub(super) fn all<'a>(&'a self, name: &'a str) -> impl Iterator<Item = &'a Self> {
        self.children.iter().filter(move |child| child.name == name)
    }

    /// The first element at a path such as `Expiration/Days`.
    pub(super) fn find(&self, path: &str) -> Option<&Self> {
        path.split('/').try_fold(self, |node, name| node.children.iter().find(|it| it.name == name))
    }

    /// The text at a path; empty if there is no such element.
    pub(super) fn at(&self, path: &str) -> &str {
        self.find(path).map_or("", |node| &node.text)
    }

    /// Replaces all children of this name.
    pub(super) fn set(&mut self, name: &str, nodes: impl IntoIterator<Item = Self>) {
        self.children.retain(|child| child.name != name);
        self.children.extend(nodes);
    }
}

impl fmt::Display for XmlNode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "<{}>{}", self.name, escape(&self.text))?;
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
        let root = XmlNode::parse(document.as_bytes()).expect("XML");
        assert_eq!([root.at("B"), root.at("C/D"), root.at("C/F")], [" a&<\r\u{1} ", " ", ""]);
        assert_eq!(XmlNode::parse(root.to_string().as_bytes()), Some(root));
        assert_eq!(XmlNode::parse(b"<A><B></B>"), None);
    }
}
