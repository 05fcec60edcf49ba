//! Watchers poll the logs of their slices. One of several slices merges them up to a revision that all have reached.

use std::ops::ControlFlow;
use std::sync::Arc;
use std::time::Duration;

use futures::future::try_join_all;
use kv::{Event, Key, KeyRange, KvError, Slices, Watcher};
use mongodb::bson::Timestamp;
use runtime::Backoff;
use types::Revision;

use crate::rows::log_ids;
use crate::shared::Shared;
use crate::wire::View;

const PAUSE_MIN: Duration = Duration::from_millis(10);
const PAUSE_MAX: Duration = Duration::from_millis(500);

struct LogWatcher {
    shared: Arc<Shared>,
    prefix: Key,
    slices: Slices,
    after: Revision,
}

pub(crate) async fn open(
    shared: &Arc<Shared>,
    prefix: &Key,
    after: Revision,
) -> Result<Box<dyn Watcher>, KvError> {
    let slices = Slices::of_range(&KeyRange::prefix(prefix));
    let watcher = LogWatcher { shared: shared.clone(), prefix: prefix.clone(), slices, after };
    watcher.time_with_history().await?;
    Ok(Box::new(watcher))
}

impl LogWatcher {
    /// A fresh time at which the logs have all changes behind `after`.
    async fn time_with_history(&self) -> Result<Timestamp, KvError> {
        let time = self.shared.fresh(self.slices).await?.time;
        let heads = self.shared.heads_at(self.slices, time).await?;
        let floor = Revision(heads.values().map(|head| head.log_floor).max().unwrap_or(0));
        if self.after < floor { Err(KvError::Compacted(floor)) } else { Ok(time) }
    }

    async fn read(&mut self) -> Result<Vec<Event>, KvError> {
        let (shared, after) = (&self.shared, self.after);
        let reached = shared.settle(self.slices, true).await?;
        if reached <= after {
            return Ok(Vec::new());
        }
        let view = View::At(self.time_with_history().await?);
        let log = async |slice| {
            let ids = log_ids(slice, after.0 + 1, None);
            shared.repeatedly(Slices::one(slice), || shared.wire.all_in(&ids, view)).await
        };
        let mut events = Vec::new();
        for row in try_join_all(self.slices.iter().map(log)).await?.iter().flatten() {
            events.extend(row.events()?);
        }
        let is_under = |event: &Event| event.key.as_bytes().starts_with(self.prefix.as_bytes());
        events
            .retain(|event| after < event.revision && event.revision <= reached && is_under(event));
        events.sort_by(|one, other| (one.revision, &one.key).cmp(&(other.revision, &other.key)));
        self.after = reached;
        Ok(events)
    }
}

#[async_trait::async_trait]
impl Watcher for LogWatcher {
    async fn next(&mut self) -> Result<ControlFlow<(), Vec<Event>>, KvError> {
        let mut backoff = Backoff::new(PAUSE_MIN, PAUSE_MAX);
        loop {
            let events = self.read().await;
            if *self.shared.closed.borrow() {
                return Ok(ControlFlow::Break(()));
            }
            if !events.as_ref().is_ok_and(Vec::is_empty) {
                return events.map(ControlFlow::Continue);
            }
            self.shared.runtime.clock.sleep(backoff.next_pause()).await;
        }
    }
}
