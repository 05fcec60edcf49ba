//! Percent-encoding in listings. `front` decodes queries.

use front::signature::InvalidQuery;
use types::percent;

use crate::error::{ApiError, Code};

pub(crate) use front::signature::Query;

impl From<InvalidQuery> for ApiError {
    fn from(_: InvalidQuery) -> Self {
        Code::InvalidUri.into()
    }
}

/// Encodes for `encoding-type=url`: unreserved characters and `/` stand for themselves.
pub(crate) fn encode_url(text: &str) -> String {
    let mut out = String::with_capacity(text.len() + 16);
    out.extend(percent::encode(text, percent::PATH));
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    proptest::proptest! {
        #[test]
        fn encoding_round_trips(text in ".{0,60}") {
            let encoded = encode_url(&text);
            proptest::prop_assert_eq!(percent::decode(&encoded), Some(text.clone()));
            let query = Query::parse(Some(&format!("k={encoded}"))).expect("valid");
            proptest::prop_assert_eq!(query.get("k"), Some(text.as_str()));
        }
    }
}
