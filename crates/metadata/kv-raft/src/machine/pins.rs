//! Views that several machines have of one and the same entry, for a comparison of what they hold. Under load no two of
//! them are ever at one entry when they are looked at, so a view can be asked for at an entry that is yet to come.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use kv::KvError;
use kv::engine::closed;
use kv_fjall::reader::SnapshotReader;
use parking_lot::Mutex;
use tokio::sync::oneshot;

use super::record::Applied;
use super::state::State;
use super::store::MachineView;
use super::{Face, Shared};

/// What is not hashed by then is let go of: the library keeps all that a view shows.
const LIFE: Duration = Duration::from_secs(12 * 3600);
/// Nobody waits for a view.
const NEVER: u64 = u64::MAX;

/// What a machine shows as of one entry; nothing any more when the machine has closed.
pub(in super::super) struct Pin {
    /// That entry.
    pub(in super::super) applied: Applied,
    reader: SnapshotReader<dyn MachineView>,
}

impl Pin {
    pub(super) fn view(&self) -> Result<Arc<dyn MachineView>, KvError> {
        self.reader.view()
    }
}

/// The view that somebody waits for.
pub(super) struct Wanted {
    at: AtomicU64,
    sender: Mutex<Option<oneshot::Sender<Pin>>>,
}

impl Default for Wanted {
    fn default() -> Self {
        Self { at: AtomicU64::new(NEVER), sender: Mutex::new(None) }
    }
}

impl Wanted {
    /// Whether somebody waits for the view at this entry: nothing behind it is to be written with it.
    pub(super) fn is_at(&self, index: u64) -> bool {
        self.at.load(Ordering::Relaxed) == index
    }
}

impl Shared {
    /// What is applied now.
    pub(super) fn pin(&self) -> Result<Pin, KvError> {
        let state = self.state.lock();
        self.pin_of(state.as_ref().ok_or_else(closed)?)
    }

    /// What is applied when the entry `index` is; `None` when it is already. Nothing comes when the machine leaps over
    /// it, and when somebody else asks meanwhile.
    pub(super) fn pin_at(&self, index: u64) -> Result<Option<oneshot::Receiver<Pin>>, KvError> {
        let state = self.state.lock();
        if state.as_ref().ok_or_else(closed)?.applied.index() >= Some(index) {
            return Ok(None);
        }
        let (sender, pin) = oneshot::channel();
        *self.wanted.sender.lock() = Some(sender);
        self.wanted.at.store(index, Ordering::Relaxed);
        Ok(Some(pin))
    }

    /// Hands out the view that is waited for, if it is this one. Called between two writes.
    pub(super) fn serve_pin(&self, state: &State) {
        let at = self.wanted.at.load(Ordering::Relaxed);
        if state.applied.index() < Some(at) {
            return;
        }
        self.wanted.at.store(NEVER, Ordering::Relaxed);
        let sender = self.wanted.sender.lock().take();
        if let Some(sender) = sender.filter(|_| state.applied.index() == Some(at))
            && let Ok(pin) = self.pin_of(state)
        {
            // Who waited may have gone.
            let _ = sender.send(pin);
        }
    }

    fn pin_of(&self, state: &State) -> Result<Pin, KvError> {
        if matches!(&*self.face.read(), Face::Closed) {
            return Err(closed());
        }
        let reader = self.snapshots.open(state.view(), self.clock.clone(), LIFE);
        Ok(Pin { applied: state.applied.clone(), reader })
    }
}
