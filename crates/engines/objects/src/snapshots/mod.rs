//! Takes, lists and deletes snapshots. Each is one commit, whatever the size of the bucket: every write guards the bucket's
//! record, so it lies wholly before or after a snapshot.
//!
//! `list.rs` lists a snapshot's objects, `fork.rs` makes a bucket from one, `failed_fork.rs` ends a fork that cannot be
//! completed, and `work.rs` does what follows in steps.

mod failed_fork;
mod fork;
mod list;
mod work;

use object_records::bucket::{self, Bucket, Counting, Versioning};
use object_records::setting::{self, BucketSetting};
use object_records::snapshot::{self, Snapshot, SnapshotList, SnapshotWork};
use object_records::{Home, Record as _};
use tenancy::Authorized;
use tenancy::action::{
    CreateBucketSnapshot, DeleteBucketSnapshot, ListBucket, ListBucketSnapshots,
};

pub use work::WorkStep;

use crate::engine::Engine;
use crate::error::{Failure, SNAPSHOTS_MAX, SnapshotError};
use crate::metadata::bucket_settings::require_writable;
use crate::metadata::commit::Committer;
use crate::metadata::ledger::Ledger;

const FEATURE: &str = "a snapshot";
const NAME_MAX_BYTES: usize = 128;

/// A bucket's part in snapshots and forks.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BucketLineage {
    /// Whether a snapshot can be taken.
    pub is_versioned: bool,
    /// The source of a fork, and the id of its snapshot.
    pub source: Option<(String, u64)>,
    /// Set while a fork lacks some of its objects.
    pub is_filling: bool,
    /// Why a fork will never be complete.
    pub failure: Option<String>,
}

/// A bucket and its snapshots, read for a change.
struct ListChange {
    home: Home,
    bucket: Bucket,
    list: SnapshotList,
    ledger: Ledger,
    /// Set once a snapshot was removed from `list`.
    frees_room: bool,
}

impl ListChange {
    fn position(&self, snapshot: &str) -> Result<usize, SnapshotError> {
        self.list.position(snapshot).ok_or(SnapshotError::NoSuchSnapshot)
    }

    /// Adds a snapshot, and gives its position.
    fn take(&mut self, name: &str, engine: &Engine) -> Result<usize, SnapshotError> {
        let flags = &mut self.bucket.flags;
        let refusals = [
            (flags.is_failed_fork, SnapshotError::ForkFailed),
            (flags.is_filling, SnapshotError::Filling),
            (flags.versioning != Versioning::Enabled, SnapshotError::NotVersioned),
            (flags.counting != Counting::Complete, SnapshotError::NotCounted),
            (self.list.position(name).is_some(), SnapshotError::NameTaken),
            (self.list.snapshots.len() >= SNAPSHOTS_MAX, SnapshotError::TooMany),
        ];
        if let Some((_, refusal)) = refusals.into_iter().find(|(applies, _)| *applies) {
            return Err(refusal);
        }
        flags.epoch = Snapshot::next_id(flags.epoch, engine.now());
        let snapshot = Snapshot { id: flags.epoch, name: name.to_owned(), ..Snapshot::default() };
        self.list.snapshots.push(snapshot);
        Ok(self.list.snapshots.len() - 1)
    }

    /// Removes a snapshot, and starts the search for what it kept from the first key.
    fn remove(&mut self, at: usize) {
        let deleted_snapshot = self.list.snapshots.remove(at).id;
        let id = self.home.bucket();
        let work = SnapshotWork { deleted_snapshot, ..SnapshotWork::new(id, None) };
        self.ledger.put(snapshot::work_key(id), work.encode());
        self.frees_room = true;
    }

    fn finish(mut self) -> Ledger {
        let (flags, key) =
            (&mut self.bucket.flags, setting::key(self.home, BucketSetting::Snapshots));
        let exists = self.list != SnapshotList::default();
        flags.newest_snapshot = self.list.snapshots.last().map_or(0, |newest| newest.id);
        flags.settings.set(BucketSetting::Snapshots, exists);
        match exists {
            true => self.ledger.put(key, self.list.encode()),
            false => self.ledger.delete(key),
        }
        self.ledger.put(bucket::key(self.home), self.bucket.encode());
        self.ledger
    }
}

/// A number would be taken for an id, and the XML of a listing cannot hold every character.
fn is_valid_name(name: &str) -> bool {
    let is_text = |letter: char| !letter.is_control() && !matches!(letter, '\u{fffe}' | '\u{ffff}');
    name.len() <= NAME_MAX_BYTES && name.chars().all(is_text) && name.parse::<u64>().is_err()
}

