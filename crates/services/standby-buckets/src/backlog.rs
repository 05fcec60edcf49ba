//! The slots of one bucket that the standby may lack. It is pure.
//!
//! What is stored with the feed's cursor is a statement that stays true whichever process has made it: the standby has each
//! change up to the cursor, except those of the failed slots in the [`Notes`], and those that their comparison has yet to reach.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use feed::FeedCursor;
use objects::{Evidence, RowPosition, VersionName};
use serde::{Deserialize, Serialize};
use tenancy::site::SiteRecord;
use types::{BucketId, Revision, UnixMillis, UploadId, VersionId};

use crate::fault::Fault;
use crate::losses::LostSlot;
use crate::tuning::Tuning;

/// A slot is reported when it has failed this often in a row.
const ATTEMPTS_UNREPORTED: u32 = 3;
/// See [`Backlog::recounted`]. Further ones may be counted twice after a restart.
const RECOUNTED_MAX: usize = 4096;

/// The stored state of a bucket's sender, as JSON.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Notes {
    /// The notes hold only for this pair and copy.
    pub(crate) pair: String,
    pub(crate) copy: u64,
    /// The standby's own id of the bucket, if a call has created it.
    pub(crate) created_as: Option<BucketId>,
    /// The standby has the settings of this revision.
    pub(crate) described: Revision,
    /// The end of the last comparison; `None` until the sites were equal once in this copy.
    pub(crate) compared_at_ms: Option<UnixMillis>,
    pub(crate) comparison: Option<Comparison>,
    pub(crate) failed: Vec<FailedSlot>,
    /// The failed slots that are only counted, and the cause of the last. The number is never too low. It is too high until
    /// the next comparison if such a slot has changed again, or has arrived.
    pub(crate) unlisted: u64,
    pub(crate) unlisted_cause: String,
}

/// A comparison under way.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Comparison {
    /// Set if the standby is thought to be complete meanwhile.
    pub(crate) is_routine: bool,
    /// The key and the id at which it continues; `None` once it has read all pages.
    pub(crate) from: Option<(String, VersionId)>,
    /// The versions that it has passed, and those that the bucket had at its start.
    pub(crate) done: u64,
    pub(crate) total: u64,
    /// The failed slots before its position that are only counted.
    pub(crate) unlisted: u64,
    pub(crate) has_customer_keys: bool,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct FailedSlot {
    key: String,
    name: String,
    evidence: Evidence,
    cause: String,
}

/// A key, and the name of a version without its spelling.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct SlotId {
    pub(crate) key: String,
    number: u128,
}

/// The way of a slot's bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Carriage {
    /// The standby may have them.
    Unasked,
    /// The next call carries them if it can.
    InCall,
    /// They wait for a transfer.
    Queued,
    /// A transfer is sending them.
    Running,
    /// This stage has them.
    Staged(UploadId),
}

#[derive(Clone, Debug)]
pub(crate) struct OpenSlot {
    pub(crate) name: VersionName,
    pub(crate) evidence: Evidence,
    pub(crate) carriage: Carriage,
    /// The position before its first entry; `None` if no entry has named it.
    pub(crate) since: Option<FeedCursor>,
    /// The count of its last entry. A slot of a routine comparison waits until the feed is read this far.
    pub(crate) latest: u64,
    /// Set if a comparison has opened it.
    pub(crate) is_compared: bool,
    /// Set if entries have opened it, and each of them has stored a new object.
    pub(crate) has_only_writes: bool,
    /// Set if the standby has lost the bytes of its version.
    pub(crate) is_reported_lost: bool,
    /// The time at which it was first found empty, on the monotonic clock.
    pub(crate) empty_since: Option<Duration>,
    pub(crate) due_at: Duration,
    fault: Option<Fault>,
    failures: u32,
    /// Set while it has one of the places for lasting failures.
    is_listed: bool,
}

pub(crate) struct Backlog {
    /// Without the failed slots, which are among the open ones.
    pub(crate) notes: Notes,
    /// The position behind the last entry that was read.
    pub(crate) read: FeedCursor,
    pub(crate) open: BTreeMap<SlotId, OpenSlot>,
    /// The only counted slots that the comparison has met, but would meet again after a restart. Its count lacks them.
    recounted: BTreeSet<SlotId>,
}

