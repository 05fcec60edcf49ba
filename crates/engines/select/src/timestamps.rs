//! Timestamps: their texts, parts and arithmetic.

use time::format_description::well_known::Rfc3339;
use time::{Date, Duration, Month, OffsetDateTime};

use crate::error::{SelectError, SelectResult, clip};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum DatePart {
    Year,
    Month,
    Day,
    Hour,
    Minute,
    Second,
    ZoneHour,
    ZoneMinute,
}

/// Reads RFC 3339, and its beginnings such as `2007T` and `2007-02-23 12:14`. The default zone is UTC.
pub(crate) fn parse(text: &str) -> Option<OffsetDateTime> {
    let (date, rest) = text.split_once(['T', ' ']).unwrap_or((text, ""));
    let (clock, zone) = rest.split_at(rest.find(['Z', '+', '-']).unwrap_or(rest.len()));
    let date_end = "0000-01-01".get(date.len()..)?;
    let clock_end = "00:00:00".get(clock.len()..).unwrap_or_default();
    let zone_end = if zone.len() == 3 { ":00" } else { "Z".get(zone.len()..).unwrap_or_default() };
    let is_whole = [4, 7, 10].contains(&date.len()) && ![1, 3, 4, 6, 7].contains(&clock.len());
    OffsetDateTime::parse(
        &[date, date_end, "T", clock, clock_end, zone, zone_end].concat(),
        &Rfc3339,
    )
    .ok()
    .filter(|_| is_whole)
}

pub(crate) fn to_iso(time: OffsetDateTime) -> String {
    time.format(&Rfc3339).unwrap_or_else(|_| time.to_string())
}

impl DatePart {
    pub(crate) fn named(name: &str) -> SelectResult<Self> {
        Ok(match name {
            "year" => Self::Year,
            "month" => Self::Month,
            "day" => Self::Day,
            "hour" => Self::Hour,
            "minute" => Self::Minute,
            "second" => Self::Second,
            "timezone_hour" => Self::ZoneHour,
            "timezone_minute" => Self::ZoneMinute,
            _ => {
                return Err(SelectError::unsupported(format!(
                    "a timestamp has no part {}",
                    clip(name)
                )));
            }
        })
    }

    pub(crate) fn of(self, time: OffsetDateTime) -> i64 {
        match self {
            Self::Year => time.year().into(),
            Self::Month => u8::from(time.month()).into(),
            Self::Day => time.day().into(),
            Self::Hour => time.hour().into(),
            Self::Minute => time.minute().into(),
            Self::Second => time.second().into(),
            Self::ZoneHour => time.offset().whole_hours().into(),
            Self::ZoneMinute => time.offset().minutes_past_hour().into(),
        }
    }

    /// Its length: in months if the flag is set, else in seconds.
    fn unit(self) -> (bool, i64) {
        match self {
            Self::Year => (true, 12),
            Self::Month => (true, 1),
            Self::Day => (false, 86_400),
            Self::Hour | Self::ZoneHour => (false, 3600),
            Self::Minute | Self::ZoneMinute => (false, 60),
            Self::Second => (false, 1),
        }
    }

    /// A day that the new month lacks becomes its last.
    pub(crate) fn add(self, count: i64, time: OffsetDateTime) -> Option<OffsetDateTime> {
        let (is_calendar, unit) = self.unit();
        if !is_calendar {
            let sum = time.checked_add(Duration::seconds(count.checked_mul(unit)?));
            return sum.filter(|it| it.year() >= 0);
        }
        let months = months_of(time).checked_add(count.checked_mul(unit)?)?;
        let year = i32::try_from(months.div_euclid(12)).ok().filter(|year| *year >= 0)?;
        let month = Month::January.nth_next(months.rem_euclid(12) as u8);
        Some(time.replace_date(
            Date::from_calendar_date(year, month, time.day().min(month.length(year))).ok()?,
        ))
    }

    /// The whole units from one time to the other.
    pub(crate) fn between(self, from: OffsetDateTime, to: OffsetDateTime) -> i64 {
        match self.unit() {
            (false, unit) => (to - from).whole_seconds() / unit,
            _ if to < from => -self.between(to, from),
            (true, unit) => {
                let to = to.checked_to_offset(from.offset()).unwrap_or(to);
                let is_short = (to.day(), to.time()) < (from.day(), from.time());
                (months_of(to) - months_of(from) - i64::from(is_short)) / unit
            }
        }
    }
}

fn months_of(time: OffsetDateTime) -> i64 {
    DatePart::Year.of(time) * 12 + DatePart::Month.of(time) - 1
}

/// `TO_STRING`, whose patterns are those of Java.
pub(crate) fn format(time: OffsetDateTime, pattern: &str) -> SelectResult<String> {
    if pattern.len() > 1024 {
        return Err(SelectError::arguments("a format has up to 1,024 bytes"));
    }
    let (mut out, mut rest) = (String::new(), pattern);
    while let Some(letter) = rest.chars().next() {
        if let Some((literal, after)) = rest.strip_prefix('\'').and_then(|it| it.split_once('\'')) {
            out.push_str(if literal.is_empty() { "'" } else { literal });
            rest = after;
            continue;
        }
        let (run, after) = rest.split_at(rest.find(|c| c != letter).unwrap_or(rest.len()));
        let (width, month) = (run.len(), time.month().to_string());
        let padded = |number: i64| format!("{number:0width$}");
        out += &match (letter, width) {
            ('y', 2) => padded(DatePart::Year.of(time).rem_euclid(100)),
            ('y', _) => padded(DatePart::Year.of(time)),
            ('M', ..=2) => padded(DatePart::Month.of(time)),
            ('M', 3) => month[..3].to_owned(),
            ('M', 4) => month,
            ('M', _) => month[..1].to_owned(),
            ('d', _) => padded(time.day().into()),
            ('a', _) => if time.hour() < 12 { "AM" } else { "PM" }.to_owned(),
            ('h', _) => padded((i64::from(time.hour()) + 11) % 12 + 1),
            ('H', _) => padded(time.hour().into()),
            ('m', _) => padded(time.minute().into()),
            ('s', _) => padded(time.second().into()),
            ('S', _) => format!("{:0<width$.width$}", format!("{:09}", time.nanosecond())),
            ('n', _) => time.nanosecond().to_string(),
            ('X', _) if time.offset().is_utc() => "Z".to_owned(),
            ('X' | 'x', _) => zone(time, width),
            _ => run.to_owned(),
        };
        rest = after;
    }
    Ok(out)
}

fn zone(time: OffsetDateTime, width: usize) -> String {
    let sign = if time.offset().is_negative() { '-' } else { '+' };
    let (hours, minutes) = (DatePart::ZoneHour.of(time).abs(), DatePart::ZoneMinute.of(time).abs());
    match width {
        1 if minutes == 0 => format!("{sign}{hours:02}"),
        1 | 2 | 4 => format!("{sign}{hours:02}{minutes:02}"),
        _ => format!("{sign}{hours:02}:{minutes:02}"),
    }
}
