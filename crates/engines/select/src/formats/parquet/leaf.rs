//! Turns the stored values of a column into those of its logical type, exactly or not at all.

use bigdecimal::num_bigint::BigInt;
use parquet::basic::{ConvertedType, LogicalType, TimeUnit};
use parquet::data_type::Int96;
use parquet::schema::types::ColumnDescriptor;
use time::OffsetDateTime;

use super::{unreadable, unsupported_type};
use crate::decimal::Decimal;
use crate::error::{SelectError, SelectResult};
use crate::value::Node;

const MICROSECOND_NANOS: i128 = 1000;
const MILLISECOND_NANOS: i128 = 1_000_000;
const SECOND_NANOS: i128 = 1_000_000_000;
const DAY_NANOS: i128 = 86_400 * SECOND_NANOS;
const JULIAN_DAY_OF_1970: i128 = 2_440_588;

#[derive(Clone, Copy)]
pub(super) enum LeafType {
    /// The stored type itself.
    Plain,
    Unsigned,
    Decimal {
        scale: i64,
    },
    Date,
    Time {
        unit_nanos: i128,
    },
    Timestamp {
        unit_nanos: i128,
    },
    Text,
    Uuid,
    Float16,
}

impl LeafType {
    pub(super) fn of(column: &ColumnDescriptor) -> SelectResult<Self> {
        use ConvertedType as Converted;
        let nanos = |unit: &TimeUnit| match unit {
            TimeUnit::MILLIS => MILLISECOND_NANOS,
            TimeUnit::MICROS => MICROSECOND_NANOS,
            TimeUnit::NANOS => 1,
        };
        // Old files have only the converted type. For new ones, the library derives it where one exists.
        Ok(match (column.logical_type_ref(), column.converted_type()) {
            (Some(LogicalType::Time(it)), _) => Self::Time { unit_nanos: nanos(&it.unit) },
            (Some(LogicalType::Timestamp(it)), _) => {
                Self::Timestamp { unit_nanos: nanos(&it.unit) }
            }
            (Some(LogicalType::Uuid), _) => Self::Uuid,
            (Some(LogicalType::Float16), _) => Self::Float16,
            (_, Converted::UTF8 | Converted::ENUM | Converted::JSON) => Self::Text,
            (_, Converted::DECIMAL) => Self::Decimal { scale: column.type_scale().into() },
            (_, Converted::DATE) => Self::Date,
            (_, Converted::TIME_MILLIS) => Self::Time { unit_nanos: MILLISECOND_NANOS },
            (_, Converted::TIME_MICROS) => Self::Time { unit_nanos: MICROSECOND_NANOS },
            (_, Converted::TIMESTAMP_MILLIS) => Self::Timestamp { unit_nanos: MILLISECOND_NANOS },
            (_, Converted::TIMESTAMP_MICROS) => Self::Timestamp { unit_nanos: MICROSECOND_NANOS },
            (
                _,
                Converted::UINT_8 | Converted::UINT_16 | Converted::UINT_32 | Converted::UINT_64,
            ) => Self::Unsigned,
            (_, Converted::INTERVAL) => return Err(unsupported_type("INTERVAL")),
            _ => Self::Plain,
        })
    }

    pub(super) fn int32(self, stored: i32) -> SelectResult<Node> {
        match self {
            Self::Unsigned => Ok(Node::Int(stored.cast_unsigned().into())),
            _ => self.int64(stored.into()),
        }
    }

    pub(super) fn int64(self, stored: i64) -> SelectResult<Node> {
        match self {
            Self::Unsigned => Ok(Node::whole(stored.cast_unsigned().into())),
            Self::Decimal { scale } => Decimal::new(stored.into(), scale).map(Node::Decimal),
            Self::Date => timestamp(i128::from(stored) * DAY_NANOS, "DATE"),
            Self::Time { unit_nanos } => time_of_day(i128::from(stored) * unit_nanos),
            Self::Timestamp { unit_nanos } => {
                timestamp(i128::from(stored) * unit_nanos, "TIMESTAMP")
            }
            _ => Ok(Node::Int(stored)),
        }
    }

