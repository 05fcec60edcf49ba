//! Sizes and durations as operators type and read them.
//!
//! Both types print rounded values for people. JSON and stored records carry plain numbers.

use std::fmt;
use std::str::FromStr;
use std::time::Duration;

/// A number of bytes, such as `4096`, `20gb`, `2Gi` or `1.5 GiB`.
///
/// `KB` to `EB` are powers of 1000. `K`, `Ki` and `KiB` to `EiB` are powers of 1024. Case does not matter.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ByteSize(pub u64);

/// A duration, such as `500ms`, `1.5h`, `1h30m` or `14 days`. A bare number counts seconds.
///
/// The parser takes whole milliseconds up to ten years. Units are in lower case, because `M` could mean months.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct TimeSpan(pub Duration);

/// Why a text is not a size or a duration.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum InvalidQuantity {
    /// As in `GiB` or `1.2.3s`.
    #[error("the value must begin with a number, such as 20 or 1.5")]
    Number,
    /// As in `1,5GB`, which could mean 1.5 or 15.
    #[error("a comma is ambiguous: write a fraction as 1.5 and thousands as 1500")]
    Comma,
    /// As in `-1s`.
    #[error("the value cannot be negative")]
    Negative,
    /// As in `5GBit`.
    #[error("unknown unit: use B, KB, MB, GB, TB (powers of 1000) or KiB, MiB, GiB, TiB (of 1024)")]
    SizeUnit,
    /// As in `1y` or `1h30`.
    #[error("unknown or missing unit: use ms, s, m, h, d or w, as in 12h")]
    TimeUnit,
    /// As in `1.5` bytes or `0.1ms`; holds the name of the smallest unit.
    #[error("the value has a fraction of a {0}: check its unit")]
    Fraction(&'static str),
    /// The size does not fit 64 bits.
    #[error("the size is too large: it must be below 16 EiB")]
    TooLarge,
    /// The duration exceeds ten years.
    #[error("the time is too long: the limit is ten years")]
    TooLong,
}

const SIZE_PREFIXES: [char; 6] = ['K', 'M', 'G', 'T', 'P', 'E'];
const DAY_MS: u64 = 86_400_000;
const SPAN_MAX_MS: u64 = 10 * 366 * DAY_MS;

impl FromStr for ByteSize {
    type Err = InvalidQuantity;

    fn from_str(text: &str) -> Result<Self, InvalidQuantity> {
        let (number, unit) = DecimalNumber::split_off(text.trim())?;
        let factor = unit_bytes(&unit.to_ascii_uppercase()).ok_or(InvalidQuantity::SizeUnit)?;
        let bytes = number.times(factor, "byte")?;
        bytes.try_into().map(Self).or(Err(InvalidQuantity::TooLarge))
    }
}

/// Prints `512 B` or `1.5 GiB`, rounded to the nearest tenth.
impl fmt::Display for ByteSize {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut scaled = SIZE_PREFIXES.into_iter().zip(1..).map(|(prefix, power)| {
            let unit = 1024_u128.pow(power);
            (prefix, (u128::from(self.0) * 10 + unit / 2) / unit)
        });
        match scaled.find(|(_, tenths)| *tenths < 10 * 1024).filter(|_| self.0 >= 1024) {
            Some((prefix, tenths)) => f.pad(&format!("{}.{} {prefix}iB", tenths / 10, tenths % 10)),
            None => f.pad(&format!("{} B", self.0)),
        }
    }
}

impl TimeSpan {
    /// Wraps a number of seconds.
    pub const fn from_secs(seconds: u64) -> Self {
        Self(Duration::from_secs(seconds))
    }

    /// Wraps a number of milliseconds.
    pub const fn from_millis(millis: u64) -> Self {
        Self(Duration::from_millis(millis))
    }
}

impl FromStr for TimeSpan {
    type Err = InvalidQuantity;

