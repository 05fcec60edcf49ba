//! Escapes text for XML and HTML.

use std::fmt::Write as _;

/// Selects the characters to escape. Every style escapes `&` and `<`, which suffices for the text of an element.
///
/// The bytes of each style are released: clients compare them, and `init-client` hashes them into the id of a rule.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EscapeStyle {
    /// Only `&` and `<`.
    Minimal,
    /// Also `"`.
    Quoted,
    /// All five predefined entities.
    Entities,
    /// As S3 replies: also `>` and `"`, and control characters as hexadecimal references.
    S3,
    /// As IAM replies: also `>` and the carriage return. U+FFFD replaces characters that XML forbids.
    Iam,
    /// Decimal references, also for `>` and U+0001 to U+001F. Parsers refuse a reference to NUL.
    Decimal,
}

impl EscapeStyle {
    /// Returns the escaped text.
    pub fn escape(self, text: &str) -> String {
        let mut out = String::with_capacity(text.len());
        self.append(&mut out, text);
        out
    }

    /// Appends the escaped text to `out`.
    pub fn append(self, out: &mut String, text: &str) {
        let mut rest = text;
        // Listings escape every key, so plain runs are copied whole.
        while let Some(at) = rest.bytes().position(may_need_escape) {
            let (plain, special) = rest.split_at(at);
            out.push_str(plain);
            let mut chars = special.chars();
            if let Some(character) = chars.next() {
                self.append_char(out, character);
            }
            rest = chars.as_str();
        }
        out.push_str(rest);
    }

    fn append_char(self, out: &mut String, character: char) {
        let code = u32::from(character);
        match (self, character) {
            (Self::Decimal, '\u{1}'..='\u{1f}' | '&' | '<' | '>') | (Self::Iam, '\r') => {
                _ = write!(out, "&#{code};");
            }
            (_, '&') => out.push_str("&amp;"),
            (_, '<') => out.push_str("&lt;"),
            (Self::Entities | Self::S3 | Self::Iam, '>') => out.push_str("&gt;"),
            (Self::Quoted | Self::Entities | Self::S3, '"') => out.push_str("&quot;"),
            (Self::Entities, '\'') => out.push_str("&apos;"),
            // Not allowed in XML 1.0 even so, but it is what AWS sends; `encoding-type=url` is the cure.
            (Self::S3, '\0'..='\u{1f}' | '\u{7f}') => _ = write!(out, "&#x{code:x};"),
            (Self::Iam, '\t' | '\n') => out.push(character),
            // XML cannot hold these, not even as references.
            (Self::Iam, '\0'..='\u{1f}' | '\u{fffe}' | '\u{ffff}') => out.push('\u{fffd}'),
            _ => out.push(character),
        }
    }
}

/// Each of these bytes begins a character; 0xef begins U+FFFE and U+FFFF.
fn may_need_escape(byte: u8) -> bool {
    matches!(byte, ..b' ' | b'&' | b'<' | b'>' | b'"' | b'\'' | 0x7f | 0xef)
}

#[cfg(test)]
mod tests {
    use super::EscapeStyle::*;

    #[test]
    fn each_style_keeps_its_released_bytes() {
        let controls = "\0\u{1}\t\n\r\u{7f}\u{ffff}";
        for (style, of_markup, of_controls) in [
            (Minimal, "&amp;&lt;>\"'", controls),
            (Quoted, "&amp;&lt;>&quot;'", controls),
            (Entities, "&amp;&lt;&gt;&quot;&apos;", controls),
            (S3, "&amp;&lt;&gt;&quot;'", "&#x0;&#x1;&#x9;&#xa;&#xd;&#x7f;\u{ffff}"),
            (Iam, "&amp;&lt;&gt;\"'", "\u{fffd}\u{fffd}\t\n&#13;\u{7f}\u{fffd}"),
            (Decimal, "&#38;&#60;&#62;\"'", "\0&#1;&#9;&#10;&#13;\u{7f}\u{ffff}"),
        ] {
            assert_eq!(style.escape("&<>\"'"), of_markup, "{style:?}");
            assert_eq!(style.escape(controls), of_controls, "{style:?}");
            assert_eq!(style.escape(" ä\u{ff21}🦀 "), " ä\u{ff21}🦀 ", "{style:?}");
        }
    }
}