/// The failed slots of a bucket, for operators.
pub(crate) struct FailureSummary {
    pub(crate) count: u64,
    /// One of them, unless all are only counted.
    pub(crate) key: Option<String>,
    pub(crate) cause: String,
}

impl Notes {
    /// For a bucket that was never compared in the copy of `site`.
    pub(crate) fn new(site: &SiteRecord) -> Self {
        Self { pair: site.pair.clone(), copy: site.copy, ..Self::default() }
    }
}

impl Comparison {
    pub(crate) fn new(is_routine: bool, total: u64) -> Self {
        let mut comparison = Self { is_routine, total, ..Self::default() };
        comparison.continue_at(Some(RowPosition::before(String::new())));
        comparison
    }

    pub(crate) fn position(&self) -> Option<RowPosition> {
        self.from.clone().map(|(key, id)| RowPosition { key, id: Reverse(id) })
    }

    pub(crate) fn continue_at(&mut self, position: Option<RowPosition>) {
        self.from = position.map(|position| (position.key, position.id.0));
    }
}

impl SlotId {
    fn new(key: String, name: VersionName) -> Self {
        Self { key, number: name.number() }
    }
}

impl OpenSlot {
    fn new(name: VersionName, evidence: Evidence) -> Self {
        Self {
            name,
            evidence,
            carriage: Carriage::Unasked,
            since: None,
            latest: 0,
            is_compared: false,
            has_only_writes: false,
            is_reported_lost: false,
            empty_since: None,
            due_at: Duration::ZERO,
            fault: None,
            failures: 0,
            is_listed: false,
        }
    }

    fn has_lasting_fault(&self) -> bool {
        self.fault.as_ref().is_some_and(|fault| fault.is_lasting)
    }

    /// Whether neither an entry nor a comparison has named it.
    fn is_only_lost(&self) -> bool {
        self.is_reported_lost && self.since.is_none() && !self.is_compared
    }

    fn reported_fault(&self) -> Option<&Fault> {
        self.fault.as_ref().filter(|_| self.failures >= ATTEMPTS_UNREPORTED)
    }

    /// Whether it holds back the cursor and the comparison. One that does not is stored, and reported as missing.
    pub(crate) fn holds_back(&self) -> bool {
        !self.reported_fault().is_some_and(|fault| fault.is_lasting)
    }

    /// Forgets the failures before a transfer that has worked, unless the cursor may have passed the slot.
    pub(crate) fn note_progress(&mut self) {
        if self.holds_back() {
            self.fault = None;
            self.failures = 0;
        }
    }

    pub(crate) fn fail(&mut self, fault: Fault, now: Duration, tuning: &Tuning) {
        self.failures = self.failures.saturating_add(1);
        // A slot that the cursor has passed must stay in the notes.
        let is_lasting = fault.is_lasting || !self.holds_back();
        self.due_at = now + tuning.pause_after(self.failures, fault.is_lasting);
        self.fault = Some(Fault { is_lasting, ..fault });
    }
}

impl Backlog {
    pub(crate) fn new(mut notes: Notes, read: FeedCursor) -> Self {
        let mut open = BTreeMap::new();
        for failed in std::mem::take(&mut notes.failed) {
            let Some(name) = VersionName::parse(&failed.name) else { continue };
            let fault = Some(Fault::new(&failed.cause, true));
            let slot = OpenSlot {
                fault,
                failures: ATTEMPTS_UNREPORTED,
                is_listed: true,
                ..OpenSlot::new(name, failed.evidence)
            };
            open.insert(SlotId::new(failed.key, name), slot);
        }
        Self { notes, read, open, recounted: BTreeSet::new() }
    }

    /// Forgets all slots and skips the feed up to `head`, because a comparison of `total` versions takes their place.
    pub(crate) fn begin_copy(&mut self, head: FeedCursor, total: u64) {
        // What the standby has in a slot that never arrived there is still unknown to the primary.
        if self.notes.unlisted > 0
            || self.open.values().any(|slot| slot.evidence != Evidence::Witnessed)
        {
            self.notes.compared_at_ms = None;
        }
        self.open.clear();
        self.recounted.clear();
        self.read = head;
        self.notes.unlisted = 0;
        self.notes.comparison = Some(Comparison::new(false, total));
    }

