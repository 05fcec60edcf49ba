//! Days, months and periods in UTC.

use std::fmt;
use std::ops::Range;

use time::{Date, Month, OffsetDateTime};
use types::units::TimeSpan;

use crate::model::Hour;

/// Whole months that the history keeps before the current one.
const KEPT_MONTHS: usize = 13;

/// A text that names no period.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum InvalidPeriod {
    /// It has none of the known forms, or its date does not exist.
    #[error(
        "a period is today, yesterday, this-month, last-month, this-year, whole hours or days such as 24h or 7d, a \
         date in UTC such as 2026-11, 2026-11-03 or 2026-11-03T14, or FIRST..LAST"
    )]
    Malformed,
    /// Its ends are swapped.
    #[error("the period ends before it begins: write the earlier date first")]
    Reversed,
}

impl Hour {
    /// The following hour.
    #[must_use]
    pub const fn next(self) -> Self {
        Self(self.0.saturating_add(1))
    }

    /// The day that contains it.
    pub fn day(self) -> Range<Self> {
        days(Self(self.0 - self.0 % 24), 1)
    }

    /// The month that contains it.
    pub fn month(self) -> Range<Self> {
        let date = self.date();
        let start = self.day().start.earlier(24 * u64::from(date.day() - 1));
        days(start, date.month().length(date.year()).into())
    }

    pub(crate) const fn earlier(self, hours: u64) -> Self {
        Self(self.0.saturating_sub(hours))
    }

    pub(crate) const fn since(self, earlier: Self) -> u64 {
        self.0.saturating_sub(earlier.0)
    }

    /// The start of a complete history that ends in this hour.
    pub(crate) fn oldest_kept(self) -> Self {
        (0..KEPT_MONTHS).fold(self.month().start, |month, _| month.earlier(1).month().start)
    }

    fn year(self) -> Range<Self> {
        let date = self.date();
        let start = self.day().start.earlier(24 * u64::from(date.ordinal() - 1));
        days(start, time::util::days_in_year(date.year()).into())
    }

    fn date(self) -> Date {
        self.start().to_date_time().map_or(Date::MAX, OffsetDateTime::date)
    }
}

/// Its start in RFC 3339, such as `2026-11-03T14:00:00Z`.
impl fmt::Display for Hour {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}T{:02}:00:00Z", self.date(), self.0 % 24)
    }
}

/// Parses a period as people type it. `FIRST..LAST` includes both ends, `FIRST..` and `7d` end with the hour `now`.
///
/// # Errors
/// [`InvalidPeriod`], which lists the forms.
pub fn parse_period(text: &str, now: Hour) -> Result<Range<Hour>, InvalidPeriod> {
    let one = |text: &str| single_period(text, now).ok_or(InvalidPeriod::Malformed);
    let Some((first, last)) = text.split_once("..") else { return one(text) };
    let end = if last.trim().is_empty() { now.next() } else { one(last)?.end };
    Some(one(first)?.start..end).filter(|period| !period.is_empty()).ok_or(InvalidPeriod::Reversed)
}

fn single_period(text: &str, now: Hour) -> Option<Range<Hour>> {
    let text = text.trim().to_ascii_lowercase();
    Some(match text.replace([' ', '_'], "-").as_str() {
        "now" => now..now.next(),
        "today" => now.day(),
        "yesterday" => now.earlier(24).day(),
        "month" | "this-month" => now.month(),
        "last-month" => now.month().start.earlier(1).month(),
        "year" | "this-year" => now.year(),
        "last-year" => now.year().start.earlier(1).year(),
        _ => return dated_period(&text).or_else(|| latest_hours(&text, now)),
    })
}

fn dated_period(text: &str) -> Option<Range<Hour>> {
    let mut parts = text.trim_end_matches('z').trim_end_matches(":00").split(['-', 't', ' ']);
    let year = parts.next()?.parse().ok()?;
    let rest: Vec<u8> = parts.map(|part| part.parse().ok()).collect::<Option<_>>()?;
    let midnight = |month: u8, day| {
        let date = Date::from_calendar_date(year, Month::try_from(month).ok()?, day).ok()?;
        Some(Hour(u64::try_from(date.midnight().assume_utc().unix_timestamp()).ok()? / 3600))
    };
    match rest[..] {
        [] => midnight(1, 1).map(Hour::year),
        [month] => midnight(month, 1).map(Hour::month),
        [month, day] => midnight(month, day).map(Hour::day),
        [month, day, hour @ 0..24] => {
            let hour = Hour(midnight(month, day)?.0 + u64::from(hour));
            Some(hour..hour.next())
        }
        _ => None,
    }
}

fn latest_hours(text: &str, now: Hour) -> Option<Range<Hour>> {
    let seconds = text.parse::<TimeSpan>().ok()?.0.as_secs();
    let is_whole = seconds > 0 && seconds.is_multiple_of(3600);
    is_whole.then(|| now.next().earlier(seconds / 3600)..now.next())
}

fn days(start: Hour, count: u64) -> Range<Hour> {
    start..Hour(start.0.saturating_add(24 * count))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn periods_parse_as_people_type_them() {
        let now = parse_period("2028-03-01T05", Hour(0)).unwrap().start;
        for (text, start, hours) in [
            ("today", "2028-03-01T00", 24),
            ("yesterday", "2028-02-29T00", 24),
            ("month", "2028-03-01T00", 744),
            (" Last month", "2028-02-01T00", 696),
            ("this-year", "2028-01-01T00", 8784),
            ("2027", "2027-01-01T00", 8760),
            ("2027-2", "2027-02-01T00", 672),
            ("2027-12-31T00:00:00Z", "2027-12-31T00", 1),
            ("2027-12-31 23:00", "2027-12-31T23", 1),
            ("24h", "2028-02-29T06", 24),
            ("7d", "2028-02-23T06", 168),
            ("2027-12..2028-01-02", "2027-12-01T00", 792),
            ("yesterday..", "2028-02-29T00", 30),
        ] {
            let period = parse_period(text, now).expect(text);
            assert_eq!(period.start.to_string(), format!("{start}:00:00Z"), "{text}");
            assert_eq!(period.end.since(period.start), hours, "{text}");
        }
        for text in ["", "..", "7", "3m", "0h", "2027-02-29", "2027-13", "2027-01-01T24", "1969"] {
            assert_eq!(parse_period(text, now), Err(InvalidPeriod::Malformed), "{text}");
        }
        assert_eq!(parse_period("today..yesterday", now), Err(InvalidPeriod::Reversed));
    }
}
