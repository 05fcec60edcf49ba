//! Asks the standby for the bytes that it knows it has lost. A comparison reads only records, so it cannot tell.

use std::time::Duration;

use futures::{StreamExt as _, stream};
use object_records::site::SiteMark;
use objects::{Engine, Failure};
use standby::Shortfall;
use tenancy::site::SiteRole;

use crate::fault::Fault;
use crate::line::Line;
use crate::wire;

/// The pause between two questions. Each costs the standby one short scan for each bucket.
const PAUSE: Duration = Duration::from_secs(30);
/// After a failure it waits as long as a round does after this many.
const FAILURES_OF_PAUSE: u32 = 4;
const BUCKETS_AT_ONCE: usize = 16;
/// The search ends when this many buckets have losses.
const LOSSES_MAX: usize = 16;

/// The primary's knowledge of the standby's losses.
#[derive(Default)]
pub(crate) struct Losses {
    /// The role of this site at the last question. A switchover asks afresh.
    asked_as: Option<SiteRole>,
    due_at: Duration,
    known: Vec<Shortfall>,
    /// Set if the last question has failed.
    unknown: Option<Shortfall>,
}

impl Losses {
    /// Asks the standby if that is due.
    pub(crate) async fn refresh(&mut self, line: &Line) {
        let role = line.site.role;
        if self.asked_as == Some(role) && line.handles.now() < self.due_at {
            return;
        }
        let reply = line.call::<wire::LossesReply>(wire::LOSSES, ()).await;
        self.asked_as = Some(role);
        self.due_at = line.handles.now();
        self.unknown = None;
        match reply.map_err(Fault::from) {
            Ok(reply) => {
                self.due_at += PAUSE;
                self.known = reply.losses.iter().map(shortfall).collect();
            }
            Err(fault) => {
                self.due_at += line.handles.tuning.pause_after(FAILURES_OF_PAUSE, false);
                // The pair itself reports a line that is down, but a switchover needs the answer.
                let is_news = !fault.is_of_line || role != SiteRole::Primary;
                self.unknown = is_news.then(|| Shortfall {
                    what: "the check for lost bytes".to_owned(),
                    place: "all buckets".to_owned(),
                    count: None,
                    cause: fault.cause,
                });
            }
        }
    }

    pub(crate) fn shortfalls(&self) -> impl Iterator<Item = &Shortfall> {
        self.known.iter().chain(&self.unknown)
    }
}

fn shortfall(loss: &wire::Loss) -> Shortfall {
    Shortfall {
        what: "bytes of objects".to_owned(),
        place: format!("bucket {}, such as {}", loss.bucket, loss.example),
        count: None,
        cause: "the standby's drives have lost them: run `undercroft check` there, and write those objects again".to_owned(),
    }
}

/// The standby's answer.
pub(crate) async fn find(engine: &Engine) -> Result<wire::LossesReply, Failure> {
    let mut buckets = engine.survey_buckets().await?.buckets;
    buckets.retain(|bucket| bucket.flags.site.mark == SiteMark::Following);
    let look = |bucket: objects::SiteBucket| async move {
        let example = engine.known_losses(bucket.id).await?.into_iter().next();
        Ok::<_, Failure>(
            example.map(|example| wire::Loss { bucket: bucket.name.to_string(), example }),
        )
    };
    let looks = Vec::from_iter(buckets.into_iter().map(look));
    let mut looks = stream::iter(looks).buffered(BUCKETS_AT_ONCE);
    let mut losses = Vec::new();
    while losses.len() < LOSSES_MAX
        && let Some(loss) = looks.next().await
    {
        losses.extend(loss?);
    }
    Ok(wire::LossesReply { losses })
}
