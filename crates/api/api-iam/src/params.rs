//! The parameters of a request, from its query and its form. A list arrives as `Name.member.1`, `Name.member.2` and so on.

use std::collections::BTreeMap;
use std::fmt::Display;

use front::signature::Query;
use tenancy::policy::KeyValues;

use crate::error::{ApiError, ApiResult, Code};

/// More than the longest request has: 100 client ids and 50 tags.
const PARAMETERS_MAX: usize = 512;
const CONTEXT_KEY_MAX_BYTES: usize = 256;

/// Decoded parameters, each name once. They may hold passwords and tokens, so the type has no `Debug`.
pub(crate) struct Params(BTreeMap<String, String>);

/// The error for a parameter that breaks a rule of the API's model.
pub(crate) fn invalid(name: &str, constraint: impl Display) -> ApiError {
    ApiError::new(
        Code::ValidationError,
        format!(
            "1 validation error detected: Value at '{name}' failed to satisfy constraint: Member must {constraint}"
        ),
    )
}

impl Params {
    pub(crate) fn parse(query: Option<&str>, form: &[u8]) -> ApiResult<Self> {
        let malformed = |why: &str| ApiError::new(Code::MalformedQueryString, why);
        let not_text = || malformed("A parameter is not valid UTF-8.");
        let mut all = BTreeMap::new();
        for text in [query.unwrap_or_default(), std::str::from_utf8(form).map_err(|_| not_text())?]
        {
            if text.matches('&').count() >= PARAMETERS_MAX {
                return Err(malformed("The request has too many parameters."));
            }
            for (name, value) in Query::parse(Some(text)).map_err(|_| not_text())?.iter() {
                if all.insert(name.to_owned(), value.to_owned()).is_some_and(|old| old != value) {
                    return Err(malformed("A parameter has two different values."));
                }
            }
        }
        Ok(Self(all))
    }

    pub(crate) fn get(&self, name: &str) -> Option<&str> {
        self.0.get(name).map(String::as_str)
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (&str, &str)> {
        self.0.iter().map(|(name, value)| (name.as_str(), value.as_str()))
    }

    pub(crate) fn required(&self, name: &str) -> ApiResult<&str> {
        self.get(name).ok_or_else(|| invalid(name, "not be null"))
    }

    pub(crate) fn number(&self, name: &str) -> ApiResult<Option<u32>> {
        let parse = |text: &str| text.parse().map_err(|_| invalid(name, "be a whole number"));
        self.get(name).map(parse).transpose()
    }

    /// The meaning of a parameter that has one of several words.
    pub(crate) fn choice<T: Copy>(&self, name: &str, words: &[(&str, T)]) -> ApiResult<Option<T>> {
        let Some(text) = self.get(name) else { return Ok(None) };
        let found = words.iter().find(|(word, _)| *word == text).map(|(_, meaning)| Some(*meaning));
        found.ok_or_else(|| {
            let words: Vec<_> = words.iter().map(|(word, _)| *word).collect();
            invalid(name, format!("satisfy enum value set: [{}]", words.join(", ")))
        })
    }

    /// False when it is absent.
    pub(crate) fn flag(&self, name: &str) -> ApiResult<bool> {
        Ok(self.choice(name, &[("true", true), ("false", false)])?.unwrap_or(false))
    }

    /// The members of a list of texts, in order.
    pub(crate) fn list(&self, name: &str) -> Vec<String> {
        self.members(name, "").into_values().map(str::to_owned).collect()
    }

    /// One field of each member of a list of structures, in order.
    pub(crate) fn member_fields(&self, name: &str, field: &str) -> Vec<String> {
        self.members(name, &format!(".{field}")).into_values().map(str::to_owned).collect()
    }

    /// The list `Tags`, as pairs of key and value.
    pub(crate) fn tags(&self) -> ApiResult<Vec<(String, String)>> {
        let (keys, values) = (self.members("Tags", ".Key"), self.members("Tags", ".Value"));
        if !keys.keys().eq(values.keys()) {
            return Err(invalid("Tags", "have a Key and a Value"));
        }
        let pairs = keys.into_values().zip(values.into_values());
        Ok(pairs.map(|(key, value)| (key.to_owned(), value.to_owned())).collect())
    }

    /// The list `ContextEntries`.
    pub(crate) fn context_entries(&self) -> ApiResult<KeyValues> {
        let mut keys = KeyValues::new();
        for ((_, number), name) in self.members("ContextEntries", ".ContextKeyName") {
            if name.len() > CONTEXT_KEY_MAX_BYTES {
                return Err(invalid(
                    "ContextKeyName",
                    format!("have at most {CONTEXT_KEY_MAX_BYTES} bytes"),
                ));
            }
            for value in self.list(&format!("ContextEntries.member.{number}.ContextKeyValues")) {
                keys.push(name, value);
            }
        }
        Ok(keys)
    }

    /// Members by their number. A gap in the numbers drops none of them: a dropped policy would widen a session.
    fn members(&self, name: &str, suffix: &str) -> BTreeMap<(usize, &str), &str> {
        let prefix = format!("{name}.member.");
        let numbered = self.0.iter().filter_map(|(name, value)| {
            let number = name.strip_prefix(&prefix)?.strip_suffix(suffix)?;
            let is_number = number.bytes().all(|byte| byte.is_ascii_digit());
            is_number.then_some(((number.len(), number), value.as_str()))
        });
        numbered.collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lists_keep_their_order_and_survive_gaps() {
        let form = b"L.member.10=c&L.member.2=b+%26&Tags.member.3.Key=k&Tags.member.3.Value=";
        let params = Params::parse(Some("L.member.1=a"), form).expect("valid");
        assert_eq!(params.list("L"), ["a", "b &", "c"]);
        assert_eq!(params.member_fields("Tags", "Key"), ["k"]);
        assert_eq!(params.tags().expect("pairs"), [("k".to_owned(), String::new())]);
    }

    #[test]
    fn ambiguous_and_oversized_input_is_refused() {
        let many = "a&".repeat(PARAMETERS_MAX);
        for form in [&b"a=2"[..], b"b=%ff", b"\xff", many.as_bytes()] {
            assert!(Params::parse(Some("a=1"), form).is_err(), "{form:?}");
        }
        let params = Params::parse(None, b"Tags.member.1.Key=k&N=-1&F=yes").expect("valid");
        assert!(params.tags().is_err() && params.number("N").is_err() && params.flag("F").is_err());
    }
}
