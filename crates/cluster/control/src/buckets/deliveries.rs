//! The progress of a bucket's events and replication, for the bucket's own tenant.
//!
//! These functions ask no gate: the caller has checked that its user may read the bucket's rules. Addresses and causes
//! describe the operator's network, so a tenant gets only [`cause_for_tenant`].

use std::collections::BTreeSet;

use bucket_rules::EventTarget;
use events::EventError;
use feed::{ConsumerStatus, FeedRecord};
use kv::KvError;
use object_records::change::{EVENT_CONSUMERS, REPLICATION_CONSUMERS};
use replication::{LinkStatus, ReplicationError};
use types::AccountId;

use super::event_targets::FeedBacklog;
use super::links::LinkInfo;
use crate::handles::Control;

/// The beginnings of causes that name only the tenant's own queues.
const OWN_CAUSES: [&str; 3] = ["the queue ", "the policy of the queue ", "the tenant's queues "];
/// A part of a cause, and the words that replace the whole cause.
const GENERAL_CAUSES: [(&str, &str); 5] = [
    ("--allow-outbound", "the server is not allowed to connect to the target"),
    ("cannot connect to ", "the server cannot connect to the target"),
    (" did not answer in time", "the target did not answer in time"),
    ("the call to ", "the connection to the target failed"),
    (" does not exist", "the target does not exist"),
];
const CODE_MAX_BYTES: usize = 64;

/// The two ways in which a bucket sends its changes elsewhere.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DeliveryKind {
    /// To a queue, a webhook or NATS.
    Events,
    /// To a bucket on another server.
    Replication,
}

/// The events of one bucket for one target.
#[derive(Debug)]
pub struct EventDelivery {
    /// The queue, webhook or NATS subject.
    pub target: EventTarget,
    /// The progress.
    pub backlog: FeedBacklog,
}

impl Control {
    /// The deliveries of the present event rules of `bucket`. Empty for a bucket of another tenant.
    ///
    /// # Errors
    /// Those of the store.
    pub async fn event_deliveries(
        &self,
        tenant: AccountId,
        bucket: &str,
    ) -> Result<Vec<EventDelivery>, KvError> {
        let routes = self.events.routes_of_bucket(tenant, bucket).await?;
        let present = routes.into_iter().filter(|route| is_present(&route.status));
        let deliveries = present.map(|route| EventDelivery {
            backlog: FeedBacklog::of(&route.status),
            target: route.target,
        });
        Ok(deliveries.collect())
    }

    /// The links that an enabled rule of `bucket` names. Empty for a bucket of another tenant.
    ///
    /// # Errors
    /// Those of the store.
    pub async fn bucket_links(
        &self,
        tenant: AccountId,
        bucket: &str,
    ) -> Result<Vec<LinkInfo>, ReplicationError> {
        let is_wanted = |link: &&LinkStatus| {
            let is_own = link.progress.as_ref().is_some_and(|status| status.tenant == tenant);
            is_own && !link.is_orphan
        };
        let links = self.replication().links_of(bucket).await?;
        Ok(links.iter().filter(is_wanted).map(LinkInfo::new).collect())
    }

    /// Those of the tenant's `buckets` whose deliveries of this kind fail, or have changes that their target refused.
    ///
    /// # Errors
    /// Those of the store.
    pub async fn failing_buckets(
        &self,
        tenant: AccountId,
        buckets: &[&str],
        kind: DeliveryKind,
    ) -> Result<BTreeSet<String>, KvError> {
        let group = match kind {
            DeliveryKind::Events => EVENT_CONSUMERS,
            DeliveryKind::Replication => REPLICATION_CONSUMERS,
        };
        let is_wanted = |feed: &FeedRecord| {
            feed.tenant == tenant && !feed.is_closed && buckets.contains(&feed.name.as_str())
        };
        let consumers = self.events.feeds.consumers(group, is_wanted).await?;
        let fails = |status: &ConsumerStatus| {
            is_present(status) && (status.failure().is_some() || status.parked.refused > 0)
        };
        Ok(consumers.into_iter().filter(fails).map(|status| status.owner).collect())
    }

