//! Validates an XML document against a table of its elements, and copies it without the white space between them.

use xml::{Element, Malformed, Writer};

/// An element of a document.
pub(crate) struct ElementShape {
    pub(crate) name: &'static str,
    min: usize,
    max: usize,
    content: ElementContent,
}

/// The allowed content of an element.
#[derive(Clone, Copy)]
pub(crate) enum ElementContent {
    /// Text of at most this many characters.
    Text(usize),
    /// One of these words.
    Word(&'static [&'static str]),
    /// These elements, in any order.
    Fields(&'static [ElementShape]),
    /// At most one of these elements.
    Either(&'static [ElementShape]),
    /// At least two of these elements.
    Several(&'static [ElementShape]),
}

impl ElementShape {
    pub(crate) const fn required(name: &'static str, content: ElementContent) -> Self {
        Self { name, min: 1, max: 1, content }
    }

    pub(crate) const fn optional(name: &'static str, content: ElementContent) -> Self {
        Self { name, min: 0, max: 1, content }
    }

    /// The same element, up to `max` times.
    pub(crate) const fn up_to(self, max: usize) -> Self {
        Self { max, ..self }
    }

    /// Refuses unknown, missing and surplus elements, and text that does not fit.
    pub(crate) fn check(&self, element: &Element) -> Result<(), Malformed> {
        let (text, children) = (element.text.as_str(), &element.children);
        let (fields, fits): (&[Self], _) = match self.content {
            ElementContent::Text(max) => {
                let is_legal = |c: char| !c.is_ascii_control() || matches!(c, '\t' | '\n' | '\r');
                (&[], text.chars().count() <= max && text.chars().all(is_legal))
            }
            ElementContent::Word(words) => (&[], words.contains(&text)),
            ElementContent::Fields(fields) => (fields, true),
            ElementContent::Either(fields) => (fields, children.len() <= 1),
            ElementContent::Several(fields) => (fields, children.len() >= 2),
        };
        let is_counted = |field: &Self| {
            let count = children.iter().filter(|child| child.name == field.name).count();
            (field.min..=field.max).contains(&count)
        };
        let has_stray_text = !fields.is_empty() && !text.trim().is_empty();
        if !fits || has_stray_text || !fields.iter().all(is_counted) {
            return Err(Malformed);
        }
        children.iter().try_for_each(|child| {
            fields.iter().find(|field| field.name == child.name).ok_or(Malformed)?.check(child)
        })
    }
}

/// Writes the children of an element that has passed [`ElementShape::check`].
pub(crate) fn copy_children(xml: &mut Writer, element: &Element) {
    for child in &element.children {
        xml.open(&child.name);
        if child.children.is_empty() {
            xml.raw_text(&child.text);
        }
        copy_children(xml, child);
        xml.close(&child.name);
    }
}

#[cfg(test)]
mod tests {
    use super::ElementContent::{Either, Fields, Several, Text, Word};
    use super::*;

    const PAIR: &[ElementShape] =
        &[ElementShape::optional("a", Text(2)).up_to(2), ElementShape::optional("b", Text(2))];
    const ROOT: ElementShape = ElementShape::required(
        "r",
        Fields(&[
            ElementShape::required("w", Word(&["on"])),
            ElementShape::optional("e", Either(PAIR)),
            ElementShape::optional("s", Several(PAIR)),
        ]),
    );

    fn check(inner: &str) -> Result<(), Malformed> {
        ROOT.check(&Element::parse(format!("<r>{inner}</r>").as_bytes(), "r").expect("XML"))
    }

    #[test]
    fn only_documents_of_the_shape_pass() {
        for more in ["", "\n <e/> ", "<e><a>éé</a></e>", "<s><a/><b/><a/></s>"] {
            assert_eq!(check(&format!("<w>on</w>{more}")), Ok(()), "{more}");
        }
        for more in [
            "<w>on</w>",
            "<x/>",
            "text",
            "<e><a/><b/></e>",
            "<e><a>abc</a></e>",
            "<e><a>&#1;</a></e>",
            "<e><a><b/></a></e>",
            "<s><a/></s>",
            "<s><a/><a/><a/></s>",
        ] {
            assert_eq!(check(&format!("<w>on</w>{more}")), Err(Malformed), "{more}");
        }
        assert_eq!([check(""), check("<w>off</w>")], [Err(Malformed); 2]);
    }
}
