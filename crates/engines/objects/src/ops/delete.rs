//! DeleteObject and DeleteObjects: metadata only. A delete adds a marker or removes a version, whose bytes are filed for collection.

use std::collections::{BTreeMap, HashMap};

use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use kv::Attempt;
use object_records::bucket::Versioning;
use object_records::replica::ChangeCause;
use object_records::version::{DeleteMarker, Lineage, Version, VersionName};
use object_records::{Home, Place, bucket, object};
use tenancy::action::{BypassGovernanceRetention, DeleteObject, GetObject};
use tenancy::{Authorized, ObjectCheck, ObjectRef};
use tracing::Instrument as _;
use types::{BucketId, Revision, UnixMillis, VersionId, limits};

use crate::engine::Engine;
use crate::error::Failure;
use crate::metadata::bucket_settings::BucketState;
use crate::metadata::commit::Committer;
use crate::metadata::last_copies::note_last_copy_of_bucket;
use crate::metadata::ledger::Ledger;
use crate::metadata::lock::LockWaiver;
use crate::metadata::proof::{self, VersionProof};
use crate::metadata::spans;
use crate::metadata::versions::{KeyState, StoredVersion};
use crate::model::{EtagCondition, Tags};

/// Keys in one batch: each takes at most a guard, two deletes and a garbage record, and all share the bucket's guard and eleven
/// counters, which suffice for three classes other than `STANDARD`.
const KEYS_PER_BATCH: usize = (limits::SMALL_BATCH_MAX_OPS - 12) / 4;
/// The same in a bucket with a feed, where each key adds an entry, and all share its counter.
const FED_KEYS_PER_BATCH: usize = (limits::SMALL_BATCH_MAX_OPS - 13) / 5;
/// Batches under way at once for one request.
const BATCHES_AT_ONCE: usize = 8;
/// Deletes of one request that run at once, each with a batch of its own.
const DELETES_AT_ONCE: usize = 32;
/// Conflicts after which the keys of a batch go each its own way.
const BATCH_ATTEMPTS_MAX: u32 = 4;

/// The delete of a key or of one version.
pub struct DeleteRequest {
    /// The key, or the version.
    pub proof: VersionProof<DeleteObject>,
    /// Must hold at the commit.
    pub conditions: DeleteConditions,
    /// Lifts a retention in governance mode, if it is a proof for the same object.
    pub bypass: Option<Authorized<BypassGovernanceRetention>>,
    /// The permission to read the object, if a condition reveals its content. The compared revision completes its decision.
    pub reader: Option<Authorized<GetObject>>,
}

/// Conditions on the version that a delete names, or else on the current one.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DeleteConditions {
    /// Its ETag.
    pub if_match: Option<EtagCondition>,
    /// Its length in bytes.
    pub len: Option<u64>,
    /// Its time, in whole seconds.
    pub last_modified: Option<UnixMillis>,
    /// The revision of its record. Only this condition tells two writes of equal bytes apart.
    pub revision: Option<Revision>,
}

/// The effect of a delete.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DeleteOutcome {
    /// There was nothing to delete, or no object to compare a condition with.
    Absent,
    /// A condition does not hold; nothing has changed.
    Mismatch,
    /// An object is gone for good.
    Removed,
    /// A delete marker is gone for good.
    MarkerRemoved,
    /// The key has a new delete marker of this name.
    Marked(VersionName),
}

impl From<Authorized<DeleteObject>> for DeleteRequest {
    fn from(proof: Authorized<DeleteObject>) -> Self {
        Self {
            proof: proof.into(),
            conditions: DeleteConditions::default(),
            bypass: None,
            reader: None,
        }
    }
}

/// A request whose proofs are spent.
struct DeleteOrder {
    target: ObjectRef,
    name: Option<VersionName>,
    conditions: DeleteConditions,
    bypasses_governance: bool,
    read_check: ObjectCheck,
    check: ObjectCheck,
}

impl DeleteOrder {
    fn new(request: DeleteRequest) -> Self {
        let (target, name, check) = request.proof.into_parts();
        let bypasses_governance = request.bypass.is_some_and(|proof| *proof.resource() == target);
        let read_check = request.reader.map(|proof| proof.into_object().1).unwrap_or_default();
        Self {
            target,
            name,
            conditions: request.conditions,
            bypasses_governance,
            read_check,
            check,
        }
    }

