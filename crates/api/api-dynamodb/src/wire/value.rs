//! Attribute values: `{"S": "text"}`.
//! <https://docs.aws.amazon.com/amazondynamodb/latest/APIReference/API_AttributeValue.html>

use std::collections::BTreeSet;
use std::fmt;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use serde::de::{Deserialize, Deserializer, Error as _, IgnoredAny, MapAccess, Visitor};
use serde::ser::{Serialize, SerializeMap, Serializer};
use serde_json::value::RawValue;
use tables::value::{DEPTH_MAX, Item, Value, ValueError, item_size};
use tables::{Number, NumberError};

use crate::error::ApiError;

/// A value as a request has it. What is wrong with it is told only when its turn has come.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) enum Raw {
    /// `{}`
    #[default]
    Nothing,
    /// `{"S": "a", "N": "1"}`
    Several,
    String(String),
    Number(String),
    Binary(Bytes),
    Bool(bool),
    Null(bool),
    List(Vec<Self>),
    Map(RawItem),
    StringSet(Vec<String>),
    NumberSet(Vec<String>),
    BinarySet(Vec<Bytes>),
}

/// Values by the names of their attributes, in the order of the request: the first that is wrong is told.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct RawItem(Vec<(String, Raw)>);

/// What is no value. AWS has two ways to tell some of it: here are the older words, of BatchWriteItem and of statements. All others have the
/// newer ones, which an [`ApiError`] takes.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum RawError {
    /// Nothing.
    #[error(
        "Supplied AttributeValue is empty, must contain exactly one of the supported datatypes"
    )]
    Nothing,
    /// Two kinds at once.
    #[error(
        "Supplied AttributeValue has more than one datatypes set, must contain exactly one of the supported datatypes"
    )]
    Several,
    /// `{"NULL": false}`
    #[error(
        "One or more parameter values were invalid: Null attribute value types must have the value of true"
    )]
    NoNull,
    /// An attribute, or a member of a map, without a name.
    #[error("Empty attribute name")]
    NoName,
    /// A set that has a member twice.
    #[error("{error}")]
    Repeated {
        /// As the newer words have it.
        newer: String,
        error: ValueError,
    },
    /// It breaks a rule of its kind.
    #[error(transparent)]
    Value(#[from] ValueError),
}

impl From<NumberError> for RawError {
    fn from(error: NumberError) -> Self {
        Self::Value(error.into())
    }
}

impl From<RawError> for ApiError {
    fn from(error: RawError) -> Self {
        match error {
            RawError::Repeated { newer, .. } => Self::invalid(newer),
            RawError::Value(ValueError::Number(NumberError::Empty)) => {
                Self::invalid(format!("{error}: "))
            }
            _ => Self::invalid(error),
        }
    }
}

impl RawError {
    /// Of a set. `repeated`: its members as the newer words have them, when one is there twice.
    fn of_set(error: ValueError, repeated: Option<String>) -> Self {
        let Some(members) = repeated else { return error.into() };
        let newer = format!(
            "One or more parameter values were invalid: Input collection {members}contains duplicates."
        );
        Self::Repeated { newer, error }
    }
}

/// The members of a set that has one twice, as the newer words have them: in order up to there, and then as they were sent.
fn repeated<T: Ord>(members: &[T]) -> Option<Vec<&T>> {
    let mut seen = BTreeSet::new();
    let at = members.iter().position(|member| !seen.insert(member))?;
    Some(seen.into_iter().chain(members.iter().skip(at)).collect())
}

/// The item of these attributes.
pub(crate) fn to_item(raw: RawItem) -> Result<Item, RawError> {
    raw.into_values(DEPTH_MAX)
}

/// The same for BatchWriteItem, where AWS reads numbers as it does in statements.
pub(crate) fn to_batch_item(raw: RawItem) -> Result<Item, RawError> {
    raw.check_powers()?;
    to_item(raw)
}

