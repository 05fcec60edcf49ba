//! The fields of a line. Programs read them: add fields, and rename none.

use std::fmt;
use std::net::IpAddr;

use serde::{Serialize, Serializer};
use tenancy::RequestContext;
use tenancy::audit::{AuditEvent, AuthenticationFailure, ChangeEvent};
use tenancy::policy::Reason;
use types::{AccessKeyId, UnixMillis};

/// A line has only the fields that apply to its event.
#[derive(Default, Serialize)]
pub(crate) struct AuditLine<'a> {
    time: LineTime,
    event: &'static str,
    #[serde(skip_serializing_if = "Option::is_none")]
    request_id: Option<HexId>,
    #[serde(skip_serializing_if = "Option::is_none")]
    source: Option<IpAddr>,
    #[serde(skip_serializing_if = "Option::is_none")]
    principal: Option<AsText<'a>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    access_key: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    service: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    action: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    resource: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    owner: Option<AsText<'a>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    decision: Option<&'static str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    statement: Option<AsText<'a>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    reason: Option<AsText<'a>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    error: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    lines: Option<u64>,
}

impl<'a> AuditLine<'a> {
    fn of_request(event: &'static str, context: &RequestContext) -> Self {
        let time = LineTime(context.time);
        let request_id = context.request_id.map(HexId);
        Self { time, event, request_id, source: context.source, ..Self::default() }
    }

    pub(crate) fn decision(event: &'a AuditEvent<'_>) -> Self {
        let is_statement = matches!(event.reason, Reason::Statement { .. });
        Self {
            principal: event.subject.map(|subject| AsText(subject)),
            access_key: event.access_key.map(AccessKeyId::as_str),
            action: Some(event.action),
            resource: Some(event.resource),
            owner: Some(AsText(&event.owner)),
            decision: Some(if event.is_allowed { "allow" } else { "deny" }),
            statement: is_statement.then_some(AsText(&event.reason)),
            reason: (!is_statement).then_some(AsText(&event.reason)),
            ..Self::of_request("decision", event.context)
        }
    }

    pub(crate) fn failure(failure: &'a AuthenticationFailure<'_>) -> Self {
        Self {
            access_key: failure.access_key.map(AccessKeyId::as_str),
            service: Some(failure.service),
            action: Some(failure.operation),
            decision: Some("deny"),
            error: Some(failure.code).filter(|code| !code.is_empty()),
            ..Self::of_request("authentication", failure.context)
        }
    }

    pub(crate) fn change(change: &'a ChangeEvent<'_>) -> Self {
        Self {
            principal: Some(AsText(&change.operator)),
            action: Some(change.operation),
            resource: Some(change.target),
            error: change.error,
            ..Self::of_request("change", change.context)
        }
    }

    /// The announcement that `lines` earlier lines are missing.
    pub(crate) fn loss(lines: u64, now: UnixMillis) -> Self {
        Self { lines: Some(lines), ..Self::of_request("loss", &RequestContext::at(now)) }
    }

    /// One line with its line feed. JSON escapes those within texts.
    pub(crate) fn to_json(&self) -> Vec<u8> {
        let mut line = Vec::with_capacity(512);
        serde_json::to_writer(&mut line, self).expect("texts and numbers can be written to memory");
        line.push(b'\n');
        line
    }
}

struct AsText<'a>(&'a dyn fmt::Display);

impl Serialize for AsText<'_> {
    fn serialize<S: Serializer>(&self, out: S) -> Result<S::Ok, S::Error> {
        out.collect_str(self.0)
    }
}

struct HexId(u64);

impl Serialize for HexId {
    fn serialize<S: Serializer>(&self, out: S) -> Result<S::Ok, S::Error> {
        out.collect_str(&format_args!("{:016X}", self.0))
    }
}

/// Milliseconds since 1970, written as RFC 3339.
#[derive(Default)]
struct LineTime(UnixMillis);

impl Serialize for LineTime {
    fn serialize<S: Serializer>(&self, out: S) -> Result<S::Ok, S::Error> {
        out.serialize_str(&self.0.to_rfc3339_millis().unwrap_or_default())
    }
}

#[cfg(test)]
mod tests {
    use tenancy::policy::{Subject, SubjectKind};
    use types::AccountId;

    use super::*;

    #[test]
    fn a_decision_is_one_line_whatever_its_texts() {
        let owner = AccountId::new(7).expect("an account");
        let context = RequestContext {
            source: Some([192, 0, 2, 1].into()),
            request_id: Some(0xAB),
            ..RequestContext::at(UnixMillis(1_549_411_238_005))
        };
        let event = AuditEvent {
            subject: Some(&Subject::new(Some(owner), SubjectKind::Root)),
            access_key: Some(&AccessKeyId::new("AKIAEXAMPLE").expect("an id")),
            action: "s3:GetObject",
            resource: "arn:aws:s3:::b/\"\n",
            owner,
            context: &context,
            is_allowed: false,
            reason: Reason::Statement { policy: "bucket policy", index: 1, sid: Some("No") },
        };
        let expected = concat!(
            r#"{"time":"2019-02-06T00:00:38.005Z","event":"decision","request_id":"00000000000000AB","source":"192.0.2.1","#,
            r#""principal":"arn:aws:iam::000000000007:root","access_key":"AKIAEXAMPLE","action":"s3:GetObject","#,
            r#""resource":"arn:aws:s3:::b/\"\n","owner":"000000000007","decision":"deny","#,
            r#""statement":"Statement[1] (No) of bucket policy"}"#,
            "\n"
        );
        assert_eq!(
            String::from_utf8(AuditLine::decision(&event).to_json()).expect("text"),
            expected
        );
    }
}
