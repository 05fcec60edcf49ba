//! The values of records and expressions, their conversions and their order.

use std::borrow::Cow;
use std::cmp::Ordering;

use time::OffsetDateTime;

use crate::decimal::{Decimal, DecimalSize};
use crate::error::{SelectError, SelectResult, clip};
use crate::{output, timestamps};

/// A record of JSON or Parquet, a part of one, or a literal. Objects keep the order of their members.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Node {
    Null,
    Bool(bool),
    Int(i64),
    Decimal(Decimal),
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
    Decimal(Cow<'a, Decimal>),
    Float(f64),
    /// A field of CSV. It has no type, and takes that of the other operand.
    Field(&'a str),
    Text(Cow<'a, str>),
    Time(OffsetDateTime),
    Nested(&'a Node),
    /// The list of all that a path with a wildcard finds.
    Matches(Vec<&'a Node>),
}

/// The types of `CAST`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ValueType {
    Bool,
    Int,
    Decimal(Option<DecimalSize>),
    Float,
    Text,
    Time,
}

impl Node {
    /// An integer, or a decimal beyond 64 bits.
    pub(crate) fn whole(number: i128) -> Self {
        number.try_into().map_or_else(|_| Self::Decimal(number.into()), Self::Int)
    }

    /// The memory of its text or digits, without that of any children.
    pub(crate) fn heap_bytes(&self) -> usize {
        match self {
            Self::Text(text) => text.len(),
            Self::Decimal(number) => number.heap_bytes(),
            _ => 0,
        }
    }

    pub(crate) fn value(&self) -> Value<'_> {
        match self {
            Self::Null => Value::Null,
            Self::Bool(flag) => Value::Bool(*flag),
            Self::Int(number) => Value::Int(*number),
            Self::Decimal(number) => Value::Decimal(Cow::Borrowed(number)),
            Self::Float(number) => Value::Float(*number),
            Self::Text(text) => Value::Text(text.into()),
            Self::Time(time) => Value::Time(*time),
            Self::List(_) | Self::Object(_) => Value::Nested(self),
        }
    }
}

/// An integer if the text is one, else a decimal.
pub(crate) fn parse_number(text: &str) -> Option<Value<'static>> {
    let text = text.trim_ascii();
    text.parse().ok().map(Value::Int).or_else(|| Decimal::parse(text).map(Value::from))
}

/// Exact, although a float has fewer digits than an integer.
fn compare_with_float(int: i64, float: f64) -> Option<Ordering> {
    let rounded = (int as f64).partial_cmp(&float)?;
    Some(rounded.then_with(|| i128::from(int).cmp(&(float as i128))))
}

/// Within a list or an object, numbers of all types compare by value, and members in any order.
fn is_equal(a: &Node, b: &Node) -> bool {
    let is_number = |it: &Node| matches!(it, Node::Int(_) | Node::Decimal(_) | Node::Float(_));
    match (a, b) {
        (Node::List(a), Node::List(b)) => are_equal(a.iter(), b.iter()),
        (Node::Object(a), Node::Object(b)) if a.len() == b.len() => {
            let mut pairs = by_name(a).into_iter().zip(by_name(b));
            pairs.all(|(a, b)| a.0 == b.0 && is_equal(&a.1, &b.1))
        }
        _ if is_number(a) && is_number(b) => {
            a.value().compare(&b.value()) == Ok(Some(Ordering::Equal))
        }
        _ => a == b,
    }
}

fn are_equal<'a, 'b>(
    a: impl ExactSizeIterator<Item = &'a Node>,
    b: impl ExactSizeIterator<Item = &'b Node>,
) -> bool {
    a.len() == b.len() && a.zip(b).all(|(a, b)| is_equal(a, b))
}

fn by_name(members: &[(String, Node)]) -> Vec<&(String, Node)> {
    let mut sorted: Vec<_> = members.iter().collect();
    sorted.sort_by_key(|member| member.0.as_str());
    sorted
}

impl From<Decimal> for Value<'_> {
    fn from(number: Decimal) -> Self {
        Self::Decimal(Cow::Owned(number))
    }
}

impl<'a> Value<'a> {
    pub(crate) fn is_absent(&self) -> bool {
        matches!(self, Self::Missing | Self::Null)
    }

    /// SQL's `IS NULL`, which also holds for an empty field of CSV.
    pub(crate) fn is_null(&self) -> bool {
        matches!(self, Self::Missing | Self::Null | Self::Field(""))
    }

    pub(crate) fn into_node(self) -> Node {
        match self {
            Self::Missing | Self::Null => Node::Null,
            Self::Bool(flag) => Node::Bool(flag),
            Self::Int(number) => Node::Int(number),
            Self::Decimal(number) => Node::Decimal(number.into_owned()),
            Self::Float(number) => Node::Float(number),
            Self::Field(text) => Node::Text(text.to_owned()),
            Self::Text(text) => Node::Text(text.into_owned()),
            Self::Time(time) => Node::Time(time),
            Self::Nested(node) => node.clone(),
            Self::Matches(nodes) => Node::List(nodes.into_iter().cloned().collect()),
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
            Self::Decimal(number) => number.to_text().into(),
            Self::Float(number) if *number == 0.0 && number.is_sign_negative() => "-0.0".into(),
            // A larger float without an exponent would be read as an integer of another value.
            Self::Float(number) if *number == 0.0 || (1e-7..1e16).contains(&number.abs()) => {
                number.to_string().into()
            }
            Self::Float(number) => format!("{number:e}").into(),
            Self::Time(time) => timestamps::to_iso(*time).into(),
            Self::Nested(_) | Self::Matches(_) => {
                let mut json = Vec::new();
                output::write_json(&mut json, self);
                String::from_utf8_lossy(&json).into_owned().into()
            }
        }
    }

