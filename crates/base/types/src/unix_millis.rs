//! Wall-clock time, and its conversions to and from calendar dates and standard text forms.
//!
//! Dates are written in UTC. A conversion returns `None` outside the years 1970 to 9999, because stored and received
//! numbers can hold anything; the caller chooses the fallback. Not here: the lenient parsers of single protocols, and
//! times that need nanoseconds or earlier years.

use serde::{Deserialize, Serialize};
use time::format_description::BorrowedFormatItem;
use time::format_description::well_known::{Rfc2822, Rfc3339};
use time::macros::format_description;
use time::{OffsetDateTime, PrimitiveDateTime};

const NANOS_PER_MILLI: i128 = 1_000_000;
const RFC3339_MILLIS: &[BorrowedFormatItem<'_>] =
    format_description!("[year]-[month]-[day]T[hour]:[minute]:[second].[subsecond digits:3]Z");
const ISO8601_BASIC: &[BorrowedFormatItem<'_>] =
    format_description!("[year][month][day]T[hour][minute][second]Z");

/// Wall-clock time in milliseconds since 1970-01-01 UTC. For people and protocols; never for order.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
#[serde(transparent)]
pub struct UnixMillis(pub u64);

impl UnixMillis {
    /// The end of the year 9999: the latest time that has a date.
    pub const LAST_DATE: Self = Self(253_402_300_799_999);

    /// Whole seconds since 1970-01-01 UTC.
    pub const fn seconds(self) -> u64 {
        self.0 / 1000
    }

    /// Rounds down to a whole second.
    pub const fn floor_to_second(self) -> Self {
        Self(self.seconds() * 1000)
    }

    /// The calendar date and time in UTC.
    pub fn to_date_time(self) -> Option<OffsetDateTime> {
        OffsetDateTime::from_unix_timestamp_nanos(i128::from(self.0) * NANOS_PER_MILLI).ok()
    }

    /// `1994-11-06T08:49:37.12Z`: the fraction has no trailing zeroes, and a whole second has none.
    pub fn to_rfc3339(self) -> Option<String> {
        self.to_date_time()?.format(&Rfc3339).ok()
    }

    /// `1994-11-06T08:49:37Z`, rounded down.
    pub fn to_rfc3339_seconds(self) -> Option<String> {
        self.floor_to_second().to_rfc3339()
    }

    /// `1994-11-06T08:49:37.120Z`: the fraction always has three digits.
    pub fn to_rfc3339_millis(self) -> Option<String> {
        self.to_date_time()?.format(RFC3339_MILLIS).ok()
    }

    /// `19941106T084937Z`, rounded down.
    pub fn to_iso8601_basic(self) -> Option<String> {
        self.to_date_time()?.format(ISO8601_BASIC).ok()
    }

    /// From a date and time in any zone, rounded down to the millisecond.
    pub fn from_date_time(time: OffsetDateTime) -> Option<Self> {
        let millis = time.unix_timestamp_nanos().div_euclid(NANOS_PER_MILLI);
        u64::try_from(millis).ok().map(Self).filter(|at| *at <= Self::LAST_DATE)
    }

    /// Reads `1994-11-06T09:49:37.12+01:00`, with any fraction and zone.
    pub fn parse_rfc3339(text: &str) -> Option<Self> {
        Self::from_date_time(OffsetDateTime::parse(text, &Rfc3339).ok()?)
    }

    /// Reads `Sun, 06 Nov 1994 08:49:37 GMT`, with any zone.
    pub fn parse_rfc2822(text: &str) -> Option<Self> {
        Self::from_date_time(OffsetDateTime::parse(text, &Rfc2822).ok()?)
    }

    /// Reads `19941106T084937Z`.
    pub fn parse_iso8601_basic(text: &str) -> Option<Self> {
        // The library also accepts a sign before the year.
        let time =
            PrimitiveDateTime::parse(text, ISO8601_BASIC).ok().filter(|_| text.len() == 16)?;
        Self::from_date_time(time.assume_utc())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const AT: UnixMillis = UnixMillis(784_111_777_120);
    const WHOLE: UnixMillis = UnixMillis(784_111_777_000);

    #[test]
    fn each_form_has_its_exact_text() {
        for (text, expected) in [
            (AT.to_rfc3339(), "1994-11-06T08:49:37.12Z"),
            (WHOLE.to_rfc3339(), "1994-11-06T08:49:37Z"),
            (AT.to_rfc3339_seconds(), "1994-11-06T08:49:37Z"),
            (AT.to_rfc3339_millis(), "1994-11-06T08:49:37.120Z"),
            (AT.to_iso8601_basic(), "19941106T084937Z"),
            (UnixMillis(0).to_rfc3339_millis(), "1970-01-01T00:00:00.000Z"),
            (UnixMillis::LAST_DATE.to_rfc3339_millis(), "9999-12-31T23:59:59.999Z"),
        ] {
            assert_eq!(text.as_deref(), Some(expected));
        }
    }

    #[test]
    fn times_after_the_year_9999_have_no_date() {
        for at in [UnixMillis::LAST_DATE.0 + 1, 1 << 63, u64::MAX].map(UnixMillis) {
            assert_eq!(at.to_date_time(), None);
            assert_eq!(at.to_rfc3339(), None);
            assert_eq!(at.to_rfc3339_seconds(), None);
            assert_eq!(at.to_rfc3339_millis(), None);
            assert_eq!(at.to_iso8601_basic(), None);
        }
    }

    #[test]
    fn parsers_apply_the_zone_and_round_down() {
        assert_eq!(UnixMillis::parse_rfc3339("1994-11-06T09:49:37.1209+01:00"), Some(AT));
        assert_eq!(UnixMillis::parse_rfc2822("Sun, 06 Nov 1994 08:49:37 GMT"), Some(WHOLE));
        assert_eq!(UnixMillis::parse_rfc2822("Sun, 06 Nov 1994 07:49:37 -0100"), Some(WHOLE));
    }

    #[test]
    fn parsers_refuse_malformed_text_and_dates_out_of_range() {
        for text in [
            "",
            "1994-11-06T08:49:37",
            "1994-02-29T08:49:37Z",
            "1969-12-31T23:59:59.9999Z",
            "9999-12-31T23:59:59-01:00",
            "Wed, 31 Dec 1969 23:59:59 GMT",
            "19691231T235959Z",
            "+19941106T084937Z",
        ] {
            assert_eq!(UnixMillis::parse_rfc3339(text), None, "{text}");
            assert_eq!(UnixMillis::parse_rfc2822(text), None, "{text}");
            assert_eq!(UnixMillis::parse_iso8601_basic(text), None, "{text}");
        }
    }

    proptest::proptest! {
        #[test]
        fn texts_round_trip(millis in 0..=UnixMillis::LAST_DATE.0) {
            let at = UnixMillis(millis);
            for text in [at.to_rfc3339(), at.to_rfc3339_millis()] {
                assert_eq!(UnixMillis::parse_rfc3339(&text.expect("a date")), Some(at));
            }
            let basic = at.to_iso8601_basic().expect("a date");
            assert_eq!(UnixMillis::parse_iso8601_basic(&basic), Some(at.floor_to_second()));
        }
    }
}