impl RawItem {
    fn check_powers(&self) -> Result<(), NumberError> {
        self.0.iter().try_for_each(|(_, value)| value.check_powers())
    }

    fn into_values(self, levels: usize) -> Result<Item, RawError> {
        if self.0.iter().any(|(name, _)| name.is_empty()) {
            return Err(RawError::NoName);
        }
        let value = |(name, value): (String, Raw)| Ok((name, value.into_levels(levels)?));
        self.into_iter().map(value).collect()
    }
}

impl IntoIterator for RawItem {
    type Item = (String, Raw);
    type IntoIter = std::vec::IntoIter<(String, Raw)>;

    fn into_iter(self) -> Self::IntoIter {
        self.0.into_iter()
    }
}

impl<'de> Deserialize<'de> for RawItem {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_map(RawItemVisitor)
    }
}

struct RawItemVisitor;

impl<'de> Visitor<'de> for RawItemVisitor {
    type Value = RawItem;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("values by names")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<RawItem, A::Error> {
        let mut members = Vec::new();
        while let Some(member) = map.next_entry()? {
            members.push(member);
        }
        Ok(RawItem(members))
    }
}

impl Raw {
    /// The value.
    pub(crate) fn into_value(self) -> Result<Value, RawError> {
        self.into_levels(DEPTH_MAX)
    }

    /// The value, if it has so many levels at most.
    fn into_levels(self, levels: usize) -> Result<Value, RawError> {
        let below = levels.checked_sub(1).ok_or(ValueError::TooDeep)?;
        Ok(match self {
            Self::Nothing => return Err(RawError::Nothing),
            Self::Several => return Err(RawError::Several),
            Self::Null(false) => return Err(RawError::NoNull),
            Self::Null(true) => Value::Null,
            Self::String(text) => Value::String(text),
            Self::Number(text) => Value::Number(text.parse()?),
            Self::Binary(bytes) => Value::Binary(bytes),
            Self::Bool(is_true) => Value::Bool(is_true),
            Self::List(members) => {
                let members = members.into_iter().map(|member| member.into_levels(below));
                Value::List(members.collect::<Result<_, _>>()?)
            }
            Self::Map(raw) => Value::Map(raw.into_values(below)?),
            Self::StringSet(members) => {
                let quoted = |all: Vec<&String>| format!("{all:?} ");
                let repeated = repeated(&members).map(quoted);
                Value::string_set(members).map_err(|error| RawError::of_set(error, repeated))?
            }
            Self::NumberSet(members) => {
                let members: Vec<Number> =
                    members.iter().map(|text| text.parse()).collect::<Result<_, NumberError>>()?;
                let repeated = repeated(&members).map(|_| String::new());
                Value::number_set(members).map_err(|error| RawError::of_set(error, repeated))?
            }
            Self::BinarySet(members) => {
                let encode = |bytes: &Bytes| STANDARD.encode(bytes);
                let quoted = |all: Vec<&Bytes>| {
                    let all: Vec<String> = all.into_iter().map(encode).collect();
                    format!("[\"{}\"]of type BS ", all.join("\",\""))
                };
                let repeated = repeated(&members).map(quoted);
                let shown = |all: &[Bytes]| {
                    format!("[{}]", all.iter().map(encode).collect::<Vec<_>>().join(", "))
                };
                Value::binary_set(members, shown)
                    .map_err(|error| RawError::of_set(error, repeated))?
            }
        })
    }
}

/// Of statements.
impl Raw {
    /// The value of a parameter.
    pub(crate) fn into_parameter(self) -> Result<Value, RawError> {
        self.check_powers()?;
        self.into_value()
    }

    /// Checks the numbers in it with [`Number::check_power`].
    fn check_powers(&self) -> Result<(), NumberError> {
        match self {
            Self::Number(text) => Number::check_power(text),
            Self::NumberSet(all) => all.iter().try_for_each(|text| Number::check_power(text)),
            Self::List(members) => members.iter().try_for_each(Self::check_powers),
            Self::Map(members) => members.check_powers(),
            _ => Ok(()),
        }
    }
}

