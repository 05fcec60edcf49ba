//! Copies that go: each is deleted on its drive, by its own id.

use std::collections::{BTreeMap, HashMap};
use std::time::Duration;

use blobs::VoidCopy;
use futures::{StreamExt as _, stream};
use kv::{Guard, Key, Write};
use net::{ShardError, ShardId};
use object_records::blob::{self, Blob};
use object_records::garbage::{Candidate, Garbage};
use object_records::{CopyPlace, Record as _, hold};
use placement::Layout;
use runtime::{Backoff, Urgency};
use types::DriveId;

use super::blobs::drop_record;
use super::{Filed, Item};
use crate::engine::Engine;
use crate::error::Failure;

/// Garbage records in one turn.
const PER_TURN: usize = 256;
/// Deletes under way at once: a drive makes many durable together.
const AT_ONCE: usize = 1024;
/// A drive that takes longer is not asked again in the same tour.
const DELETE_MAX: Duration = Duration::from_secs(2);
/// Nor is one of which so many deletes have failed.
const FAILURES_MAX: u32 = 32;
/// Void copies deleted in one step.
const VOID_PER_STEP: usize = 256;
/// When a void copy that was not there is looked for again: the write that made it may have been slow.
const VOID_AGAIN: Duration = Duration::from_secs(150);
/// The pauses between the attempts to delete a void copy from a drive that fails.
const VOID_RETRY: Backoff = Backoff::new(Duration::from_secs(5), VOID_AGAIN);
/// Void copies that wait for another attempt.
const VOID_MAX: usize = 100_000;

/// What became of a delete.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Deleted {
    /// It was there, and is gone.
    Yes,
    /// It is not there.
    Absent,
    /// The drive could not.
    Failed,
    /// The drive has not answered, or is away.
    NoAnswer,
}

/// Drives that failed deletes in a tour, and how many.
#[derive(Default)]
pub(super) struct Silent(HashMap<DriveId, u32>);

impl Silent {
    /// Whether it is not worth asking.
    fn contains(&self, drive: DriveId) -> bool {
        self.0.get(&drive).is_some_and(|&failures| failures >= FAILURES_MAX)
    }

    /// Whether a copy on it has to wait.
    fn holds_up(&self, drive: DriveId, layout: &Layout) -> bool {
        self.contains(drive) && layout.drive(drive).is_some()
    }

    fn note(&mut self, drive: DriveId, deleted: Deleted) {
        let failures = self.0.entry(drive).or_default();
        let before = *failures;
        *failures = match deleted {
            Deleted::Yes | Deleted::Absent => before,
            Deleted::Failed => before.saturating_add(1),
            Deleted::NoAnswer => before.max(FAILURES_MAX),
        };
        if before < FAILURES_MAX && *failures >= FAILURES_MAX {
            tracing::info!(%drive, "copies that go stay on a drive until it answers");
        }
    }
}

/// Void copies that were tried.
#[derive(Default)]
pub(crate) struct VoidLeft {
    /// By the time of the next attempt on the monotonic clock, and then by their number.
    again: BTreeMap<(Duration, u64), VoidAttempt>,
    count: u64,
}

struct VoidAttempt {
    copy: VoidCopy,
    /// Whether the drive has answered once that it lacks the copy.
    was_absent: bool,
    /// The pause before this attempt.
    pause: Duration,
}

impl Engine {
    /// Deletes the copies that records of [`Candidate::Copies`] list. How many changes were made. Drives that do not
    /// answer are added to `silent` and asked no more.
    pub(super) async fn collect_copies(
        &self,
        filed: Vec<Filed>,
        silent: &mut Silent,
    ) -> Result<u64, Failure> {
        let (mut did, topology) = (0, self.topology());
        let layout = &topology.layout;
        for some in filed.chunks(PER_TURN) {
            // Of what lies on silent drives alone there is nothing to be said.
            let some: Vec<&Filed> = some
                .iter()
                .filter(|f| f.record.copies.iter().any(|copy| !silent.holds_up(copy.drive, layout)))
                .chain(some.iter().filter(|f| f.record.copies.is_empty()))
                .collect();
            if some.is_empty() {
                continue;
            }
            let _turn = self.inner.throttle.turn(Urgency::Upkeep).await;
            let left = self.delete_copies(&some, silent, layout).await?;
            let items: Vec<Item> =
                some.iter().zip(left).filter_map(|(filed, left)| settle(filed, left)).collect();
            did += self.commit_items(&items).await?.len() as u64;
        }
        Ok(did)
    }

    /// Deletes what they list; the copies that are left, of each. One whose drive is silent and not in the layout is not
    /// waited for: should the layout be older than the drive, its scrub will find the copy.
    async fn delete_copies(
        &self,
        filed: &[&Filed],
        silent: &mut Silent,
        layout: &Layout,
    ) -> Result<Vec<Vec<CopyPlace>>, Failure> {
        let mut left = vec![Vec::new(); filed.len()];
        let mut wanted = Vec::new();
        for (at, (filed, named)) in filed.iter().zip(self.named(filed).await?).enumerate() {
            let Candidate::Copies(blob) = filed.candidate else { continue };
            let Some(named) = named else {
                filed.record.copies.iter().for_each(|&copy| push(&mut left, at, copy));
                continue;
            };
            for &copy in &filed.record.copies {
                if named.contains(&copy) {
                    if self.is_from_backup(filed).await {
                        tracing::info!(%blob, ?copy, "a restore has adopted a filed copy, which is kept");
                    } else {
                        tracing::error!(%blob, ?copy, "garbage that the blob's record names is kept");
                    }
                } else if silent.contains(copy.drive) {
                    push(&mut left, at, copy);
                } else {
                    let id = ShardId { blob, index: copy.index, copy: copy.copy };
                    wanted.push((at, copy, id));
                }
            }
        }
        let delete = |(at, copy, id): (usize, CopyPlace, ShardId)| async move {
            (at, copy, self.delete_copy(copy.drive, id).await)
        };
        let mut deletes = stream::iter(wanted).map(delete).buffer_unordered(AT_ONCE);
        while let Some((at, copy, deleted)) = deletes.next().await {
            silent.note(copy.drive, deleted);
            if matches!(deleted, Deleted::Failed | Deleted::NoAnswer) {
                push(&mut left, at, copy);
            }
        }
        let is_gone = |drive| silent.contains(drive) && layout.drive(drive).is_none();
        left.iter_mut().for_each(|copies| copies.retain(|copy| !is_gone(copy.drive)));
        Ok(left)
    }

