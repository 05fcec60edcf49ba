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
        let text = match value {
            None => return Ok(LimitChange::Keep),
            Some(LimitValue::Number(number)) => number.to_string(),
            Some(LimitValue::Text(text)) => text.trim().to_ascii_lowercase(),
        };
        if ["none", "unlimited"].contains(&text.as_str()) {
            return Ok(LimitChange::Remove);
        }
        let rate = text.strip_suffix("/s").unwrap_or(&text);
        let (field, number) = match self {
            Self::Size => ("size", bytes(&text)),
            Self::Objects => ("objects", count(&text)),
            Self::Requests => ("requests", count(rate).and_then(above_zero)),
            Self::Bandwidth => ("bandwidth", bytes(rate).and_then(above_zero)),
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
    text.parse::<ByteSize>().map(|size| size.0).map_err(|error| error.to_string())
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
            (Bandwidth, "2MB/s", 2_000_000),
            (Requests, "9/s", 9),
        ] {
            assert_eq!(parse(kind, text).unwrap(), LimitChange::Set(value));
        }
        assert_eq!(parse(Objects, " None").unwrap(), LimitChange::Remove);
        for (kind, text, cause) in [
            (Size, "1,5GB", "comma"),
            (Size, "-1", "negative"),
            (Size, "1GB/s", "unknown unit"),
            (Objects, "1.5", "whole number"),
            (Requests, "0", "every request"),
        ] {
            assert!(parse(kind, text).unwrap_err().to_string().contains(cause), "{text}");
        }
    }
}