    /// An integer, a decimal, a float or null.
    pub(crate) fn to_number(&self) -> SelectResult<Self> {
        match self {
            Self::Int(_) | Self::Decimal(_) | Self::Float(_) => Ok(self.clone()),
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
            Value::Decimal(number) => number.to_int().map(Some).ok_or_else(SelectError::overflow),
            Value::Float(number) if number.abs() < i64::MAX as f64 => Ok(Some(number as i64)),
            Value::Float(_) => Err(SelectError::overflow()),
            _ => Ok(None),
        }
    }

    /// A float becomes the shortest decimal that identifies it.
    pub(crate) fn to_decimal(&self) -> SelectResult<Option<Cow<'a, Decimal>>> {
        Ok(match self.to_number()? {
            Value::Int(number) => Some(Cow::Owned(Decimal::from(i128::from(number)))),
            Value::Decimal(number) => Some(number),
            Value::Float(_) => {
                let number = Decimal::parse(&self.to_text());
                Some(Cow::Owned(number.ok_or_else(|| self.is_no("decimal"))?))
            }
            _ => None,
        })
    }

    pub(crate) fn to_float(&self) -> SelectResult<Option<f64>> {
        // Text need not take the slower way through a decimal.
        let direct = self.as_str().and_then(|text| text.parse::<f64>().ok());
        if direct.is_some_and(f64::is_finite) {
            return Ok(direct);
        }
        Ok(match self.to_number()? {
            Value::Int(number) => Some(number as f64),
            Value::Decimal(number) => match number.to_float() {
                float if float.is_finite() => Some(float),
                _ => return Err(SelectError::overflow()),
            },
            Value::Float(number) => Some(number),
            _ => None,
        })
    }

    pub(crate) fn to_bool(&self) -> SelectResult<Option<bool>> {
        match (self, self.as_str().map(|text| text.trim_ascii().to_ascii_lowercase()).as_deref()) {
            (Self::Bool(flag), _) => Ok(Some(*flag)),
            (Self::Missing | Self::Null, _) | (_, Some("")) => Ok(None),
            (Self::Int(_) | Self::Float(_), _) => Ok(self.to_float()?.map(|number| number != 0.0)),
            (Self::Decimal(number), _) => Ok(Some(!number.is_zero())),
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
            (ValueType::Int | ValueType::Decimal(_) | ValueType::Float, Self::Bool(flag)) => {
                return Self::Int((*flag).into()).cast(to);
            }
            (ValueType::Int, _) => self.to_int()?.map(Self::Int),
            (ValueType::Decimal(None), _) => self.to_decimal()?.map(Self::Decimal),
            (ValueType::Decimal(Some(size)), _) => {
                self.to_decimal()?.map(|it| it.fit(size)).transpose()?.map(Self::from)
            }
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
            (Self::Int(_) | Self::Decimal(_), Value::Int(_) | Value::Decimal(_)) => {
                self.to_decimal()?.zip(other.to_decimal()?).map(|(a, b)| a.compare(&b))
            }
            (Self::Float(a), Value::Float(b)) => a.partial_cmp(b),
            (Self::Int(a), Value::Float(b)) => compare_with_float(*a, *b),
            // The literal 0.1 must find the float 0.1, which is not exactly a tenth.
            (Self::Decimal(a), Value::Float(b)) => a.to_float().partial_cmp(b),
            (Self::Float(_), Value::Int(_) | Value::Decimal(_)) => {
                other.compare(self)?.map(Ordering::reverse)
            }
            (Self::Field(""), Value::Field(_)) | (Self::Field(_), Value::Field("")) => None,
            (Self::Field(a), Value::Field(b)) => match parse_number(a).zip(parse_number(b)) {
                Some((a, b)) => a.compare(&b)?,
                None => Some(a.cmp(b)),
            },
            (Self::Field(_) | Self::Text(_), Value::Field(_) | Value::Text(_)) => {
                Some(self.as_str().cmp(&other.as_str()))
            }
            (Self::Bool(a), Value::Bool(b)) => Some(a.cmp(b)),
            (Self::Time(a), Value::Time(b)) => Some(a.cmp(b)),
            (Self::Matches(a), Value::Matches(b)) => {
                are_equal(a.iter().copied(), b.iter().copied()).then_some(Ordering::Equal)
            }
            (Self::Matches(a), Value::Nested(Node::List(b))) => {
                are_equal(a.iter().copied(), b.iter()).then_some(Ordering::Equal)
            }
            (Self::Nested(_), Value::Matches(_)) => other.compare(self)?,
            (Self::Nested(a), Value::Nested(b)) => is_equal(a, b).then_some(Ordering::Equal),
            (
                Self::Field(_) | Self::Text(_),
                Value::Int(_)
                | Value::Decimal(_)
                | Value::Float(_)
                | Value::Bool(_)
                | Value::Time(_),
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
                Self::Int(_) | Self::Decimal(_) | Self::Float(_) | Self::Bool(_) | Self::Time(_),
                Value::Field(_) | Value::Text(_),
            ) => other.compare(self)?.map(Ordering::reverse),
            _ => None,
        })
    }

    fn is_no(&self, what: &str) -> SelectError {
        SelectError::new("CastFailed", format!("{:?} is no {what}", clip(&self.to_text())))
    }
}
