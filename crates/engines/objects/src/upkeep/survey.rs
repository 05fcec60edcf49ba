//! Reads the blobs that objects and uploads use, page by page, with their known damage. Only the weights include
//! blobs that wait for collection or for the end of a hold.
//!
//! Not here: counting and judging them (crate `control`).

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use kv::{Cursor, Key, KeyRange, Reader};
use net::{Presence, ShardId};
use object_records::reference::{self, Owner, Target};
use object_records::repair::{self, Fault, Missed, Repair};
use object_records::{BlobLocation, CopyPlace, Kind, Record as _, kind_range, prefix_range};
use placement::{DriveDomains, ShardGroup};
use serde::{Deserialize, Serialize};
use types::{BlobId, DriveId, Token, UploadId};

use crate::engine::Engine;
use crate::error::Failure;

/// Records per read.
const PAGE: usize = 1000;
/// The wait for a drive to say whether it has a shard.
const PATIENCE: Duration = Duration::from_secs(2);

/// The drives of the layout that reads cannot rely on.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DriveOutage {
    /// These serve nothing.
    pub away: BTreeSet<DriveId>,
    /// These were recreated empty, and have only the shards that were written since.
    pub refilling: BTreeSet<DriveId>,
}

/// A blob that an object or an open upload uses.
pub struct LiveBlob {
    /// Its record.
    pub location: BlobLocation,
    /// Whether it waits for repair.
    pub has_task: bool,
    damaged: Vec<Missed>,
    owners: ObjectCount,
}

impl LiveBlob {
    /// Its shards that are not known to be damaged.
    pub fn group(&self, domains: &DriveDomains) -> ShardGroup {
        self.location.group(domains, |place| !self.is_damaged(place))
    }

    fn is_damaged(&self, place: &CopyPlace) -> bool {
        self.damaged.iter().any(|missed| (missed.index, missed.copy) == (place.index, place.copy))
    }
}

/// Counts versions of objects. One that has several parts counts once.
#[derive(Default)]
pub struct ObjectCount {
    single: u64,
    /// The versions that use each part set; 0 for an open upload.
    multipart: BTreeMap<UploadId, u64>,
}

impl ObjectCount {
    /// Adds the objects that use `blob`.
    pub fn add(&mut self, blob: &LiveBlob) {
        self.single += blob.owners.single;
        self.multipart.extend(&blob.owners.multipart);
    }

    /// The number of open uploads, which [`Self::total`] leaves out.
    pub fn uploads(&self) -> u64 {
        self.multipart.values().filter(|versions| **versions == 0).count() as u64
    }

    /// The number of versions.
    pub fn total(&self) -> u64 {
        self.single + self.multipart.values().sum::<u64>()
    }
}

/// Bytes of the shards that blob records list, by use. A blob that several objects share counts once.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct BlobWeights {
    /// Data shards of current and noncurrent objects.
    pub objects: u64,
    /// Data shards of open uploads.
    pub uploads: u64,
    /// The other shards of both.
    pub parity: u64,
    /// All shards of the blobs that wait for collection or for the end of a hold.
    pub unused: u64,
}

impl Engine {
    /// Adds a page of blobs to `weights`. Pages as [`Self::live_blobs`] does.
    ///
    /// # Errors
    /// Those of the metadata store.
    #[runtime::boxed]
    pub async fn weigh_blobs(
        &self,
        from: Option<&Key>,
        mut weights: BlobWeights,
    ) -> Result<(BlobWeights, Option<Key>), Failure> {
        let (by_token, next) = self.blob_page(from).await?;
        let reader = self.inner.kv.snapshot().await?;
        for (token, blobs) in by_token {
            let (Some(first), Some(last)) = (blobs.first(), blobs.last()) else { continue };
            let span = BlobSpan { reader: &*reader, token, ends: [first.id, last.id] };
            let owners = span.owners().await?;
            for blob in blobs {
                let raw = blob.shard_bytes() * blob.copies.len() as u64;
                let (sum, bytes) = match owners.get(&blob.id).map(ObjectCount::total) {
                    None => (&mut weights.unused, raw),
                    Some(0) => (&mut weights.uploads, blob.len.min(raw)),
                    Some(_) => (&mut weights.objects, blob.len.min(raw)),
                };
                *sum += bytes;
                weights.parity += raw - bytes;
            }
        }
        Ok((weights, next))
    }

    async fn blob_page(
        &self,
        from: Option<&Key>,
    ) -> Result<(BTreeMap<Token, Vec<BlobLocation>>, Option<Key>), Failure> {
        let mut by_token: BTreeMap<Token, Vec<BlobLocation>> = BTreeMap::new();
        let mut note = |token, location| by_token.entry(token).or_default().push(location);
        let next = self.visit_blobs(from, PAGE as u64, &mut note).await?;
        Ok((by_token, next))
    }

    /// A page of live blobs that begins at `from`, and the start of the next page unless this is the last.
    ///
    /// # Errors
    /// Those of the metadata store.
    #[runtime::boxed]
    pub async fn live_blobs(
        &self,
        from: Option<&Key>,
    ) -> Result<(Vec<LiveBlob>, Option<Key>), Failure> {
        let (by_token, next) = self.blob_page(from).await?;
        let (reader, mut live) = (self.inner.kv.snapshot().await?, Vec::new());
        for (token, blobs) in by_token {
            let (Some(first), Some(last)) = (blobs.first(), blobs.last()) else { continue };
            let span = BlobSpan { reader: &*reader, token, ends: [first.id, last.id] };
            let (mut owners, mut tasks) = (span.owners().await?, span.tasks().await?);
            live.extend(blobs.into_iter().filter_map(|location| {
                let (owners, task) = (owners.remove(&location.id)?, tasks.remove(&location.id));
                let (has_task, damaged) = (task.is_some(), task.unwrap_or_default());
                Some(LiveBlob { location, has_task, damaged, owners })
            }));
        }
        Ok((live, next))
    }

