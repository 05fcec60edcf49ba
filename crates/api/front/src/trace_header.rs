//! The header in which the X-Ray SDKs pass a trace on. SQS and the events of S3 copy it into their messages.

use http::HeaderMap;

const NAME: &str = "x-amzn-trace-id";
/// Each change of a request stores the header in its bucket's feed.
const MAX_BYTES: usize = 256;

/// The value of `X-Amzn-Trace-Id`. A proxy may have added it, so an unusable one is ignored and fails no request.
pub fn trace_header(headers: &HeaderMap) -> Option<&str> {
    let text = headers.get(NAME)?.to_str().ok()?;
    (1..=MAX_BYTES).contains(&text.len()).then_some(text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_short_ascii_header_counts() {
        let longest = "a".repeat(256);
        let too_long = "a".repeat(257);
        for (text, counts) in [(&*longest, true), (&too_long, false), ("", false), ("é", false)] {
            let mut headers = HeaderMap::new();
            headers.insert(NAME, http::HeaderValue::from_bytes(text.as_bytes()).expect("a value"));
            assert_eq!(trace_header(&headers), counts.then_some(text));
        }
    }
}