    /// Posts `s3:TestEvent` to the tenant's target `name`, if that is a webhook.
    ///
    /// # Errors
    /// [`EventError`] if the target cannot be read.
    pub async fn test_webhook(
        &self,
        tenant: AccountId,
        name: &str,
        bucket: &str,
    ) -> Result<WebhookTest, EventError> {
        let target = self.events.target(tenant, name).await?;
        if target.kind != events::PushKind::Webhook {
            return Ok(WebhookTest::NoWebhook);
        }
        let failure = self.events.post_test_event(&target, bucket).await?;
        Ok(failure.map_or(WebhookTest::Passed, WebhookTest::Failed))
    }
}

/// The result of [`Control::test_webhook`].
#[derive(Debug, PartialEq, Eq)]
pub enum WebhookTest {
    /// The webhook has answered 2xx.
    Passed,
    /// The whole cause, which may name the webhook's address.
    Failed(String),
    /// The target is a NATS subject, which was tested when it was added.
    NoWebhook,
}

/// A consumer whose rules were removed only sends its last changes.
fn is_present(status: &ConsumerStatus) -> bool {
    status.subscription.ends_at.is_none()
}

/// Rewords the cause of a failure without addresses, keys of objects, or free text of the receiver.
pub fn cause_for_tenant(cause: &str) -> String {
    // The example that follows begins with an object's key, which could imitate any of the words below.
    if cause.starts_with("changes are parked ") {
        return "some changes fail and are retried, while the others are delivered".to_owned();
    }
    if OWN_CAUSES.iter().any(|start| cause.starts_with(start)) {
        return cause.to_owned();
    }
    if let Some(answer) = answer_in(cause) {
        return format!("the target answered {answer}");
    }
    let general = GENERAL_CAUSES.into_iter().find(|(part, _)| cause.contains(part));
    general.map_or("the delivery failed, and an operator can see why", |(_, words)| words).into()
}

/// The status of a webhook's answer, or the status and the error code of an S3 server's.
fn answer_in(cause: &str) -> Option<String> {
    if let Some(rest) = cause.strip_prefix("the webhook at ") {
        let status = rest.split_once(" answered ")?.1.get(..3)?;
        return status.parse::<u16>().ok().map(|status| status.to_string());
    }
    let answer = cause.strip_prefix("the target answered ")?.split(':').next()?;
    let (status, code) = answer.split_once(' ')?;
    let status = status.parse::<u16>().ok()?;
    let is_code = (1..=CODE_MAX_BYTES).contains(&code.len())
        && code.bytes().all(|byte| byte.is_ascii_alphanumeric());
    Some(if is_code { format!("{status} {code}") } else { status.to_string() })
}

#[cfg(test)]
mod tests {
    use http::StatusCode;
    use outbound::webhook::WebhookError;
    use outbound::{Endpoint, OutboundError};
    use s3_client::S3Error;

    use super::*;

    #[test]
    fn a_tenant_learns_the_kind_of_a_failure_and_no_address() {
        let host = || Endpoint::parse("inner.example", 443, true).expect("an endpoint");
        let reason = || std::io::Error::other("inner reason");
        let refused = |code: &str| S3Error::Refused {
            status: StatusCode::FORBIDDEN,
            code: code.to_owned(),
            message: "inner key".to_owned(),
            retry_after: None,
            region: None,
        };
        for (cause, words) in [
            (OutboundError::Unreachable(host(), reason()).to_string(), "cannot connect"),
            (OutboundError::Failed(host(), reason()).to_string(), "connection to the target"),
            (OutboundError::TimedOut(host()).to_string(), "in time"),
            (OutboundError::NotEncrypted(host()).to_string(), "not allowed"),
            (WebhookError::Status(host(), StatusCode::NOT_FOUND).to_string(), "answered 404"),
            (refused("InvalidAccessKeyId").to_string(), "answered 403 InvalidAccessKeyId"),
            (refused("inner.example").to_string(), "answered 403"),
            (EventError::NoQueue("jobs".to_owned()).to_string(), "the queue jobs does not exist"),
            (EventError::NoTarget("hook".to_owned()).to_string(), "the target does not exist"),
            ("changes are parked (1), such as inner/key".to_owned(), "some changes fail"),
            ("the store at inner.example is full".to_owned(), "an operator can see why"),
        ] {
            let shown = cause_for_tenant(&cause);
            assert!(shown.contains(words) && !shown.contains("inner"), "{cause}: {shown}");
        }
    }
}