impl Engine {
    /// Takes a snapshot of the bucket's current objects. An empty `name` gives it none.
    ///
    /// # Errors
    /// [`Failure::Snapshot`], [`Failure::NeedsFormat3`], or those of the store.
    #[runtime::boxed]
    pub async fn create_snapshot(
        &self,
        proof: Authorized<CreateBucketSnapshot>,
        name: &str,
    ) -> Result<Snapshot, Failure> {
        if !is_valid_name(name) {
            return Err(SnapshotError::InvalidName.into());
        }
        self.require_format_3(FEATURE).await?;
        self.change_snapshots(Home::of(proof.into_resource().id), |change| {
            let at = change.take(name, self)?;
            Ok(change.list.snapshots[at].clone())
        })
        .await
    }

    /// The bucket's snapshots, the oldest first.
    ///
    /// # Errors
    /// Those of the store.
    #[runtime::boxed]
    pub async fn list_snapshots(
        &self,
        proof: Authorized<ListBucketSnapshots>,
    ) -> Result<Vec<Snapshot>, Failure> {
        let (_, list) = self.read_setting::<SnapshotList>(Home::of(proof.resource().id)).await?;
        Ok(list.unwrap_or_default().snapshots)
    }

    /// Whether the bucket takes snapshots, and its origin.
    ///
    /// # Errors
    /// Those of the store.
    #[runtime::boxed]
    pub async fn bucket_lineage(
        &self,
        proof: Authorized<ListBucket>,
    ) -> Result<BucketLineage, Failure> {
        let (bucket, list) =
            self.read_setting::<SnapshotList>(Home::of(proof.resource().id)).await?;
        let list = list.filter(|list| !list.source_bucket.is_empty());
        let failure = match bucket.flags.is_filling {
            true => self.fork_failure(bucket.home.bucket()).await?,
            false => None,
        };
        Ok(BucketLineage {
            failure,
            is_versioned: bucket.flags.versioning == Versioning::Enabled,
            source: list.map(|list| (list.source_bucket, list.source_snapshot)),
            is_filling: bucket.flags.is_filling,
        })
    }

    /// Deletes the snapshot with this id or name. [`Self::advance_snapshot_work`] then frees what only it has kept.
    ///
    /// # Errors
    /// [`Failure::Snapshot`], or those of the store.
    #[runtime::boxed]
    pub async fn delete_snapshot(
        &self,
        proof: Authorized<DeleteBucketSnapshot>,
        snapshot: &str,
    ) -> Result<(), Failure> {
        self.change_snapshots(Home::of(proof.into_resource().id), |change| {
            let at = change.position(snapshot)?;
            if !change.list.snapshots[at].forks.is_empty() {
                return Err(SnapshotError::InUse);
            }
            change.remove(at);
            Ok(())
        })
        .await
    }

    async fn change_snapshots<T>(
        &self,
        home: Home,
        apply: impl Fn(&mut ListChange) -> Result<T, SnapshotError>,
    ) -> Result<T, Failure> {
        let committer = Committer::new(self, bucket::key(home));
        kv::transact(&self.inner.runtime, || async {
            let mut change = self.begin_list_change_past_fence(home).await?;
            let result = apply(&mut change)?;
            let frees_room = change.frees_room;
            // Each site of a pair has its own snapshots, so it may delete them in every role.
            if !frees_room {
                require_writable(&change.bucket.flags)?;
            }
            let mut batch = change.finish().finish();
            if frees_room {
                batch.frees_room();
            }
            Ok(committer.commit(batch).await?.is_committed().then_some(result))
        })
        .await
    }

    async fn begin_list_change(&self, home: Home) -> Result<ListChange, Failure> {
        let change = self.begin_list_change_past_fence(home).await?;
        require_writable(&change.bucket.flags)?;
        Ok(change)
    }

    async fn begin_list_change_past_fence(&self, home: Home) -> Result<ListChange, Failure> {
        let keys = [bucket::key(home), setting::key(home, BucketSetting::Snapshots)];
        let [found, list] = self.look(keys).await?;
        let (bucket, ledger) = self.begin_change_past_fence(home, found)?;
        let list = list.map(|list| SnapshotList::decode(&list.value)).transpose()?;
        Ok(ListChange { home, bucket, list: list.unwrap_or_default(), ledger, frees_room: false })
    }
}
