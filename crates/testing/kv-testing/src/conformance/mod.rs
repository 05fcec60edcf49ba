//! The suite that every engine of [`Kv`] passes: one function per promise, one call for all of them.
//!
//! ```text
//! #[tokio::test(flavor = "multi_thread")]
//! async fn conforms() { kv_testing::conformance::run(|| async { make_an_empty_store() }).await; }
//! ```
//!
//! Everything runs twice: as it is, and through [`Lossy`], which loses the first reply of every call and
//! repeats it. The suite knows no engine: durability, restarts and disks are the engines' own tests. An engine
//! with smaller limits than `types::limits` says so by a [`Profile`]. What an engine does while its server cannot
//! be reached is a suite of its own, [`away`]; whether histories of concurrent clients are linearizable is told
//! by [`linear`](kv::linear).
//! A broken promise is a panic that names it.

mod away;
mod batches;
mod guards;
mod imports;
mod lossy;
mod model;
mod reads;
mod sessions;
mod slices;
mod values;
mod watches;

use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use kv::{Batch, Direction, Entry, Key, KeyRange, Kv, KvError, Outcome, Versioned};
use runtime::{Entropy, SimEntropy};
use types::{BatchId, Revision, SessionId, Token, UnixMillis, limits};

pub use away::{Switch, away};
pub use lossy::Lossy;

/// What an engine takes at once, where that is less than `types::limits`. Between the two it may commit or
/// refuse, and what it refuses is not written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Profile {
    /// Guards and writes of one batch.
    pub batch_ops: usize,
    /// Bytes of keys and values of one batch.
    pub batch_bytes: usize,
    /// Bytes of one value.
    pub value_bytes: usize,
    /// Whether an empty store can be filled from another.
    pub imports: bool,
    /// Whether each check runs once or twice.
    pub passes: Passes,
}

/// How the checks are divided between a plain store and a [`Lossy`] one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Passes {
    /// Every check runs on both.
    Both,
    /// Every check runs once, on the two in turn. This halves the time of a slow engine outside a soak.
    InTurn,
}

impl Passes {
    fn includes(self, pass: usize, check: usize) -> bool {
        self == Self::Both || check % 2 == pass
    }
}

impl Default for Profile {
    fn default() -> Self {
        Self {
            batch_ops: limits::KV_BATCH_MAX_OPS,
            batch_bytes: limits::KV_BATCH_MAX_BYTES,
            value_bytes: limits::KV_VALUE_MAX_BYTES,
            imports: true,
            passes: Passes::Both,
        }
    }
}

/// A promise of a store that was never used before.
type FreshCheck = fn(Arc<dyn Kv>, Profile) -> Pin<Box<dyn Future<Output = ()> + Send + 'static>>;

macro_rules! fresh_checks {
    ($($module:ident :: $name:ident),* $(,)?) => {
        &[$((concat!(stringify!($module), "::", stringify!($name)),
            (|store, profile| Box::pin($module::$name(store, profile))) as FreshCheck)),*]
    };
}

/// Promises about filling a store.
static IMPORT_CHECKS: &[(&str, FreshCheck)] = fresh_checks![
    imports::what_was_brought_over_is_there,
    imports::what_was_written_is_not_filled,
    imports::what_was_given_up_serves_nothing,
];

type Check = for<'a> fn(&'a Client) -> Pin<Box<dyn Future<Output = ()> + Send + 'a>>;

macro_rules! checks {
    ($($module:ident :: $name:ident),* $(,)?) => {
        &[$((concat!(stringify!($module), "::", stringify!($name)),
            (|client| Box::pin($module::$name(client))) as Check)),*]
    };
}