    pub(super) fn bytes(self, stored: &[u8]) -> SelectResult<Node> {
        Ok(match (self, stored) {
            (Self::Decimal { scale }, _) => {
                Node::Decimal(Decimal::new(BigInt::from_signed_bytes_be(stored), scale)?)
            }
            (Self::Float16, [low, high]) => Node::Float(float16(u16::from_le_bytes([*low, *high]))),
            (Self::Uuid, _) if stored.len() == 16 => Node::Text(
                [0..4, 4..6, 6..8, 8..10, 10..16].map(|part| hex(&stored[part])).join("-"),
            ),
            _ => match (str::from_utf8(stored), self) {
                (Ok(text), _) => Node::Text(text.to_owned()),
                (Err(_), Self::Text) => return Err(unreadable("a STRING is not UTF-8")),
                (Err(_), _) => Node::Text(hex(stored)),
            },
        })
    }
}

/// The timestamp of Spark and Impala: nanoseconds of the day, then the Julian day.
pub(super) fn int96(stored: &Int96) -> SelectResult<Node> {
    let words = stored.data();
    let nanos = (i128::from(words[1].cast_signed()) << 32) + i128::from(words[0]);
    let days = i128::from(words[2].cast_signed()) - JULIAN_DAY_OF_1970;
    timestamp(days * DAY_NANOS + nanos, "INT96 TIMESTAMP")
}

/// Goes through the shortest text, so that 0.1 stays 0.1. That text would round some short values, such as 1048576.25.
pub(super) fn float32(stored: f32) -> Node {
    let exact = f64::from(stored);
    let is_integer = stored.fract() == 0.0 && stored.abs() <= i64::MAX as f32;
    let fits_nine_digits = || format!("{exact:.8e}").parse::<f64>() == Ok(exact);
    if is_integer || fits_nine_digits() {
        return Node::Float(exact);
    }
    Node::Float(stored.to_string().parse().unwrap_or(exact))
}

/// IEEE 754's binary16: a sign, 5 bits of exponent and 10 of fraction.
fn float16(bits: u16) -> f64 {
    let fraction = u64::from(bits & 0x3ff);
    let least = 1.0 / f64::from(1_u32 << 24);
    let magnitude = match (bits >> 10) & 0x1f {
        0 => fraction as f64 * least,
        31 if fraction == 0 => f64::INFINITY,
        31 => f64::NAN,
        exponent => ((0x400 | fraction) << (exponent - 1)) as f64 * least,
    };
    if bits >> 15 == 0 { magnitude } else { -magnitude }
}

fn hex(bytes: &[u8]) -> String {
    let halves = bytes.iter().flat_map(|byte| [byte >> 4, byte & 0x0f]);
    halves.filter_map(|half| char::from_digit(half.into(), 16)).collect()
}

fn timestamp(nanos: i128, type_name: &str) -> SelectResult<Node> {
    match OffsetDateTime::from_unix_timestamp_nanos(nanos) {
        Ok(time) if (0..=9999).contains(&time.year()) => Ok(Node::Time(time)),
        _ => {
            let message = format!("a Parquet {type_name} lies outside the years 0 to 9999");
            Err(SelectError::new("UnsupportedParquetType", message))
        }
    }
}

fn time_of_day(nanos: i128) -> SelectResult<Node> {
    if !(0..=DAY_NANOS).contains(&nanos) {
        return Err(unreadable("a TIME lies outside the day"));
    }
    let seconds = nanos / SECOND_NANOS;
    let fraction = format!(".{:09}", nanos % SECOND_NANOS);
    let fraction = fraction.trim_end_matches('0').trim_end_matches('.');
    Ok(Node::Text(format!(
        "{:02}:{:02}:{:02}{fraction}",
        seconds / 3600,
        seconds / 60 % 60,
        seconds % 60
    )))
}