    /// Whether `filed` precedes the last restore, whose search may have adopted its copies.
    async fn is_from_backup(&self, filed: &Filed) -> bool {
        let switch = self.inner.kv.get(&hold::switch_key()).await;
        switch.is_ok_and(|switch| switch.is_some_and(|it| filed.revision <= it.revision))
    }

    /// What the records of these blobs name, if they still have one; `None` when that cannot be read.
    async fn named(&self, filed: &[&Filed]) -> Result<Vec<Option<Vec<CopyPlace>>>, Failure> {
        let key = |filed: &&Filed| match filed.candidate {
            Candidate::Copies(id) | Candidate::Blob(id) => blob::key(filed.home(), id),
            Candidate::PartSet(_) | Candidate::Remainder(_) => filed.key.clone(),
        };
        let keys: Vec<Key> = filed.iter().map(key).collect();
        let found = self.inner.kv.multi_get(&keys).await?;
        let copies = |found: Option<kv::Versioned>| match found {
            Some(found) => Some(Blob::decode(&found.value).ok()?.location.copies),
            None => Some(Vec::new()),
        };
        Ok(found.into_iter().map(copies).collect())
    }

    async fn delete_copy(&self, drive: DriveId, id: ShardId) -> Deleted {
        let inner = &self.inner;
        tokio::select! {
            biased;
            deleted = inner.carrier.delete(drive, id) => match deleted {
                Ok(true) => Deleted::Yes,
                Ok(false) | Err(ShardError::NotFound(_)) => Deleted::Absent,
                Err(ShardError::Away(_)) => Deleted::NoAnswer,
                Err(error) => {
                    tracing::debug!(%drive, %error, "a copy that goes could not be deleted; it is tried again");
                    Deleted::Failed
                }
            },
            () = inner.runtime.clock.sleep(DELETE_MAX) => Deleted::NoAnswer,
        }
    }

    /// Deletes void copies. They name no record, so there is nothing to be written down.
    pub(super) async fn collect_void(&self, left: &mut VoidLeft) {
        let now = self.inner.runtime.clock.monotonic();
        let mut copies = Vec::new();
        while copies.len() < VOID_PER_STEP
            && let Some(due) = left.again.first_entry().filter(|first| first.key().0 <= now)
        {
            copies.push(due.remove());
        }
        let fresh = self.inner.upkeep.void.take(VOID_PER_STEP - copies.len());
        let first_attempt = |copy| VoidAttempt { copy, was_absent: false, pause: Duration::ZERO };
        copies.extend(fresh.into_iter().map(first_attempt));
        if copies.is_empty() {
            return;
        }
        let topology = self.topology();
        let _turn = self.inner.throttle.turn(Urgency::Upkeep).await;
        let delete = |attempt: VoidAttempt| async move {
            let deleted = self.delete_copy(attempt.copy.drive, attempt.copy.shard).await;
            (attempt, deleted)
        };
        let mut deletes = stream::iter(copies).map(delete).buffer_unordered(AT_ONCE);
        while let Some((VoidAttempt { copy, was_absent, pause }, deleted)) = deletes.next().await {
            let is_gone = topology.layout.drive(copy.drive).is_none();
            let over = match deleted {
                Deleted::Yes => true,
                Deleted::Absent => was_absent,
                Deleted::NoAnswer => is_gone,
                Deleted::Failed => false,
            };
            if over {
                continue;
            }
            if left.again.len() >= VOID_MAX {
                tracing::warn!(drive = %copy.drive, shard = ?copy.shard, "a void copy is left to scrubbing");
                continue;
            }
            let was_absent = deleted == Deleted::Absent;
            let pause = if was_absent { VOID_AGAIN } else { VOID_RETRY.pause_after(pause) };
            left.count += 1;
            left.again.insert((now + pause, left.count), VoidAttempt { copy, was_absent, pause });
        }
    }
}

fn push(left: &mut [Vec<CopyPlace>], at: usize, copy: CopyPlace) {
    if let Some(left) = left.get_mut(at) {
        left.push(copy);
    }
}

/// Removes the record, or what is done from it.
fn settle(filed: &Filed, left: Vec<CopyPlace>) -> Option<Item> {
    if left.is_empty() {
        return Some(drop_record(filed.key.clone()));
    }
    let shrunk = left.len() < filed.record.copies.len();
    let record = Garbage { copies: left, ..filed.record.clone() };
    shrunk.then(|| Item {
        guards: vec![Guard::Exists(filed.key.clone())],
        writes: vec![Write::Put(filed.key.clone(), record.encode())],
    })
}