/// Bytes, as JSON has them.
struct Base64(Bytes);

impl<'de> Deserialize<'de> for Base64 {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let text = String::deserialize(deserializer)?;
        let bytes = STANDARD.decode(text);
        bytes.map(|bytes| Self(bytes.into())).map_err(|_| D::Error::custom("Invalid base64 text"))
    }
}

#[derive(serde::Deserialize)]
#[serde(field_identifier)]
enum Tag {
    S,
    N,
    B,
    #[serde(rename = "BOOL")]
    Bool,
    #[serde(rename = "NULL")]
    Null,
    L,
    M,
    #[serde(rename = "SS")]
    StringSet,
    #[serde(rename = "NS")]
    NumberSet,
    #[serde(rename = "BS")]
    BinarySet,
    #[serde(other)]
    Other,
}

impl<'de> Deserialize<'de> for Raw {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_map(RawVisitor)
    }
}

struct RawVisitor;

impl<'de> Visitor<'de> for RawVisitor {
    type Value = Raw;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an attribute value")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Raw, A::Error> {
        let mut found = Raw::Nothing;
        while let Some(tag) = map.next_key()? {
            let unwrap = |all: Vec<Base64>| all.into_iter().map(|bytes| bytes.0).collect();
            // What is `null` is not there.
            let value = match tag {
                Tag::S => map.next_value::<Option<_>>()?.map(Raw::String),
                Tag::N => map.next_value::<Option<_>>()?.map(Raw::Number),
                Tag::B => map.next_value::<Option<Base64>>()?.map(|bytes| Raw::Binary(bytes.0)),
                Tag::Bool => map.next_value::<Option<_>>()?.map(Raw::Bool),
                Tag::Null => map.next_value::<Option<_>>()?.map(Raw::Null),
                Tag::L => map.next_value::<Option<_>>()?.map(Raw::List),
                Tag::M => map.next_value::<Option<_>>()?.map(Raw::Map),
                Tag::StringSet => map.next_value::<Option<_>>()?.map(Raw::StringSet),
                Tag::NumberSet => map.next_value::<Option<_>>()?.map(Raw::NumberSet),
                Tag::BinarySet => {
                    map.next_value::<Option<_>>()?.map(|all| Raw::BinarySet(unwrap(all)))
                }
                Tag::Other => map.next_value::<IgnoredAny>().map(|_| None)?,
            };
            if let Some(value) = value {
                found = if found == Raw::Nothing { value } else { Raw::Several };
            }
        }
        Ok(found)
    }
}

/// An item as replies have it, written as soon as it was read.
pub(crate) type Text = serde_json::Result<Box<RawValue>>;

/// About the bytes of JSON around an attribute's name and value.
const ATTRIBUTE_SYNTAX_BYTES: usize = 16;

