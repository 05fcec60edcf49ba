//! The functions and operators that evaluate all their arguments.

use std::borrow::Cow;

use crate::RECORD_MAX_BYTES;
use crate::decimal::{DIGITS_MAX, Decimal, DecimalSize};
use crate::error::{SelectError, SelectResult, clip};
use crate::query::Expr;
use crate::timestamps::{self, DatePart};
use crate::value::{Node, Value, ValueType};

/// Bounds the time of a match, which may compare each character with the whole pattern.
const PATTERN_MAX_BYTES: usize = 1024;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Function {
    Arithmetic(Arithmetic),
    Cast(ValueType),
    CharLength,
    Concat,
    DateAdd(DatePart),
    DateDiff(DatePart),
    Extract(DatePart),
    Is(bool),
    IsMissing,
    IsNull,
    Like,
    Lower,
    NullIf,
    Substring,
    ToString,
    Trim { at_start: bool, at_end: bool },
    Upper,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Arithmetic {
    Add,
    Subtract,
    Multiply,
    Divide,
    Remainder,
}

impl Function {
    /// The function of this name. It takes a leading keyword from `arguments`, and checks the number of the others.
    pub(crate) fn find(name: &str, arguments: &mut Vec<Expr>) -> SelectResult<Self> {
        let mut keyword = || match (!arguments.is_empty()).then(|| arguments.remove(0)) {
            Some(Expr::Literal(Node::Text(word))) => word,
            _ => String::new(),
        };
        let (function, counts) = match name {
            "cast" => {
                let named = type_named(&keyword())?;
                let size = arguments.split_off(arguments.len().min(1));
                (Self::Cast(with_size(named, &size)?), 1..=1)
            }
            // Ceph's spelling.
            "int" | "float" => (Self::Cast(type_named(name)?), 1..=1),
            "char_length" | "character_length" => (Self::CharLength, 1..=1),
            "date_add" => (Self::DateAdd(DatePart::named(&keyword())?), 2..=2),
            "date_diff" => (Self::DateDiff(DatePart::named(&keyword())?), 2..=2),
            "extract" => (Self::Extract(DatePart::named(&keyword())?), 1..=1),
            "lower" => (Self::Lower, 1..=1),
            "nullif" => (Self::NullIf, 2..=2),
            "substring" => (Self::Substring, 2..=3),
            "to_string" => (Self::ToString, 2..=2),
            "to_timestamp" => (Self::Cast(ValueType::Time), 1..=1),
            "trim" => {
                let side = keyword();
                (Self::Trim { at_start: side != "trailing", at_end: side != "leading" }, 2..=2)
            }
            "upper" => (Self::Upper, 1..=1),
            _ => {
                let message =
                    format!("S3 Select has no function {} with these arguments", clip(name));
                return Err(SelectError::new("UnsupportedFunction", message));
            }
        };
        match counts.contains(&arguments.len()) {
            true => Ok(function),
            false => {
                Err(SelectError::arguments(format!("{name} has too many or too few arguments")))
            }
        }
    }

    pub(crate) fn apply<'a>(
        self,
        first: Value<'a>,
        second: Option<Value<'a>>,
        third: Option<Value<'a>>,
    ) -> SelectResult<Value<'a>> {
        let has_absent =
            first.is_absent() || [&second, &third].into_iter().flatten().any(Value::is_absent);
        let second = second.unwrap_or(Value::Null);
        let text = |text: String| Some(Value::Text(text.into()));
        let result = match self {
            Self::IsMissing => Some(Value::Bool(first == Value::Missing)),
            Self::IsNull => Some(Value::Bool(first.is_null())),
            Self::Is(wanted) => Some(Value::Bool(first.to_bool()? == Some(wanted))),
            Self::NullIf => {
                first.compare(&second)?.is_none_or(|order| order.is_ne()).then_some(first)
            }
            Self::Cast(to) => Some(first.cast(to)?),
            _ if has_absent => None,
            Self::Arithmetic(operator) => Some(operator.apply(&first, &second)?),
            Self::CharLength => Some(Value::Int(first.to_text().chars().count() as i64)),
            Self::Lower => text(first.to_text().to_lowercase()),
            Self::Upper => text(first.to_text().to_uppercase()),
            Self::Concat => match [first.to_text(), second.to_text()] {
                [a, b] if a.len() + b.len() > RECORD_MAX_BYTES => {
                    return Err(SelectError::too_long("a text"));
                }
                both => text(both.concat()),
            },
            Self::Like => {
                let escape = third.as_ref().map(Value::to_text);
                Some(Value::Bool(is_like(&first.to_text(), &second.to_text(), escape)?))
            }
            Self::Substring => {
                let len = third.map_or(Ok(Some(i64::MAX)), |len| len.to_int())?;
                second
                    .to_int()?
                    .zip(len)
                    .and_then(|(start, len)| text(substring(&first.to_text(), start, len)))
            }
            Self::Trim { at_start, at_end } => {
                let (whole, set) = (first.to_text(), second.to_text());
                let rest = whole.trim_start_matches(|c| at_start && set.contains(c));
                text(rest.trim_end_matches(|c| at_end && set.contains(c)).to_owned())
            }
            Self::Extract(part) => first.to_time()?.map(|time| Value::Int(part.of(time))),
            Self::DateAdd(part) => match first.to_int()?.zip(second.to_time()?) {
                Some((count, time)) => {
                    Some(Value::Time(part.add(count, time).ok_or_else(SelectError::overflow)?))
                }
                None => None,
            },
            Self::DateDiff(part) => first
                .to_time()?
                .zip(second.to_time()?)
                .map(|(from, to)| Value::Int(part.between(from, to))),
            Self::ToString => match first.to_time()? {
                Some(time) => text(timestamps::format(time, &second.to_text())?),
                None => None,
            },
        };
        Ok(result.unwrap_or(Value::Null))
    }
}

