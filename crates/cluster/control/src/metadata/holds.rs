//! Holds: records that keep garbage collection from removing the shards of an earlier revision.

use std::sync::Arc;

use host::records::{commit_alone, commit_as};
use kv::lease::BatchIds;
use kv::{Batch, Cursor, Entry, Key, Kv, Write};
use object_records::Record as _;
use object_records::hold::{self, Hold};
use objects::Failure;
use runtime::Runtime;
use serde::{Deserialize, Serialize};
use types::{Revision, UnixMillis};

use super::error::{MetadataError, Outcome as _};
use super::with_stopped;
use crate::handles::Control;
use crate::operation::{Operation, Progress};
use crate::place::StorePlace;
use crate::transport::client;

/// Lists the holds.
#[derive(Debug, Serialize, Deserialize)]
pub struct ListHolds;

/// Removes a hold, also an unreadable one.
#[derive(Debug, Serialize, Deserialize)]
pub struct RemoveHold {
    /// The id as listed.
    pub id: String,
}

/// The holds of a store.
#[derive(Debug, Serialize, Deserialize)]
pub struct HoldList {
    /// In the order of their ids.
    pub holds: Vec<HoldInfo>,
}

/// A hold.
#[derive(Debug, Serialize, Deserialize)]
#[serde(untagged)]
pub enum HoldInfo {
    /// A hold that this release understands.
    Valid {
        /// 16 hexadecimal digits.
        id: String,
        /// What it is for.
        reason: String,
        /// The revision whose shards it keeps.
        revision: Revision,
        /// When it was created.
        created_at_ms: UnixMillis,
        /// When it expires.
        until_ms: UnixMillis,
        /// Seconds until then.
        left_s: u64,
    },
    /// A record among the holds that cannot be decoded. It stops all garbage collection.
    Unreadable {
        /// The last part of its key.
        id: String,
        /// The decoding error.
        unreadable: String,
    },
}

/// A removed hold.
#[derive(Debug, Serialize, Deserialize)]
pub struct RemovedHold {
    /// Its id.
    pub removed: String,
}

/// Lists the holds of a running or stopped store.
///
/// # Errors
/// When the store cannot be read.
pub async fn list_holds(place: &StorePlace) -> Result<HoldList, MetadataError> {
    match client::call(&place.meta, &ListHolds, &|_| {}).await? {
        Some(holds) => Ok(holds),
        None => {
            with_stopped(place, async |store| list(&*store.kv(), place.runtime.clock.now()).await)
                .await
        }
    }
}

/// Removes a hold from a running or stopped store.
///
/// # Errors
/// When the hold does not exist, or the store cannot be changed.
pub async fn remove_hold(
    place: &StorePlace,
    request: RemoveHold,
) -> Result<RemovedHold, MetadataError> {
    match client::call(&place.meta, &request, &|_| {}).await? {
        Some(removed) => Ok(removed),
        None => {
            with_stopped(place, async |store| {
                remove(&store.kv(), &request.id, None, &place.runtime).await
            })
            .await
        }
    }
}

impl Operation for ListHolds {
    const NAME: &'static str = "holds";
    type Reply = HoldList;
    type Error = MetadataError;

    async fn run(self, control: &Control, _: &Progress) -> Result<Self::Reply, Self::Error> {
        list(&*control.kv, control.runtime.clock.now()).await
    }
}

impl Operation for RemoveHold {
    const NAME: &'static str = "remove_hold";
    type Reply = RemovedHold;
    type Error = MetadataError;

    async fn run(self, control: &Control, _: &Progress) -> Result<Self::Reply, Self::Error> {
        remove(&control.kv, &self.id, Some(control.writer.clone()), &control.runtime).await
    }
}

/// A hold's id as operators see it.
pub(super) fn hex(id: u64) -> String {
    format!("{id:016x}")
}

/// Adds a hold to a stopped store and returns its id.
pub(super) async fn put(
    kv: &Arc<dyn Kv>,
    reason: String,
    until: UnixMillis,
    runtime: &Runtime,
) -> Result<u64, MetadataError> {
    let id = runtime.entropy.nonzero_u64();
    let (revision, now) = (kv.revision().await?, runtime.clock.now());
    let hold = Hold { v: 1, revision, reason, created_at_ms: now, until_ms: until, session: None };
    let mut batch = Batch::default();
    batch.unchanged(hold::key(id), None).put(hold::key(id), hold.encode());
    commit_alone(kv.clone(), runtime.clone(), batch).await?;
    Ok(id)
}

