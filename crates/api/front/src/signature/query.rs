//! The query string, decoded once, so that the signature covers exactly what an operation reads.

use types::percent;

/// A parameter is not UTF-8 after decoding.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("a query parameter is not valid UTF-8")]
pub struct InvalidQuery;

/// Decoded parameters in the order in which the client sent them.
#[derive(Clone, Debug, Default)]
pub struct Query {
    pairs: Vec<(String, String)>,
}

impl Query {
    /// Decodes a query string: `+` is a space, and a stray `%` stands for itself.
    ///
    /// # Errors
    /// [`InvalidQuery`].
    pub fn parse(raw: Option<&str>) -> Result<Self, InvalidQuery> {
        let mut pairs = Vec::new();
        for pair in raw.unwrap_or_default().split('&').filter(|pair| !pair.is_empty()) {
            let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
            pairs.push((decode_form(name)?, decode_form(value)?));
        }
        Ok(Self { pairs })
    }

    /// The first value of `name`.
    pub fn get(&self, name: &str) -> Option<&str> {
        self.iter().find(|(found, _)| *found == name).map(|(_, value)| value)
    }

    /// The first value of `name`, if it is not empty.
    pub fn nonempty(&self, name: &str) -> Option<&str> {
        self.get(name).filter(|value| !value.is_empty())
    }

    /// Whether `name` is present, with or without a value.
    pub fn has(&self, name: &str) -> bool {
        self.get(name).is_some()
    }

    /// All parameters.
    pub fn iter(&self) -> impl Iterator<Item = (&str, &str)> {
        self.pairs.iter().map(|(name, value)| (name.as_str(), value.as_str()))
    }

    /// The value of `name`, if the query has it exactly once.
    pub(super) fn only(&self, name: &str) -> Option<&str> {
        let mut values = self.iter().filter(|(found, _)| *found == name).map(|(_, value)| value);
        values.next().filter(|_| values.next().is_none())
    }
}

fn decode_form(text: &str) -> Result<String, InvalidQuery> {
    if !text.bytes().any(|byte| byte == b'+' || byte == b'%') {
        return Ok(text.to_owned());
    }
    let mut bytes = Vec::with_capacity(text.len());
    for (at, word) in text.split('+').enumerate() {
        bytes.extend((at > 0).then_some(b' '));
        bytes.extend(percent::decode_leniently(word));
    }
    String::from_utf8(bytes).map_err(|_| InvalidQuery)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parameters_decode() {
        let query = Query::parse(Some("prefix=a%2Fb+c&acl&x=%zz&&y==%2B&x=2")).expect("valid");
        assert_eq!(query.get("prefix"), Some("a/b c"));
        assert_eq!(query.get("acl"), Some(""));
        assert_eq!(query.nonempty("acl"), None);
        assert_eq!((query.get("x"), query.only("x")), (Some("%zz"), None));
        assert_eq!(query.only("y"), Some("=+"));
        assert!(!query.has("z"));
        assert!(Query::parse(Some("a=%ff")).is_err());
        assert_eq!(Query::parse(Some("a=%")).expect("valid").get("a"), Some("%"));
    }

    proptest::proptest! {
        #[test]
        fn no_query_panics(text in ".{0,60}") {
            let _ = Query::parse(Some(&text));
        }
    }
}
