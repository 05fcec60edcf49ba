//! Watchers: of one replica's history, and of another one's when that replica stops or somebody else leads.

use std::ops::ControlFlow;
use std::sync::Arc;
use std::time::Duration;

use ::types::Revision;
use kv::engine::{HistoryWatcher, closed};
use kv::{Event, Key, KvError, Watcher};

use super::shared::{Leader, Shared};

/// How long a watcher waits for a replica to open.
const PAUSE: Duration = Duration::from_millis(100);

/// See the module.
pub(super) struct Following {
    shared: Arc<Shared>,
    prefix: Key,
    /// Everything up to it was given.
    after: Revision,
    /// The history that is watched, and who led when that began.
    inner: Option<(HistoryWatcher, Option<Leader>)>,
}

impl Following {
    /// A watcher of what lies under `prefix` behind `after`.
    pub(super) fn new(shared: Arc<Shared>, prefix: &Key, after: Revision) -> Result<Self, KvError> {
        if shared.is_closed() {
            return Err(closed());
        }
        let mut watcher = Self { shared, prefix: prefix.clone(), after, inner: None };
        watcher.attach()?;
        Ok(watcher)
    }

    /// Begins to watch a replica, if one is open.
    fn attach(&mut self) -> Result<(), KvError> {
        let leader = self.shared.leader.borrow().clone();
        let Some(replica) = self.shared.any() else { return Ok(()) };
        // One that has stopped is let go of soon.
        let Ok(history) = replica.machine.history() else { return Ok(()) };
        let watcher = history.watch(&self.prefix, self.after)?;
        self.inner = Some((watcher, leader));
        Ok(())
    }
}

#[async_trait::async_trait]
impl Watcher for Following {
    async fn next(&mut self) -> Result<ControlFlow<(), Vec<Event>>, KvError> {
        let (mut closing, mut leading) =
            (self.shared.closed.subscribe(), self.shared.leader.subscribe());
        loop {
            if self.shared.is_closed() {
                return Ok(ControlFlow::Break(()));
            }
            let Some((watcher, led)) = &mut self.inner else {
                self.attach()?;
                if self.inner.is_none() {
                    self.shared.setup.runtime.clock.sleep(PAUSE).await;
                }
                continue;
            };
            let other = |now: &Option<Leader>| now.is_some() && *now != *led;
            let next = tokio::select! {
                biased;
                next = watcher.next() => Some(next?),
                _ = runtime::until(&mut closing, |closed| *closed) => None,
                _ = runtime::until(&mut leading, other) => None,
            };
            self.after = self.after.max(watcher.reached());
            match next {
                Some(ControlFlow::Continue(events)) => return Ok(ControlFlow::Continue(events)),
                Some(ControlFlow::Break(())) => {
                    self.inner = None;
                    // The replica has stopped, and may not be let go yet.
                    tokio::task::yield_now().await;
                }
                None => self.inner = None,
            }
        }
    }
}