/// Changes the reason and the expiry of a hold in a stopped store.
pub(super) async fn amend(
    kv: &Arc<dyn Kv>,
    id: u64,
    reason: String,
    until: UnixMillis,
    runtime: &Runtime,
) -> Result<(), MetadataError> {
    let found = kv.get(&hold::key(id)).await?.ok_or(MetadataError::HoldRemoved)?;
    let former = Hold::decode(&found.value).map_err(Failure::from)?;
    let hold = Hold { reason, until_ms: until, ..former };
    let mut batch = Batch::default();
    batch.unchanged(hold::key(id), Some(found.revision)).put(hold::key(id), hold.encode());
    commit_alone(kv.clone(), runtime.clone(), batch).await?;
    Ok(())
}

pub(super) async fn remove(
    kv: &Arc<dyn Kv>,
    id: &str,
    writer: Option<BatchIds>,
    runtime: &Runtime,
) -> Result<RemovedHold, MetadataError> {
    let key = key_of(id)?;
    if kv.get(&key).await?.is_none() {
        return Err(MetadataError::UnknownHold(id.to_owned()));
    }
    let mut batch = Batch::default();
    batch.write(Write::Delete(key));
    commit_as(kv.clone(), runtime.clone(), writer, batch)
        .await
        .or_outcome("the hold may still stand")?;
    Ok(RemovedHold { removed: id.to_owned() })
}

/// Accepts any name, not only hexadecimal ids, so that records from other programs can be removed too.
fn key_of(id: &str) -> Result<Key, MetadataError> {
    kv::control::HOLD.key(&[&id]).map_err(|_| MetadataError::MalformedHold(id.to_owned()))
}

async fn list(kv: &dyn Kv, now: UnixMillis) -> Result<HoldList, MetadataError> {
    let mut holds = Vec::new();
    let mut all = Cursor::live(kv, hold::range());
    while let Some(entry) = all.next().await? {
        // The claim of a removal of drives lies among the holds, and keeps nothing.
        if entry.key != hold::removal_claim_key() {
            holds.push(describe(&entry, now));
        }
    }
    Ok(HoldList { holds })
}

fn describe(entry: &Entry, now: UnixMillis) -> HoldInfo {
    let key = entry.key.as_bytes();
    let name = key.rsplit(|byte| *byte == b'/').next().unwrap_or_default();
    let id = String::from_utf8_lossy(name).into_owned();
    match (hold::parse_key(key), Hold::decode(&entry.value)) {
        (Some(_), Ok(Hold { reason, revision, created_at_ms, until_ms, .. })) => {
            let left_s = until_ms.0.saturating_sub(now.0) / 1000;
            HoldInfo::Valid { id, reason, revision, created_at_ms, until_ms, left_s }
        }
        (Some(_), Err(error)) => HoldInfo::Unreadable { id, unreadable: error.to_string() },
        (None, _) => HoldInfo::Unreadable { id, unreadable: "its key is malformed".to_owned() },
    }
}

#[cfg(test)]
mod tests {
    use kv::memory::Memory;

    use super::*;

    #[tokio::test]
    async fn unreadable_holds_are_listed_and_can_be_removed() {
        let (kv, runtime): (Arc<dyn Kv>, _) = (Memory::new(), Runtime::real());
        let valid = put(&kv, "a backup".to_owned(), UnixMillis(9), &runtime).await.expect("put");
        let (newer, foreign, valid) = ("00000000000000ff", "mine", hex(valid));
        for name in [newer, foreign] {
            let mut batch = Batch::default();
            batch.put(key_of(name).expect("a key"), r#"{"v":2}"#);
            commit_alone(kv.clone(), runtime.clone(), batch).await.expect("committed");
        }
        let holds = list(&*kv, UnixMillis(0)).await.expect("lists").holds;
        let unreadable = holds.iter().filter_map(|hold| match hold {
            HoldInfo::Unreadable { id, .. } => Some(id.as_str()),
            HoldInfo::Valid { .. } => None,
        });
        assert_eq!((unreadable.collect::<Vec<_>>(), holds.len()), (vec![newer, foreign], 3));
        for id in [newer, foreign, &valid] {
            remove(&kv, id, None, &runtime).await.expect("removed");
            assert!(matches!(
                remove(&kv, id, None, &runtime).await,
                Err(MetadataError::UnknownHold(_))
            ));
        }
        assert!(list(&*kv, UnixMillis(0)).await.expect("lists").holds.is_empty());
        for wrong in ["", "../cluster", "a/b"] {
            assert!(key_of(wrong).is_err(), "{wrong}");
        }
    }
}
