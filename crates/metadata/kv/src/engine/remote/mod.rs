//! The PostgreSQL, etcd and MongoDB engines share this code.
//!
//! Such an engine keeps nothing in memory that another process could change. A group of demands is carried out in
//! turns at being the only writer (a row lock, a compare on one key, or the heads of some slices):
//!
//! 1. [`Needs::of`] says what the group will read; the store [begins](RemoteStore::begin) its turn and fetches it.
//! 2. [`evaluate`] runs the same [`Group`](crate::engine::Group) over it as every other engine. When it needs more
//!    than was fetched (a range that was cut short), it is thrown away and repeated with more; it never guesses.
//! 3. The store [writes](RemoteStore::write) what was [`Decided`] all at once, or nothing of it.
//!
//! Outcomes of batches are stored with the batches and fetched by id, so a write whose reply was lost is resolved by
//! carrying the group out again: what had been committed answers with its first outcome. [`Front`] does that, within
//! the deadline of each call. Not here: how anything is stored, and reads.
//!
//! Every outcome is written, conflicts too: another process may be asked next, and it has no memory of this one.
//!
//! One writer at a time keeps revisions in commit order, so a watcher cannot miss a lower revision that commits later.
//! Concurrent writers would force watchers to track the oldest open transaction, and would contend for counter rows; a
//! group writes each counter once.

mod fetched;
mod front;
mod gone_back;
mod recent;
#[cfg(test)]
mod tests;

use std::time::Duration;

use runtime::Backoff;
use types::{BatchId, SessionId};

use super::queue::Bounds;
use super::{Decided, Demand, WINDOW_SLOTS};
use crate::KvError;

pub use fetched::{Fetched, FetchedRange, Needs, evaluate};
pub use front::{Front, FrontOptions, repeated};
pub use gone_back::GoneBack;
pub use recent::Recent;

/// Values up to this length are fetched with their keys, for they may be counters.
pub const PEEK_BYTES: usize = 16;

/// The slot of a batch's outcome in its session's window.
pub fn slot_of(id: BatchId) -> u32 {
    (id.sequence % WINDOW_SLOTS) as u32
}

/// Why a turn came to nothing, by what is to be done.
#[derive(Debug)]
pub enum Trouble {
    /// Nothing was written, and a repetition may succeed: the server is away.
    Retry(String),
    /// Nothing was written, for somebody else was first. A repetition soon may be.
    Raced,
    /// The write was sent and nobody knows whether it was done. Only from [`RemoteStore::write`].
    Lost(String),
    /// Nothing was written, for it is more than the server takes at once: half of the group may fit. Of a single
    /// demand this is the answer.
    TooBig(KvError),
    /// Nothing was written, and no repetition helps.
    Refused(KvError),
}

/// A server that keeps the records of a store. Its calls may be dropped at any point.
#[async_trait::async_trait]
pub trait RemoteStore: Send + Sync + 'static {
    /// A turn at being the only writer. When it is dropped, nothing of it was or will be written.
    type Turn: Send;

    /// Whether a turn holds only some slices.
    const IS_SLICED: bool = false;

    /// Most that one turn takes.
    fn bounds(&self) -> Bounds;

    /// How many of these demands, from the first on, are likely to fit into one turn: at least one. A guess that is
    /// too high costs an attempt.
    fn portion(&self, demands: &mut dyn Iterator<Item = &Demand>) -> usize {
        demands.count()
    }

    /// Begins a turn and fetches what it needs. What was committed before is seen, and what is written in the end
    /// takes effect only if nothing was committed since.
    async fn begin(&self, needs: &Needs) -> Result<(Self::Turn, Fetched), Trouble>;

    /// Fetches more, as of the same revision.
    async fn fetch(
        &self,
        turn: &mut Self::Turn,
        needs: &Needs,
        into: &mut Fetched,
    ) -> Result<(), Trouble>;

    /// Writes all of it durably and ends the turn. Sessions that end in it may make outcomes of others
    /// forgettable: see [`forgettable`].
    async fn write(&self, turn: Self::Turn, decided: &Decided) -> Result<(), Trouble>;

    /// Ends a turn that has nothing to write.
    async fn release(&self, turn: Self::Turn);

    /// Where it is noted that the server lacks commits that this process was told of.
    fn gone_back(&self) -> &GoneBack;
}

/// Sessions that ended before the last two whose outcomes are kept, given all that have ended as `(revision of the
/// end, id)`. Their floor rises to behind their last sequence before their outcomes go, so that their batches are
/// `Unknown` when they may have committed, as in every engine.
pub fn forgettable(mut ended: Vec<(types::Revision, SessionId)>) -> Vec<SessionId> {
    const ENDED_WINDOWS_KEPT: usize = 2;
    ended.sort_unstable();
    ended.reverse();
    ended.into_iter().skip(ENDED_WINDOWS_KEPT).map(|(_, id)| id).collect()
}

/// Pauses between calls to an unreachable server.
pub const AWAY_BACKOFF: Backoff =
    Backoff::new(Duration::from_millis(1), Duration::from_millis(250));
/// Pauses after a lost race. The longest is about one turn, because the rivals pause too.
const RACE_BACKOFF: Backoff = Backoff::new(Duration::from_millis(1), Duration::from_millis(16));
