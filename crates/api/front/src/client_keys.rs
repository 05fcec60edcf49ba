//! The condition keys that any client supplies in its headers.

use http::{HeaderMap, header};
use tenancy::policy::KeyValues;

/// `aws:Referer` and `aws:UserAgent`, with every value of a repeated header.
pub fn client_keys(headers: &HeaderMap) -> KeyValues {
    let mut keys = KeyValues::new();
    for (key, name) in [("aws:Referer", header::REFERER), ("aws:UserAgent", header::USER_AGENT)] {
        for value in headers.get_all(name) {
            keys.push(key, String::from_utf8_lossy(value.as_bytes()));
        }
    }
    keys
}
