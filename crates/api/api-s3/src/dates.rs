//! Dates as S3 writes and reads them: HTTP dates, ISO 8601 in listings, and SigV4's basic form. They are in UTC and
//! lie in the years 1970 to 9999.

use std::time::{Duration, UNIX_EPOCH};

use time::format_description::BorrowedFormatItem;
use time::macros::format_description;
use time::parsing::Parsed;
use time::{PrimitiveDateTime, UtcOffset};
use types::UnixMillis;

type DateForm = &'static [BorrowedFormatItem<'static>];

const TIME: DateForm =
    format_description!("[hour padding:none]:[minute padding:none]:[second padding:none]");
const ISO_DATE: DateForm = format_description!("[year]-[month padding:none]-[day padding:none]T");
const FRACTION: DateForm = format_description!(version = 2, "[optional [.[subsecond]]]");
const OFFSET: DateForm =
    format_description!("[offset_hour sign:mandatory padding:none]:[offset_minute padding:none]");
const GMT: DateForm = format_description!(" GMT");
const IMF_FIXDATE: [DateForm; 3] =
    [format_description!("[day padding:none] [month repr:short] [year] "), TIME, GMT];
const RFC_850: [DateForm; 3] =
    [format_description!("[day padding:none]-[month repr:short]-[year repr:last_two] "), TIME, GMT];
const ASCTIME: [DateForm; 3] = [
    format_description!("[month repr:short] [day padding:none] "),
    TIME,
    format_description!(" [year]"),
];

/// `Sun, 06 Nov 1994 08:49:37 GMT`; whole seconds.
pub(crate) fn http_date(at: UnixMillis) -> String {
    httpdate::fmt_http_date(UNIX_EPOCH + Duration::from_millis(writable(at).0))
}

/// `1994-11-06T08:49:37.000Z`; whole seconds, so that a listing and a `Last-Modified` header agree.
pub(crate) fn iso8601(at: UnixMillis) -> String {
    iso8601_millis(at.floor_to_second())
}

/// `1994-11-06T08:49:37.123Z`.
pub(crate) fn iso8601_millis(at: UnixMillis) -> String {
    writable(at).to_rfc3339_millis().unwrap_or_default()
}

/// `19941106T084937Z`.
pub(crate) fn amz_date(at: UnixMillis) -> String {
    writable(at).to_iso8601_basic().unwrap_or_default()
}

/// A date and time of RFC 3339, to the millisecond. Without a zone it is UTC.
pub(crate) fn parse_iso8601(text: &str) -> Option<UnixMillis> {
    let (fields, zone) = read(text, [ISO_DATE, TIME, FRACTION])?;
    let offset = match zone {
        "" | "Z" => UtcOffset::UTC,
        _ => UtcOffset::parse(zone, OFFSET).ok().filter(|it| it.whole_hours().abs() < 24)?,
    };
    moment(fields, offset)
}

/// An HTTP date in any of the three forms of RFC 9110 §5.6.7. Other text is `None`, which a condition header
/// treats as not being there. `httpdate` would refuse Java's days of one digit, and so drop the client's condition.
pub(crate) fn parse_http_date(text: &str) -> Option<UnixMillis> {
    let (weekday, text) = text.trim().split_once(' ')?;
    let read_all = |text: &str, form| {
        read(text, form).and_then(|(fields, rest)| rest.is_empty().then_some(fields))
    };
    let fields = match weekday.strip_suffix(',') {
        Some(weekday) if weekday.len() == 3 => read_all(text, IMF_FIXDATE)?,
        Some(_) => {
            let fields = read_all(text, RFC_850)?;
            let year = i32::from(fields.year_last_two()?);
            fields.with_year(year + if year < 70 { 2000 } else { 1900 })?
        }
        None => {
            let words: Vec<_> = text.split_ascii_whitespace().take(4).collect();
            read_all(&words.join(" "), ASCTIME)?
        }
    };
    moment(fields, UtcOffset::UTC)
}

/// A time after the year 9999 has no date, and `httpdate` would panic on it.
fn writable(at: UnixMillis) -> UnixMillis {
    at.min(UnixMillis::LAST_DATE)
}

/// The fields at the start of `text`, and the rest of it.
fn read(text: &str, forms: [DateForm; 3]) -> Option<(Parsed, &str)> {
    let (mut fields, mut rest) = (Parsed::new(), text.as_bytes());
    for form in forms {
        rest = fields.parse_items(rest, form).ok()?;
    }
    let (date, rest) = text.split_at_checked(text.len() - rest.len())?;
    // The library also accepts a sign before the year.
    (!date.contains('+')).then_some((fields, rest))
}

