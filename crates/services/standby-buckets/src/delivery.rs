//! Sends the present state of a bucket's due slots, many in each call.
//!
//! Removals follow the other slots, and wait a while for earlier changes that are still under way. A client that renames a
//! large object must not find neither name after a failover.

use std::cmp::Reverse;
use std::time::Duration;

use futures::{StreamExt as _, stream};
use object_records::object::Body;
use object_records::version::Version;
use objects::{BodySource, ExportedSlot, SiteBucket, SlotChange, VersionName};
use types::Revision;

use crate::backlog::{Backlog, Carriage, OpenSlot, SlotId};
use crate::fault::Fault;
use crate::line::{Budget, Line};
use crate::{restrictions, wire};

const READS_AT_ONCE: usize = 32;
const CALL_SLOTS_MAX: usize = 128;
/// A call carries more only for a single version.
const CALL_BYTES: u64 = 2 << 20;
/// Further bodies wait for the next round, which also takes the bucket's newer changes.
const ROUND_BYTES: u64 = 64 << 20;
/// The longest wait of a removal for earlier changes.
const REMOVAL_WAIT: Duration = Duration::from_secs(60);

/// One round's delivery for one bucket.
pub(crate) struct Delivery<'a> {
    pub(crate) line: &'a Line,
    pub(crate) bucket: &'a SiteBucket,
    pub(crate) address: wire::Address,
    /// The standby has the settings of this revision.
    pub(crate) described: Revision,
    /// The most slots of the round.
    pub(crate) window: usize,
}

/// A slot with its state.
struct Parcel {
    id: SlotId,
    /// Boxed, because a round moves each parcel many times.
    change: Box<SlotChange>,
    /// The length of the body that the call must read and carry.
    carries: Option<u64>,
    is_withheld: bool,
}

enum Answer {
    Done,
    /// The standby needs the bytes this way.
    Needs(Carriage),
    /// The version was replaced while it was read.
    Replaced,
    Failed(Fault),
}

type Answers = Vec<(SlotId, Answer)>;

