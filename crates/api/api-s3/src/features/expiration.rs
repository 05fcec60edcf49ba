//! The headers that announce the action of a lifecycle rule.

use objects::ExpiryDate;
use types::UnixMillis;

use crate::dates::http_date;
use crate::query::encode_url;
use crate::reply::Reply;

/// 9999-12-31. A rule can name more days than an HTTP date can express.
const LAST_DATE: UnixMillis = UnixMillis(253_402_214_400_000);

/// Announces the expiry of an object.
pub(crate) fn describe(reply: &mut Reply, expiry: Option<&ExpiryDate>) {
    if let Some((date, rule)) = expiry.map(header_texts) {
        reply.set_amz("x-amz-expiration", &format!("expiry-date=\"{date}\", rule-id=\"{rule}\""));
    }
}

/// Announces the abort of an upload.
pub(crate) fn describe_abort(reply: &mut Reply, abort: Option<&ExpiryDate>) {
    if let Some((date, rule)) = abort.map(header_texts) {
        reply.set_amz("x-amz-abort-date", &date);
        reply.set_amz("x-amz-abort-rule-id", &rule);
    }
}

fn header_texts(expiry: &ExpiryDate) -> (String, String) {
    (http_date(expiry.at.min(LAST_DATE)), encode_url(&expiry.rule))
}