fn moment(fields: Parsed, offset: UtcOffset) -> Option<UnixMillis> {
    // A leap second is read as the second before it.
    let fields = if fields.second() == Some(60) { fields.with_second(59)? } else { fields };
    let local = PrimitiveDateTime::try_from(fields).ok().filter(|local| local.year() >= 1970)?;
    UnixMillis::from_date_time(local.assume_offset(offset))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn iso8601_is_read_with_fractions_and_zones() {
        let read = |text: &str| parse_iso8601(text).map(iso8601_millis);
        for (text, expected) in [
            ("2030-01-02T03:04:05Z", "2030-01-02T03:04:05.000Z"),
            ("2030-01-02T03:04:00.5", "2030-01-02T03:04:00.500Z"),
            ("2030-01-02T03:04:05.012345678+03:30", "2030-01-01T23:34:05.012Z"),
            ("2030-1-2T3:4:5-00:30", "2030-01-02T03:34:05.000Z"),
            ("2030-01-02T03:04:60.9999999999Z", "2030-01-02T03:04:59.999Z"),
            ("2030-01-02T03:04:05-01:00", "2030-01-02T04:04:05.000Z"),
        ] {
            assert_eq!(read(text).as_deref(), Some(expected));
        }
        for time in [
            "",
            "00:00Z",
            "00:00:00.Z",
            "00:00:00.123xZ",
            "00:00:00Zé",
            "00:00:00+1",
            "00:00:00+24:00",
            "00:00:61Z",
            "23:59:59-01:00",
        ] {
            assert_eq!(read(&format!("9999-12-31T{time}")), None, "{time}");
        }
    }

    #[test]
    fn known_moments() {
        let at = UnixMillis(784_111_777_999);
        assert_eq!(http_date(at), "Sun, 06 Nov 1994 08:49:37 GMT");
        assert_eq!(iso8601(at), "1994-11-06T08:49:37.000Z");
        assert_eq!(amz_date(at), "19941106T084937Z");
        assert_eq!(http_date(UnixMillis(0)), "Thu, 01 Jan 1970 00:00:00 GMT");
        assert_eq!(iso8601(UnixMillis(951_782_400_000)), "2000-02-29T00:00:00.000Z");
    }

    #[test]
    fn the_three_forms_of_rfc_9110() {
        for text in [
            "Sun, 06 Nov 1994 08:49:37 GMT",
            "Sunday, 06-Nov-94 08:49:37 GMT",
            "Sun Nov  6 08:49:37 1994",
        ] {
            assert_eq!(parse_http_date(text), Some(UnixMillis(784_111_777_000)), "{text}");
        }
    }

    #[test]
    fn a_short_day_or_a_wrong_weekday_keeps_the_condition() {
        for text in ["Sun, 6 Nov 1994 08:49:37 GMT", "Mon, 06 Nov 1994 8:49:37 GMT"] {
            assert_eq!(parse_http_date(text), Some(UnixMillis(784_111_777_000)), "{text}");
        }
    }

    #[test]
    fn times_end_with_the_year_9999() {
        assert_eq!(http_date(UnixMillis(u64::MAX)), "Fri, 31 Dec 9999 23:59:59 GMT");
        assert_eq!(iso8601_millis(UnixMillis(u64::MAX)), "9999-12-31T23:59:59.999Z");
    }

    #[test]
    fn nonsense_is_no_date() {
        for text in [
            "",
            " ",
            "yesterday",
            "Sun, 06 Nov +1994 08:49:37 GMT",
            "Sun, 06 Nov 1994 08:49:37 GMT+1",
            "Sun, 06 Nov 1994 08:49:37",
            "Sun, 31 Feb 1994 08:49:37 GMT",
            "Sun, 06 Nov 1994 24:49:37 GMT",
            "Sun, +6 Nov 1994 08:49:37 GMT",
            "Sun, 06 Nov 99999 08:49:37 GMT",
            "Sun, 06 Nov 1894 08:49:37 GMT",
        ] {
            assert_eq!(parse_http_date(text), None, "{text}");
        }
    }

    proptest::proptest! {
        #[test]
        fn round_trips(seconds in 0u64..253_402_300_800) {
            let at = UnixMillis(seconds * 1000);
            proptest::prop_assert_eq!(parse_http_date(&http_date(at)), Some(at));
            proptest::prop_assert_eq!(parse_iso8601(&iso8601(at)), Some(at));
        }

        #[test]
        fn any_text_is_survived(text in ".{0,40}") {
            let _ = parse_http_date(&text);
        }
    }
}