    fn from_str(text: &str) -> Result<Self, InvalidQuantity> {
        let text = text.trim();
        let (mut rest, mut total_ms) = (text, 0_u128);
        loop {
            let (number, tail) = DecimalNumber::split_off(rest)?;
            let is_bare = tail.is_empty() && rest == text;
            let (unit, tail) = split_while(tail, char::is_alphabetic);
            let factor = unit_ms(if is_bare { "s" } else { unit });
            let factor = factor.ok_or(InvalidQuantity::TimeUnit)?;
            total_ms = total_ms.saturating_add(number.times(factor, "millisecond")?);
            rest = tail.trim_start();
            if rest.is_empty() {
                let total_ms = u64::try_from(total_ms).ok().filter(|ms| *ms <= SPAN_MAX_MS);
                return total_ms.map(Self::from_millis).ok_or(InvalidQuantity::TooLong);
            }
        }
    }
}

/// Prints `90 seconds` or `7 days`, rounded down to the largest unit of which there are at least two.
impl fmt::Display for TimeSpan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let seconds = self.0.as_secs();
        let units = [(86_400, "days"), (3600, "hours"), (60, "minutes")];
        f.pad(&match units.into_iter().find(|(unit, _)| seconds >= 2 * unit) {
            Some((unit, name)) => format!("{} {name}", seconds / unit),
            None if seconds == 1 => "1 second".to_owned(),
            None if (1..1000).contains(&self.0.as_millis()) => format!("{} ms", self.0.as_millis()),
            None => format!("{seconds} seconds"),
        })
    }
}

fn unit_bytes(unit: &str) -> Option<u64> {
    if matches!(unit, "" | "B" | "BYTE" | "BYTES") {
        return Some(1);
    }
    SIZE_PREFIXES.into_iter().zip(1..).find_map(|(prefix, power)| {
        match unit.strip_prefix(prefix)? {
            "B" => Some(1000_u64.pow(power)),
            "" | "I" | "IB" => Some(1024_u64.pow(power)),
            _ => None,
        }
    })
}

fn unit_ms(unit: &str) -> Option<u64> {
    match unit {
        "ms" => Some(1),
        "s" | "sec" | "second" | "seconds" => Some(1000),
        "m" | "min" | "minute" | "minutes" => Some(60_000),
        "h" | "hour" | "hours" => Some(3_600_000),
        "d" | "day" | "days" => Some(DAY_MS),
        "w" | "week" | "weeks" => Some(7 * DAY_MS),
        _ => None,
    }
}

/// The digits before and after the point. A float would round large sizes, and turn `4.1MB` into 4,099,999 bytes.
struct DecimalNumber<'a> {
    whole: &'a str,
    fraction: &'a str,
}

impl<'a> DecimalNumber<'a> {
    /// Returns the number at the start of `text`, and the rest without leading spaces.
    fn split_off(text: &'a str) -> Result<(Self, &'a str), InvalidQuantity> {
        let (number, rest) = split_while(text, |c| c.is_ascii_digit() || c == '.');
        let (whole, fraction) = number.split_once('.').unwrap_or((number, ""));
        if text.starts_with('-') {
            Err(InvalidQuantity::Negative)
        } else if rest.starts_with(',') {
            Err(InvalidQuantity::Comma)
        } else if matches!(number, "" | ".") || fraction.contains('.') {
            Err(InvalidQuantity::Number)
        } else {
            Ok((Self { whole, fraction: fraction.trim_end_matches('0') }, rest.trim_start()))
        }
    }

    /// Multiplies, rounds down and saturates. It never rounds to zero, which turns many settings off.
    fn times(&self, factor: u64, smallest_unit: &'static str) -> Result<u128, InvalidQuantity> {
        let scaled = |digit: u8| u128::from(digit - b'0') * u128::from(factor);
        let append = |sum: u128, digit| sum.saturating_mul(10).saturating_add(scaled(digit));
        let fraction = self.fraction.bytes().rfold(0, |sum, digit| (sum + scaled(digit)) / 10);
        let product = self.whole.bytes().fold(0, append).saturating_add(fraction);
        if !self.fraction.is_empty() && (factor == 1 || product == 0) {
            return Err(InvalidQuantity::Fraction(smallest_unit));
        }
        Ok(product)
    }
}

