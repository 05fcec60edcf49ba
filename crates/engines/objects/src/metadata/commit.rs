//! Commits of the object engine, and what they mean for a blob that waits for one.
//!
//! An operation runs in `kv::transact`: it reads, evaluates its conditions, builds a batch and hands it to its
//! [`Committer`]. After a conflict it does all of that again, with the same durable blob. The engine does not use
//! `kv::commit_known`, because it must tell an unknown outcome from a refusal: only a refusal lets it discard the blob.
//! Not here: what the batches say.

use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::sync::atomic::Ordering;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use blobs::StoredBlob;
use kv::{Batch, Guard, Key, Outcome, Write};
use object_records::usage::UsageCounter;
use object_records::{Kind, repair};
use runtime::Backoff;
use tenancy::metering::{Growth, QuotaExceeded, QuotaLimit};
use tokio::sync::{Mutex, OwnedMutexGuard};
use tracing::Instrument as _;
use types::Revision;

use crate::engine::Engine;
use crate::error::Failure;
use crate::metadata::layout_guard::LayoutCheck;
use crate::metadata::ledger::Ledger;
use crate::metadata::pending::{Pending, TakenBytes};
use crate::metadata::scan::place_of;
use crate::metadata::spans;

/// How often a batch of unknown outcome is repeated under its id.
const REPEATS_MAX: u32 = 4;
/// How often a batch is judged again because a removal of drives has rewritten the fence.
const JUDGEMENTS_MAX: u32 = 16;
const REPEAT_BACKOFF: Backoff = Backoff::new(Duration::from_millis(4), Duration::MAX);

/// Locks that operations on one key queue at once they have met a conflict: without them, the slowest of many
/// writers could lose every time. They are about fairness only; guards are what makes commits exact.
pub(crate) struct Gates(Vec<Arc<Mutex<()>>>);

impl Default for Gates {
    fn default() -> Self {
        Self((0..256).map(|_| Arc::default()).collect())
    }
}

impl Gates {
    async fn enter(&self, key: &Key) -> Option<OwnedMutexGuard<()>> {
        let mut hasher = DefaultHasher::new();
        key.as_bytes().hash(&mut hasher);
        let gate = self.0.get(hasher.finish() as usize % self.0.len().max(1))?;
        Some(gate.clone().lock_owned().await)
    }
}

/// What became of one attempt.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Verdict {
    /// It is durable.
    Committed(Revision),
    /// This guard did not hold: read and evaluate again.
    Conflict(usize),
}

impl Verdict {
    pub(crate) fn is_committed(self) -> bool {
        matches!(self, Self::Committed(_))
    }
}

/// Commits the attempts of one operation on one key. From its first conflict on, it holds the key's gate.
pub(crate) struct Committer<'a> {
    engine: &'a Engine,
    key: Key,
    gate: OnceLock<OwnedMutexGuard<()>>,
}

impl<'a> Committer<'a> {
    /// Operations that conflict over the same `key` queue.
    pub(crate) fn new(engine: &'a Engine, key: Key) -> Self {
        Self { engine, key, gate: OnceLock::new() }
    }

    /// Commits `batch`, which names no pending blob.
    ///
    /// # Errors
    /// After [`Failure::Unknown`] the batch may have committed; after any other error it has not.
    pub(crate) async fn commit(&self, batch: Batch) -> Result<Verdict, Failure> {
        let verdict = self.engine.commit_once(batch).await?;
        if let Verdict::Conflict(_) = verdict {
            self.after_conflict().await;
        }
        Ok(verdict)
    }

    /// Commits `ledger`, whose records refer to `body`, together with the record of the body's blob if it has one.
    ///
    /// # Errors
    /// As [`Self::commit`].
    pub(crate) async fn commit_body(
        &self,
        mut ledger: Ledger,
        body: &mut TakenBytes,
    ) -> Result<Verdict, Failure> {
        let TakenBytes::Blob(pending) = body else { return self.commit(ledger.finish()).await };
        let blob = self.engine.staying_copies(pending.blob()).await?;
        ledger.record_blob(pending.home, &blob, &self.engine.topology());
        self.commit_blob(ledger.finish(), &blob, pending).await
    }

