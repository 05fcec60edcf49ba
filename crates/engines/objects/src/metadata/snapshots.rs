//! Finds the version that a snapshot sees, and decides whether a delete must leave a version to the snapshots.
//! [`object_records::snapshot`] explains the epochs.

use bytes::Bytes;
use kv::{Cursor, Direction, Guard, Key};
use object_records::setting::BucketSetting;
use object_records::snapshot::{self, FormerHead, SnapshotList};
use object_records::version::VersionNaming;
use object_records::{Place, Record as _, body, version};
use types::VersionId;

use crate::engine::Engine;
use crate::error::{Failure, GetError, SnapshotError};
use crate::metadata::bucket_settings::{BucketState, SettingRecord};
use crate::metadata::ledger::Ledger;
use crate::metadata::read_horizon::LOOKS_MAX;
use crate::metadata::versions::{KeyState, StoredObject, StoredVersion, as_object};

impl SettingRecord for SnapshotList {
    const SETTING: BucketSetting = BucketSetting::Snapshots;

    fn cached_bytes(&self) -> usize {
        256 * (1 + self.snapshots.len())
    }
}

impl Engine {
    /// The id of the snapshot with this id or name. It was taken before `bucket` was read.
    pub(crate) async fn snapshot_id(
        &self,
        bucket: &BucketState,
        text: &str,
    ) -> Result<u64, Failure> {
        let list = self.inner.snapshots.get(self, bucket).await?;
        let id = list.and_then(|list| Some(list.snapshots.get(list.position(text)?)?.id));
        Ok(id.filter(|id| *id <= bucket.flags.epoch).ok_or(SnapshotError::NoSuchSnapshot)?)
    }

    /// The object that was current when `snapshot` was taken, with its inline body.
    pub(crate) async fn find_in_snapshot(
        &self,
        place: Place<'_>,
        snapshot: &str,
    ) -> Result<StoredObject, GetError> {
        for _ in 0..LOOKS_MAX {
            let KeyState { bucket, head } = self.read_key(place).await?;
            let id = self.snapshot_id(&bucket, snapshot).await?;
            let is_seen = |head: &StoredVersion| {
                head.version.object().is_some_and(|object| object.snapshot.since < id)
            };
            let found = match head.filter(is_seen) {
                Some(head) if head.version.object().is_some_and(|it| it.has_inline_record()) => {
                    self.read_with_body(place, bucket, head.version.id()).await?
                }
                Some(head) => return as_object(bucket, Some(head), None),
                None => match self.former_head(place, id).await? {
                    Some(former) => self.read_with_body(place, bucket, former.version).await?,
                    None => {
                        // The deletion of the snapshot may have removed the record.
                        let bucket = self.read_bucket(place.home).await?;
                        self.snapshot_id(&bucket, &id.to_string()).await?;
                        return Err(GetError::NoSuchKey);
                    }
                },
            };
            if let Some(found) = found {
                return Ok(found);
            }
        }
        Err(Failure::Contended.into())
    }

    /// The object of this id wherever it is, and its inline body, at one revision.
    pub(crate) async fn read_with_body(
        &self,
        place: Place<'_>,
        bucket: BucketState,
        id: VersionId,
    ) -> Result<Option<StoredObject>, Failure> {
        let (unversioned, versioned) = (
            body::current_key(place.home, place.key),
            version::body_key(place.home, place.key, id),
        );
        let keys = [
            place.current_key(),
            place.noncurrent_key(id),
            place.kept_key(id),
            unversioned,
            versioned,
        ];
        let [records @ .., unversioned, versioned] = self.look(keys).await?;
        let Ok(found) = as_object(bucket, StoredVersion::of_id(records, id)?, None) else {
            return Ok(None);
        };
        let is_unversioned = found.object.lineage.naming == VersionNaming::Unversioned;
        Ok(Some(StoredObject {
            beside: if is_unversioned { unversioned } else { versioned },
            ..found
        }))
    }

    async fn former_head(&self, place: Place<'_>, id: u64) -> Result<Option<FormerHead>, Failure> {
        let all = snapshot::former_range_of_key(place.home, place.key);
        let Some(later) = all.starting_at(snapshot::former_key(place, id)) else { return Ok(None) };
        let page = self.inner.kv.scan(&later, 1, Direction::Forward).await?;
        let first = page.entries.first().map(|entry| FormerHead::decode(&entry.value));
        Ok(first.transpose()?.filter(|former| former.is_in(id)))
    }

    /// The key of a former head, other than `except`, that names the version `id`.
    pub(crate) async fn find_former_head_of(
        &self,
        place: Place<'_>,
        id: VersionId,
        except: Option<&Key>,
    ) -> Result<Option<Key>, Failure> {
        let range = snapshot::former_range_of_key(place.home, place.key);
        let mut formers = Cursor::live(&*self.inner.kv, range);
        while let Some(entry) = formers.next().await? {
            if Some(&entry.key) != except && FormerHead::decode(&entry.value)?.version == id {
                return Ok(Some(entry.key));
            }
        }
        Ok(None)
    }

    /// The argument `kept` of [`Ledger::remove`], in a bucket whose newest snapshot is `newest`.
    pub(crate) async fn read_keeping(
        &self,
        place: Place<'_>,
        old: &StoredVersion,
        newest: u64,
        ledger: &mut Ledger,
    ) -> Result<Option<Bytes>, Failure> {
        let Some(object) = old.version.object() else { return Ok(None) };
        if !old.is_head || object.snapshot.since >= newest {
            let former = self.find_former_head_of(place, object.version, None).await?;
            // The removal of the last former head frees the version, so one must outlast this batch.
            return Ok(former.map(|key| ledger.guard(Guard::Exists(key))).map(|()| Bytes::new()));
        }
        if object.lineage.naming != VersionNaming::Unversioned || !object.has_inline_record() {
            return Ok(Some(Bytes::new()));
        }
        let [record, beside] = self.look([place.current_key(), place.body_key(object)]).await?;
        if record.is_none_or(|record| record.revision != old.revision) {
            // The batch guards that revision, and will conflict.
            return Ok(Some(Bytes::new()));
        }
        let beside = beside.ok_or(Failure::Damaged("body"))?;
        Ok(Some(body::open(body::Context::Version(object.version), &beside.value)?))
    }
}
