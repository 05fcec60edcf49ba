//! The values of records and expressions, their conversions and their order.

use std::borrow::Cow;
use std::cmp::Ordering;
use std::fmt;

use serde::de::{Deserialize, Deserializer, MapAccess, SeqAccess, Visitor};
use time::OffsetDateTime;

use crate::error::{SelectError, SelectResult, clip};
use crate::{output, timestamps};

/// A record of JSON or Parquet, a part of one, or a literal. Objects keep the order of their members.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Node {
    Null,
    Bool(bool),
    Int(i64),
    Float(f64),
    Text(String),
    Time(OffsetDateTime),
    List(Vec<Node>),
    Object(Vec<(String, Node)>),
}

/// The value of an expression.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Value<'a> {
    Missing,
    Null,
    Bool(bool),
    Int(i64),
    Float(f64),
    /// A field of CSV. It has no type, and takes that of the other operand.
    Field(&'a str),
    Text(Cow<'a, str>),
    Time(OffsetDateTime),
    Nested(&'a Node),
}

/// The types of `CAST`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ValueType {
    Bool,
    Int,
    Float,
    Text,
    Time,
}

impl Node {
    /// A number beyond the integers is text, because a float would change its digits.
    pub(crate) fn unsigned(number: u64) -> Self {
        number.try_into().map_or_else(|_| Self::Text(number.to_string()), Self::Int)
    }

    pub(crate) fn value(&self) -> Value<'_> {
        match self {
            Self::Null => Value::Null,
            Self::Bool(flag) => Value::Bool(*flag),
            Self::Int(number) => Value::Int(*number),
            Self::Float(number) => Value::Float(*number),
            Self::Text(text) => Value::Text(text.into()),
            Self::Time(time) => Value::Time(*time),
            Self::List(_) | Self::Object(_) => Value::Nested(self),
        }
    }
}

/// An integer if the text is one, else a finite float.
pub(crate) fn parse_number(text: &str) -> Option<Value<'static>> {
    let text = text.trim_ascii();
    let float = || text.parse().ok().filter(|number: &f64| number.is_finite()).map(Value::Float);
    text.parse().ok().map(Value::Int).or_else(float)
}

impl<'a> Value<'a> {
    pub(crate) fn is_absent(&self) -> bool {
        matches!(self, Self::Missing | Self::Null)
    }

    pub(crate) fn to_node(&self) -> Node {
        match self {
            Self::Missing | Self::Null => Node::Null,
            Self::Bool(flag) => Node::Bool(*flag),
            Self::Int(number) => Node::Int(*number),
            Self::Float(number) => Node::Float(*number),
            Self::Field(_) | Self::Text(_) => Node::Text(self.to_text().into_owned()),
            Self::Time(time) => Node::Time(*time),
            Self::Nested(node) => (*node).clone(),
        }
    }

    pub(crate) fn as_str(&self) -> Option<&str> {
        match self {
            Self::Field(text) => Some(text),
            Self::Text(text) => Some(text),
            _ => None,
        }
    }

