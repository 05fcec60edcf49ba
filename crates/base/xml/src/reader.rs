//! Reads a document into a tree.
//!
//! The reader bounds the depth, and the caller bounds the length. It takes text, entities and CDATA as they are (keys
//! may begin or end with spaces), ignores attributes, namespaces and comments, and refuses document type definitions.

use quick_xml::escape::{EscapeError, ParseCharRefError};
use quick_xml::events::{BytesRef, Event};
use quick_xml::{Error, Reader};

use crate::Element;

const DEPTH_MAX: usize = 8;

/// The document is not well-formed, or is not one that S3 takes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Malformed;

impl Element {
    /// Reads a document with that root.
    pub fn parse(document: &[u8], root: &str) -> Result<Self, Malformed> {
        let element = Self::read(document, DEPTH_MAX)?;
        if is_root(&element.name, root) { Ok(element) } else { Err(Malformed) }
    }

    /// Reads a document with any root and of any depth. Use it only for replies of this program.
    pub fn parse_trusted(document: &[u8]) -> Result<Self, Malformed> {
        Self::read(document, usize::MAX)
    }

    fn read(document: &[u8], depth_max: usize) -> Result<Self, Malformed> {
        let mut reader = Reader::from_reader(document);
        let mut open: Vec<Element> = Vec::new();
        let mut done: Option<Element> = None;
        loop {
            match reader.read_event().map_err(|_| Malformed)? {
                Event::Start(start) => {
                    if done.is_some() || open.len() == depth_max {
                        return Err(Malformed);
                    }
                    open.push(Self::named(start.local_name().as_ref()));
                }
                Event::Empty(start) => {
                    let element = Self::named(start.local_name().as_ref());
                    Self::attach(&mut open, &mut done, element)?;
                }
                Event::End(_) => {
                    let element = open.pop().ok_or(Malformed)?;
                    Self::attach(&mut open, &mut done, element)?;
                }
                Event::Text(text) => Self::append(&mut open, text.as_ref())?,
                Event::CData(text) => Self::append(&mut open, text.as_ref())?,
                Event::GeneralRef(reference) => {
                    let character = resolve(&reference).ok_or(Malformed)?;
                    Self::append(&mut open, character.encode_utf8(&mut [0; 4]))?;
                }
                Event::DocType(_) => return Err(Malformed),
                Event::Decl(_) | Event::PI(_) | Event::Comment(_) => {}
                Event::Eof => break,
            }
        }
        done.filter(|_| open.is_empty()).ok_or(Malformed)
    }

    fn named(name: &str) -> Self {
        Self { name: name.to_owned(), ..Self::default() }
    }

    fn attach(
        open: &mut [Element],
        done: &mut Option<Element>,
        element: Element,
    ) -> Result<(), Malformed> {
        match open.last_mut() {
            Some(parent) => parent.children.push(element),
            None if done.is_none() => *done = Some(element),
            None => return Err(Malformed),
        }
        Ok(())
    }

    fn append(open: &mut [Element], text: &str) -> Result<(), Malformed> {
        match open.last_mut() {
            Some(element) => element.text.push_str(text),
            None if text.chars().all(|c| c.is_ascii_whitespace() || c == '\u{feff}') => {}
            None => return Err(Malformed),
        }
        Ok(())
    }
}

/// The character of a reference or a predefined entity.
fn resolve(reference: &BytesRef<'_>) -> Option<char> {
    match reference.resolve_char_ref() {
        Ok(Some(character)) => Some(character),
        Ok(None) => match reference.as_ref() {
            "amp" => Some('&'),
            "lt" => Some('<'),
            "gt" => Some('>'),
            "quot" => Some('"'),
            "apos" => Some('\''),
            _ => None,
        },
        // XML forbids these two, but a key may have them, and DeleteObjects must be able to name it.
        Err(Error::Escape(EscapeError::InvalidCharRef(ParseCharRefError::IllegalCharacter(
            code @ (0xFFFE | 0xFFFF),
        )))) => char::from_u32(code),
        Err(_) => None,
    }
}

/// Whether `name` is `root`, or the name of its shape in AWS's model, which older SDKs send.
fn is_root(name: &str, root: &str) -> bool {
    const SHAPES: [(&str, &str); 4] = [
        ("BucketLifecycleConfiguration", "LifecycleConfiguration"),
        ("CompletedMultipartUpload", "CompleteMultipartUpload"),
        ("ObjectLockLegalHold", "LegalHold"),
        ("ObjectLockRetention", "Retention"),
    ];
    name == root || SHAPES.contains(&(name, root))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Writer;

    #[test]
    fn only_a_trusted_document_may_be_deeper_than_eight() {
        let nested = |depth| format!("{}{}", "<a>".repeat(depth), "</a>".repeat(depth));
        assert!(Element::parse(nested(8).as_bytes(), "a").is_ok());
        assert_eq!(Element::parse(nested(9).as_bytes(), "a"), Err(Malformed));
        assert!(Element::parse_trusted(nested(9).as_bytes()).is_ok());
    }

    #[test]
    fn what_is_written_is_read_back() {
        for text in ["", " a ", "a&b<c>d\"e'f", "🦀", "a\r\nb", "]]>"] {
            let mut xml = Writer::new();
            xml.open_root("Root");
            xml.text("Key", text);
            xml.close("Root");
            let root = Element::parse(&xml.finish(), "Root").expect("well-formed");
            assert_eq!(root.only("Key"), Ok(Some(text)));
        }
    }

    #[test]
    fn entities_character_references_and_cdata() {
        let document = b"<r><k>&#x1F980;&#129408;&amp;<![CDATA[<x>]]>&#10;&#xFFFF;</k></r>";
        let root = Element::parse(document, "r").expect("well-formed");
        assert_eq!(root.only("k"), Ok(Some("🦀🦀&<x>\n\u{ffff}")));
    }

    #[test]
    fn namespaces_and_prefixes_do_not_matter() {
        let document = b"<s3:Delete xmlns:s3=\"x\"><s3:Quiet>true</s3:Quiet></s3:Delete>";
        let root = Element::parse(document, "Delete").expect("well-formed");
        assert_eq!(root.only("Quiet"), Ok(Some("true")));
    }

    #[test]
    fn bad_documents_are_refused() {
        let deep = format!("{}{}", "<a>".repeat(9), "</a>".repeat(9));
        for document in [
            "",
            "text",
            "<r>",
            "<r></x>",
            "<r/><r/>",
            "<x/>",
            "<r>&unknown;</r>",
            "<r>&#xD800;</r>",
            "<!DOCTYPE r [<!ENTITY a \"b\">]><r>&a;</r>",
            "<r/>trailing",
            &deep,
        ] {
            assert_eq!(Element::parse(document.as_bytes(), "r"), Err(Malformed), "{document}");
        }
        assert!(Element::parse(b"<r>\xff</r>", "r").is_err());
    }

    #[test]
    fn a_field_may_stand_once() {
        let root = Element::parse(b"<r><k>a</k><k>b</k></r>", "r").expect("well-formed");
        assert_eq!(root.only("k"), Err(Malformed));
    }

    proptest::proptest! {
        #[test]
        fn any_bytes_are_survived(bytes in proptest::collection::vec(0u8.., 0..200)) {
            let _ = Element::parse(&bytes, "r");
        }
    }
}