/// The text of an item, as [`Shown`] gives it. It copies plain strings whole, where `serde_json` tests byte by byte.
#[allow(unsafe_code, reason = "`to_raw_value` parses its own output, for each item of a Query")]
pub(crate) fn text(item: &Item) -> Text {
    let mut json = Vec::with_capacity(item_size(item) + item.len() * ATTRIBUTE_SYNTAX_BYTES);
    json.push(b'{');
    for (number, (name, value)) in item.iter().enumerate() {
        if number > 0 {
            json.push(b',');
        }
        serde_json::to_writer(&mut json, name)?;
        json.push(b':');
        match value {
            Value::String(text) if !needs_escapes(text) => {
                json.extend_from_slice(br#"{"S":""#);
                json.extend_from_slice(text.as_bytes());
                json.extend_from_slice(br#""}"#);
            }
            _ => serde_json::to_writer(&mut json, &Shown(value))?,
        }
    }
    json.push(b'}');
    let json = String::from_utf8(json).map_err(serde_json::Error::custom)?;
    // SAFETY: this is one JSON object, without white space around it.
    Ok(unsafe { RawValue::from_string_unchecked(json) })
}

/// Whether JSON must escape a character of `text`. Without an early exit, the compiler tests many bytes at once.
fn needs_escapes(text: &str) -> bool {
    let is_escaped = |byte: u8| (byte < b' ') | (byte == b'"') | (byte == b'\\');
    text.bytes().fold(false, |found, byte| found | is_escaped(byte))
}

/// A value or an item, as replies have it.
pub(crate) struct Shown<'a, T>(pub(crate) &'a T);

impl Serialize for Shown<'_, Value> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut map = serializer.serialize_map(Some(1))?;
        map.serialize_key(self.0.kind().name())?;
        match self.0 {
            Value::String(text) => map.serialize_value(text)?,
            Value::Number(number) => map.serialize_value(&format_args!("{number}"))?,
            Value::Binary(bytes) => map.serialize_value(&STANDARD.encode(bytes))?,
            Value::Bool(is_true) => map.serialize_value(is_true)?,
            Value::Null => map.serialize_value(&true)?,
            Value::List(members) => {
                map.serialize_value(&members.iter().map(Shown).collect::<Vec<_>>())?;
            }
            Value::Map(members) => map.serialize_value(&Shown(members))?,
            Value::StringSet(members) => {
                map.serialize_value(&members.iter().collect::<Vec<_>>())?;
            }
            Value::NumberSet(members) => {
                map.serialize_value(&members.iter().map(Number::to_string).collect::<Vec<_>>())?;
            }
            Value::BinarySet(members) => {
                let encode = |bytes: &Bytes| STANDARD.encode(bytes);
                map.serialize_value(&members.iter().map(encode).collect::<Vec<_>>())?;
            }
        }
        map.end()
    }
}

