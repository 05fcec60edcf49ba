//! Reads the picker of a date and a time in `moment.html`.

use time::PrimitiveDateTime;
use time::macros::format_description;
use types::UnixMillis;

use crate::fields::Fields;
use crate::problem::Problem;

const OFFSET_MAX_MINUTES: i64 = 18 * 60;

/// The instant in the field `name`; `None` if it is empty. The field `NAME_zone` is `UTC`, or the minutes east of it.
pub(super) fn posted(form: &Fields, name: &str) -> Result<Option<UnixMillis>, Problem> {
    let Some(text) = form.optional(name) else { return Ok(None) };
    let zone = form.optional(&format!("{name}_zone")).unwrap_or("UTC");
    let invalid = || Problem::invalid("Choose a date and a time.").at(name);
    instant(text, zone).map(Some).ok_or_else(invalid)
}

fn instant(text: &str, zone: &str) -> Option<UnixMillis> {
    let format = format_description!("[year]-[month]-[day]T[hour]:[minute]:[second]");
    // Browsers leave out seconds that are zero.
    let wall = PrimitiveDateTime::parse(text, format)
        .or_else(|_| PrimitiveDateTime::parse(&format!("{text}:00"), format))
        .ok()?;
    let minutes: i64 = if zone == "UTC" { 0 } else { zone.parse().ok()? };
    if !(-OFFSET_MAX_MINUTES..=OFFSET_MAX_MINUTES).contains(&minutes) {
        return None;
    }
    let seconds = u64::try_from(wall.assume_utc().unix_timestamp() - minutes * 60).ok()?;
    Some(UnixMillis(seconds * 1000))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_wall_time_and_its_zone_give_one_instant() {
        for (text, zone, seconds) in [
            ("1970-01-02T00:00:07", "UTC", Some(86_407)),
            ("1970-01-02T05:30", "330", Some(86_400)),
            ("1970-01-01T16:00", "-480", Some(86_400)),
            ("1970-01-01T00:00", "60", None),
            ("1970-01-02T00:00", "9223372036854775807", None),
            ("1970-01-02T00:00", "Berlin", None),
            ("1970-02-30T00:00", "UTC", None),
        ] {
            assert_eq!(instant(text, zone).map(UnixMillis::seconds), seconds, "{text} {zone}");
        }
    }
}
