//! Blobs that may have lost their last reference.

use std::collections::BTreeMap;

use futures::{StreamExt as _, TryStreamExt as _, stream};
use kv::{Direction, Guard, Key, Versioned, Write};
use object_records::blob::{self, Blob};
use object_records::garbage::{self, Candidate, Garbage};
use object_records::reference::{self, Target};
use object_records::{Home, Record as _};
use types::BlobId;

use super::{Filed, Item};
use crate::engine::Engine;
use crate::error::Failure;

/// Garbage records of one blob that are dropped together.
const TOGETHER: usize = 32;
/// Blobs looked up at once: the metadata may be on other machines.
const AT_ONCE: usize = 64;

/// What is to be done about some garbage records.
struct Plan {
    item: Item,
    /// The copies that become garbage by it.
    buried: Option<Filed>,
}

impl Engine {
    /// Goes one step on with blobs, all of [`Candidate::Blob`]: how many changes were made, and the copies that became
    /// garbage of which nothing reads any more.
    pub(super) async fn collect_blobs(
        &self,
        filed: Vec<Filed>,
    ) -> Result<(u64, Vec<Filed>), Failure> {
        let mut by_blob: BTreeMap<(Home, BlobId), Vec<Filed>> = BTreeMap::new();
        for filed in filed {
            if let Candidate::Blob(id) = filed.candidate {
                by_blob.entry((filed.home(), id)).or_default().push(filed);
            }
        }
        let plan = |((home, id), filed)| self.plan_blob(home, id, filed);
        let plans = stream::iter(by_blob).map(plan).buffer_unordered(AT_ONCE);
        let mut plans: Vec<Plan> = plans.try_concat().await?;
        let items: Vec<Item> =
            plans.iter_mut().map(|plan| std::mem::take(&mut plan.item)).collect();
        let done = self.commit_items(&items).await?;
        let buried =
            done.iter().filter_map(|&at| plans.get_mut(at)?.buried.take()).collect::<Vec<_>>();
        Ok((done.len() as u64, buried))
    }

    /// `filed` are garbage records of one blob, at least one.
    async fn plan_blob(
        &self,
        home: Home,
        id: BlobId,
        filed: Vec<Filed>,
    ) -> Result<Vec<Plan>, Failure> {
        let record = self.inner.kv.get(&blob::key(home, id)).await?;
        let target = Target::Blob(id);
        let Some(record) = record else {
            // It was collected.
            return Ok(drop_all(&filed).collect());
        };
        if self.is_referenced(home, target).await? {
            return Ok(drop_all(&filed).collect());
        }
        if let Some(sealed) = filed.iter().find(|filed| filed.record.unreferenced) {
            return Ok(bury(home, id, &record, sealed).into_iter().collect());
        }
        let (some, rest) = filed.split_at(filed.len().min(TOGETHER));
        let sealed = Plan { item: seal(home, target, some, self.now()), buried: None };
        Ok(std::iter::once(sealed).chain(drop_all(rest)).collect())
    }

    /// Whether anything refers to it now.
    pub(crate) async fn is_referenced(&self, home: Home, target: Target) -> Result<bool, Failure> {
        let range = reference::range(home, target);
        Ok(!self.inner.kv.scan(&range, 1, Direction::Forward).await?.entries.is_empty())
    }
}

/// Records that say nothing that is not said elsewhere.
fn drop_all(filed: &[Filed]) -> impl Iterator<Item = Plan> + '_ {
    filed.iter().map(|filed| Plan { item: drop_record(filed.key.clone()), buried: None })
}

/// Removes a garbage record.
pub(super) fn drop_record(key: Key) -> Item {
    Item { guards: Vec::new(), writes: vec![Write::Delete(key)] }
}

/// Files what has no references once more, as of now, in place of these records.
pub(super) fn seal(home: Home, target: Target, filed: &[Filed], now: types::UnixMillis) -> Item {
    let record = Garbage { unreferenced: true, ..Garbage::filed(home, now) };
    let candidate = Candidate::from(target);
    let mut writes: Vec<Write> = filed.iter().map(|f| Write::Delete(f.key.clone())).collect();
    writes.push(Write::PutStamped(garbage::prefix(home), candidate.suffix(), record.encode()));
    Item { guards: vec![Guard::EmptyRange(reference::range(home, target))], writes }
}

/// Removes the blob's record and makes garbage of its copies. That has the revision of `sealed`: who reads the blob
/// began before it.
fn bury(home: Home, id: BlobId, found: &Versioned, sealed: &Filed) -> Option<Plan> {
    let key = blob::key(home, id);
    let copies = match Blob::decode(&found.value) {
        Ok(blob) => blob.location.copies,
        Err(error) => {
            tracing::error!(blob = %id, %error, "a blob cannot be collected: its record stays, and so do its shards");
            return None;
        }
    };
    let record = Garbage { copies, ..Garbage::filed(home, sealed.record.filed_at) };
    let candidate = Candidate::Copies(id);
    let copies_key = garbage::key(home, sealed.revision, candidate);
    let guards = vec![
        Guard::EmptyRange(reference::range(home, Target::Blob(id))),
        Guard::Revision(key.clone(), found.revision),
    ];
    let writes = vec![
        Write::Delete(key),
        Write::Delete(sealed.key.clone()),
        Write::Put(copies_key.clone(), record.encode()),
    ];
    let buried = Filed { key: copies_key, revision: sealed.revision, candidate, record };
    Some(Plan { item: Item { guards, writes }, buried: Some(buried) })
}
