//! What the engine does about a full file system: it has deletions give their room back while little is left, and opens
//! the library again in place after a write or a merge has found none. Reads go on, but for the moment of that.

use std::time::Duration;

use kv::KvError;
use kv::engine::queue::Shut;
use kv_fjall::IfAbsent;
use kv_fjall::reader::Shown as _;
use runtime::Backoff;
use runtime::disk::Space;

use super::committer::Committer;
use super::store::Store;
use super::{LsmOptions, Shared};

/// How long the engine waits before it opens the library again, at first and at most.
const OPEN_BACKOFF: Backoff = Backoff::new(Duration::from_millis(500), Duration::from_secs(60));

/// When the library is opened again.
pub(super) struct Reopening {
    pub(super) options: LsmOptions,
    at: Duration,
    backoff: Backoff,
}

impl Reopening {
    pub(super) fn new(options: LsmOptions) -> Self {
        Self { options, at: Duration::ZERO, backoff: OPEN_BACKOFF }
    }
}

impl Shared {
    /// Has readers see the newest tables, so that those before can go. Nothing else changes.
    fn refresh(&self, store: &Store) {
        let _writing = self.writing.lock();
        if self.store.lock().is_none() {
            return;
        }
        let mut view = self.view.write();
        if let Some(revision) = view.as_ref().map(|view| view.revision()) {
            *view = Some(store.view(revision));
        }
    }
}

impl Committer {
    /// Starts a reclaim in the background while the status warns about `space`, so that deletes end the warning.
    pub(super) fn reclaim(&mut self, space: Option<Space>) {
        let Some(store) = self.room.warning(space).and_then(|_| self.store.clone()) else { return };
        let (shared, headroom) = (self.shared.clone(), self.room.headroom(space));
        let begun = self.reclaimer.begin(move || {
            let reclaimed = store.reclaim(headroom, &|| shared.refresh(&store));
            if let Err(error) = reclaimed {
                tracing::warn!(%error, "deleted metadata did not give its room back");
                if let KvError::Full(why) = error {
                    shared.queue.shut(Shut::Full(why));
                }
            }
        });
        if begun.is_some() {
            self.reclaiming = begun;
        }
    }

    /// Opens the library again when it has stopped for want of room: that removes what failed merges have left, and
    /// tells what became of the batches that were under way.
    pub(super) fn open_again(&mut self) {
        let (shared, now) = (self.shared.clone(), self.shared.clock.monotonic());
        let is_full = matches!(shared.queue.why_shut(), Some(Shut::Full(_)));
        if !is_full || shared.phase.check().is_err() || now < self.reopening.at {
            return;
        }
        self.reopening.at = now + self.reopening.backoff.next_pause();
        // It uses the library, too.
        drop(self.reclaiming.take());
        let _writing = shared.writing.lock();
        self.store = None;
        shared.release_store();
        let dir = self.room.dir.join("fjall");
        let opened = Store::open(&self.room.disk, &dir, &self.reopening.options, IfAbsent::Refuse);
        let (store, recovered) = match opened {
            Ok(opened) => opened,
            Err(error) => {
                tracing::warn!(%error, "the metadata store cannot be opened again yet");
                return;
            }
        };
        {
            let mut sessions = shared.sessions.write();
            *sessions = recovered.sessions;
            // Conflicts that were answered and not stored yet.
            self.carried.iter().for_each(|(id, memo)| sessions.remember(*id, *memo));
        }
        // What is not known now was not written, and may be tried again.
        shared.doubtful.lock().clear();
        if shared.history.newest() != recovered.revision {
            shared.history.restart(recovered.revision);
        }
        *shared.view.write() = Some(store.view(recovered.revision));
        *shared.store.lock() = Some(store.clone());
        self.store = Some(store);
        shared.queue.open_again();
        tracing::info!("the metadata store was opened again after it had found no room");
    }

    /// Notes that there is room again: the next time the library is opened again without delay.
    pub(super) fn note_room(&mut self) {
        self.reopening.backoff.reset();
    }
}
