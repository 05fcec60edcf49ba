//! Writes the XML of replies. Values are always escaped; the names of elements come from the program.

use std::fmt::Display;

use types::{UnixMillis, percent};
use xml::EscapeStyle;

/// A sequence of elements.
#[derive(Debug, Default)]
#[must_use]
pub(crate) struct Xml(String);

impl Xml {
    pub(crate) fn text(self, name: &str, value: impl Display) -> Self {
        self.escaped(name, &value)
    }

    /// Omits the element when there is no value.
    pub(crate) fn optional(self, name: &str, value: Option<&str>) -> Self {
        match value {
            Some(value) => self.text(name, value),
            None => self,
        }
    }

    /// In whole seconds, as AWS writes it.
    pub(crate) fn time(self, name: &str, at: UnixMillis) -> Self {
        self.optional(name, at.to_rfc3339_seconds().as_deref())
    }

    /// A policy, which IAM percent-encodes.
    pub(crate) fn document(self, name: &str, text: &str) -> Self {
        self.text(name, percent::encode(text, percent::COMPONENT))
    }

    pub(crate) fn nest(self, name: &str, content: impl FnOnce(Self) -> Self) -> Self {
        content(self.tag("<", name)).tag("</", name)
    }

    /// A list, with one `member` for each item.
    pub(crate) fn members<T>(
        self,
        name: &str,
        items: &[T],
        write: impl Fn(Self, &T) -> Self,
    ) -> Self {
        let member = |xml: Self, item| xml.nest("member", |xml| write(xml, item));
        self.nest(name, |xml| items.iter().fold(xml, member))
    }

    /// A list of texts.
    pub(crate) fn texts(self, name: &str, items: &[String]) -> Self {
        self.nest(name, |xml| items.iter().fold(xml, |xml, item| xml.text("member", item)))
    }

    pub(crate) fn append(mut self, other: &Self) -> Self {
        self.0.push_str(&other.0);
        self
    }

    /// The whole document, under an element `root`.
    pub(crate) fn finish(self, root: &str, namespace: &str) -> String {
        format!("<{root} xmlns=\"{namespace}\">{}</{root}>\n", self.0)
    }

    fn tag(mut self, opening: &str, name: &str) -> Self {
        self.0.extend([opening, name, ">"]);
        self
    }

    fn escaped(self, name: &str, value: &dyn Display) -> Self {
        let mut xml = self.tag("<", name);
        EscapeStyle::Iam.append(&mut xml.0, &value.to_string());
        xml.tag("</", name)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_stay_text() {
        let xml =
            Xml::default().text("A", "</A>&\0").document("B", "{ \"+ä").time("C", UnixMillis(1999));
        let expected =
            "<A>&lt;/A&gt;&amp;\u{fffd}</A><B>%7B%20%22%2B%C3%A4</B><C>1970-01-01T00:00:01Z</C>";
        assert_eq!(xml.0, expected);
    }
}
