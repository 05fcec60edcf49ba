//! The timestamps of Version 4, `20150830T123600Z`, and the dates of Version 2.

use types::UnixMillis;

/// Seconds since 1970, for the years 1970 to 9999.
pub(super) fn parse(text: &str) -> Option<u64> {
    UnixMillis::parse_iso8601_basic(text).map(UnixMillis::seconds)
}

/// Seconds since 1970 of a date such as `Tue, 27 Mar 2007 19:36:42 +0000`. Some clients write the zone as `UTC`.
pub(super) fn parse_rfc_2822(text: &str) -> Option<u64> {
    UnixMillis::parse_rfc2822(&text.replace(" UTC", " GMT")).map(UnixMillis::seconds)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn malformed_timestamps_are_refused() {
        for text in [
            "",
            "20130524T000000",
            "20130524 000000Z",
            "20131324T000000Z",
            "20130229T000000Z",
            "2013052éT00000Z",
            "+20130524T000000Z",
            "19691231T235959Z",
        ] {
            assert_eq!(parse(text), None, "{text}");
        }
    }

    proptest::proptest! {
        #[test]
        fn timestamps_round_trip(seconds in 0u64..253_402_300_800) {
            let text = UnixMillis(seconds * 1000).to_iso8601_basic().expect("a timestamp");
            proptest::prop_assert_eq!(parse(&text), Some(seconds));
        }

        #[test]
        fn no_text_panics(text in ".{0,40}") {
            let _ = parse(&text);
        }
    }
}
