//! Reads of bodies that are open, and the oldest revision that any of them may look at: garbage filed later than
//! that is not collected.
//!
//! A read begins by noting the newest revision that this process knows to be settled; what it then finds is
//! at least as new. Small bodies come with the look-up and need no more. A read that goes on registers itself
//! under the noted revision, unless a newer one has been reported meanwhile: then it looks again.
//!
//! **Why nothing is collected under a reader.** Let a read have begun at *b*, and its look-up have seen revision *s*:
//! *s* ≥ *b*, because look-ups see all that has committed. Under one lock, a report *o* is made that is no newer than
//! any registered read, and registering is refused to a read that began before the last report: so *b* ≥ *o* for
//! every registered read and every report, whichever came first. The horizon *h* of a collector is the oldest report
//! of all sessions that live, so *h* ≤ *o*; a session that opens later begins at a later revision still. Garbage that
//! is collected was filed at *g* ≤ *h*. Together *g* ≤ *h* ≤ *o* ≤ *b* ≤ *s*: what the read looks at is from after the
//! batch that took the reference away, and does not have it. Garbage filed at the very revision of the oldest read
//! may therefore go, and has to: in a store where nothing else happens there is no later one.
//!
//! **Pins.** The horizon holds back all garbage, so in format 5 a slow read leaves it. Its process first commits a *pin*
//! on the blob or part set that it reads, and only then makes a report that passes the read. A collector reads the
//! reports first and the pins second. So if its horizon has passed an open read, it finds that read's pin. A read that
//! cannot be pinned stays in the horizon. The pin of a part set keeps its records, but not the blobs that repair
//! replaces, so each part that is being sent is a read of its own.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use kv::{Batch, Slices, Write};
use object_records::Record as _;
use object_records::pins::{self, Pins};
use object_records::reference::Target;
use parking_lot::Mutex;
use runtime::{Progress, Worker};
use types::{BlobId, Revision};

use crate::engine::Engine;
use crate::error::Failure;

/// How often a read looks again because it came too late for the oldest-read report. Reports are seconds apart.
pub(crate) const LOOKS_MAX: u32 = 16;

/// A read is pinned once it has held the horizon back for this long, or at most about twice as long.
const PIN_AFTER: Duration = Duration::from_secs(3);
/// The most targets that one process pins. Their record then has 150 kB.
const PINS_MAX: usize = 4096;

/// The registry.
pub(crate) struct OpenReads {
    newest: AtomicU64,
    /// The last report that the metadata store has taken.
    told: AtomicU64,
    state: Mutex<State>,
    /// The stored pins; `None` after a commit that may or may not have changed them. Locked while they change.
    stored_pins: tokio::sync::Mutex<Option<Pins>>,
}

#[derive(Default)]
struct State {
    /// The reads that the horizon protects, the oldest first.
    unpinned: BTreeMap<ReadId, Subject>,
    /// The reads that a stored pin protects.
    pinned: BTreeMap<ReadId, Subject>,
    next_serial: u64,
    /// No read may begin before it. It is at least the last report.
    floor: Revision,
    /// Reads that began before its revision are slow once it is [`PIN_AFTER`] old.
    pin_mark: Option<RevisionMark>,
    /// A revision that the horizon of the cluster has yet to reach.
    age_mark: Option<RevisionMark>,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct ReadId {
    began: Revision,
    serial: u64,
}

#[derive(Clone, Copy)]
enum Subject {
    Body(Target),
    /// A part of a body that has a read of its own.
    Part(BlobId),
}

/// The newest revision at a time of the monotonic clock.
#[derive(Clone, Copy)]
struct RevisionMark {
    revision: Revision,
    at: Duration,
}

/// The pins that a process needs, and the reads that may leave the horizon once those are stored.
struct PinPlan {
    pins: Pins,
    reads: Vec<ReadId>,
}

/// One open read; closed when dropped.
pub(crate) struct OpenRead {
    reads: Arc<OpenReads>,
    id: ReadId,
}

impl Subject {
    fn target(self) -> Target {
        match self {
            Self::Body(target) => target,
            Self::Part(blob) => Target::Blob(blob),
        }
    }
}

impl OpenReads {
    /// `newest` has committed.
    pub(crate) fn new(newest: Revision) -> Self {
        Self {
            newest: AtomicU64::new(newest.0),
            told: AtomicU64::new(0),
            state: Mutex::default(),
            stored_pins: Some(Pins::default()).into(),
        }
    }

    /// Notes that no later commit is at or below `revision`.
    pub(crate) fn saw(&self, revision: Revision) {
        self.newest.fetch_max(revision.0, Ordering::AcqRel);
    }

    /// To be called before the look-up.
    pub(crate) fn begin(&self) -> Revision {
        Revision(self.newest.load(Ordering::Acquire))
    }

    /// Registers a read of `target` whose look-up came after `began` was noted. `None` when it came too late.
    pub(crate) fn open(self: &Arc<Self>, began: Revision, target: Target) -> Option<OpenRead> {
        self.register(began, Subject::Body(target))
    }

