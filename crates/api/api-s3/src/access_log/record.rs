//! One line in AWS's server access log format (<https://docs.aws.amazon.com/AmazonS3/latest/userguide/LogFormat.html>).

use front::signature::Query;
use front::{ExchangeEnd, RequestInfo, TlsFacts};
use http::StatusCode;
use http::header::{self, HeaderMap, HeaderValue};
use http::request::Parts;
use tenancy::BucketRef;
use types::{ObjectKey, UnixMillis};

use super::RequestDoor;
use super::escape::{bare, quoted, without_secrets};
use crate::call::AclUses;
use crate::dates::http_date;
use crate::query::encode_url;
use crate::reply::{BatchDelete, Reply};

const ABSENT: &str = "-";

/// The fields that the head of a request gives, escaped.
#[derive(Clone)]
pub(super) struct AccessRecord {
    pub(super) time: UnixMillis,
    info: RequestInfo,
    operation: String,
    key: String,
    request_uri: String,
    referer: String,
    user_agent: String,
    version: String,
    host_id: String,
    signature_version: &'static str,
    authentication: &'static str,
    host: String,
    /// The length of the payload of an upload.
    uploaded_bytes: Option<u64>,
    is_copy_source: bool,
    has_used_acl: bool,
}

/// The fields that are known when the reply begins.
pub(super) struct ReplyFacts {
    /// The ARN of a user or a session.
    requester: Option<String>,
    /// The whole length of the object, if the reply is that of a read.
    object_bytes: Option<u64>,
    deletes: Vec<BatchDelete>,
}

impl ReplyFacts {
    pub(super) fn new(requester: Option<String>, reply: &mut Reply) -> Self {
        let range = reply.headers.get(header::CONTENT_RANGE).and_then(|it| it.to_str().ok());
        let object_bytes = match range {
            Some(range) => range.rsplit('/').next().and_then(|total| total.parse().ok()),
            None => number(&reply.headers, "content-length"),
        };
        Self { requester, object_bytes, deletes: std::mem::take(&mut reply.deletes) }
    }
}

fn bytes<'h>(headers: &'h HeaderMap, name: &str) -> &'h [u8] {
    headers.get(name).map(HeaderValue::as_bytes).unwrap_or_default()
}

fn number(headers: &HeaderMap, name: &str) -> Option<u64> {
    headers.get(name)?.to_str().ok()?.parse().ok()
}

fn key_field(key: &str) -> String {
    bare(encode_url(key).as_bytes())
}

fn or_absent(value: Option<impl ToString>) -> String {
    value.map_or_else(|| ABSENT.to_owned(), |value| value.to_string())
}

/// The version and the place of the signature that a request claims.
fn signature_form(headers: &HeaderMap, query: Option<&Query>) -> (&'static str, &'static str) {
    let has = |name| query.is_some_and(|query| query.has(name));
    match bytes(headers, "authorization") {
        [b'A', b'W', b'S', b'4', ..] => ("SigV4", "AuthHeader"),
        [b'A', b'W', b'S', b' ', ..] => ("SigV2", "AuthHeader"),
        _ if front::signature::bearer_token(headers).is_some() => ("Bearer", "AuthHeader"),
        _ if has("X-Amz-Signature") => ("SigV4", "QueryString"),
        _ if has("Signature") => ("SigV2", "QueryString"),
        _ => (ABSENT, ABSENT),
    }
}

impl AccessRecord {
    pub(super) fn new(
        head: &Parts,
        door: RequestDoor<'_>,
        info: &RequestInfo,
        time: UnixMillis,
    ) -> Self {
        let (headers, query) = (&head.headers, Query::parse(head.uri.query()).ok());
        let url = without_secrets(head.uri.path_and_query().map_or("/", |url| url.as_str()));
        let referer = without_secrets(&String::from_utf8_lossy(bytes(headers, "referer")));
        let version = query.as_ref().and_then(|query| query.get("versionId"));
        let (host_id, (signature_version, authentication)) = match door {
            RequestDoor::Rest(host_id) => (host_id, signature_form(headers, query.as_ref())),
            RequestDoor::Website => (ABSENT, (ABSENT, ABSENT)),
        };
        let uploaded_bytes = number(headers, "x-amz-decoded-content-length");
        Self {
            time,
            info: *info,
            operation: String::new(),
            key: String::new(),
            request_uri: quoted(format!("{} {url} {:?}", head.method, head.version).as_bytes()),
            referer: quoted(referer.as_bytes()),
            user_agent: quoted(bytes(headers, "user-agent")),
            version: bare(version.unwrap_or_default().as_bytes()),
            host_id: host_id.to_owned(),
            signature_version,
            authentication,
            host: bare(bytes(headers, "host")),
            uploaded_bytes: uploaded_bytes.or_else(|| number(headers, "content-length")),
            is_copy_source: false,
            has_used_acl: false,
        }
    }