    /// Whether it removes the current object, given that the bucket never had versioning.
    fn is_plain(&self) -> bool {
        matches!(self.name, None | Some(VersionName::Null))
            && !self.check.is_pending()
            && self.conditions == DeleteConditions::default()
    }

    fn version_id(&self) -> Option<VersionId> {
        match self.name? {
            VersionName::Id(id) => Some(id),
            VersionName::Null | VersionName::Uuid(_) => None,
        }
    }
}

/// An order with its position in the request.
type NumberedOrder<'a> = (usize, &'a DeleteOrder);

/// Removes the orders that may run before the other orders of their key, and at once. If all orders name versions, their sequence does
/// not matter, and those below the highest id remove noncurrent versions, which conflict with nothing.
fn take_older<'a>(same_key: &mut Vec<NumberedOrder<'a>>) -> Vec<NumberedOrder<'a>> {
    if same_key.iter().any(|(_, order)| order.name.is_none()) {
        return Vec::new();
    }
    let newest = same_key.iter().filter_map(|(_, order)| order.version_id()).max();
    let is_older =
        |(_, order): &NumberedOrder<'_>| order.version_id().is_some_and(|id| Some(id) < newest);
    let (older, rest) = std::mem::take(same_key).into_iter().partition(is_older);
    *same_key = rest;
    older
}

impl Engine {
    /// Deletes a key, or removes one version.
    ///
    /// # Errors
    /// [`Failure`]; after [`Failure::Unknown`] the delete may have happened.
    pub async fn delete_object(
        &self,
        request: impl Into<DeleteRequest>,
    ) -> Result<DeleteOutcome, Failure> {
        self.delete_one(&DeleteOrder::new(request.into())).await
    }

    /// Runs several deletes, and gives their results in order. Deletes of one key have the effect of that order.
    pub async fn delete_objects(
        &self,
        requests: Vec<impl Into<DeleteRequest>>,
    ) -> Vec<Result<DeleteOutcome, Failure>> {
        let orders: Vec<_> =
            requests.into_iter().map(|request| DeleteOrder::new(request.into())).collect();
        let mut by_key: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for (at, order) in orders.iter().enumerate() {
            by_key
                .entry((order.target.bucket.id, order.target.key.as_str()))
                .or_default()
                .push((at, order));
        }
        let mut plain: BTreeMap<BucketId, Vec<_>> = BTreeMap::new();
        for (&(bucket, key), same_key) in &by_key {
            if let [(at, order)] = same_key[..]
                && order.is_plain()
            {
                plain.entry(bucket).or_default().push((at, key));
            }
        }
        let mut batches = Vec::new();
        for (bucket, keys) in &plain {
            for some in keys.chunks(KEYS_PER_BATCH) {
                batches.push(self.delete_batch(Home::of(*bucket), some));
            }
        }
        let done: Vec<_> =
            futures::stream::iter(batches).buffer_unordered(BATCHES_AT_ONCE).collect().await;
        let mut results: HashMap<_, _> = done.into_iter().flatten().collect();
        let (mut older, mut rest) = (Vec::new(), Vec::new());
        for mut same_key in by_key.into_values() {
            same_key.retain(|(at, _)| !results.contains_key(at));
            for order in take_older(&mut same_key) {
                older.push(vec![order]);
            }
            rest.push(same_key);
        }
        for round in [older, rest] {
            let (mut waiting, mut running) = (round.into_iter(), FuturesUnordered::new());
            loop {
                while running.len() < DELETES_AT_ONCE
                    && let Some(sequence) = waiting.next()
                {
                    running.push(self.delete_in_order(sequence));
                }
                let Some(done) = running.next().await else { break };
                results.extend(done);
            }
        }
        (0..orders.len()).map(|at| results.remove(&at).unwrap_or(Err(Failure::Contended))).collect()
    }

