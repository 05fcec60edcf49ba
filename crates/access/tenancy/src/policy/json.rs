//! A policy's JSON as a tree that refuses duplicate keys, and the places in it that errors name.

use std::collections::BTreeSet;
use std::fmt;

use serde::de::{self, Deserialize, Deserializer, MapAccess, SeqAccess, Visitor};

/// The reason and the place for which a policy was refused.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{message} (at {place})")]
pub struct PolicyError {
    /// AWS's sentence, such as "Policy has invalid action".
    pub message: String,
    /// A path such as `Statement[1].Action[0]`, or a line and column.
    pub place: String,
}

pub(super) enum JsonValue {
    Null,
    Text(String),
    /// A number or a boolean, as text.
    Scalar(String),
    List(Vec<JsonValue>),
    Object(Vec<(String, JsonValue)>),
}

impl JsonValue {
    pub(super) fn parse(text: &str) -> Result<Self, PolicyError> {
        serde_json::from_str(text).map_err(|error| {
            let place = format!("line {} column {}", error.line(), error.column());
            let cause = error.to_string();
            let cause = cause.strip_suffix(&format!(" at {place}")).unwrap_or(&cause);
            PolicyError { message: format!("Policies must be valid JSON: {cause}"), place }
        })
    }
}

/// The start of a user's text, for an error.
fn excerpt(text: &str) -> String {
    text.chars().take(80).flat_map(char::escape_debug).collect()
}

impl<'de> Deserialize<'de> for JsonValue {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(TreeVisitor)
    }
}

struct TreeVisitor;

macro_rules! scalars {
    ($($method:ident: $type:ty),*) => {$(
        fn $method<E>(self, value: $type) -> Result<JsonValue, E> {
            Ok(JsonValue::Scalar(value.to_string()))
        }
    )*};
}

impl<'de> Visitor<'de> for TreeVisitor {
    type Value = JsonValue;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("JSON")
    }

    scalars!(visit_bool: bool, visit_i64: i64, visit_u64: u64, visit_f64: f64);

    fn visit_unit<E>(self) -> Result<JsonValue, E> {
        Ok(JsonValue::Null)
    }

    fn visit_str<E>(self, text: &str) -> Result<JsonValue, E> {
        Ok(JsonValue::Text(text.to_owned()))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut list: A) -> Result<JsonValue, A::Error> {
        let items = std::iter::from_fn(|| list.next_element().transpose());
        items.collect::<Result<_, _>>().map(JsonValue::List)
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<JsonValue, A::Error> {
        let (mut members, mut seen) = (Vec::new(), BTreeSet::new());
        while let Some(key) = map.next_key::<String>()? {
            if !seen.insert(key.clone()) {
                return Err(de::Error::custom(format!("duplicate key {}", excerpt(&key))));
            }
            members.push((key, map.next_value()?));
        }
        Ok(JsonValue::Object(members))
    }
}

/// A value and its path in the document.
#[derive(Clone)]
pub(super) struct JsonNode<'a> {
    pub(super) value: &'a JsonValue,
    path: String,
}

impl<'a> JsonNode<'a> {
    pub(super) fn root(value: &'a JsonValue) -> Self {
        Self { value, path: String::new() }
    }

    pub(super) fn error(&self, message: impl Into<String>) -> PolicyError {
        let place = if self.path.is_empty() { "the top level" } else { &self.path };
        PolicyError { message: message.into(), place: place.to_owned() }
    }

    pub(super) fn text(&self) -> Result<&'a str, PolicyError> {
        match self.value {
            JsonValue::Text(text) => Ok(text),
            _ => Err(self.error("Syntax errors in policy: expected a string")),
        }
    }

    /// A string, a number or a boolean, as text.
    pub(super) fn scalar(&self) -> Result<&'a str, PolicyError> {
        match self.value {
            JsonValue::Scalar(text) => Ok(text),
            _ => self.text(),
        }
    }

    /// Parses each item of a list. Any other value is a list of one.
    pub(super) fn each<T>(
        &self,
        mut parse: impl FnMut(&Self) -> Result<T, PolicyError>,
    ) -> Result<Vec<T>, PolicyError> {
        let JsonValue::List(items) = self.value else { return Ok(vec![parse(self)?]) };
        let node = |(index, value)| Self { value, path: format!("{}[{index}]", self.path) };
        items.iter().enumerate().map(|item| parse(&node(item))).collect()
    }

    /// [`Self::each`] for a list that must have an item.
    pub(super) fn one_or_more<T>(
        &self,
        parse: impl FnMut(&Self) -> Result<T, PolicyError>,
    ) -> Result<Vec<T>, PolicyError> {
        let items = Some(self.each(parse)?).filter(|items| !items.is_empty());
        items.ok_or_else(|| self.error("Syntax errors in policy: the list is empty"))
    }

    pub(super) fn members(&self) -> Result<Vec<(&'a str, Self)>, PolicyError> {
        let JsonValue::Object(members) = self.value else {
            return Err(self.error("Syntax errors in policy: expected an object"));
        };
        let dot = if self.path.is_empty() { "" } else { "." };
        let node = |key, value| Self { value, path: format!("{}{dot}{}", self.path, excerpt(key)) };
        Ok(members.iter().map(|(key, value)| (key.as_str(), node(key.as_str(), value))).collect())
    }

    /// The members of these names. Any other member is an error.
    pub(super) fn fields<const N: usize>(
        &self,
        names: [&str; N],
    ) -> Result<[Option<Self>; N], PolicyError> {
        let mut fields = [const { None }; N];
        for (key, node) in self.members()? {
            let index = names.iter().position(|name| *name == key);
            let index =
                index.ok_or_else(|| node.error(format!("Unknown field {}", excerpt(key))))?;
            fields[index] = Some(node);
        }
        Ok(fields)
    }
}