    /// Whether an object or an open upload uses the blob.
    pub(crate) async fn is_live(&self, token: Token, blob: BlobId) -> Result<bool, Failure> {
        let reader = self.inner.kv.snapshot().await?;
        let span = BlobSpan { reader: &*reader, token, ends: [blob, blob] };
        Ok(!span.owners().await?.is_empty())
    }

    /// Whether enough shards of `blob` exist during `outage`. It asks a drive only when a doubtful shard decides.
    /// A corrupt shard counts, because only repair can tell whether its intact frames suffice.
    #[runtime::boxed]
    pub async fn is_readable(
        &self,
        blob: &LiveBlob,
        domains: &DriveDomains,
        outage: &DriveOutage,
    ) -> bool {
        let BlobLocation { id, geometry, copies, .. } = &blob.location;
        let (doubtful, certain): (Vec<&CopyPlace>, Vec<_>) = copies
            .iter()
            .filter(|place| domains.has(place.drive) && !outage.away.contains(&place.drive))
            .partition(|place| outage.refilling.contains(&place.drive) || blob.is_damaged(place));
        let mut found: BTreeSet<u8> = certain.into_iter().map(|place| place.index).collect();
        for place in doubtful {
            if found.len() >= geometry.data() {
                break;
            }
            let shard = ShardId { blob: *id, index: place.index, copy: place.copy };
            let asked = self.inner.carrier.presence(place.drive, vec![shard]);
            let answer = runtime::timeout(&*self.inner.runtime.clock, PATIENCE, asked).await;
            let answer = answer.and_then(Result::ok);
            if matches!(answer.as_deref(), Some([Presence::Whole | Presence::Damaged])) {
                found.insert(place.index);
            }
        }
        if found.len() < geometry.data() && self.is_adopting() {
            let moved = self.find_copies(&blob.location).await.into_iter();
            found.extend(moved.filter(|it| !outage.away.contains(&it.drive)).map(|it| it.index));
        }
        found.len() >= geometry.data()
    }
}

/// Consecutive blobs of one token. Their references and tasks are consecutive too, so a few scans read them all.
struct BlobSpan<'a> {
    reader: &'a dyn Reader,
    token: Token,
    ends: [BlobId; 2],
}

impl BlobSpan<'_> {
    /// The records of `kind` whose keys continue with `byte` and the id of one of the blobs.
    fn records(&self, kind: Kind, byte: u8) -> Cursor<'_> {
        let range = |id: BlobId| prefix_range(self.token, kind, &[&[byte], &id.to_bytes()]);
        let [first, last] = self.ends.map(range);
        let all = KeyRange::new(first.start().clone(), last.end().clone()).unwrap_or(first);
        Cursor::new(self.reader, all).page_entries(PAGE)
    }

    async fn owners(&self) -> Result<BTreeMap<BlobId, ObjectCount>, Failure> {
        let (mut owners, mut sets) = (BTreeMap::<_, ObjectCount>::new(), BTreeMap::new());
        let [of_blobs, ..] = Target::Blob(self.ends[0]).to_bytes();
        let mut references = self.records(Kind::Reference, of_blobs);
        while let Some(entry) = references.next().await? {
            let parsed = reference::parse_key(entry.key.as_bytes());
            let Some((Target::Blob(blob), owner)) = parsed else { continue };
            let Owner::Part(upload, _) = owner else {
                owners.entry(blob).or_default().single += 1;
                continue;
            };
            let versions = match sets.get(&upload) {
                Some(known) => *known,
                None => self.versions_of(upload).await?,
            };
            sets.insert(upload, versions);
            if let Some(versions) = versions {
                owners.entry(blob).or_default().multipart.insert(upload, versions);
            }
        }
        Ok(owners)
    }

    /// The number of versions that use the parts of `upload`; `None` if the parts are garbage.
    async fn versions_of(&self, upload: UploadId) -> Result<Option<u64>, Failure> {
        let target = Target::PartSet(upload).to_bytes();
        let range = prefix_range(self.token, Kind::Reference, &[&target]);
        let (mut references, mut versions) = (Cursor::new(self.reader, range), 0);
        while references.next().await?.is_some() {
            versions += 1;
        }
        let pulse = prefix_range(self.token, Kind::Pulse, &[&upload.to_bytes()]);
        Ok((versions > 0 || self.reader.get(pulse.start()).await?.is_some()).then_some(versions))
    }

    /// The missing and corrupt copies of each blob that has a repair task.
    async fn tasks(&self) -> Result<BTreeMap<BlobId, Vec<Missed>>, Failure> {
        let mut tasks = BTreeMap::<_, Vec<_>>::new();
        let all = kind_range(self.token, Kind::Repair);
        let last = self.reader.scan(&all, 1, kv::Direction::Backward).await?.entries.pop();
        let Some(last) = last else { return Ok(tasks) };
        let largest = repair::parse_key(last.key.as_bytes()).map_or(u8::MAX, |(margin, _)| margin);
        for margin in 0..=largest {
            let mut records = self.records(Kind::Repair, margin);
            while let Some(entry) = records.next().await? {
                let Some((_, blob)) = repair::parse_key(entry.key.as_bytes()) else { continue };
                let copies = Repair::decode(&entry.value).into_iter().flat_map(|task| task.copies);
                // The current state of a drive says whether it is still away.
                tasks.entry(blob).or_default().extend(copies.filter(|it| it.fault != Fault::Away));
            }
        }
        Ok(tasks)
    }
}