    /// Commits a client's write, with its `body` if it has one, within the quotas of the bucket and its tenant. They limit
    /// only what the batch increases.
    ///
    /// # Errors
    /// [`Failure::Quota`], or as [`Self::commit`].
    pub(crate) async fn commit_growth(
        &self,
        mut ledger: Ledger,
        body: Option<&mut TakenBytes>,
    ) -> Result<Verdict, Failure> {
        let (bucket, growth) =
            (ledger.bucket().ok_or(Failure::NoSuchBucket)?, ledger.counts.growth());
        let quota = bucket.flags.quota;
        // The store reports the first guard that fails. These come last, so a stale read causes a retry and no refusal.
        let guards = [
            (UsageCounter::TotalBytes, growth.bytes, quota.bytes.map(QuotaLimit::Bytes)),
            (UsageCounter::TotalObjects, growth.objects, quota.objects.map(QuotaLimit::Objects)),
        ]
        .map(|(total, more, limit)| {
            let (limit, position) = (limit.filter(|_| more > 0)?, ledger.next_guard());
            let (QuotaLimit::Bytes(most) | QuotaLimit::Objects(most)) = limit;
            ledger
                .guard(Guard::AtMost(total.key(bucket.home), most.try_into().unwrap_or(i64::MAX)));
            Some((Verdict::Conflict(position), limit))
        });
        let tenants = self.engine.inner.growth_limit.get().filter(|_| growth != Growth::default());
        if let Some(tenants) = tenants {
            tenants.take(bucket.owner, growth)?;
        }
        let verdict = match body {
            Some(body) => self.commit_body(ledger, body).await,
            None => self.commit(ledger.finish()).await,
        };
        if let Some(tenants) = tenants
            && !matches!(verdict, Ok(Verdict::Committed(_)) | Err(Failure::Unknown))
        {
            tenants.give_back(bucket.owner, growth);
        }
        let verdict = verdict?;
        match guards.into_iter().flatten().find(|(refusal, _)| *refusal == verdict) {
            Some((_, limit)) => Err(QuotaExceeded { is_tenants: false, limit }.into()),
            None => Ok(verdict),
        }
    }

    /// Commits `batch`, which records `pending` as `blob`. After a conflict or a refusal `pending` still owns the blob, and
    /// discards it when dropped. After a commit the blob stays, and after an unknown outcome the collector decides.
    ///
    /// # Errors
    /// As [`Self::commit`].
    async fn commit_blob(
        &self,
        batch: Batch,
        blob: &StoredBlob,
        pending: &mut Pending,
    ) -> Result<Verdict, Failure> {
        // While the outcome is open, not even the caller's going away may discard the blob.
        pending.release();
        let verdict = match self.engine.commit_once(batch).await {
            Ok(verdict) => verdict,
            Err(Failure::Unknown) => return Err(Failure::Unknown),
            Err(failure) => {
                pending.hold();
                return Err(failure);
            }
        };
        if let Verdict::Conflict(_) = verdict {
            pending.hold();
            self.after_conflict().await;
        } else {
            pending.confirm(blob).await;
        }
        Ok(verdict)
    }

    async fn after_conflict(&self) {
        let inner = &self.engine.inner;
        inner.figures.conflicts.fetch_add(1, Ordering::Relaxed);
        if self.gate.get().is_none()
            && let Some(gate) = inner.gates.enter(&self.key).await
        {
            self.gate.get_or_init(|| gate);
        }
    }
}

/// Of the repair tasks that a batch files.
fn smallest_margin(batch: &Batch) -> Option<u8> {
    let margin = |write: &Write| match write {
        Write::Put(key, _) => repair::parse_key(key.as_bytes()).map(|(margin, _)| margin),
        _ => None,
    };
    batch.writes.iter().filter_map(margin).min()
}

/// A record that waits for a background worker, by its token.
enum Filed {
    Garbage(u32),
    Repair(u32),
}