fn split_while(text: &str, matches: fn(char) -> bool) -> (&str, &str) {
    text.split_at(text.find(|c| !matches(c)).unwrap_or(text.len()))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::InvalidQuantity::*;
    use super::*;

    #[test]
    fn sizes_parse_or_name_the_cause() {
        for (texts, expected) in [
            ("0|0B|0.0GiB", Ok(0)),
            ("4096|4096b|4096 bytes|4K|4k|4Ki|4KiB|4kib| 4 KiB |004K", Ok(4096)),
            ("4KB|4kb", Ok(4000)),
            ("4.1MB", Ok(4_100_000)),
            ("0.1MiB", Ok(104_857)),
            ("512m|.5GiB|512.MiB", Ok(1 << 29)),
            ("1.5GiB|1.5 GiB|1.50g", Ok(3 << 29)),
            ("2Gi|2G", Ok(2 << 30)),
            ("20gb|20GB|0.02TB", Ok(20_000_000_000)),
            ("1024T|1024TiB|1PiB", Ok(1 << 50)),
            ("18446744073709551615", Ok(u64::MAX)),
            ("18446744073709551616|16EiB|99999999T", Err(TooLarge)),
            ("1,5GB|1,000", Err(Comma)),
            ("-1|-0.5GiB", Err(Negative)),
            ("|KiB|+1|.|1.2.3K|NaN|inf", Err(Number)),
            ("1KiBs|1e3MiB|1iB|1 000|5%|1é", Err(SizeUnit)),
            ("1.5|0.0001K", Err(Fraction("byte"))),
        ] {
            for text in texts.split('|') {
                assert_eq!(text.parse(), expected.map(ByteSize), "{text}");
            }
        }
    }

    #[test]
    fn durations_parse_or_name_the_cause() {
        for (texts, expected) in [
            ("0|0s|0ms", Ok(0)),
            ("1500ms|1.5s|1.5", Ok(1500)),
            ("90|90s|90 seconds|1m30s", Ok(90_000)),
            ("90m|90min|1.5h|1h30m|1 h 30 min", Ok(5_400_000)),
            ("14d|14 days|2w", Ok(1_209_600_000)),
            ("3660d", Ok(SPAN_MAX_MS)),
            ("3660d1ms|99999999999999999999s", Err(TooLong)),
            ("1,5h", Err(Comma)),
            ("-1d|1h-5m", Err(Negative)),
            ("|d|d1|+5ms", Err(Number)),
            ("1M|1y|1é|1sms|1h30|1 2s|1:30", Err(TimeUnit)),
            ("1.5ms|0.0001s", Err(Fraction("millisecond"))),
        ] {
            for text in texts.split('|') {
                assert_eq!(text.parse(), expected.map(TimeSpan::from_millis), "{text}");
            }
        }
    }

    #[test]
    fn printed_values_are_rounded() {
        let sizes = [0, 1023, 1024, (1 << 20) - 1, 3 << 29, u64::MAX];
        let texts = ["0 B", "1023 B", "1.0 KiB", "1.0 MiB", "1.5 GiB", "16.0 EiB"];
        assert_eq!(sizes.map(|bytes| ByteSize(bytes).to_string()), texts);
        let spans = [0, 250, 1999, 119_000, 120_000, DAY_MS, 7 * DAY_MS];
        let texts =
            ["0 seconds", "250 ms", "1 second", "119 seconds", "2 minutes", "24 hours", "7 days"];
        assert_eq!(spans.map(|ms| TimeSpan::from_millis(ms).to_string()), texts);
    }

    proptest! {
        #[test]
        fn printed_values_parse(value in 0..SPAN_MAX_MS, shift in 0..38) {
            let value: u64 = value >> shift;
            let ByteSize(bytes) = ByteSize(value).to_string().parse()?;
            prop_assert!(bytes.abs_diff(value) <= value / 20 + 1);
            let text = TimeSpan::from_millis(value).to_string();
            prop_assert_eq!(text.parse::<TimeSpan>()?.to_string(), text);
        }

        #[test]
        fn long_numbers_do_not_wrap(number in "[1-9][0-9]{20,60}\\.[0-9]{0,60}") {
            prop_assert_eq!(format!("{number}EiB").parse::<ByteSize>(), Err(TooLarge));
            prop_assert_eq!(format!("{number}w{number}d").parse::<TimeSpan>(), Err(TooLong));
        }
    }
}
