//! Finds the versions of a paired site whose bytes cannot be read, from the repair tasks that reads, scrubs and sweeps have filed.
//!
//! A task lies under the blob's home, which may be another bucket than that of its owners, or a deleted one. Its margin may be
//! out of date. So the search passes all tasks, asks the drives, and follows the references of each unreadable blob.

use std::collections::BTreeSet;
use std::ops::ControlFlow;

use copy_verdict::CopyVerdict;
use kv::{Cursor, Key};
use object_records::blob::{self, Blob};
use object_records::manifest::{self, Manifest};
use object_records::reference::{self, Owner, Reference, Target};
use object_records::repair::{self, Repair};
use object_records::{Home, Kind, Place, Record as _};
use types::{BlobId, UploadId, VersionId};

use super::search::{PairedBuckets, UnreadableCopy};
use super::{BLOBS_AT_ONCE, BodyPiece};
use crate::engine::Engine;
use crate::error::Failure;
use crate::metadata::scan::visit_piece;

/// A page ends with the blob that exceeds this, because only a read can judge a blob with damaged shards.
const PAGE_BYTES: u64 = 1 << 30;
/// A page ends with this many versions. Further owners of its last blob are found once these have new bytes.
const PAGE_VERSIONS: usize = 1024;

/// A repair task's key, and the blob that it names unless the task is damaged.
struct FiledTask {
    key: Key,
    blob: Option<(Home, BlobId)>,
}

/// The result for a page of repair tasks. It may be empty although more follow.
#[derive(Default)]
pub(super) struct FiledPage {
    pub(super) versions: Vec<UnreadableCopy>,
    /// Set if a damaged record has kept a task from being judged.
    pub(super) has_damage: bool,
    pub(super) next: Option<Key>,
}

/// The work on one page.
struct PageSearch<'a> {
    engine: &'a Engine,
    page: FiledPage,
    buckets: PairedBuckets,
    /// The part sets whose versions are listed as lost.
    lost_sets: BTreeSet<UploadId>,
}

impl Engine {
    /// The unreadable versions of paired buckets, by one page of all repair tasks.
    pub(super) async fn filed_losses(&self, from: Option<&Key>) -> Result<FiledPage, Failure> {
        let (tasks, next) = self.filed_tasks(from).await?;
        let mut search = PageSearch {
            engine: self,
            page: FiledPage { next, ..FiledPage::default() },
            buckets: PairedBuckets::default(),
            lost_sets: BTreeSet::new(),
        };
        let (keys, pieces) = search.read_blobs(tasks).await?;
        let verdicts = self.judge_pieces(&pieces).await?;
        for ((key, piece), verdict) in keys.into_iter().zip(&pieces).zip(verdicts) {
            if search.is_full() {
                search.page.next = Some(key);
                break;
            }
            if verdict.is_readable() {
                continue;
            }
            match search.add_owners(piece, verdict).await {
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
    async fn add_owners(&mut self, piece: &BodyPiece, verdict: CopyVerdict) -> Result<(), Failure> {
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
                        self.add_version(Reference::decode(&entry.value)?, id, verdict).await?;
                    }
                    Owner::Part(set, _) if self.lost_sets.contains(&set) => {}
                    Owner::Part(set, number) => {
                        // An open upload has no manifest, and a completion may have left the part out.
                        let [found] = engine.look([manifest::key(piece.home, set)]).await?;
                        let manifest = found.map(|it| Manifest::decode(&it.value)).transpose()?;
                        if manifest.is_some_and(|manifest| manifest.contains(number)) {
                            targets.push(Target::PartSet(set));
                            self.lost_sets.extend(verdict.is_lost().then_some(set));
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
        verdict: CopyVerdict,
    ) -> Result<(), Failure> {
        let place = Place { home: Home::of(owner.bucket), key: &owner.key };
        let Some(stored) = self.engine.read_by_id(place, id).await? else { return Ok(()) };
        if let Some(object) = stored.version.object() {
            let copy = self.buckets.copy_of(self.engine, place, object, verdict).await?;
            self.page.versions.extend(copy);
        }
        Ok(())
    }
}
