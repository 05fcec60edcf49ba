//! Limits as operators type them.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use types::units::ByteSize;

/// A number, a text such as `10GiB`, or the text `none`, which removes the limit.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
#[serde(untagged, expecting = "a limit is a whole number, a text such as \"10GiB\", or \"none\"")]
pub enum LimitValue {
    /// Bytes, objects or requests.
    Number(u64),
    /// As on the command line.
    Text(String),
}

/// A limit was not understood.
#[derive(Debug, thiserror::Error)]
#[error("the limit on {field} is not valid, so nothing was changed: {cause}")]
pub struct InvalidLimit {
    field: &'static str,
    cause: String,
}

#[derive(Clone, Copy, Debug)]
pub(super) enum LimitKind {
    Size,
    Objects,
    Requests,
    Bandwidth,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum LimitChange {
    Keep,
    Remove,
    Set(u64),
}

impl LimitKind {
    pub(super) fn parse(self, value: Option<LimitValue>) -> Result<LimitChange, InvalidLimit> {
        let typed = match value {
            None => return Ok(LimitChange::Keep),
            Some(LimitValue::Number(number)) if matches!(self, Self::Size | Self::Bandwidth) => {
                format!("{number}B")
            }
            Some(LimitValue::Number(number)) => number.to_string(),
            Some(LimitValue::Text(text)) => text,
        };
        let text = typed.trim().to_ascii_lowercase();
        if ["none", "unlimited"].contains(&text.as_str()) {
            return Ok(LimitChange::Remove);
        }
        let rate = text.strip_suffix("/s").unwrap_or(&text);
        let (field, number) = match self {
            Self::Size => ("size", bytes(&text)),
            Self::Objects => ("objects", count(&text)),
            Self::Requests => ("requests", count(rate).and_then(above_zero)),
            Self::Bandwidth => {
                ("bandwidth", refuse_bits(typed.trim()).and(bytes(rate)).and_then(above_zero))
            }
        };
        number.map(LimitChange::Set).map_err(|cause| InvalidLimit { field, cause })
    }
}

impl LimitChange {
    pub(super) fn apply(self, limit: &mut Option<u64>) {
        match self {
            Self::Keep => {}
            Self::Remove => *limit = None,
            Self::Set(value) => *limit = Some(value),
        }
    }
}

fn bytes(text: &str) -> Result<u64, String> {
    let ByteSize(size) = text.parse::<ByteSize>().map_err(|error| error.to_string())?;
    if size > 0 && !text.contains(char::is_alphabetic) {
        return Err(format!("{text} needs a unit, as in {text}GB, {text}MB or {text}B"));
    }
    Ok(size)
}

/// Networks are rated in bits, and [`ByteSize`] would take `100Mb` for eight times as much.
fn refuse_bits(typed: &str) -> Result<(), String> {
    let (number, unit) = typed.split_at(typed.find(char::is_alphabetic).unwrap_or(0));
    let (prefix, rest) = unit.split_at(unit.find(['b', 'B']).unwrap_or(0));
    let is_bits =
        matches!(rest, "b" | "b/s" | "b/S" | "bps") || rest.to_ascii_lowercase().starts_with("bit");
    match number.trim().parse::<f64>() {
        Ok(bits) if is_bits => {
            let (bytes, prefix) = (bits / 8.0, prefix.to_ascii_uppercase().replace('I', "i"));
            Err(format!("{typed} means bits, but the limit counts bytes: write {bytes}{prefix}B"))
        }
        _ => Ok(()),
    }
}

fn count(text: &str) -> Result<u64, String> {
    text.parse().map_err(|_| "write a whole number in digits, such as 50000, or `none`".to_owned())
}

fn above_zero(rate: u64) -> Result<u64, String> {
    if rate == 0 {
        return Err("a rate of 0 would refuse every request; `none` removes the limit".to_owned());
    }
    Ok(rate)
}

#[cfg(test)]
mod tests {
    use super::LimitKind::{Bandwidth, Objects, Requests, Size};
    use super::*;

    #[test]
    fn limits_are_taken_as_typed_or_refused_with_the_cause() {
        let parse = |kind: LimitKind, text: &str| kind.parse(Some(LimitValue::Text(text.into())));
        for (kind, text, value) in [
            (Size, "1.5 KiB", 1536),
            (Size, "0", 0),
            (Size, "10B", 10),
            (Size, "1gb", 1_000_000_000),
            (Bandwidth, "2MB/s", 2_000_000),
            (Requests, "9/s", 9),
        ] {
            assert_eq!(parse(kind, text).unwrap(), LimitChange::Set(value));
        }
        assert_eq!(Size.parse(Some(LimitValue::Number(10))).unwrap(), LimitChange::Set(10));
        assert_eq!(parse(Objects, " None").unwrap(), LimitChange::Remove);
        for (kind, text, cause) in [
            (Size, "1,5GB", "comma"),
            (Size, "-1", "negative"),
            (Size, "10", "needs a unit"),
            (Bandwidth, "10/s", "needs a unit"),
            (Bandwidth, "100Mb", "write 12.5MB"),
            (Bandwidth, "100 MBit/s", "write 12.5MB"),
            (Bandwidth, "8Gbps", "write 1GB"),
            (Size, "1GB/s", "unknown unit"),
            (Objects, "1.5", "whole number"),
            (Requests, "0", "every request"),
        ] {
            assert!(parse(kind, text).unwrap_err().to_string().contains(cause), "{text}");
        }
    }
}