    /// Whether the standby is incomplete until a comparison has ended.
    pub(crate) fn is_copying(&self) -> bool {
        self.notes.comparison.as_ref().is_some_and(|comparison| !comparison.is_routine)
    }

    /// Whether the primary has had each version that the standby has.
    pub(crate) fn is_compared(&self) -> bool {
        self.evidence() == Evidence::Witnessed
            && self.open.values().all(|slot| slot.evidence == Evidence::Witnessed)
    }

    fn evidence(&self) -> Evidence {
        let was_equal = self.notes.compared_at_ms.is_some() && self.notes.unlisted == 0;
        if was_equal { Evidence::Witnessed } else { Evidence::Suspect }
    }

    /// Takes the next entry of the feed, which lies before `cursor`.
    pub(crate) fn take_entry(
        &mut self,
        cursor: FeedCursor,
        key: String,
        name: VersionName,
        is_new: bool,
    ) {
        let evidence = self.evidence();
        let slot = self
            .open
            .entry(SlotId::new(key, name))
            .or_insert_with(|| OpenSlot { has_only_writes: true, ..OpenSlot::new(name, evidence) });
        slot.has_only_writes &= is_new;
        if slot.evidence == Evidence::Unexplained {
            slot.evidence = evidence;
        }
        slot.since.get_or_insert(self.read);
        slot.latest = cursor.count();
        slot.due_at = Duration::ZERO;
        slot.carriage = match slot.carriage {
            Carriage::Unasked | Carriage::InCall | Carriage::Queued if is_new => Carriage::InCall,
            // The version may be gone, and its removal must not wait for a transfer's turn.
            Carriage::Queued => Carriage::Unasked,
            carriage => carriage,
        };
        self.read = cursor;
    }

    /// Takes a slot in which the sites differed before the feed had reached `head`.
    pub(crate) fn take_difference(
        &mut self,
        key: String,
        name: VersionName,
        is_lacking: bool,
        head: FeedCursor,
    ) {
        let mut slot = OpenSlot { is_compared: true, ..OpenSlot::new(name, self.evidence()) };
        if is_lacking {
            slot.carriage = Carriage::InCall;
        }
        if !self.is_copying() {
            // An entry that was not read yet may still explain it, and would count its failure a second time.
            slot.latest = head.count();
            if slot.evidence == Evidence::Witnessed {
                slot.evidence = Evidence::Unexplained;
            }
        }
        let open = self.open.entry(SlotId::new(key, name)).or_insert(slot);
        open.is_compared |= open.is_only_lost();
    }

    /// Takes slots out of `lost`, until `most` such slots are under way.
    pub(crate) fn take_losses(&mut self, lost: &mut Vec<LostSlot>, most: usize) {
        let evidence = self.evidence();
        let under_way = self.open.values().filter(|it| it.is_reported_lost && it.holds_back());
        let mut room = most.saturating_sub(under_way.count());
        lost.retain(|LostSlot { key, name }| {
            let id = SlotId::new(key.clone(), *name);
            if !self.open.contains_key(&id) {
                let Some(left) = room.checked_sub(1) else { return true };
                room = left;
            }
            let slot = self.open.entry(id).or_insert_with(|| OpenSlot::new(*name, evidence));
            slot.is_reported_lost = true;
            false
        });
    }

    pub(crate) fn is_due(&self, slot: &OpenSlot, now: Duration) -> bool {
        let is_carried = matches!(slot.carriage, Carriage::Queued | Carriage::Running);
        !is_carried && slot.due_at <= now && slot.latest <= self.read.count()
    }

    /// The slots that entries have opened, and that hold back the cursor.
    pub(crate) fn fed(&self) -> impl Iterator<Item = &OpenSlot> {
        self.open.values().filter(|slot| slot.since.is_some() && slot.holds_back())
    }

    /// The slots that hold back the comparison, in the order of their keys.
    pub(crate) fn compared(&self) -> impl Iterator<Item = &SlotId> {
        self.open.iter().filter(|(_, slot)| slot.is_compared && slot.holds_back()).map(|(id, _)| id)
    }

    /// Each change up to here is delivered, reported as missing, or left to the comparison.
    pub(crate) fn done(&self) -> FeedCursor {
        self.fed()
            .filter_map(|slot| slot.since)
            .min_by_key(|since| since.count())
            .unwrap_or(self.read)
    }

