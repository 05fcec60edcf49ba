//! What a repeated request has in common with the first try.

use std::borrow::Cow;
use std::fmt;

use aws_lc_rs::digest::{Context, SHA256};
use serde::de::{Deserialize, Deserializer, IgnoredAny, MapAccess, SeqAccess, Visitor};

use crate::error::{ApiError, ApiResult, Code};

/// Attribute values whose members have no order.
const SETS: [&str; 3] = ["SS", "NS", "BS"];

/// A digest of all that is done, which is the parameter `of`: whatever order the members of maps and sets are sent in.
pub(crate) fn identity(body: &[u8], of: &str) -> ApiResult<Vec<u8>> {
    let mut request = serde_json::Deserializer::from_slice(body);
    let found = request.deserialize_map(Parameter(of));
    let found = found.map_err(|error| ApiError::new(Code::Serialization, error))?;
    Ok(found.map(|digest| digest.in_order.to_vec()).unwrap_or_default())
}

/// Finds one member of a map, and passes over the others.
struct Parameter<'a>(&'a str);

impl<'de> Visitor<'de> for Parameter<'_> {
    type Value = Option<Digest>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("parameters")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Option<Digest>, A::Error> {
        let mut found = None;
        while let Some(name) = map.next_key::<Cow<'de, str>>()? {
            if name == self.0 {
                found = Some(map.next_value()?);
            } else {
                map.next_value::<IgnoredAny>()?;
            }
        }
        Ok(found)
    }
}

/// Of some JSON.
#[derive(Clone, Copy, Default)]
struct Digest {
    in_order: [u8; 32],
    /// Another one, where members have no order.
    in_any: [u8; 32],
}

impl Digest {
    fn of(kind: u8, parts: &[&[u8]]) -> [u8; 32] {
        let mut digest = Context::new(&SHA256);
        digest.update(&[kind]);
        for part in parts {
            digest.update(&part.len().to_be_bytes());
            digest.update(part);
        }
        let mut bytes = [0; 32];
        bytes.copy_from_slice(digest.finish().as_ref());
        bytes
    }

    fn plain(kind: u8, text: &[u8]) -> Self {
        let digest = Self::of(kind, &[text]);
        Self { in_order: digest, in_any: digest }
    }
}

/// Adds a member to those that have no order.
fn join(all: &mut [u8; 32], one: [u8; 32]) {
    all.iter_mut().zip(one).for_each(|(all, one)| *all ^= one);
}

impl<'de> Deserialize<'de> for Digest {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(DigestVisitor)
    }
}

struct DigestVisitor;

impl<'de> Visitor<'de> for DigestVisitor {
    type Value = Digest;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("any JSON")
    }

    fn visit_unit<E>(self) -> Result<Digest, E> {
        Ok(Digest::plain(b'0', b""))
    }

    fn visit_bool<E>(self, is: bool) -> Result<Digest, E> {
        Ok(Digest::plain(b'b', &[u8::from(is)]))
    }

    fn visit_i64<E>(self, number: i64) -> Result<Digest, E> {
        Ok(Digest::plain(b'n', number.to_string().as_bytes()))
    }

    fn visit_u64<E>(self, number: u64) -> Result<Digest, E> {
        Ok(Digest::plain(b'n', number.to_string().as_bytes()))
    }

    fn visit_f64<E>(self, number: f64) -> Result<Digest, E> {
        Ok(Digest::plain(b'n', number.to_string().as_bytes()))
    }

    fn visit_str<E>(self, text: &str) -> Result<Digest, E> {
        Ok(Digest::plain(b's', text.as_bytes()))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut members: A) -> Result<Digest, A::Error> {
        let (mut in_order, mut in_any) = (Context::new(&SHA256), [0; 32]);
        while let Some(member) = members.next_element::<Digest>()? {
            in_order.update(&member.in_order);
            join(&mut in_any, member.in_order);
        }
        let in_order = Digest::of(b'l', &[in_order.finish().as_ref()]);
        Ok(Digest { in_order, in_any: Digest::of(b'u', &[&in_any]) })
    }

    fn visit_map<A: MapAccess<'de>>(self, mut members: A) -> Result<Digest, A::Error> {
        let mut all = [0; 32];
        while let Some((name, value)) = members.next_entry::<Cow<'de, str>, Digest>()? {
            let is_set = SETS.contains(&&*name);
            let value = if is_set { value.in_any } else { value.in_order };
            join(&mut all, Digest::of(b'e', &[name.as_bytes(), &value]));
        }
        Ok(Digest::plain(b'm', &all))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_is_done_counts() {
        let of = |text: &str| identity(text.as_bytes(), "A").expect("JSON");
        let first = of(r#"{"A":[{"x":{"SS":["a","b"]},"y":{"L":[{"N":"1"},{"N":"2"}]}}],"B":1}"#);
        let same =
            of(r#"{"B":[[2]],"A":[{"y":{"L":[{"N":"1"},{"N":"2"}]},"x":{"SS":["b","a"]}}]}"#);
        assert_eq!(first, same);
        for other in [
            r#"{"A":[{"x":{"SS":["a","b"]},"y":{"L":[{"N":"2"},{"N":"1"}]}}]}"#,
            r#"{"A":[{"x":{"SS":["a"]},"y":{"L":[{"N":"1"},{"N":"2"}]}}]}"#,
            r#"{"A":[{"y":{"SS":["a","b"]},"x":{"L":[{"N":"1"},{"N":"2"}]}}]}"#,
            r#"{"A":[]}"#,
            r#"{"B":1}"#,
        ] {
            assert_ne!(first, of(other), "{other}");
        }
    }
}
