//! Finds the versions of a standby whose bytes cannot be read, from the repair tasks that reads, scrubs and sweeps have filed.
//!
//! A task lies under the blob's home, which may be another bucket than that of its owners, or a deleted one. Its margin may be
//! out of date. So the search passes all tasks, asks the drives, and follows the references of each unreadable blob.

use std::collections::hash_map::Entry;
use std::collections::{BTreeSet, HashMap};
use std::ops::ControlFlow;

use kv::{Cursor, Key};
use net::DriveState;
use object_records::blob::{self, Blob};
use object_records::bucket::{self, Bucket};
use object_records::manifest::{self, Manifest};
use object_records::reference::{self, Owner, Reference, Target};
use object_records::repair::{self, Repair};
use object_records::site::SiteMark;
use object_records::version::VersionName;
use object_records::{Home, Kind, Place, Record as _};
use placement::{DriveDomains, DriveRole, ShardGroup, ShardSpread};
use types::{BlobId, BucketId, BucketName, UploadId, VersionId};

use super::{BLOBS_AT_ONCE, BlobState, BodyPiece};
use crate::engine::Engine;
use crate::error::Failure;
use crate::metadata::scan::visit_piece;
use crate::site::has_customer_key;

/// A page ends with the blob that exceeds this, because only a read can judge a blob with damaged shards.
const PAGE_BYTES: u64 = 1 << 30;
/// A page ends with this many versions. Further owners of its last blob are found once these have new bytes.
const PAGE_VERSIONS: usize = 1024;

/// A version of a following bucket whose bytes cannot be read.
#[derive(Clone, Debug)]
pub struct UnreadableCopy {
    /// The name of its bucket.
    pub bucket: BucketName,
    /// The id under which both sites know the bucket.
    pub identity: BucketId,
    /// Its key.
    pub key: String,
    /// Its name.
    pub name: VersionName,
    /// Unset if drives may return with enough shards.
    pub is_lost: bool,
}

/// The result for a page of repair tasks. It may be empty although more follow.
#[derive(Debug, Default)]
pub struct UnreadablePage {
    /// A version may appear in several pages.
    pub versions: Vec<UnreadableCopy>,
    /// Set if a damaged record has kept a task from being judged.
    pub has_damage: bool,
    /// The start of the next page; `None` at the end.
    pub next: Option<Key>,
}

/// A repair task's key, and the blob that it names unless the task is damaged.
struct FiledTask {
    key: Key,
    blob: Option<(Home, BlobId)>,
}

/// The work on one page.
struct PageSearch<'a> {
    engine: &'a Engine,
    page: UnreadablePage,
    /// `None` for a bucket that does not follow.
    buckets: HashMap<BucketId, Option<Bucket>>,
    /// The part sets whose versions are listed as lost.
    lost_sets: BTreeSet<UploadId>,
}

impl Engine {
    /// The unreadable versions of following buckets, by one page of all repair tasks. `from` is the `next` of an earlier page.
    ///
    /// # Errors
    /// Those of the metadata store.
    #[runtime::boxed]
    pub async fn unreadable_copies(&self, from: Option<&Key>) -> Result<UnreadablePage, Failure> {
        let (tasks, next) = self.filed_tasks(from).await?;
        let mut search = PageSearch {
            engine: self,
            page: UnreadablePage { next, ..UnreadablePage::default() },
            buckets: HashMap::new(),
            lost_sets: BTreeSet::new(),
        };
        let (keys, pieces) = search.read_blobs(tasks).await?;
        let states = self.judge_pieces(&pieces).await?;
        for ((key, piece), state) in keys.into_iter().zip(&pieces).zip(states) {
            if search.is_full() {
                search.page.next = Some(key);
                break;
            }
            if state == BlobState::Readable {
                continue;
            }
            match search.add_owners(piece, state == BlobState::Lost).await {
                Err(Failure::Damaged(_)) => search.page.has_damage = true,
                result => result?,
            }
        }
        Ok(search.page)
    }

    async fn filed_tasks(
        &self,
        from: Option<&Key>,
    ) -> Result<(Vec<FiledTask>, Option<Key>), Failure> {
        let mut tasks = Vec::new();
        let mut next = None;
        let mut visit = |_, key: &[u8], value: &[u8], _| {
            let Ok(stored) = Key::new(key.to_vec()) else { return ControlFlow::Continue(()) };
            if tasks.len() >= BLOBS_AT_ONCE {
                next = Some(stored);
                return ControlFlow::Break(());
            }
            let home = Repair::decode(value).ok().map(|task| Home::of(task.home));
            let id = repair::parse_key(key).map(|(_, id)| id);
            tasks.push(FiledTask { key: stored, blob: home.zip(id) });
            ControlFlow::Continue(())
        };
        let rest = visit_piece(&*self.inner.kv, &[Kind::Repair], from, &mut visit).await?;
        Ok((tasks, next.or(rest)))
    }

