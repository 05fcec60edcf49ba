//! Days and months in UTC, from 1970 to 9999.

use std::fmt;
use std::ops::Range;
use std::str::FromStr;

use time::{Date, OffsetDateTime};
use usage::model::Hour;

use crate::text_form::text_form;

const FIRST_DAY: Date = OffsetDateTime::UNIX_EPOCH.date();

/// A day, written `2026-06-16`.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Day(Date);
text_form!(Day, "2026-06-16");

/// A month, written `2026-06`.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Month(Day);
text_form!(Month, "2026-06");

/// A text that names no day or month.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum InvalidDate {
    /// No [`Day`].
    #[error("give a day of the calendar since 1970 as YEAR-MONTH-DAY, such as 2026-06-16")]
    Day,
    /// No [`Month`].
    #[error("give a month since 1970 as YEAR-MONTH, such as 2026-06")]
    Month,
}

impl Day {
    /// The day that contains `hour`.
    pub fn of(hour: Hour) -> Self {
        let days = i32::try_from(hour.0 / 24).unwrap_or(i32::MAX);
        Self(
            Date::from_julian_day(FIRST_DAY.to_julian_day().saturating_add(days))
                .unwrap_or(Date::MAX),
        )
    }

    /// Its first hour.
    pub fn start(self) -> Hour {
        Hour((self.0 - FIRST_DAY).whole_hours().unsigned_abs())
    }
}

impl Month {
    /// The month that contains `hour`.
    pub fn of(hour: Hour) -> Self {
        let Day(date) = Day::of(hour);
        Self(Day(date.replace_day(1).unwrap_or(date)))
    }

    /// Its hours.
    pub fn hours(self) -> Range<Hour> {
        self.0.start().month()
    }

    /// 672 to 744.
    pub fn len_hours(self) -> u64 {
        let hours = self.hours();
        hours.end.0 - hours.start.0
    }
}

impl fmt::Display for Day {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(&self.0, f)
    }
}

impl fmt::Display for Month {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self(Day(first)) = self;
        write!(f, "{}-{:02}", first.year(), u8::from(first.month()))
    }
}

impl FromStr for Day {
    type Err = InvalidDate;

    /// A month stands for its first day.
    fn from_str(text: &str) -> Result<Self, InvalidDate> {
        let found = match text.trim().split('-').collect::<Vec<_>>()[..] {
            [year, month] => day_of(year, month, "1"),
            [year, month, day] => day_of(year, month, day),
            _ => None,
        };
        found.ok_or(InvalidDate::Day)
    }
}

impl FromStr for Month {
    type Err = InvalidDate;

    fn from_str(text: &str) -> Result<Self, InvalidDate> {
        let (year, month) = text.trim().split_once('-').ok_or(InvalidDate::Month)?;
        day_of(year, month, "1").map(Self).ok_or(InvalidDate::Month)
    }
}

fn day_of(year: &str, month: &str, day: &str) -> Option<Day> {
    let month = time::Month::try_from(month.parse::<u8>().ok()?).ok()?;
    let date = Date::from_calendar_date(year.parse().ok()?, month, day.parse().ok()?).ok()?;
    (date >= FIRST_DAY).then_some(Day(date))
}