    /// As [`Self::open`], for one part of a part set that is open.
    pub(crate) fn open_part(self: &Arc<Self>, began: Revision, blob: BlobId) -> Option<OpenRead> {
        self.register(began, Subject::Part(blob))
    }

    fn register(self: &Arc<Self>, began: Revision, subject: Subject) -> Option<OpenRead> {
        let mut state = self.state.lock();
        if began < state.floor {
            return None;
        }
        let id = ReadId { began, serial: state.next_serial };
        state.next_serial += 1;
        state.unpinned.insert(id, subject);
        Some(OpenRead { reads: self.clone(), id })
    }

    /// How many bodies are open.
    pub(crate) fn count(&self) -> u64 {
        let state = self.state.lock();
        let all = state.unpinned.values().chain(state.pinned.values());
        all.filter(|subject| matches!(subject, Subject::Body(_))).count() as u64
    }

    /// No read without a pin, open or to be opened, looks at anything older than this. It only ever rises.
    fn oldest(&self) -> Revision {
        let mut state = self.state.lock();
        let newest = self.begin();
        let oldest =
            state.unpinned.first_key_value().map_or(newest, |(id, _)| id.began.min(newest));
        state.floor = state.floor.max(oldest);
        oldest
    }

    /// Keeps the pins of open reads, and adds those of slow reads, the oldest first, up to `limit` targets.
    fn plan_pins(&self, now: Duration, limit: usize) -> PinPlan {
        let mut state = self.state.lock();
        let next = RevisionMark { revision: self.begin(), at: now };
        let mark = *state.pin_mark.get_or_insert(next);
        if now >= mark.at + PIN_AFTER {
            // This also keeps the next parts of a slow download from registering at its old revision.
            state.floor = state.floor.max(mark.revision);
            state.pin_mark = Some(next);
        }
        let mut targets: BTreeSet<Target> = state.pinned.values().map(|it| it.target()).collect();
        let mut reads = Vec::new();
        for (id, subject) in state.unpinned.iter().take_while(|(id, _)| id.began < state.floor) {
            if targets.len() < limit || targets.contains(&subject.target()) {
                targets.insert(subject.target());
                reads.push(*id);
            }
        }
        PinPlan { pins: Pins { targets }, reads }
    }

    /// Takes reads out of the horizon. Their pins must be stored.
    fn pin(&self, reads: &[ReadId]) {
        let mut state = self.state.lock();
        for id in reads {
            if let Some(subject) = state.unpinned.remove(id) {
                state.pinned.insert(*id, subject);
            }
        }
    }

    /// Notes the oldest report of all sessions.
    fn saw_horizon(&self, horizon: Revision, newest: RevisionMark) {
        let mut state = self.state.lock();
        let is_ahead = |mark: &RevisionMark| mark.revision > horizon;
        state.age_mark = state.age_mark.filter(is_ahead).or(Some(newest).filter(is_ahead));
    }

    /// How long ago this process saw a revision that the horizon has not reached yet.
    pub(crate) fn horizon_age(&self, now: Duration) -> Duration {
        self.state.lock().age_mark.map_or(Duration::ZERO, |mark| now.saturating_sub(mark.at))
    }
}

impl Drop for OpenRead {
    fn drop(&mut self) {
        let mut state = self.reads.state.lock();
        if state.unpinned.remove(&self.id).is_none() {
            state.pinned.remove(&self.id);
        }
    }
}

impl Engine {
    /// The oldest report of the other open sessions, if there are any.
    ///
    /// # Errors
    /// [`Failure::Fenced`] when this writer session has ended: then its reads keep nothing from being collected.
    async fn oldest_read_of_others(&self) -> Result<Option<Revision>, Failure> {
        let mut open = self.inner.kv.sessions().await?;
        open.retain(|session| session.ended.is_none());
        // A process that was suspended for long finds its session forgotten.
        if !open.iter().any(|session| session.id == self.session()) {
            return Err(self.fence());
        }
        let others = open.iter().filter(|session| session.id != self.session());
        Ok(others.map(|session| session.oldest_read).min())
    }

    /// Tells the metadata store how old the oldest open read is.
    ///
    /// # Errors
    /// [`Failure::Kv`].
    pub(crate) async fn report_oldest_read(&self) -> Result<(), Failure> {
        self.inner.reads.saw(self.inner.kv.settled(Slices::ALL).await?);
        self.report_oldest_seen().await.map(drop)
    }

    /// Returns the report.
    async fn report_oldest_seen(&self) -> Result<Revision, Failure> {
        let inner = &self.inner;
        let oldest = inner.reads.oldest();
        // A report is noted only afterwards, so that one that failed is repeated.
        if oldest.0 > inner.reads.told.load(Ordering::Acquire) {
            inner.kv.report_oldest_read(self.session(), oldest).await?;
            inner.reads.told.fetch_max(oldest.0, Ordering::AcqRel);
        }
        Ok(oldest)
    }