    /// Names the operation and its key.
    pub(super) fn on(self, operation: String, key: Option<&ObjectKey>) -> Self {
        let key = key_field(key.map_or("", ObjectKey::as_str));
        Self { operation: bare(operation.as_bytes()), key, ..self }
    }

    /// The record for the source of a copy. It leaves out the destination, which may be another tenant's.
    pub(super) fn of_copy_source(self) -> Self {
        let (request_uri, host) = (ABSENT.to_owned(), ABSENT.to_owned());
        Self { request_uri, host, is_copy_source: true, ..self }
    }

    /// Takes `aclRequired` from the flag of the record's own bucket.
    pub(super) fn with_acl_uses(self, uses: &AclUses) -> Self {
        let flag = if self.is_copy_source { &uses.source } else { &uses.target };
        Self { has_used_acl: flag.is_marked(), ..self }
    }

    /// The request's line, and one for each key of DeleteObjects. `reply` is `None` when the client has left before it.
    pub(super) fn to_lines(
        &self,
        bucket: &BucketRef,
        reply: Option<&ReplyFacts>,
        end: &ExchangeEnd<'_>,
    ) -> String {
        let mut lines = self.to_line(bucket, reply, end);
        for delete in reply.iter().flat_map(|reply| &reply.deletes) {
            let record = Self {
                operation: "BATCH.DELETE.OBJECT".to_owned(),
                key: key_field(&delete.key),
                version: bare(delete.version.as_deref().unwrap_or_default().as_bytes()),
                request_uri: ABSENT.to_owned(),
                referer: ABSENT.to_owned(),
                user_agent: ABSENT.to_owned(),
                ..self.clone()
            };
            let status = Some(delete.error.map_or(StatusCode::NO_CONTENT, |code| code.status()));
            let code = delete.error.map_or("", |code| code.as_str());
            lines +=
                &record.to_line(bucket, reply, &ExchangeEnd { status, code, bytes_out: 0, ..*end });
        }
        lines
    }

    /// The access point is always `-`.
    fn to_line(
        &self,
        bucket: &BucketRef,
        reply: Option<&ReplyFacts>,
        end: &ExchangeEnd<'_>,
    ) -> String {
        let object_bytes = match self.operation.split_once('.').map_or("", |(_, rest)| rest) {
            _ if !end.code.is_empty() => None,
            "PUT.OBJECT" | "PUT.PART" => self.uploaded_bytes,
            "GET.OBJECT" | "HEAD.OBJECT" => reply.and_then(|reply| reply.object_bytes),
            _ => None,
        };
        // A form names its key in its body, so only the exchange's target `/BUCKET/KEY` has it.
        let form_key =
            end.target.splitn(3, '/').nth(2).filter(|_| self.operation == "REST.POST.OBJECT");
        let arn = reply.and_then(|reply| reply.requester.clone());
        let requester = arn.or_else(|| end.signer.map(|signer| signer.account.to_string()));
        let fields: [&str; 26] = [
            &bucket.owner.to_string(),
            bucket.name.as_str(),
            &bracketed(self.time),
            &self.info.client.to_string(),
            &bare(requester.unwrap_or_default().as_bytes()),
            self.info.id.as_str(),
            &self.operation,
            &form_key.map_or_else(|| self.key.clone(), key_field),
            &self.request_uri,
            &or_absent(end.status.map(|status| status.as_u16())),
            &bare(end.code.as_bytes()),
            &or_absent(Some(end.bytes_out).filter(|sent| *sent > 0 && !self.is_copy_source)),
            &or_absent(object_bytes),
            &end.elapsed.as_millis().to_string(),
            &end.turn_around.as_millis().to_string(),
            &self.referer,
            &self.user_agent,
            &self.version,
            &self.host_id,
            self.signature_version,
            self.info.tls.and_then(TlsFacts::cipher_name).unwrap_or(ABSENT),
            self.authentication,
            &self.host,
            &or_absent(self.info.tls.map(|tls| format!("TLSv{}", tls.version.number()))),
            ABSENT,
            if self.has_used_acl { "Yes" } else { ABSENT },
        ];
        fields.join(" ") + "\n"
    }
}

/// Such as `[06/Feb/2019:00:00:38 +0000]`.
fn bracketed(time: UnixMillis) -> String {
    let date = http_date(time);
    let mut words = date.split(' ').skip(1);
    let [day, month, year, clock] = std::array::from_fn(|_| words.next().unwrap_or_default());
    format!("[{day}/{month}/{year}:{clock} +0000]")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_time_has_the_form_of_the_common_log_format() {
        assert_eq!(bracketed(UnixMillis(1_549_411_238_005)), "[06/Feb/2019:00:00:38 +0000]");
    }
}