    /// Whether more drives are offline or being refilled than the default geometry tolerates. Blobs without a repair task may
    /// then be unreadable too. Drives that count as lost for good have had their sweep, or are having it.
    #[runtime::boxed]
    pub async fn lacks_too_many_drives(&self) -> bool {
        let mut statuses = self.drive_statuses().await;
        statuses.retain(|(drive, _)| drive.state != DriveRole::Metadata && !self.is_out(drive.id));
        let lacking = statuses
            .iter()
            .filter(|(_, status)| status.state == DriveState::Away || status.refill.is_some());
        let lacking = BTreeSet::from_iter(lacking.map(|(drive, _)| drive.id));
        if lacking.is_empty() {
            return false;
        }
        let topology = self.topology();
        let geometry = topology.wanted(Default::default());
        let drives = || statuses.iter().map(|(drive, _)| drive);
        let machines = BTreeSet::from_iter(drives().map(|drive| drive.node));
        let zones = BTreeSet::from_iter(drives().map(|drive| &drive.zone));
        let spread = ShardSpread {
            needed: geometry.data(),
            shards: geometry.total(),
            per_machine: geometry.total().div_ceil(machines.len()),
            per_zone: geometry.total().div_ceil(zones.len()),
        };
        let group = ShardGroup { spread, drives: drives().map(|drive| drive.id).collect() };
        DriveDomains::of(&topology.layout).spare(&group, &lacking).is_none()
    }
}

impl PageSearch<'_> {
    fn is_full(&self) -> bool {
        self.page.versions.len() >= PAGE_VERSIONS
    }

    /// The blobs that still exist, and the key of the task of each.
    async fn read_blobs(
        &mut self,
        tasks: Vec<FiledTask>,
    ) -> Result<(Vec<Key>, Vec<BodyPiece>), Failure> {
        self.page.has_damage |= tasks.iter().any(|task| task.blob.is_none());
        let tasks = Vec::from_iter(tasks.into_iter().filter_map(|it| Some((it.key, it.blob?))));
        let mut keys = Vec::new();
        let mut pieces = Vec::new();
        if tasks.is_empty() {
            return Ok((keys, pieces));
        }
        let records = Vec::from_iter(tasks.iter().map(|(_, (home, id))| blob::key(*home, *id)));
        let records = self.engine.inner.kv.multi_get(&records).await?;
        let mut bytes = 0;
        for ((key, (home, _)), found) in tasks.into_iter().zip(records) {
            if bytes >= PAGE_BYTES {
                self.page.next = Some(key);
                break;
            }
            let Some(found) = found else { continue };
            let Ok(Blob { location: blob, .. }) = Blob::decode(&found.value) else {
                self.page.has_damage = true;
                continue;
            };
            bytes += blob.len;
            keys.push(key);
            pieces.push(BodyPiece { home, range: 0..blob.len, blob, part: None });
        }
        Ok((keys, pieces))
    }

    /// Lists the versions that use the blob of `piece`, as their body or as one of their parts.
    async fn add_owners(&mut self, piece: &BodyPiece, is_lost: bool) -> Result<(), Failure> {
        let engine = self.engine;
        let mut targets = vec![Target::Blob(piece.blob.id)];
        while let Some(target) = targets.pop() {
            let mut owners = Cursor::live(&*engine.inner.kv, reference::range(piece.home, target));
            while !self.is_full()
                && let Some(entry) = owners.next().await?
            {
                let parsed = reference::parse_key(entry.key.as_bytes());
                match parsed.ok_or(Failure::Damaged("reference"))?.1 {
                    Owner::Version(id) => {
                        self.add_version(Reference::decode(&entry.value)?, id, is_lost).await?;
                    }
                    Owner::Part(set, _) if self.lost_sets.contains(&set) => {}
                    Owner::Part(set, number) => {
                        // An open upload has no manifest, and a completion may have left the part out.
                        let [found] = engine.look([manifest::key(piece.home, set)]).await?;
                        let manifest = found.map(|it| Manifest::decode(&it.value)).transpose()?;
                        if manifest.is_some_and(|manifest| manifest.contains(number)) {
                            targets.push(Target::PartSet(set));
                            self.lost_sets.extend(is_lost.then_some(set));
                        }
                    }
                }
            }
        }
        Ok(())
    }

    async fn add_version(
        &mut self,
        owner: Reference,
        id: VersionId,
        is_lost: bool,
    ) -> Result<(), Failure> {
        let engine = self.engine;
        let home = Home::of(owner.bucket);
        if let Entry::Vacant(unread) = self.buckets.entry(owner.bucket) {
            let [found] = engine.look([bucket::key(home)]).await?;
            let record = found.map(|found| Bucket::decode(&found.value)).transpose()?;
            let follows =
                |it: &Bucket| it.flags.site.mark == SiteMark::Following && !it.flags.is_filling;
            unread.insert(record.filter(follows));
        }
        let Some(Some(record)) = self.buckets.get(&owner.bucket) else { return Ok(()) };
        let Some(stored) = engine.read_by_id(Place { home, key: &owner.key }, id).await? else {
            return Ok(());
        };
        // Such versions are this site's own, and no copies of the primary's.
        let is_kept = stored.version.object().is_some_and(|object| object.snapshot.is_kept);
        if is_kept || has_customer_key(&stored.version) {
            return Ok(());
        }
        self.page.versions.push(UnreadableCopy {
            bucket: record.name.clone(),
            identity: record.flags.site.identity.unwrap_or(owner.bucket),
            key: owner.key,
            name: stored.version.name(),
            is_lost,
        });
        Ok(())
    }
}
