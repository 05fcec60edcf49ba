//! Encodes the operator's search filters (RFC 4515). `%s` and `%d` are filled in after parsing, so no name can change a filter's structure.

use super::ber::{OCTETS, SEQUENCE, element};

const DEPTH_MAX: usize = 16;

/// The values of a filter's placeholders.
#[derive(Clone, Copy, Default)]
pub(super) struct FilterValues<'a> {
    /// `%s`.
    pub(super) name: &'a str,
    /// `%d`.
    pub(super) dn: &'a str,
}

/// `None` when `template` is malformed.
pub(super) fn encode(template: &str, values: FilterValues<'_>) -> Option<Vec<u8>> {
    values.filter(template, 0).filter(|(_, rest)| rest.is_empty()).map(|(encoded, _)| encoded)
}

impl FilterValues<'_> {
    /// The first filter of `text`, and the rest.
    fn filter(self, text: &str, depth: usize) -> Option<(Vec<u8>, &str)> {
        let text = text.strip_prefix('(').filter(|_| depth < DEPTH_MAX)?;
        let tag = match text.bytes().next()? {
            b'&' => 0xa0,
            b'|' => 0xa1,
            b'!' => 0xa2,
            _ => return text.split_once(')').and_then(|(it, rest)| Some((self.item(it)?, rest))),
        };
        let (mut rest, mut operands) = (&text[1..], Vec::new());
        while operands.is_empty() || (tag != 0xa2 && rest.starts_with('(')) {
            let (operand, after) = self.filter(rest, depth + 1)?;
            operands.extend(operand);
            rest = after;
        }
        Some((element(tag, &operands), rest.strip_prefix(')')?))
    }

    fn item(self, text: &str) -> Option<Vec<u8>> {
        let (left, value) = text.split_once('=')?;
        let comparison = |tag, name| {
            let operands =
                [element(OCTETS, attribute(name)?), element(OCTETS, &self.value(value)?)];
            Some(element(tag, &operands.concat()))
        };
        match left.split_at_checked(left.len().checked_sub(1)?)? {
            (name, ">") => comparison(0xa5, name),
            (name, "<") => comparison(0xa6, name),
            (name, "~") => comparison(0xa8, name),
            (names, ":") => self.extensible(names, value),
            _ if value == "*" => Some(element(0x87, attribute(left)?)),
            _ if value.contains('*') => self.substrings(left, value),
            _ => comparison(0xa3, left),
        }
    }

    fn substrings(self, name: &str, pattern: &str) -> Option<Vec<u8>> {
        let (last, mut parts) = (pattern.matches('*').count(), Vec::new());
        for (at, part) in pattern.split('*').enumerate().filter(|(_, part)| !part.is_empty()) {
            let tag = if at == 0 { 0x80 } else { 0x81 + u8::from(at == last) };
            parts.extend(element(tag, &self.value(part)?));
        }
        Some(element(
            0xa4,
            &[element(OCTETS, attribute(name)?), element(SEQUENCE, &parts)].concat(),
        ))
    }

    /// `attribute[:dn][:rule]`, as Active Directory needs it for nested groups.
    fn extensible(self, names: &str, value: &str) -> Option<Vec<u8>> {
        let (name, in_dn, rule) = match names.split(':').collect::<Vec<_>>()[..] {
            [name] => (name, false, None),
            [name, "dn"] => (name, true, None),
            [name, rule] => (name, false, Some(rule)),
            [name, "dn", rule] => (name, true, Some(rule)),
            _ => return None,
        };
        let mut fields = Vec::new();
        if let Some(rule) = rule {
            fields.extend(element(0x81, attribute(rule)?));
        }
        if rule.is_none() || !name.is_empty() {
            fields.extend(element(0x82, attribute(name)?));
        }
        fields.extend(element(0x83, &self.value(value)?));
        if in_dn {
            fields.extend(element(0x84, &[0xff]));
        }
        Some(element(0xa9, &fields))
    }

    fn value(self, text: &str) -> Option<Vec<u8>> {
        let (mut rest, mut value) = (text.as_bytes(), Vec::new());
        loop {
            rest = match rest {
                [] => return Some(value),
                [b'%', kind @ (b's' | b'd'), after @ ..] => {
                    value.extend(if *kind == b's' { self.name } else { self.dn }.bytes());
                    after
                }
                [b'\\', high, low, after @ ..] => {
                    value.extend(types::hex::decode_array::<1>([*high, *low])?);
                    after
                }
                [b'\\' | b'(' | b'*', ..] => return None,
                [byte, after @ ..] => {
                    value.push(*byte);
                    after
                }
            };
        }
    }
}

fn attribute(name: &str) -> Option<&[u8]> {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-.;_".contains(&byte);
    (!name.is_empty() && name.bytes().all(is_allowed)).then_some(name.as_bytes())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn filters_are_encoded_and_names_stay_values() {
        let values = FilterValues { name: "*)(%d", dn: "D" };
        for (template, expected) in [
            ("(a=%s)", &b"\xa3\x0a\x04\x01a\x04\x05*)(%d"[..]),
            ("(&(a=*)(!(b>=\\2a)))", b"\xa0\x0d\x87\x01a\xa2\x08\xa5\x06\x04\x01b\x04\x01*"),
            ("(a=x*y*z)", b"\xa4\x0e\x04\x01a\x30\x09\x80\x01x\x81\x01y\x82\x01z"),
            ("(m:1.2:=%d)", b"\xa9\x0b\x81\x031.2\x82\x01m\x83\x01D"),
        ] {
            assert_eq!(encode(template, values).as_deref(), Some(expected), "{template}");
        }
        for malformed in [
            "",
            "a=b",
            "(a=b",
            "(a=b))",
            "(&)",
            "(=b)",
            "(!(a=b)(a=c))",
            "(a=\\z)",
            "(%s=b)",
            "(é=b)",
        ] {
            assert_eq!(encode(malformed, values), None, "{malformed}");
        }
    }
}
