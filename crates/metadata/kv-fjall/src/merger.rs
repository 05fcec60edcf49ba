//! Does the merges that the library leaves undone.
//!
//! The library takes one step of merging for each memtable that it writes out, while a large store needs several. The upper
//! levels then grow, each merge rewrites more, and in the end the writer waits for a step that only a further write would start.
//! So a thread of ours goes on until the levels have their sizes.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::time::Duration;

use kv::KvError;
use parking_lot::{Condvar, Mutex};
use runtime::{Thread, spawn_thread};

use super::room::{MergeStep, Room};

/// Between two looks at the library's own worker.
const LOOK: Duration = Duration::from_millis(20);
/// Between two looks at readers that keep merged tables, or at a file system that lacks room.
const LINGER: Duration = Duration::from_secs(2);

/// See the module. Dropping it waits for the merge under way.
pub(super) struct Merger {
    shared: Arc<Shared>,
    thread: Option<Thread>,
}

#[derive(Default)]
struct Shared {
    state: Mutex<State>,
    bell: Condvar,
}

#[derive(Default)]
struct State {
    is_due: bool,
    is_closing: bool,
    has_failed: bool,
}

impl Merger {
    pub(super) fn start(room: Arc<Room>) -> std::io::Result<Self> {
        let shared = Arc::<Shared>::default();
        let own = shared.clone();
        Ok(Self { shared, thread: Some(spawn_thread("kv-merge", move || own.run(&room))?) })
    }

    /// To be called when a memtable is on its way into a table.
    pub(super) fn wake(&self) {
        self.shared.state.lock().is_due = true;
        self.shared.bell.notify_one();
    }

    /// Whether a merge has failed. As with the library's own, the store must then be opened again.
    pub(super) fn has_failed(&self) -> bool {
        self.shared.state.lock().has_failed
    }
}

impl Drop for Merger {
    fn drop(&mut self) {
        self.shared.state.lock().is_closing = true;
        self.shared.bell.notify_one();
        runtime::off_the_runtime(|| self.thread = None);
    }
}

impl Shared {
    fn run(&self, room: &Room) {
        let mut pause = None;
        while self.wait(pause) {
            // The library asserts where its files are not as they should be.
            let step = catch_unwind(AssertUnwindSafe(|| room.merge_step()));
            let panicked = |_| Err(KvError::Unavailable("the library has panicked".to_owned()));
            pause = match step.unwrap_or_else(panicked) {
                Ok(MergeStep::Merged) => Some(Duration::ZERO),
                Ok(MergeStep::LibraryWorks) => Some(LOOK),
                Ok(MergeStep::HeldBack) => Some(LINGER),
                Ok(MergeStep::Done) => None,
                Err(error) => {
                    tracing::error!(%error, "the metadata store cannot merge its tables");
                    self.state.lock().has_failed = true;
                    return;
                }
            };
        }
    }

    /// Waits to be woken, for at most `pause`. False when the store closes.
    fn wait(&self, pause: Option<Duration>) -> bool {
        let mut state = self.state.lock();
        let is_quiet = |state: &mut State| !state.is_due && !state.is_closing;
        match pause {
            Some(pause) => drop(self.bell.wait_while_for(&mut state, is_quiet, pause)),
            None => self.bell.wait_while(&mut state, is_quiet),
        }
        state.is_due = false;
        !state.is_closing
    }
}

#[cfg(test)]
mod tests {
    use fjall::AbstractTree as _;
    use runtime::disk::{Disk, RealDisk};
    use runtime::{Entropy as _, SimEntropy};

    use super::*;
    use crate::{Durability, Library, Settings};

    /// Each memtable makes four tables, which need more than the library's one step.
    #[test]
    fn random_keys_keep_the_upper_levels_small() {
        const TABLE_BYTES: u64 = 16 << 10;
        let dir = tempfile::tempdir().expect("a directory");
        let settings = Settings {
            if_absent: crate::IfAbsent::Create,
            cache_bytes: 1 << 20,
            threads: 1,
            durability: Durability::OnPersist,
            keyspaces: &[("records", 4 * TABLE_BYTES)],
            table_bytes: TABLE_BYTES,
        };
        let disk: Arc<dyn Disk> = Arc::new(RealDisk);
        let (library, spaces) = Library::open(&disk, dir.path(), &settings).expect("opens");
        let (noise, mut value) = (SimEntropy::new(7), [0; 512]);
        for _ in 0..8192 {
            noise.fill(&mut value);
            let mut batch = library.batch();
            batch.insert(&spaces[0], &value[..8], value);
            batch.commit().expect("commits");
        }
        let tree = &spaces[0].keyspace.tree;
        // The size of each level, in full tables.
        let sizes = || {
            let version = tree.current_version();
            version.iter_levels().map(|level| level.size() / TABLE_BYTES).collect::<Vec<_>>()
        };
        // The library fills levels from the last one up, and aims at 8 and 80 tables in the two above it.
        // Level 4 may stay empty: the library begins it only with the next merge of level 0.
        let is_merged =
            || tree.l0_run_count() < 8 && matches!(sizes()[..], [_, 0, 0, 0, ..=16, ..=96, _]);
        let (never, nothing) = (Condvar::new(), Mutex::new(()));
        // The bound is on a standstill, because merges under load take any time.
        let mut idle_looks = 0;
        while !is_merged() {
            let version = tree.current_version().id();
            never.wait_for(&mut nothing.lock(), LOOK);
            idle_looks = if tree.current_version().id() == version { idle_looks + 1 } else { 0 };
            assert!(idle_looks < 3000, "no merge happens; levels: {:?}", sizes());
        }
        assert_eq!(spaces[0].prefix(&[]).count(), 8192);
    }
}
