//! MinIO's ListenBucketNotification, which `mc watch` calls: a reply without end, with one event in each line.

use std::time::Duration;

use bucket_rules::{ChangeKind, NotificationRule};
use bytes::Bytes;
use events::BucketWatch;
use http::{StatusCode, header};
use tenancy::action::ListenBucketNotification;
use tenancy::{Authorized, RequestContext};
use types::BucketId;

use super::notification::target_error;
use crate::call::Call;
use crate::condition_keys::KeyScope;
use crate::error::{ApiError, ApiResult, Code};
use crate::mapping;
use crate::reply::{Reply, ReplyBody};

const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// An empty line of events keeps proxies from closing the connection. Each also checks the permission again.
const PING_INTERVAL: Duration = Duration::from_secs(10);
const PING: &str = "{\"Records\":null}\n";
/// The bucket's feed stays open this long after the last ping. Clocks may differ by less.
const TERM: Duration = Duration::from_secs(20 * 60);

struct OpenWatch {
    call: Call,
    bucket: BucketId,
    watch: BucketWatch,
    /// On the monotonic clock.
    pings_at: Duration,
}

pub(super) async fn run(call: Call) -> ApiResult<Reply> {
    let proof = call.may_bucket::<ListenBucketNotification>().await?;
    let events = call
        .query
        .iter()
        .filter(|(name, _)| *name == "events")
        .map(|(_, pattern)| pattern.to_owned());
    let [prefix, suffix] =
        ["prefix", "suffix"].map(|name| call.query.nonempty(name).map(str::to_owned));
    let rule = NotificationRule {
        id: "Config".to_owned(),
        arn: String::new(),
        events: events.collect(),
        prefix,
        suffix,
    };
    // By default `mc watch` asks for reads as well, which cause no events.
    if !rule
        .events
        .iter()
        .any(|pattern| ChangeKind::ALL.iter().any(|kind| kind.is_selected_by(pattern)))
    {
        return Err(ApiError::with(
            Code::InvalidArgument,
            "A specified event is not supported for notifications. None of these events occurs here. Watch s3:ObjectCreated:*.",
        ));
    }
    let (events, bucket) = (&call.feeds()?.events, proof.resource());
    let start = call.engine().watch_bucket(&proof, TERM).await.map_err(mapping::failure)?;
    let watch = events.watch(bucket, start, rule).await.map_err(target_error)?;
    let open =
        OpenWatch { call: call.without_body(), bucket: bucket.id, watch, pings_at: Duration::ZERO };
    let lines = futures::stream::unfold(open, |mut open| async move {
        let lines = Box::pin(open.next_lines()).await?;
        Some((Ok::<_, std::convert::Infallible>(Bytes::from(lines)), open))
    });
    let mut reply = Reply::empty(StatusCode::OK);
    reply.set(header::CONTENT_TYPE, "text/event-stream");
    reply.set(header::CACHE_CONTROL, "no-cache");
    reply.set_amz("x-accel-buffering", "no");
    reply.body = ReplyBody::open_stream(lines);
    Ok(reply)
}

impl OpenWatch {
    /// `None` ends the reply; the client then connects again, and gets any error.
    async fn next_lines(&mut self) -> Option<String> {
        let clock = self.call.shared.config.runtime.clock.clone();
        while !*self.call.feeds().ok()?.stopped.borrow() {
            if clock.monotonic() >= self.pings_at {
                self.pings_at = clock.monotonic() + PING_INTERVAL;
                let proof = self.authorize_again(clock.now()).await?;
                self.call.engine().watch_bucket(&proof, TERM).await.ok()?;
                return Some(PING.to_owned());
            }
            match self.watch.next_lines().await.ok()? {
                Some(lines) if lines.is_empty() => {}
                Some(lines) => return Some(lines),
                None => clock.sleep(POLL_INTERVAL).await,
            }
        }
        None
    }

    /// The key may be revoked or expired by now, and the bucket's name may have a new owner.
    async fn authorize_again(
        &self,
        time: types::UnixMillis,
    ) -> Option<Authorized<ListenBucketNotification>> {
        let (call, context) = (&self.call, RequestContext { time, ..self.call.context });
        let keys = call.keys(KeyScope::Operation);
        let proof = call
            .shared
            .config
            .gate
            .authorize_request(call.requester(&context, &keys), call.bucket().ok()?.clone());
        proof.await.ok().filter(|proof: &Authorized<ListenBucketNotification>| {
            proof.resource().id == self.bucket
        })
    }
}
