//! The keys of log objects, in AWS's two formats.

use objects::LogKeyFormat;
use time::OffsetDateTime;
use types::UnixMillis;

use crate::LogSource;

/// The key for the requests of `day` that are delivered `now`.
pub(crate) fn log_key(
    source: &LogSource,
    region: &str,
    (day, now): (UnixMillis, UnixMillis),
    unique: u64,
) -> String {
    let (bucket, logging) = (&source.bucket, &source.logging);
    let at = if logging.key_format == Some(LogKeyFormat::ByEventTime) { day } else { now };
    let at = at.to_date_time().unwrap_or(OffsetDateTime::UNIX_EPOCH);
    let (date, (hour, minute, second)) = (at.date().to_string(), at.to_hms());
    let folders = match logging.key_format {
        None | Some(LogKeyFormat::Simple) => String::new(),
        Some(_) => format!("{}/{region}/{}/{}/", bucket.owner, bucket.name, date.replace('-', "/")),
    };
    format!("{}{folders}{date}-{hour:02}-{minute:02}-{second:02}-{unique:016X}", logging.prefix)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;

    #[test]
    fn keys_have_aws_formats() {
        let times = (UnixMillis(1_549_324_800_000), UnixMillis(1_549_411_238_005));
        for (format, key) in [
            (None, "l/2019-02-06-00-00-38"),
            (
                Some(LogKeyFormat::ByDeliveryTime),
                "l/000000000007/r/photos/2019/02/06/2019-02-06-00-00-38",
            ),
            (
                Some(LogKeyFormat::ByEventTime),
                "l/000000000007/r/photos/2019/02/05/2019-02-05-00-00-00",
            ),
        ] {
            let mut source = crate::batches::tests::source("l/");
            Arc::make_mut(&mut source.logging).key_format = format;
            assert_eq!(log_key(&source, "r", times, 0xAB), format!("{key}-00000000000000AB"));
        }
    }
}