impl Serialize for Shown<'_, Item> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_map(self.0.iter().map(|(name, value)| (name, Shown(value))))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(text: &str) -> Result<Item, String> {
        let raw = serde_json::from_str::<RawItem>(text).map_err(|error| error.to_string())?;
        to_item(raw).map_err(|error| error.to_string())
    }

    #[test]
    fn items_come_back_as_they_were() {
        let text = concat!(
            r#"{"a":{"S":"é"},"b":{"N":"12.5"},"c":{"B":"AAE="},"d":{"BOOL":false},"e":{"NULL":true},"#,
            r#""f":{"L":[{"M":{"x":{"S":""}}},{"L":[]}]},"g":{"SS":["a","b"]},"h":{"NS":["1","2"]},"i":{"BS":["AA=="]}}"#
        );
        let item = read(text).expect("it is fine");
        assert_eq!(serde_json::to_string(&Shown(&item)).expect("JSON"), text);
        assert_eq!(super::text(&item).expect("JSON").get(), text);
        assert_eq!(super::text(&Item::new()).expect("JSON").get(), "{}");
    }

    #[test]
    fn the_text_of_an_item_escapes_what_the_library_escapes() {
        for character in ('\0'..='\u{ff}').chain(['\u{2028}', '😀']) {
            for before in [0, 1, 15, 16, 31, 32, 69, 70] {
                let string =
                    format!("{}{character}{}", "x".repeat(before), "y".repeat(70 - before));
                let item = Item::from_iter([(string.clone(), Value::String(string))]);
                let expected = serde_json::to_string(&Shown(&item)).expect("JSON");
                assert_eq!(text(&item).expect("JSON").get(), expected);
            }
        }
    }

    #[test]
    fn what_is_no_value_is_told_as_aws_does() {
        let begin = "One or more parameter values were invalid: ";
        let cases = [
            ("{}", "Supplied AttributeValue is empty, must contain".to_owned()),
            (r#"{"S":null}"#, "Supplied AttributeValue is empty, must contain".to_owned()),
            (r#"{"X":1}"#, "Supplied AttributeValue is empty, must contain".to_owned()),
            (r#"{"S":"a","N":"1"}"#, "Supplied AttributeValue has more than one".to_owned()),
            (r#"{"NULL":false}"#, format!("{begin}Null attribute value types")),
            (r#"{"SS":[]}"#, format!("{begin}An string set  may not be empty")),
            (r#"{"L":[{"NS":[]}]}"#, format!("{begin}An number set  may not be empty")),
            (r#"{"BS":["AA==","AA=="]}"#, format!("{begin}Input collection [AA==, AA==]of type")),
            (r#"{"N":"x"}"#, "The parameter cannot be converted to a numeric value: x".to_owned()),
            (r#"{"M":{"":{"S":"a"}}}"#, "Empty attribute name".to_owned()),
        ];
        for (value, told) in cases {
            let refused = read(&format!(r#"{{"a":{value}}}"#)).expect_err(value);
            assert!(refused.starts_with(&told), "{value}: {refused}");
        }
        for shape in [r#"{"S":1}"#, r#"{"B":"?"}"#, r#""a""#, r#"{"L":{}}"#] {
            assert!(serde_json::from_str::<Raw>(shape).is_err(), "{shape}");
        }
    }

    #[test]
    fn most_operations_have_newer_words() {
        let begin = "One or more parameter values were invalid: Input collection";
        for (value, older, newer) in [
            (
                r#"{"SS":["b","a","b","a"]}"#,
                format!("{begin} [b, a, b, a] contains duplicates."),
                format!("{begin} [\"a\", \"b\", \"b\", \"a\"] contains duplicates."),
            ),
            (
                r#"{"BS":["/w==","AA==","AA=="]}"#,
                format!("{begin} [/w==, AA==, AA==]of type BS contains duplicates."),
                format!("{begin} [\"AA==\",\"/w==\",\"AA==\"]of type BS contains duplicates."),
            ),
            (
                r#"{"NS":["1","1.0"]}"#,
                "Input collection contains duplicates".to_owned(),
                format!("{begin} contains duplicates."),
            ),
            (
                r#"{"N":""}"#,
                "The parameter cannot be converted to a numeric value".to_owned(),
                "The parameter cannot be converted to a numeric value: ".to_owned(),
            ),
        ] {
            let raw: Raw = serde_json::from_str(value).expect("JSON");
            let error = raw.into_value().expect_err(value);
            assert_eq!(error.to_string(), older);
            let (_, told) = ApiError::from(error).into_reply();
            let told: serde_json::Value = serde_json::from_slice(&told).expect("JSON");
            assert_eq!(told["message"], newer);
        }
    }

    #[test]
    fn the_first_that_is_wrong_is_told() {
        for (text, told) in [
            (r#"{"b":{"N":"x"},"a":{"N":"y"}}"#, "numeric value: x"),
            (r#"{"b":{"N":"x"},"":{"N":"y"}}"#, "Empty attribute name"),
        ] {
            let refused = read(text).expect_err(text);
            assert!(refused.ends_with(told), "{text}: {refused}");
        }
    }

    #[test]
    fn batches_and_statements_count_powers_in_32_bits() {
        let told = |power: &str| {
            let text = format!(r#"{{"a":{{"M":{{"b":{{"N":"1e{power}"}}}}}}}}"#);
            let raw: RawItem = serde_json::from_str(&text).expect("JSON");
            to_batch_item(raw).expect_err(power).to_string()
        };
        assert!(told("2147483648").ends_with("numeric value: 1e2147483648"));
        assert!(told("2147483647").starts_with("Number underflow"));
        assert!(told("2147483646").starts_with("Number overflow"));
    }

    #[test]
    fn depth_has_a_bound() {
        let nested = |levels| {
            format!("{}{}{}", r#"{"L":["#.repeat(levels), r#"{"S":""}"#, "]}".repeat(levels))
        };
        let read = |levels| read(&format!(r#"{{"a":{}}}"#, nested(levels)));
        assert!(read(31).is_ok());
        assert!(read(32).expect_err("deep").starts_with("Nesting Levels"));
        assert!(read(100_000).expect_err("very deep").contains("recursion limit"));
    }
}