    #[runtime::boxed]
    async fn delete_in_order<'a>(
        &'a self,
        orders: Vec<NumberedOrder<'a>>,
    ) -> Vec<(usize, Result<DeleteOutcome, Failure>)> {
        let mut results = Vec::with_capacity(orders.len());
        for (at, order) in orders {
            results.push((at, self.delete_one(order).await));
        }
        results
    }

    #[runtime::boxed]
    async fn delete_one(&self, order: &DeleteOrder) -> Result<DeleteOutcome, Failure> {
        let place = Place::of(&order.target);
        let committer = &Committer::new(self, place.current_key());
        kv::transact_with(&self.inner.runtime, (), |()| async move {
            let (key, found) = self.find_version(place, order.name).await?;
            if order.check.is_pending() && self.is_unversioned(order, &key.bucket).await? {
                proof::apply_unversioned(&order.check, &Tags::new(), None)?;
            }
            let adds_marker =
                order.name.is_none() && key.bucket.flags.versioning != Versioning::Off;
            if order.conditions != DeleteConditions::default() {
                let object = found.as_ref().and_then(|found| found.version.object());
                match object {
                    Some(object) => {
                        proof::apply(&order.read_check, &object.tags, object.acl.as_ref())?
                    }
                    None => proof::apply(&order.read_check, &Tags::new(), None)?,
                }
                match object.zip(found.as_ref().map(|found| found.revision)) {
                    None => return Ok(Attempt::Done(DeleteOutcome::Absent)),
                    Some((object, revision)) if order.conditions.hold_for(object, revision) => {}
                    Some(_) => return Ok(Attempt::Done(DeleteOutcome::Mismatch)),
                }
            }
            let planned = match found {
                _ if adds_marker => {
                    Box::pin(self.plan_marker(place, key, ChangeCause::Client)).await?
                }
                Some(found) => {
                    let ledger = Ledger::new(self.now());
                    let bypasses = order.bypasses_governance;
                    Some(self.plan_removal(place, &key.bucket, &found, bypasses, ledger).await?)
                }
                None => return Ok(Attempt::Done(DeleteOutcome::Absent)),
            };
            let Some((ledger, outcome)) = planned else { return Ok(Attempt::Retry(())) };
            let is_committed = committer.commit(ledger.finish()).await?.is_committed();
            Ok(if is_committed { Attempt::Done(outcome) } else { Attempt::Retry(()) })
        })
        .await
    }

    /// Notes in `ledger` if the only readable copy of `version` may be at another site. The sender of its removal must know
    /// that, and cannot find out once the version is gone.
    async fn note_last_copy(
        &self,
        bucket: &BucketState,
        version: &StoredVersion,
        ledger: &mut Ledger,
    ) -> Result<(), Failure> {
        ledger.was_unreadable =
            bucket.has_second_copy() && !self.loss_of(version).await?.verdict.is_readable();
        if ledger.was_unreadable {
            note_last_copy_of_bucket(bucket, ledger)?;
        }
        Ok(())
    }

    /// Whether a delete with the version `null` and one without a version would remove the same object.
    async fn is_unversioned(
        &self,
        order: &DeleteOrder,
        bucket: &BucketState,
    ) -> Result<bool, Failure> {
        let names_other = order.name.is_some_and(|name| name != VersionName::Null);
        if bucket.flags.versioning != Versioning::Suspended || names_other {
            return Ok(bucket.flags.versioning == Versioning::Off);
        }
        let null = self.find_version(Place::of(&order.target), Some(VersionName::Null));
        Ok(Box::pin(null).await?.1.is_some_and(|null| null.version.object().is_some()))
    }

    /// The batch that gives a key of a versioned bucket a delete marker. `None`: the head has changed.
    pub(crate) async fn plan_marker(
        &self,
        place: Place<'_>,
        key: KeyState,
        cause: ChangeCause,
    ) -> Result<Option<(Ledger, DeleteOutcome)>, Failure> {
        let bucket = key.bucket;
        let Some(displaced) = self.read_displaced(place, key).await? else { return Ok(None) };
        let (version, last_modified) = (self.new_version(), self.now());
        let marker = DeleteMarker {
            version,
            last_modified,
            lineage: Lineage::default(),
            replication: Default::default(),
        };
        let mut ledger = Ledger::new(last_modified).caused_by(cause);
        let name = ledger.push_marker(place, &displaced, marker)?;
        // While versioning is suspended, the marker takes the place of the null version, and so deletes it.
        if bucket.flags.versioning == Versioning::Suspended
            && bucket.has_second_copy()
            && let (_, Some(null)) = self.find_version(place, Some(VersionName::Null)).await?
        {
            self.note_last_copy(&bucket, &null, &mut ledger).await?;
            if ledger.was_unreadable {
                ledger.bury_stored(place, VersionName::Null, &null.version);
            }
        }
        Ok(Some((ledger, DeleteOutcome::Marked(name))))
    }

    /// Makes `ledger` remove a version for good. It guards the revisions of `bucket` and `version`.
    pub(crate) async fn plan_removal(
        &self,
        place: Place<'_>,
        bucket: &BucketState,
        version: &StoredVersion,
        bypasses_governance: bool,
        mut ledger: Ledger,
    ) -> Result<(Ledger, DeleteOutcome), Failure> {
        let (waiver, outcome) = match &version.version {
            Version::Object(object) => {
                (self.lock_waiver(&object.lock, bypasses_governance).await?, DeleteOutcome::Removed)
            }
            Version::Marker(_) => (LockWaiver::default(), DeleteOutcome::MarkerRemoved),
        };
        ledger.bucket_unchanged(bucket)?;
        self.note_last_copy(bucket, version, &mut ledger).await?;
        let successor =
            if version.is_head { self.read_successor(place, version).await? } else { None };
        let kept = match bucket.flags.newest_snapshot {
            0 => None,
            newest => Box::pin(self.read_keeping(place, version, newest, &mut ledger)).await?,
        };
        ledger.remove(place, version, successor, waiver, kept.as_deref())?;
        Ok((ledger, outcome))
    }

    /// Removes distinct keys of an unversioned bucket in one batch. A key without a result must go its own way.
    #[runtime::boxed]
    async fn delete_batch(
        &self,
        home: Home,
        keys: &[(usize, &str)],
    ) -> Vec<(usize, Result<DeleteOutcome, Failure>)> {
        let places = keys.iter().map(|(at, _)| *at);
        match self.delete_together(home, keys).await {
            Ok(Some(outcomes)) => places.zip(outcomes.into_iter().map(Ok)).collect(),
            Ok(None) | Err(Failure::Damaged(_) | Failure::Lock(_)) => Vec::new(),
            Err(failure) => places.map(|at| (at, Err(failure.duplicate()))).collect(),
        }
    }

    /// `None` in a versioned bucket, for objects of too many classes or without their bytes, and after too many conflicts.
    async fn delete_together(
        &self,
        home: Home,
        keys: &[(usize, &str)],
    ) -> Result<Option<Vec<DeleteOutcome>>, Failure> {
        for _ in 0..BATCH_ATTEMPTS_MAX {
            let mut wanted = vec![bucket::key(home)];
            wanted.extend(keys.iter().map(|(_, key)| object::key(home, key)));
            let found = self.inner.kv.multi_get(&wanted).instrument(spans::metadata_read());
            let mut found = found.await?.into_iter();
            let bucket = BucketState::from_look_up(home, found.next().flatten())?;
            if bucket.flags.versioning != Versioning::Off {
                return Ok(None);
            }
            let mut ledger = Ledger::new(self.now());
            ledger.bucket_unchanged(&bucket)?;
            let mut outcomes = Vec::with_capacity(keys.len());
            let most = if bucket.flags.has_feed { FED_KEYS_PER_BATCH } else { KEYS_PER_BATCH };
            let heads = found.take(most).map(|found| StoredVersion::from_look_up(found, true));
            let heads = heads.collect::<Result<Vec<_>, _>>()?;
            if bucket.has_second_copy() {
                let objects = heads.iter().flatten().filter_map(|head| head.version.object());
                let losses = self.losses_of(objects.collect()).await?;
                if !losses.iter().all(|loss| loss.verdict.is_readable()) {
                    return Ok(None);
                }
            }
            for ((_, key), head) in keys.iter().zip(heads) {
                let Some(head) = head else {
                    outcomes.push(DeleteOutcome::Absent);
                    continue;
                };
                ledger.remove(Place { home, key }, &head, None, LockWaiver::default(), None)?;
                outcomes.push(DeleteOutcome::Removed);
            }
            let batch = ledger.finish();
            if batch.guards.len() + batch.writes.len() > limits::SMALL_BATCH_MAX_OPS {
                return Ok(None);
            }
            if !outcomes.contains(&DeleteOutcome::Removed)
                || self.commit_once(batch).await?.is_committed()
            {
                return Ok(Some(outcomes));
            }
        }
        Ok(None)
    }
}