impl Filed {
    /// What a write files.
    fn by(write: &Write) -> Option<Self> {
        match write {
            Write::PutStamped(prefix, ..) => {
                let (token, kind) = place_of(prefix.as_bytes())?;
                (kind == Kind::Garbage.byte()).then_some(Self::Garbage(token))
            }
            Write::Put(key, _) => {
                let (token, kind) = place_of(key.as_bytes())?;
                (kind == Kind::Repair.byte()).then_some(Self::Repair(token))
            }
            _ => None,
        }
    }
}

impl Engine {
    fn note_filed(&self, filed: Filed) {
        match filed {
            Filed::Garbage(token) => self.inner.collect.note_filed(token),
            Filed::Repair(token) => self.inner.upkeep.repairs.note(token),
        }
    }

    /// Waits a random time below `most`.
    async fn pause(&self, most: Duration) {
        let runtime = &self.inner.runtime;
        let micros = (most.as_micros() as u64).max(1);
        let pause = Duration::from_micros(runtime.entropy.nonzero_u64() % micros);
        runtime.clock.sleep(pause).await;
    }

    /// Commits `batch`, under a [guard on the layout](super::layout_guard) if it puts the record of a blob. A conflict
    /// beyond the batch's own guards means that a new blob has a copy on a drive that was just removed.
    ///
    /// # Errors
    /// [`Failure::Unknown`] when the outcome stays unknown; otherwise nothing was written.
    #[runtime::boxed]
    pub(crate) async fn commit_once(&self, mut batch: Batch) -> Result<Verdict, Failure> {
        let own_guards = batch.guards.len();
        let own_writes = batch.writes.len();
        for _ in 0..JUDGEMENTS_MAX {
            if self.guard_layout(&mut batch).await? == LayoutCheck::Outdated {
                return Ok(Verdict::Conflict(own_guards));
            }
            let verdict = self.commit_repeating(&batch).await?;
            if verdict != Verdict::Conflict(own_guards) {
                return Ok(verdict);
            }
            self.refresh_layout_view().await?;
            batch.guards.truncate(own_guards);
            batch.writes.truncate(own_writes);
        }
        Err(Failure::Contended)
    }

    /// Commits `batch` under a fresh id; while the outcome is unknown, repeats it under the same.
    async fn commit_repeating(&self, batch: &Batch) -> Result<Verdict, Failure> {
        let id = self.next_batch_id();
        let margin = smallest_margin(batch);
        let note = || margin.into_iter().for_each(|margin| self.inner.upkeep.margins.note(margin));
        // Before, for it may be visible at once; and behind it, for a census may begin and end meanwhile.
        note();
        let filed: Vec<Filed> = batch.writes.iter().filter_map(Filed::by).collect();
        let mut repeats = 0;
        loop {
            // Once an outcome was unknown, only a definite one counts: an error or a fence met by the
            // repetition says nothing of the first attempt.
            let commit = self.inner.kv.commit(id, batch.clone());
            match commit.instrument(spans::metadata_commit()).await {
                Ok(Outcome::Committed(revision)) => {
                    // In a sliced store, other slices may still commit below this revision.
                    if !self.inner.kv.is_sliced() {
                        self.inner.reads.saw(revision);
                    }
                    self.note_shards(batch, revision);
                    note();
                    filed.into_iter().for_each(|filed| self.note_filed(filed));
                    return Ok(Verdict::Committed(revision));
                }
                Ok(Outcome::Conflict(guard)) => return Ok(Verdict::Conflict(guard)),
                Ok(Outcome::Fenced) if repeats == 0 => return Err(self.fence()),
                Err(error) if repeats == 0 => return Err(Failure::Kv(error)),
                Ok(Outcome::Fenced | Outcome::Unknown) | Err(_) => repeats += 1,
            }
            if repeats > REPEATS_MAX {
                self.inner.figures.unknown_outcomes.fetch_add(1, Ordering::Relaxed);
                tracing::warn!(?id, "the outcome of a commit is not known");
                return Err(Failure::Unknown);
            }
            self.pause(REPEAT_BACKOFF.nth_pause(repeats - 1)).await;
        }
    }
}