    /// Only counts the lasting failures beyond `most`, so that they cannot fill the window or the notes.
    pub(crate) fn forget_surplus(&mut self, most: usize) {
        // A listed slot keeps its place, or a comparison would count the slots that trade places twice.
        let listed = self.open.values().filter(|slot| slot.is_listed && slot.has_lasting_fault());
        let mut room = most.saturating_sub(listed.count());
        let mut surplus = Vec::new();
        for (id, slot) in &mut self.open {
            if !slot.has_lasting_fault() {
                slot.is_listed = false;
            } else if !slot.is_listed {
                slot.is_listed = room > 0;
                room = room.saturating_sub(1);
                surplus.extend((!slot.is_listed).then(|| id.clone()));
            }
        }
        for id in surplus {
            // The search for losses reports its own slots, and opens them again.
            if let Some(slot) = self.open.remove(&id).filter(|slot| !slot.is_only_lost()) {
                self.count_unlisted(id, slot);
            }
        }
        self.settle_recount();
    }

    fn count_unlisted(&mut self, id: SlotId, slot: OpenSlot) {
        let notes = &mut self.notes;
        // A slot that only a comparison has opened is among those that were counted before.
        if slot.since.is_some() || notes.comparison.is_none() {
            notes.unlisted += 1;
        }
        notes.unlisted_cause = slot.fault.map(|fault| fault.cause).unwrap_or_default();
        // The comparison finds the slots ahead of it by itself.
        let is_passed = |it: &Comparison| it.from.as_ref().is_none_or(|(key, _)| id.key <= *key);
        if notes.comparison.as_ref().is_some_and(is_passed) {
            self.recounted.insert(id);
        }
    }

    /// Adds those slots to the comparison's count that it would not meet again after a restart.
    fn settle_recount(&mut self) {
        let first_open = self.compared().next().map(|id| id.key.clone());
        let Some(comparison) = &mut self.notes.comparison else { return };
        let next_page = comparison.from.as_ref().map(|(key, _)| key);
        let restart = first_open.iter().chain(next_page).min();
        while let Some(first) = self.recounted.first()
            && (restart.is_none_or(|key| first.key < *key) || self.recounted.len() > RECOUNTED_MAX)
        {
            self.recounted.pop_first();
            comparison.unlisted += 1;
        }
        let found = comparison.unlisted + self.recounted.len() as u64;
        self.notes.unlisted = self.notes.unlisted.max(found);
    }

    /// Whether a comparison has read all pages, and has no slot left.
    pub(crate) fn is_comparison_at_end(&self) -> bool {
        self.notes.comparison.as_ref().is_some_and(|it| it.from.is_none())
            && self.compared().next().is_none()
    }

    /// Ends a comparison that is at its end.
    pub(crate) fn end_comparison(&mut self, now: UnixMillis) {
        self.settle_recount();
        let Some(ended) = self.notes.comparison.take() else { return };
        self.notes.compared_at_ms = Some(now);
        self.notes.unlisted = ended.unlisted;
    }

    pub(crate) fn failures(&self) -> Option<FailureSummary> {
        let mut failed =
            self.open.iter().filter_map(|(id, slot)| Some((id, slot.reported_fault()?)));
        let first = failed.next();
        let count = self.notes.unlisted + u64::from(first.is_some()) + failed.count() as u64;
        let cause = first.map_or(&self.notes.unlisted_cause, |(_, fault)| &fault.cause).clone();
        (count > 0).then(|| FailureSummary {
            count,
            key: first.map(|(id, _)| id.key.clone()),
            cause,
        })
    }

    /// The notes that go with the cursor [`Self::done`].
    pub(crate) fn stored_notes(&self) -> Notes {
        let mut notes = self.notes.clone();
        let first = self.compared().next().into_iter().chain(self.recounted.first()).min();
        if let Some((comparison, first)) = notes.comparison.as_mut().zip(first) {
            comparison.continue_at(Some(RowPosition::before(first.key.clone())));
        }
        for (id, slot) in self.open.iter().filter(|(_, slot)| !slot.holds_back()) {
            notes.failed.push(FailedSlot {
                key: id.key.clone(),
                name: slot.name.to_string(),
                evidence: slot.evidence,
                cause: slot.fault.as_ref().map(|fault| fault.cause.clone()).unwrap_or_default(),
            });
        }
        notes
    }
}