fn type_named(name: &str) -> SelectResult<ValueType> {
    Ok(match name {
        "bool" | "boolean" => ValueType::Bool,
        "int" | "integer" | "bigint" | "smallint" => ValueType::Int,
        "float" | "real" | "double" => ValueType::Float,
        "decimal" | "numeric" => ValueType::Decimal(None),
        "string" | "varchar" | "char" | "text" => ValueType::Text,
        "timestamp" => ValueType::Time,
        _ => return Err(SelectError::unsupported(format!("S3 Select has no type {}", clip(name)))),
    })
}

/// Applies the numbers in `DECIMAL(10, 2)`. Those of other types only describe storage.
fn with_size(named: ValueType, size: &[Expr]) -> SelectResult<ValueType> {
    if named != ValueType::Decimal(None) || size.is_empty() {
        return Ok(named);
    }
    let invalid =
        || SelectError::arguments("DECIMAL takes a precision of 1 to 1,000, and a scale up to it");
    let size = match size {
        [Expr::Literal(Node::Int(precision))] => DecimalSize { precision: *precision, scale: 0 },
        [Expr::Literal(Node::Int(precision)), Expr::Literal(Node::Int(scale))] => {
            DecimalSize { precision: *precision, scale: *scale }
        }
        _ => return Err(invalid()),
    };
    let is_valid = (1..=DIGITS_MAX as i64).contains(&size.precision)
        && (0..=size.precision).contains(&size.scale);
    is_valid.then_some(ValueType::Decimal(Some(size))).ok_or_else(invalid)
}

impl Arithmetic {
    /// Two integers give an integer, any float gives a float, and the rest gives a decimal.
    pub(crate) fn apply(self, a: &Value<'_>, b: &Value<'_>) -> SelectResult<Value<'static>> {
        let a = a.to_number()?;
        let b = b.to_number()?;
        let divides = matches!(self, Self::Divide | Self::Remainder);
        if divides && !a.is_absent() && b.to_bool()? == Some(false) {
            return Err(SelectError::arguments("a division by zero"));
        }
        let result = match (&a, &b) {
            (Value::Int(a), Value::Int(b)) => Some(self.on_integers(*a, *b)),
            (Value::Float(_), _) | (_, Value::Float(_)) => {
                a.to_float()?.zip(b.to_float()?).map(|(a, b)| self.on_floats(a, b))
            }
            _ => a.to_decimal()?.zip(b.to_decimal()?).map(|(a, b)| self.on_decimals(&a, &b)),
        };
        result.unwrap_or(Ok(Value::Null))
    }

    fn on_integers(self, a: i64, b: i64) -> SelectResult<Value<'static>> {
        let result = match self {
            Self::Add => a.checked_add(b),
            Self::Subtract => a.checked_sub(b),
            Self::Multiply => a.checked_mul(b),
            Self::Divide => a.checked_div(b),
            Self::Remainder => a.checked_rem(b),
        };
        result.map(Value::Int).ok_or_else(SelectError::overflow)
    }

    fn on_decimals(self, a: &Decimal, b: &Decimal) -> SelectResult<Value<'static>> {
        let result = match self {
            Self::Add => a.plus(b),
            Self::Subtract => a.minus(b),
            Self::Multiply => a.times(b),
            Self::Divide => a.quotient(b),
            Self::Remainder => a.remainder(b),
        };
        result.map(Value::from)
    }

    fn on_floats(self, a: f64, b: f64) -> SelectResult<Value<'static>> {
        let result = match self {
            Self::Add => a + b,
            Self::Subtract => a - b,
            Self::Multiply => a * b,
            Self::Divide => a / b,
            Self::Remainder => a % b,
        };
        match a.is_finite() && b.is_finite() && !result.is_finite() {
            true => Err(SelectError::overflow()),
            false => Ok(Value::Float(result)),
        }
    }
}

/// The characters at the positions `start..start + len`, which count from 1 and may begin before the text.
fn substring(text: &str, start: i64, len: i64) -> String {
    let (first, end) = (start.max(1), start.saturating_add(len));
    text.chars().skip(first as usize - 1).take(end.saturating_sub(first).max(0) as usize).collect()
}

fn is_like(text: &str, pattern: &str, escape: Option<Cow<'_, str>>) -> SelectResult<bool> {
    let invalid = |message| Err(SelectError::new("LikeInvalidInputs", message));
    if pattern.len() > PATTERN_MAX_BYTES
        || escape.as_ref().is_some_and(|it| it.chars().count() != 1)
    {
        return invalid("a pattern has up to 1,024 bytes, and ESCAPE one character");
    }
    let escape = escape.and_then(|it| it.chars().next());
    let (mut text, mut pattern) = (text.chars(), pattern.chars());
    // The positions behind the last `%`.
    let mut retry = None;
    loop {
        let is_match = match pattern.next() {
            Some(mark) if Some(mark) == escape => match pattern.next() {
                None => return invalid("the pattern ends with its escape character"),
                literal => text.next() == literal,
            },
            Some('%') if pattern.as_str().is_empty() => return Ok(true),
            Some('%') => {
                retry = Some((text.clone(), pattern.clone()));
                true
            }
            Some('_') => text.next().is_some(),
            None if text.as_str().is_empty() => return Ok(true),
            literal => literal.is_some() && text.next() == literal,
        };
        if !is_match {
            let Some((rest, after)) = &mut retry else { return Ok(false) };
            if rest.next().is_none() {
                return Ok(false);
            }
            (text, pattern) = (rest.clone(), after.clone());
        }
    }
}
