//! Pages through the versions whose bytes cannot be read.

use std::collections::HashMap;
use std::ops::ControlFlow;

use copy_verdict::CopyVerdict;
use kv::Key;
use object_records::bucket::{self, Bucket};
use object_records::object::{self, Body, Object};
use object_records::version::{self, Version, VersionName};
use object_records::{Home, Kind, Record as _, kind_range};
use runtime::Urgency;
use types::{BucketId, VersionId};

use super::ByteLoss;
use crate::engine::Engine;
use crate::error::Failure;
use crate::metadata::scan::{place_of, visit_piece};

/// The kinds of records that can have a body, ascending.
const KINDS: [Kind; 3] = [Kind::Current, Kind::Noncurrent, Kind::Kept];
const PAGE_RECORDS: usize = 1024;
/// A page ends with the version that exceeds this, which bounds the number of its parts.
const PAGE_BYTES: u64 = 1 << 30;

/// A version whose bytes cannot be read.
#[derive(Clone, Debug)]
pub struct LostVersion {
    /// The name of its bucket.
    pub bucket: String,
    /// The id of its bucket.
    pub bucket_id: BucketId,
    /// Its key.
    pub key: String,
    /// Its name in requests.
    pub name: VersionName,
    /// The id under which it is stored.
    pub id: VersionId,
    /// Its length in bytes.
    pub len: u64,
    /// Set when it is deleted, and only snapshots keep it.
    pub is_kept: bool,
    /// Its unreadable pieces.
    pub loss: ByteLoss,
    /// Its record.
    pub object: Object,
}

impl LostVersion {
    /// Whether all its unreadable pieces wait for drives that may return.
    pub fn is_offline(&self) -> bool {
        !self.loss.verdict.is_lost()
    }

    /// Whether only a client's key could seal its bytes again.
    pub fn needs_customer_key(&self) -> bool {
        self.object.has_customer_key()
    }
}

/// A page of such versions. It may be empty although more follow.
#[derive(Debug)]
pub struct LostPage {
    /// In the order of their records.
    pub versions: Vec<LostVersion>,
    /// The number of versions with shards that the page has passed, because they can be read.
    pub readable: u64,
    /// The verdict on those.
    pub others: CopyVerdict,
    /// The position of the next page; `None` at the end.
    pub next: Option<String>,
}

/// A version with a blob or with parts.
struct ShardedVersion {
    bucket: BucketId,
    key: String,
    object: Object,
}

impl ShardedVersion {
    /// `None` also for a damaged record, which `meta verify` reports.
    fn decode(kind: Kind, key: &[u8], value: &[u8]) -> Option<Self> {
        let Ok(Version::Object(object)) = Version::decode(value) else { return None };
        let (bucket, key) = match kind {
            _ if object.body == Body::Inline => return None,
            Kind::Current => object::parse_key(key).map(|(id, key)| (id, key.to_owned()))?,
            _ => version::parse_key(key, kind).map(|(id, key, _)| (id, key))?,
        };
        Some(Self { bucket, key, object })
    }
}

impl Engine {
    /// The unreadable versions among a page of those of one bucket, or of all. `from` is the `next` of an earlier page.
    ///
    /// # Errors
    /// Those of the metadata store.
    #[runtime::boxed]
    pub async fn lost_versions(
        &self,
        bucket: Option<BucketId>,
        from: Option<&str>,
    ) -> Result<LostPage, Failure> {
        let _turn = self.inner.throttle.turn(Urgency::Repair).await;
        let from = from.and_then(types::hex::decode).and_then(|bytes| Key::new(bytes).ok());
        let (versions, next) = self.sharded_versions(bucket, from).await?;
        let losses = self.losses_of(versions.iter().map(|it| &it.object).collect()).await?;
        let sharded = losses.iter().map(|loss| loss.verdict);
        let others = CopyVerdict::of_blobs(sharded.filter(CopyVerdict::is_readable));
        let next = next.map(|key| types::hex::encode(key.as_bytes()));
        let mut page = LostPage { versions: Vec::new(), readable: 0, others, next };
        let mut names: HashMap<BucketId, String> = HashMap::new();
        for (ShardedVersion { bucket, key, object }, loss) in versions.into_iter().zip(losses) {
            if loss.verdict.is_readable() {
                page.readable += 1;
                continue;
            }
            let name = match names.get(&bucket) {
                Some(name) => name.clone(),
                None => self.name_of_bucket(bucket).await?,
            };
            names.insert(bucket, name.clone());
            page.versions.push(LostVersion {
                bucket: name,
                bucket_id: bucket,
                key,
                name: object.lineage.name(object.version),
                id: object.version,
                len: object.len,
                is_kept: object.snapshot.is_kept,
                loss,
                object,
            });
        }
        Ok(page)
    }

    async fn name_of_bucket(&self, id: BucketId) -> Result<String, Failure> {
        let [found] = self.look([bucket::key(Home::of(id))]).await?;
        let record = found.map(|found| Bucket::decode(&found.value)).transpose()?;
        Ok(record.map_or_else(|| id.to_string(), |record| record.name.to_string()))
    }

    async fn sharded_versions(
        &self,
        bucket: Option<BucketId>,
        from: Option<Key>,
    ) -> Result<(Vec<ShardedVersion>, Option<Key>), Failure> {
        let token = bucket.map(|id| Home::of(id).token());
        let from = from.or(token.map(|token| kind_range(token, Kind::Current).start().clone()));
        let is_beyond = |key: &[u8]| {
            token.is_some_and(|token| place_of(key).is_none_or(|(found, _)| found != token.0))
        };
        let mut versions = Vec::new();
        let mut records = 0;
        let mut bytes = 0;
        let mut next = None;
        let mut visit = |kind, key: &[u8], value: &[u8], _| {
            if records >= PAGE_RECORDS || bytes >= PAGE_BYTES || is_beyond(key) {
                next = Key::new(key.to_vec()).ok();
                return ControlFlow::Break(());
            }
            records += 1;
            let version = ShardedVersion::decode(kind, key, value);
            // Buckets may share a token.
            if let Some(version) = version.filter(|it| bucket.is_none_or(|id| id == it.bucket)) {
                bytes += version.object.len;
                versions.push(version);
            }
            ControlFlow::Continue(())
        };
        let rest = visit_piece(&*self.inner.kv, &KINDS, from.as_ref(), &mut visit).await?;
        Ok((versions, next.or(rest).filter(|key| !is_beyond(key.as_bytes()))))
    }
}
