//! All changes of a store behind a revision, as they come, from both spaces of keys.

use std::ops::ControlFlow;
use std::sync::Arc;

use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc, watch};
use tokio::task::JoinHandle;
use types::Revision;

use crate::{Event, Key, Kv, KvError};

/// Bytes of events that may wait for whoever follows, in each space. A store keeps a few more for its watchers; then
/// they have lost the thread.
const WAITING_BYTES: u32 = 16 << 20;
/// Whoever follows is outrun when so many bytes wait, and has caught up again when no more than half of them do.
const OUTRUN_BYTES: u32 = WAITING_BYTES / 4;

type Pages = mpsc::UnboundedReceiver<Result<Page, KvError>>;

/// Events, and the room that they take while they wait.
struct Page {
    events: Vec<Event>,
    room: OwnedSemaphorePermit,
}

/// A task that takes what a watcher brings, so that the watcher does not fall behind while pages are read.
struct Pump {
    task: JoinHandle<()>,
    pages: Pages,
    /// Bytes that wait.
    load: watch::Sender<u32>,
    /// The revision of the newest event taken.
    seen: Revision,
}

impl Drop for Pump {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl Pump {
    async fn start(store: &dyn Kv, space: &Key, after: Revision) -> Result<Self, KvError> {
        let mut watcher = store.watch(space, after).await?;
        let (sender, pages) = mpsc::unbounded_channel();
        let room = Arc::new(Semaphore::new(WAITING_BYTES as usize));
        let load = watch::Sender::new(0);
        let told = load.clone();
        let task = tokio::spawn(async move {
            loop {
                let page = match watcher.next().await {
                    Ok(ControlFlow::Continue(events)) => {
                        // The semaphore is never closed.
                        let bytes = bytes(&events);
                        let Ok(room) = room.clone().acquire_many_owned(bytes).await else { return };
                        told.send_modify(|waiting| *waiting += bytes);
                        Ok(Page { events, room })
                    }
                    Ok(ControlFlow::Break(())) => Err(crate::engine::closed()),
                    Err(error) => Err(error),
                };
                let over = page.is_err();
                if sender.send(page).is_err() || over {
                    return;
                }
            }
        });
        Ok(Self { task, pages, load, seen: after })
    }

    async fn next(&mut self) -> Result<Vec<Event>, KvError> {
        let page = self.pages.recv().await.unwrap_or_else(|| Err(crate::engine::closed()))?;
        Ok(self.take(page))
    }

    fn take(&mut self, page: Page) -> Vec<Event> {
        let events = page.events;
        self.seen = events.last().map_or(self.seen, |event| self.seen.max(event.revision));
        self.load.send_modify(|waiting| *waiting -= page.room.num_permits() as u32);
        events
    }
}

/// What a page takes while it waits; one that is larger than all the room takes all of it.
fn bytes(events: &[Event]) -> u32 {
    let value = |event: &Event| event.value.as_ref().map_or(0, |value| value.len());
    let all: usize = events
        .iter()
        .map(|event| size_of::<Event>() + event.key.as_bytes().len() + value(event))
        .sum();
    u32::try_from(all).unwrap_or(u32::MAX).min(WAITING_BYTES)
}

/// How much waits for a [`Follower`], for somebody who does not hold it.
pub(super) struct Load([watch::Receiver<u32>; 2]);

impl Load {
    /// Waits until changes come faster than they are taken.
    pub(super) async fn outrun(&mut self) {
        let [control, data] = &mut self.0;
        let is_outrun = |waiting: &u32| *waiting >= OUTRUN_BYTES;
        // Without a follower there is nothing to be said of it any more.
        let _ = tokio::select! {
            waited = runtime::until(control, is_outrun) => waited,
            waited = runtime::until(data, is_outrun) => waited,
        };
    }

    /// Waits until most of what waited was taken.
    pub(super) async fn caught_up(&mut self) {
        for space in &mut self.0 {
            let _ = runtime::until(space, |waiting| *waiting <= OUTRUN_BYTES / 2).await;
        }
    }
}

/// See the module.
pub(super) struct Follower {
    control: Pump,
    data: Pump,
}

impl Follower {
    /// Of everything behind `after`.
    pub(super) async fn start(store: &dyn Kv, after: Revision) -> Result<Self, KvError> {
        let [control, data] = Key::spaces();
        let control = Pump::start(store, &control, after).await?;
        let data = Pump::start(store, &data, after).await?;
        Ok(Self { control, data })
    }

    /// How much waits for it.
    pub(super) fn load(&self) -> Load {
        Load([self.control.load.subscribe(), self.data.load.subscribe()])
    }

    /// The next page of events, in the order of each space's commits.
    pub(super) async fn next(&mut self) -> Result<Vec<Event>, KvError> {
        tokio::select! {
            page = self.control.next() => page,
            page = self.data.next() => page,
        }
    }

    /// A page that is there already; `None` when there is none.
    pub(super) fn ready(&mut self) -> Result<Option<Vec<Event>>, KvError> {
        for pump in [&mut self.control, &mut self.data] {
            match pump.pages.try_recv() {
                Ok(page) => return Ok(Some(pump.take(page?))),
                Err(mpsc::error::TryRecvError::Empty) => {}
                Err(mpsc::error::TryRecvError::Disconnected) => {
                    return Err(crate::engine::closed());
                }
            }
        }
        Ok(None)
    }

    /// The revision of the newest event taken.
    pub(super) fn newest(&self) -> Revision {
        self.control.seen.max(self.data.seen)
    }

    /// Whether all events of both spaces up to a revision that changed both were taken.
    pub(super) fn has_seen(&self, revision: Revision) -> bool {
        self.control.seen >= revision && self.data.seen >= revision
    }
}