/// All promises. As a `const`, they would compile again in the tests of each engine.
static CHECKS: &[(&str, Check)] = checks![
    values::keys_are_ordered_by_their_bytes,
    values::the_longest_keys_are_told_apart,
    values::bare_keys_and_empty_values_are_kept,
    values::values_of_any_length_come_back,
    values::limits_are_kept_and_nothing_is_written,
    values::a_batch_at_the_limits_commits,
    guards::each_guard_holds_and_fails_as_it_says,
    guards::a_conflict_names_its_guard_and_writes_nothing,
    guards::empty_ranges_are_exact,
    guards::at_most_counts_the_batch_itself,
    guards::racing_increments_are_exact,
    guards::one_of_many_creators_wins,
    guards::one_of_many_deleters_wins,
    guards::one_of_many_wins_an_empty_range,
    guards::racing_adds_stop_at_the_limit,
    guards::sessions_race_as_writers_do,
    batches::revisions_rise_and_are_the_values,
    batches::a_batch_is_all_or_nothing_to_readers,
    batches::adds_accumulate,
    batches::a_repeated_batch_has_its_first_outcome,
    batches::a_batch_repeated_in_flight_commits_once,
    batches::stamps_are_in_commit_order,
    batches::stamps_appear_in_order,
    batches::range_deletes_are_exact_and_bounded,
    batches::range_deletes_race_with_puts,
    batches::a_deleted_key_can_come_back,
    sessions::unknown_and_ended_sessions_are_fenced,
    sessions::ending_again_gives_the_same_revision,
    sessions::ids_are_never_used_again,
    sessions::outcomes_outlive_their_session,
    sessions::a_forgotten_session_stays_ended,
    sessions::an_open_session_is_not_forgotten,
    sessions::the_oldest_read_only_rises,
    sessions::an_end_is_ordered_with_commits,
    sessions::batches_in_flight_when_many_sessions_end,
    reads::pages_join_to_the_whole_range,
    reads::pages_are_bounded_in_bytes,
    reads::several_records_are_of_one_revision,
    reads::what_was_acknowledged_is_seen,
    reads::snapshots_stand_still,
    reads::snapshots_stand_still_while_much_changes,
    reads::a_page_is_of_one_revision,
    reads::visits_are_scans,
    reads::visits_that_seek_are_filtered_scans,
    watches::changes_come_once_and_in_order,
    watches::watchers_may_begin_in_the_past,
    watches::watchers_resume_without_gaps_or_doubles,
    watches::watchers_begin_while_writers_race,
    watches::a_snapshot_and_a_watch_join,
    slices::no_later_commit_is_at_or_below_the_settled_revision,
    slices::an_ordered_commit_is_above_the_earlier_ones_of_all_slices,
    slices::a_jump_lifts_all_slices_and_watchers_follow_it,
    slices::pages_cross_slices_in_order,
    slices::guards_on_what_is_only_read_exclude_each_other,
    model::random_batches_agree_with_a_map,
    values::a_closed_store_says_so,
];

/// Checks every promise on stores that `make` returns: each call an empty one, as long as the suite runs.
///
/// Runs on the current tokio runtime, which should have several threads.
///
/// # Panics
/// When a promise is broken.
pub async fn run<F, Fut>(make: F)
where
    F: Fn() -> Fut,
    Fut: Future<Output = Arc<dyn Kv>>,
{
    run_with(Profile::default(), make).await;
}

/// As [`run`], for an engine with limits of its own.
///
/// # Panics
/// When a promise is broken.
pub async fn run_with<F, Fut>(profile: Profile, make: F)
where
    F: Fn() -> Fut,
    Fut: Future<Output = Arc<dyn Kv>>,
{
    for (pass, lossy) in [false, true].into_iter().enumerate() {
        let make = || async {
            let store = make().await;
            if lossy { Arc::new(Lossy::new(store)) as Arc<dyn Kv> } else { store }
        };
        for (index, (name, check)) in CHECKS.iter().enumerate() {
            if !profile.passes.includes(pass, index) {
                continue;
            }
            tracing::info!(name, lossy, "checking");
            let store = make().await;
            let client = Client::open(store.clone(), 1 + index as u64, profile).await;
            check(&client).await;
            // Whether it was closed already is the check's business.
            let _ = store.close(Duration::from_secs(30)).await;
        }
        for (index, (name, check)) in IMPORT_CHECKS.iter().enumerate() {
            if !profile.imports || !profile.passes.includes(pass, index) {
                continue;
            }
            tracing::info!(name, lossy, "checking");
            let store = make().await;
            check(store.clone(), profile).await;
            let _ = store.close(Duration::from_secs(30)).await;
        }
    }
}

