//! The worker `removed-names`: deletes the records of versions that were removed long ago, or whose bucket is deleted.

use std::collections::BTreeSet;
use std::ops::ControlFlow;
use std::time::Duration;

use kv::{Batch, Key, Write};
use object_records::name::{self, NameRecord, REMOVED_KEPT_DAYS};
use object_records::{Home, Kind, Record as _, bucket};
use runtime::{Gauge, Progress, Urgency, Worker};
use types::{BucketId, limits};

use crate::engine::Engine;
use crate::error::Failure;
use crate::metadata::scan;

const RECORDS_PER_STEP: usize = 4096;
const INTERVAL: Duration = Duration::from_secs(24 * 3600);
/// A start has more urgent work.
const FIRST_PAUSE: Duration = Duration::from_secs(3600);

pub(crate) struct NameSweeper {
    engine: Engine,
    from: Option<Key>,
    /// On the monotonic clock.
    due_at: Duration,
    deleted: u64,
    /// The buckets that this round has found deleted. An id never returns.
    deleted_buckets: BTreeSet<BucketId>,
}

impl NameSweeper {
    pub(crate) fn new(engine: Engine) -> Self {
        let due_at = engine.inner.runtime.clock.monotonic() + FIRST_PAUSE;
        Self { engine, from: None, due_at, deleted: 0, deleted_buckets: BTreeSet::new() }
    }

    async fn sweep(&mut self) -> Result<Progress, Failure> {
        let (inner, now) = (&self.engine.inner, self.engine.inner.runtime.clock.monotonic());
        if now < self.due_at {
            return Ok(Progress::Idle(self.due_at - now));
        }
        let _turn = inner.throttle.turn(Urgency::Upkeep).await;
        let kept_ms = REMOVED_KEPT_DAYS * INTERVAL.as_millis() as u64;
        let limit = self.engine.inner.runtime.clock.certain().0.saturating_sub(kept_ms);
        let (mut batch, mut seen, mut stopped_at) = (Batch::default(), 0, None);
        let mut other_buckets = BTreeSet::new();
        let mut visit = |_, key: &[u8], value: &[u8], revision| {
            let Ok(key) = Key::new(key.to_vec()) else { return ControlFlow::Continue(()) };
            seen += 1;
            if seen > RECORDS_PER_STEP || 2 * batch.writes.len() >= limits::SMALL_BATCH_MAX_OPS {
                stopped_at = Some(key);
                return ControlFlow::Break(());
            }
            let owner = name::parse_key(key.as_bytes()).map(|(bucket, _)| bucket);
            let record = NameRecord::decode(value).ok();
            let is_old =
                record.as_ref().and_then(|it| it.removed).is_some_and(|(at, _)| at.0 < limit);
            // The standby may have yet to learn that it has the last copy.
            let is_needed = record.is_some_and(|it| it.was_unreadable);
            if is_old || (!is_needed && owner.is_some_and(|id| self.deleted_buckets.contains(&id)))
            {
                batch.unchanged(key.clone(), Some(revision)).write(Write::Delete(key));
            } else {
                other_buckets.extend(owner);
            }
            ControlFlow::Continue(())
        };
        let next =
            scan::visit_piece(&*inner.kv, &[Kind::Name], self.from.as_ref(), &mut visit).await?;
        let known = self.deleted_buckets.len();
        for id in other_buckets {
            if inner.kv.get(&bucket::key(Home::of(id))).await?.is_none() {
                self.deleted_buckets.insert(id);
            }
        }
        if self.deleted_buckets.len() > known {
            // The next step reads this piece again, and takes their names too.
            return Ok(Progress::More);
        }
        let count = batch.writes.len() as u64;
        if count > 0 && self.engine.commit_once(batch).await?.is_committed() {
            self.deleted += count;
        }
        self.from = stopped_at.or(next);
        if self.from.is_none() {
            self.due_at = now + INTERVAL;
            self.deleted_buckets.clear();
        }
        Ok(Progress::More)
    }
}

#[async_trait::async_trait]
impl Worker for NameSweeper {
    fn name(&self) -> &'static str {
        "removed-names"
    }

    fn about(&self) -> &'static str {
        "Forgets replicated versions 180 days after their removal."
    }

    fn round_asked(&mut self) {
        self.due_at = Duration::ZERO;
    }

    async fn step(&mut self) -> Result<Progress, String> {
        self.sweep().await.map_err(|failure| failure.to_string())
    }

    fn gauge(&self) -> Gauge {
        Gauge { done: self.deleted, round: None, unit: "records" }
    }
}