    /// The form that it has in a field of CSV.
    pub(crate) fn to_text(&self) -> Cow<'_, str> {
        match self {
            Self::Missing | Self::Null => "".into(),
            Self::Field(text) => (*text).into(),
            Self::Text(text) => text.as_ref().into(),
            Self::Bool(flag) => flag.to_string().into(),
            Self::Int(number) => number.to_string().into(),
            Self::Float(number) if *number == 0.0 || (1e-7..1e21).contains(&number.abs()) => {
                number.to_string().into()
            }
            Self::Float(number) => format!("{number:e}").into(),
            Self::Time(time) => timestamps::to_iso(*time).into(),
            Self::Nested(_) => {
                let mut json = Vec::new();
                output::write_json(&mut json, self);
                String::from_utf8_lossy(&json).into_owned().into()
            }
        }
    }

    /// An integer, a float or null.
    pub(crate) fn to_number(&self) -> SelectResult<Value<'static>> {
        match self {
            Self::Int(number) => Ok(Value::Int(*number)),
            Self::Float(number) => Ok(Value::Float(*number)),
            Self::Missing | Self::Null => Ok(Value::Null),
            _ => match self.as_str().map(|text| (parse_number(text), text)) {
                Some((Some(number), _)) => Ok(number),
                Some((None, text)) if text.trim_ascii().is_empty() => Ok(Value::Null),
                _ => Err(self.is_no("number")),
            },
        }
    }

    pub(crate) fn to_int(&self) -> SelectResult<Option<i64>> {
        match self.to_number()? {
            Value::Int(number) => Ok(Some(number)),
            Value::Float(number) if number.abs() < i64::MAX as f64 => Ok(Some(number as i64)),
            Value::Float(_) => Err(SelectError::overflow()),
            _ => Ok(None),
        }
    }

    pub(crate) fn to_float(&self) -> SelectResult<Option<f64>> {
        Ok(match self.to_number()? {
            Value::Int(number) => Some(number as f64),
            Value::Float(number) => Some(number),
            _ => None,
        })
    }

    pub(crate) fn to_bool(&self) -> SelectResult<Option<bool>> {
        match (self, self.as_str().map(|text| text.trim_ascii().to_ascii_lowercase()).as_deref()) {
            (Self::Bool(flag), _) => Ok(Some(*flag)),
            (Self::Missing | Self::Null, _) | (_, Some("")) => Ok(None),
            (Self::Int(_) | Self::Float(_), _) => Ok(self.to_float()?.map(|number| number != 0.0)),
            (_, Some("true" | "1")) => Ok(Some(true)),
            (_, Some("false" | "0")) => Ok(Some(false)),
            _ => Err(self.is_no("boolean")),
        }
    }

    pub(crate) fn to_time(&self) -> SelectResult<Option<OffsetDateTime>> {
        match (self, self.as_str().map(str::trim_ascii)) {
            (Self::Time(time), _) => Ok(Some(*time)),
            (Self::Missing | Self::Null, _) | (_, Some("")) => Ok(None),
            (_, text) => {
                text.and_then(timestamps::parse).map(Some).ok_or_else(|| self.is_no("timestamp"))
            }
        }
    }

    pub(crate) fn cast(self, to: ValueType) -> SelectResult<Self> {
        let cast = match (to, &self) {
            (_, Self::Missing | Self::Null) | (ValueType::Text, Self::Text(_)) => Some(self),
            (ValueType::Text, Self::Field(text)) => Some(Self::Text((*text).into())),
            (ValueType::Text, _) => Some(Self::Text(self.to_text().into_owned().into())),
            (ValueType::Int | ValueType::Float, Self::Bool(flag)) => {
                return Self::Int((*flag).into()).cast(to);
            }
            (ValueType::Int, _) => self.to_int()?.map(Self::Int),
            (ValueType::Float, _) => self.to_float()?.map(Self::Float),
            (ValueType::Bool, _) => self.to_bool()?.map(Self::Bool),
            (ValueType::Time, _) => self.to_time()?.map(Self::Time),
        };
        Ok(cast.unwrap_or(Self::Null))
    }

    /// `None` if one is absent, or their types have no common order. A field of CSV that lacks the other's type is an error.
    pub(crate) fn compare(&self, other: &Value<'_>) -> SelectResult<Option<Ordering>> {
        Ok(match (self, other) {
            (Self::Int(a), Value::Int(b)) => Some(a.cmp(b)),
            (Self::Int(_) | Self::Float(_), Value::Int(_) | Value::Float(_)) => {
                self.to_float()?.partial_cmp(&other.to_float()?)
            }
            (Self::Field(a), Value::Field(b)) => match parse_number(a).zip(parse_number(b)) {
                Some((a, b)) => a.compare(&b)?,
                None => Some(a.cmp(b)),
            },
            (Self::Field(_) | Self::Text(_), Value::Field(_) | Value::Text(_)) => {
                Some(self.as_str().cmp(&other.as_str()))
            }
            (Self::Bool(a), Value::Bool(b)) => Some(a.cmp(b)),
            (Self::Time(a), Value::Time(b)) => Some(a.cmp(b)),
            (Self::Nested(a), Value::Nested(b)) => (a == b).then_some(Ordering::Equal),
            (
                Self::Field(_) | Self::Text(_),
                Value::Int(_) | Value::Float(_) | Value::Bool(_) | Value::Time(_),
            ) => {
                let typed = match other {
                    Value::Bool(_) => self.clone().cast(ValueType::Bool),
                    Value::Time(_) => self.clone().cast(ValueType::Time),
                    _ => self.to_number(),
                };
                match (typed, self) {
                    (Err(_), Self::Text(_)) => None,
                    (typed, _) => typed?.compare(other)?,
                }
            }
            (
                Self::Int(_) | Self::Float(_) | Self::Bool(_) | Self::Time(_),
                Value::Field(_) | Value::Text(_),
            ) => other.compare(self)?.map(Ordering::reverse),
            _ => None,
        })
    }

    fn is_no(&self, what: &str) -> SelectError {
        SelectError::new("CastFailed", format!("{:?} is no {what}", clip(&self.to_text())))
    }
}

impl<'de> Deserialize<'de> for Node {
    fn deserialize<D: Deserializer<'de>>(json: D) -> Result<Self, D::Error> {
        json.deserialize_any(NodeVisitor)
    }
}

struct NodeVisitor;

impl<'de> Visitor<'de> for NodeVisitor {
    type Value = Node;

    fn expecting(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str("JSON")
    }

    fn visit_unit<E>(self) -> Result<Node, E> {
        Ok(Node::Null)
    }

    fn visit_bool<E>(self, flag: bool) -> Result<Node, E> {
        Ok(Node::Bool(flag))
    }

    fn visit_i64<E>(self, number: i64) -> Result<Node, E> {
        Ok(Node::Int(number))
    }

    fn visit_u64<E>(self, number: u64) -> Result<Node, E> {
        Ok(Node::unsigned(number))
    }

    fn visit_f64<E>(self, number: f64) -> Result<Node, E> {
        Ok(Node::Float(number))
    }

    fn visit_str<E>(self, text: &str) -> Result<Node, E> {
        Ok(Node::Text(text.to_owned()))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<Node, A::Error> {
        std::iter::from_fn(|| items.next_element().transpose())
            .collect::<Result<_, _>>()
            .map(Node::List)
    }

    fn visit_map<A: MapAccess<'de>>(self, mut members: A) -> Result<Node, A::Error> {
        std::iter::from_fn(|| members.next_entry().transpose())
            .collect::<Result<_, _>>()
            .map(Node::Object)
    }
}