/// A caller: a store, a session and its next sequence, and randomness from a seed.
#[derive(Clone)]
struct Client {
    store: Arc<dyn Kv>,
    session: SessionId,
    sequence: Arc<AtomicU64>,
    entropy: Arc<SimEntropy>,
    profile: Profile,
}

impl Client {
    async fn open(store: Arc<dyn Kv>, seed: u64, profile: Profile) -> Self {
        let session = SessionId::new(0x5e55_0000 + seed);
        store.open_session(session, "conformance", UnixMillis(1)).await.expect("a session opens");
        let entropy = Arc::new(SimEntropy::new(seed));
        Self { store, session, sequence: Arc::new(AtomicU64::new(1)), entropy, profile }
    }

    /// A client of the same store with a session of its own.
    async fn another(&self, number: u64) -> Self {
        Self::open(self.store.clone(), 0x1_0000 + number, self.profile).await
    }

    fn next_id(&self) -> BatchId {
        let sequence = self.sequence.fetch_add(1, Ordering::Relaxed);
        BatchId { session: self.session, sequence }
    }

    async fn try_commit(&self, batch: Batch) -> Result<Outcome, KvError> {
        self.store.commit(self.next_id(), batch).await
    }

    async fn commit(&self, batch: Batch) -> Outcome {
        self.try_commit(batch).await.expect("the store answers")
    }

    /// Commits what must commit.
    async fn must(&self, batch: Batch) -> Revision {
        match self.commit(batch).await {
            Outcome::Committed(revision) => revision,
            other => panic!("a batch without a reason to fail was {other:?}"),
        }
    }

    async fn put(&self, key: &Key, value: impl Into<Bytes>) -> Revision {
        let mut batch = Batch::default();
        batch.put(key.clone(), value);
        self.must(batch).await
    }

    async fn get(&self, key: &Key) -> Option<Versioned> {
        self.store.get(key).await.expect("the store answers")
    }

    async fn value(&self, key: &Key) -> Option<Bytes> {
        self.get(key).await.map(|found| found.value)
    }

    /// All entries of a range, in pages.
    async fn all(&self, range: &KeyRange) -> Vec<Entry> {
        pages(&*self.store, range, 512, Direction::Forward).await
    }

    fn below(&self, bound: u64) -> u64 {
        self.entropy.nonzero_u64() % bound
    }

    fn bytes(&self, len: usize) -> Vec<u8> {
        let mut bytes = vec![0; len];
        self.entropy.fill(&mut bytes);
        bytes
    }
}

/// All entries of a range by pages of `limit`.
async fn pages(store: &dyn Kv, range: &KeyRange, limit: usize, direction: Direction) -> Vec<Entry> {
    let mut found: Vec<Entry> = Vec::new();
    let mut rest = Some(range.clone());
    while let Some(range) = rest {
        let page = store.scan(&range, limit, direction).await.expect("the store answers");
        assert!(page.entries.len() <= limit, "a page of {} over {limit}", page.entries.len());
        let Some(last) = page.entries.last().map(|entry| entry.key.clone()) else {
            assert!(!page.more, "an empty page says that there is more");
            break;
        };
        found.extend(page.entries);
        if !page.more {
            break;
        }
        rest = match direction {
            Direction::Forward => range.starting_at(last.successor()),
            Direction::Backward => range.ending_before(last),
        };
    }
    found
}

/// A control key.
fn path(text: &str) -> Key {
    Key::control(text).expect("a path")
}

/// A data key of the suite's token.
fn data(parts: &[&[u8]]) -> Key {
    Key::data(Token(0x0102_0304), parts).expect("a key")
}

/// All data keys of the suite's token that begin with `part`.
fn under(part: &[u8]) -> KeyRange {
    KeyRange::prefix(&data(&[part]))
}

/// Runs one task per number at once and gives what they return, in order.
async fn at_once<T, F, Fut>(count: u64, task: F) -> Vec<T>
where
    T: Send + 'static,
    F: Fn(u64) -> Fut,
    Fut: Future<Output = T> + Send + 'static,
{
    let tasks: Vec<_> = (0..count).map(|number| tokio::spawn(task(number))).collect();
    let mut results = Vec::new();
    for task in tasks {
        results.push(task.await.expect("the task does not panic"));
    }
    results
}