impl Delivery<'_> {
    pub(crate) async fn run(&self, backlog: &mut Backlog) -> Result<(), Fault> {
        let parcels = self.export_due(backlog).await;
        // The flag comes first, because nothing names such a version again once its slot is closed.
        if parcels.iter().any(|parcel| parcel.is_withheld) {
            self.note_customer_keys(backlog).await?;
        }
        let (mut stores, mut removals): (Vec<_>, Vec<_>) =
            parcels.into_iter().partition(|parcel| parcel.change.version.is_some());
        // Newer versions go first, and removals begin with the oldest, so that no older version shows as current in between.
        let age =
            |parcel: &Parcel| Reverse(parcel.change.version.as_ref().map(Version::ordered_id));
        stores.sort_by(|one, other| (&one.id.key, age(one)).cmp(&(&other.id.key, age(other))));
        self.send(stores, backlog).await?;
        self.hold_removals(&mut removals, backlog);
        removals.sort_by(|one, other| one.id.cmp(&other.id));
        self.send(removals, backlog).await
    }

    async fn note_customer_keys(&self, backlog: &mut Backlog) -> Result<(), Fault> {
        if let Some(comparison) = &mut backlog.notes.comparison {
            comparison.has_customer_keys = true;
        }
        if !self.bucket.flags.site.has_customer_keys {
            self.line.handles.engine.note_customer_keys(self.bucket.id, true).await?;
        }
        Ok(())
    }

    /// Reads the oldest due slots, as far as their bodies fit into a round.
    async fn export_due(&self, backlog: &mut Backlog) -> Vec<Parcel> {
        let handles = &self.line.handles;
        let now = handles.now();
        let mut due =
            Vec::from_iter(backlog.open.iter().filter(|(_, slot)| backlog.is_due(slot, now)));
        due.sort_by_key(|(_, slot)| slot.since.map_or(u64::MAX, |since| since.count()));
        let reads = due
            .into_iter()
            .take(2 * self.window)
            .map(|(id, slot)| self.export(id.clone(), slot.clone()));
        let exported: Vec<_> =
            stream::iter(Vec::from_iter(reads)).buffered(READS_AT_ONCE).collect().await;
        let mut parcels = Vec::new();
        let mut bytes = 0;
        for (id, parcel) in exported {
            let Some(slot) = backlog.open.get_mut(&id) else { continue };
            match parcel {
                Ok(parcel) => {
                    let is_empty = parcel.change.version.is_none();
                    slot.empty_since = is_empty.then(|| slot.empty_since.unwrap_or(now));
                    if bytes < ROUND_BYTES || parcel.carries.is_none() {
                        bytes += parcel.carries.unwrap_or(0);
                        parcels.push(parcel);
                    }
                }
                Err(fault) => slot.fail(fault, now, &handles.tuning),
            }
        }
        parcels
    }

    async fn export(&self, id: SlotId, slot: OpenSlot) -> (SlotId, Result<Parcel, Fault>) {
        let parcel = async {
            let key = wire::object_key(&id.key)?;
            let found =
                self.line.handles.engine.export_slot(self.bucket.id, &id.key, slot.name).await?;
            let is_withheld = matches!(found, ExportedSlot::Withheld);
            let version = match found {
                ExportedSlot::Version(version) => Some(version),
                ExportedSlot::Empty | ExportedSlot::Withheld => None,
            };
            let carries =
                self.len_in_call(version.as_deref()).filter(|_| slot.carriage == Carriage::InCall);
            let source = match slot.carriage {
                Carriage::Staged(stage) => Some(BodySource::Stage(stage)),
                _ => None,
            };
            // A new null version may have followed the deletion.
            let has_deletion = version.as_ref().is_none_or(|it| it.object().is_none())
                || (slot.name == VersionName::Null && !slot.has_only_writes);
            let mut change = Box::new(SlotChange {
                key,
                name: slot.name,
                version: version.map(|version| *version),
                source,
                evidence: slot.evidence,
                is_reported_lost: slot.is_reported_lost,
                is_last_copy: false,
            });
            change.is_last_copy = has_deletion && self.was_unreadable(&id, &slot).await?;
            Ok(Parcel { id: id.clone(), change, carries, is_withheld })
        };
        let parcel = parcel.await;
        (id, parcel)
    }

    /// Whether the slot's version was deleted while its bytes could not be read here. A record from before the
    /// slot's first entry is that of an earlier null version.
    async fn was_unreadable(&self, id: &SlotId, slot: &OpenSlot) -> Result<bool, Fault> {
        let engine = &self.line.handles.engine;
        let removed_at = engine.unreadable_removal(self.bucket.id, &id.key, slot.name).await?;
        let since = slot.since.filter(|_| !slot.is_compared).map(|since| since.revision());
        Ok(removed_at.is_some() && removed_at >= since)
    }

    /// The length of an object that one call can carry.
    fn len_in_call(&self, version: Option<&Version>) -> Option<u64> {
        let object = version?.object().filter(|object| object.body == Body::Inline)?;
        Some(object.len).filter(|len| *len <= self.line.handles.tuning.piece_bytes)
    }

    /// Takes those out of `removals` that an earlier change must precede.
    fn hold_removals(&self, removals: &mut Vec<Parcel>, backlog: &mut Backlog) {
        let handles = &self.line.handles;
        let now = handles.now();
        // Waiting removals must not fill the window, or they would hold back everything.
        if backlog.fed().filter(|slot| slot.empty_since.is_some()).count() > self.window / 2 {
            return;
        }
        let earlier = backlog.fed().filter(|slot| slot.empty_since.is_none());
        let Some(first) = earlier.filter_map(|slot| Some(slot.since?.count())).min() else {
            return;
        };
        removals.retain(|parcel| {
            let Some(slot) = backlog.open.get_mut(&parcel.id) else { return false };
            let waits =
                slot.latest > first && slot.empty_since.is_some_and(|at| now < at + REMOVAL_WAIT);
            if waits {
                slot.due_at = now + handles.tuning.first_pause;
            }
            !waits
        });
    }

    /// Sends `parcels` in calls at once. The first error of a whole call is returned when all have ended.
    async fn send(&self, parcels: Vec<Parcel>, backlog: &mut Backlog) -> Result<(), Fault> {
        let mut calls: Vec<Vec<Parcel>> = Vec::new();
        let mut bytes = 0;
        for parcel in parcels {
            let len = parcel.carries.unwrap_or(0);
            match calls
                .last_mut()
                .filter(|call| call.len() < CALL_SLOTS_MAX && bytes + len <= CALL_BYTES)
            {
                Some(call) => call.push(parcel),
                None => {
                    calls.push(vec![parcel]);
                    bytes = 0;
                }
            }
            bytes += len;
        }
        let calls = Vec::from_iter(calls.into_iter().map(|parcels| self.call(parcels)));
        let mut result = Ok(());
        for answers in futures::future::join_all(calls).await {
            match answers {
                Ok(answers) => {
                    answers.into_iter().for_each(|(id, answer)| self.settle(backlog, &id, answer))
                }
                Err(fault) => result = result.and(Err(fault)),
            }
        }
        result
    }

    fn settle(&self, backlog: &mut Backlog, id: &SlotId, answer: Answer) {
        let handles = &self.line.handles;
        let Some(slot) = backlog.open.get_mut(id) else { return };
        match answer {
            Answer::Done => drop(backlog.open.remove(id)),
            Answer::Needs(carriage) => slot.carriage = carriage,
            Answer::Replaced => {}
            Answer::Failed(fault) => slot.fail(fault, handles.now(), &handles.tuning),
        }
    }

    async fn call(&self, parcels: Vec<Parcel>) -> Result<Answers, Fault> {
        let len = parcels.iter().filter_map(|parcel| parcel.carries).sum();
        let _permit = self.line.reserve(Budget::Slots, len).await;
        let reads = Vec::from_iter(parcels.into_iter().map(|parcel| self.load(parcel)));
        let loaded: Vec<_> = stream::iter(reads).buffered(READS_AT_ONCE).collect().await;
        // The slots were read after the settings. A version must not arrive under a policy that was replaced before its write.
        if self.line.handles.engine.settings_revision(self.bucket).await? != self.described {
            return Ok(Vec::new());
        }
        let mut answers = Vec::new();
        let mut slots = Vec::new();
        let mut sent = Vec::new();
        for (parcel, loading) in loaded {
            if let Err(answer) = loading {
                answers.push((parcel.id, answer));
                continue;
            }
            slots.push(wire::Slot::new(&parcel.change));
            let fits = self.len_in_call(parcel.change.version.as_ref()).is_some();
            sent.push((parcel.id, if fits { Carriage::InCall } else { Carriage::Queued }));
        }
        if slots.is_empty() {
            return Ok(answers);
        }
        let restrictions = restrictions::read(&*self.line.handles.kv, self.bucket.owner).await?;
        let call = wire::ApplyCall { address: self.address.clone(), slots, restrictions };
        let reply: wire::ApplyReply = self.line.call(wire::APPLY, call).await?;
        if reply.slots.len() != sent.len() {
            return Err(wire::malformed("reply").into());
        }
        for ((id, carriage), reply) in sent.into_iter().zip(reply.slots) {
            let answer = match reply.failure {
                Some(cause) => Answer::Failed(Fault::new(
                    &format!("at the standby: {cause}"),
                    reply.is_lasting,
                )),
                None if reply.is_done => Answer::Done,
                None => Answer::Needs(carriage),
            };
            answers.push((id, answer));
        }
        Ok(answers)
    }

    /// Reads the bytes that the call carries for `parcel`.
    async fn load(&self, mut parcel: Parcel) -> (Parcel, Result<(), Answer>) {
        let Some((len, version)) = parcel.carries.zip(parcel.change.version.as_ref()) else {
            return (parcel, Ok(()));
        };
        let engine = &self.line.handles.engine;
        let loading =
            match engine.export_range(self.bucket.id, &parcel.id.key, version, 0..len).await {
                Ok(Some(bytes)) => {
                    parcel.change.source = Some(BodySource::Bytes(bytes));
                    Ok(())
                }
                Ok(None) => Err(Answer::Replaced),
                Err(failure) => Err(Answer::Failed(failure.into())),
            };
        (parcel, loading)
    }
}