    /// Pins the reads that have become slow, and drops the pins of closed ones. It commits only if the pins change.
    async fn update_pins(&self) -> Result<(), Failure> {
        let inner = &self.inner;
        let mut stored = inner.reads.stored_pins.lock().await;
        let plan = inner.reads.plan_pins(inner.runtime.clock.monotonic(), PINS_MAX);
        if stored.as_ref() != Some(&plan.pins) {
            // The collector of an older release would ignore the pins.
            if !tenancy::formats::is_format_5(&*inner.kv).await? {
                return Ok(());
            }
            *stored = None;
            if !self.store_pins(&plan.pins).await? {
                return Ok(());
            }
            *stored = Some(plan.pins);
        }
        inner.reads.pin(&plan.reads);
        Ok(())
    }

    /// Returns whether it committed.
    async fn store_pins(&self, pins: &Pins) -> Result<bool, Failure> {
        let key = pins::key(self.session());
        let former = self.inner.kv.get(&key).await?;
        let mut batch = Batch::default();
        // A late commit of unknown outcome must not replace newer pins.
        batch.unchanged(key.clone(), former.map(|found| found.revision));
        if pins.targets.is_empty() {
            batch.write(Write::Delete(key));
        } else {
            batch.put(key, pins.encode()).frees_room();
        }
        Ok(self.commit_once(batch).await?.is_committed())
    }
}

/// Pins slow reads and reports the oldest other one, every few seconds.
pub(crate) struct Reporter {
    engine: Engine,
    /// At this revision the session was open, and all others had reported it. Only a commit changes either, so an idle
    /// store is not read again.
    checked: Option<Revision>,
}

impl Reporter {
    pub(crate) fn new(engine: Engine) -> Self {
        Self { engine, checked: None }
    }

    async fn look(&mut self) -> Result<(), Failure> {
        let inner = &self.engine.inner;
        let newest = inner.kv.settled(Slices::ALL).await?;
        let mut others = newest;
        if self.checked != Some(newest) {
            others = self.engine.oldest_read_of_others().await?.unwrap_or(newest);
            self.checked = (others >= newest).then_some(newest);
        }
        inner.reads.saw(newest);
        // The report is safe without the pins, so their failure does not stop it.
        let pinned = self.engine.update_pins().await;
        let own = self.engine.report_oldest_seen().await?;
        let mark = RevisionMark { revision: newest, at: inner.runtime.clock.monotonic() };
        inner.reads.saw_horizon(own.min(others), mark);
        pinned
    }
}

/// How late the collectors of other processes learn that a read has ended.
const INTERVAL: Duration = Duration::from_secs(2);

#[async_trait::async_trait]
impl Worker for Reporter {
    fn name(&self) -> &'static str {
        "oldest-read"
    }

    fn about(&self) -> &'static str {
        "Tells the metadata store how old the oldest open read is; collection waits for it."
    }

    fn is_local(&self) -> bool {
        true
    }

    async fn step(&mut self) -> Result<Progress, String> {
        self.look().await.map_err(|failure| failure.to_string())?;
        Ok(Progress::Idle(INTERVAL))
    }
}

#[cfg(test)]
mod tests {
    use types::UploadId;

    use super::*;

    fn set(number: u128) -> Target {
        Target::PartSet(UploadId::new(number))
    }

    #[test]
    fn reads_beyond_the_limit_of_pins_stay_in_the_horizon() {
        let reads = Arc::new(OpenReads::new(Revision(1)));
        let open = |target, then| {
            let read = reads.open(reads.begin(), set(target)).expect("as new as can be");
            reads.saw(Revision(then));
            read
        };
        let first = open(1, 2);
        let _others = [open(2, 3), open(3, 4), open(2, 5)];
        assert!(reads.plan_pins(Duration::ZERO, 2).reads.is_empty());
        let plan = reads.plan_pins(PIN_AFTER, 2);
        assert_eq!(plan.pins.targets, [set(1), set(2)].into());
        assert_eq!(reads.oldest(), Revision(1), "the pins are not stored yet");
        reads.pin(&plan.reads);
        assert_eq!(reads.oldest(), Revision(3));
        drop(first);
        let plan = reads.plan_pins(PIN_AFTER, 2);
        assert_eq!(plan.pins.targets, [set(2), set(3)].into());
        reads.pin(&plan.reads);
        assert_eq!(reads.oldest(), Revision(5));
        assert_eq!(reads.count(), 3);
    }

    #[test]
    fn the_oldest_is_never_newer_than_an_open_read() {
        let reads = Arc::new(OpenReads::new(Revision(5)));
        let early = reads.begin();
        let first = reads.open(early, set(1)).expect("nothing reported yet");
        reads.saw(Revision(9));
        reads.saw(Revision(7));
        let second = reads.open(reads.begin(), set(1)).expect("as new as can be");
        assert_eq!((reads.oldest(), reads.count()), (Revision(5), 2));
        drop(first);
        assert_eq!(reads.oldest(), Revision(9));
        // One that began before the report and comes after it must look again.
        assert!(reads.open(early, set(1)).is_none());
        reads.saw(Revision(20));
        assert_eq!(reads.oldest(), Revision(9));
        drop(second);
        assert_eq!((reads.oldest(), reads.count()), (Revision(20), 0));
    }
}
