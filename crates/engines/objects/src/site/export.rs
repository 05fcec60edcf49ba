//! Reads what the primary sends: a bucket's settings, and its versions without what is this site's own.

use std::collections::BTreeMap;
use std::ops::Range;

use blobs::digest::ChecksumKind;
use bytes::{Bytes, BytesMut};
use futures::StreamExt as _;
use kv::{KvError, ReadFloor, control};
use object_records::bucket::{self, Bucket, BucketFlags};
use object_records::lock::{ObjectLock, Retention};
use object_records::object::{Body, Object, PartSet};
use object_records::part::Part;
use object_records::reference::Target;
use object_records::replica::{ChangeCause, ReplicationFacts};
use object_records::seal::Seal;
use object_records::setting::{self, BucketSetting};
use object_records::version::{DeleteMarker, Version, VersionName};
use object_records::{Home, Place, Record as _};
use tenancy::directory::BucketEntry;
use tenancy::sharing::{self, BucketAccess};
use types::{BucketId, Revision, UploadId};

use super::SiteBucket;
use crate::bodies::route::ReadRoute;
use crate::engine::Engine;
use crate::error::{Failure, GetError};
use crate::metadata::read_horizon::LOOKS_MAX;
use crate::metadata::versions::StoredObject;

/// A bucket without its versions.
#[derive(Clone, Debug)]
pub struct BucketDescription {
    /// Its record, with only the flags that clients have set.
    pub record: Bucket,
    /// The stored values of its settings, but for its snapshots and its replication rules.
    pub settings: BTreeMap<BucketSetting, Bytes>,
    /// Its policy, ACL, ownership and public access block.
    pub access: BucketAccess,
    /// Whether its owner has a record, which the standby must then have too.
    pub has_tenant: bool,
}

/// The state of one name of a key at the primary.
#[derive(Clone, Debug)]
pub enum ExportedSlot {
    /// No version has the name.
    Empty,
    /// Only a client's key opens the version, so it stays at this site.
    Withheld,
    /// The version, without the place of its bytes and its wrapped key.
    Version(Box<Version>),
}

/// The bytes of one part, or of an object that has no parts.
#[derive(Clone, Debug)]
pub struct SitePiece {
    /// The part's number; 1 for a whole object.
    pub number: u16,
    /// Its facts, without a blob or a seal.
    pub part: Part,
    /// Unset if the ETag is not the MD5 of the bytes.
    pub has_md5: bool,
}

impl SitePiece {
    /// All bytes of an object that has no parts.
    pub(super) fn of_whole(object: &Object) -> Self {
        let checksum = object.checksum.clone().filter(|it| it.kind == ChecksumKind::FullObject);
        let part = Part {
            len: object.len,
            md5: object.etag.md5,
            last_modified: object.last_modified,
            checksum: checksum.map(|checksum| checksum.value),
            blob: None,
            seal_id: None,
        };
        Self { number: 1, part, has_md5: object.md5().is_some() }
    }
}

/// The settings that a standby takes from its primary.
pub(super) fn followed_settings() -> impl Iterator<Item = BucketSetting> {
    let own = [BucketSetting::Snapshots, BucketSetting::Replication];
    BucketSetting::ALL.into_iter().filter(move |which| !own.contains(which))
}

pub(crate) fn has_customer_key(version: &Version) -> bool {
    version.object().is_some_and(Object::has_customer_key)
}

/// Whether both are one write of a client. Their metadata may differ.
pub(super) fn is_same_write(one: &Version, other: &Version) -> bool {
    let content = |version: &Version| version.object().map(|object| (object.len, object.etag));
    one.ordered_id() == other.ordered_id() && content(one) == content(other)
}

/// `version` without the facts that differ from site to site.
pub(super) fn portable(version: Version) -> Version {
    let facts = version.replication();
    let replication = ReplicationFacts {
        cause: if facts.cause == ChangeCause::Replica { facts.cause } else { ChangeCause::Client },
        written_under: 0,
        failed_slots: 0,
        received_in: 0,
        ..facts
    };
    let object = match version {
        Version::Marker(marker) => return Version::Marker(DeleteMarker { replication, ..marker }),
        Version::Object(object) => object,
    };
    let body = match object.body {
        Body::Parts(set) => {
            Body::Parts(PartSet { home: BucketId::new(0), upload: UploadId::new(0), ..set })
        }
        Body::Inline | Body::Blob { .. } => Body::Inline,
    };
    let retention = object.lock.retention.map(|it| Retention::new(it.mode, it.until));
    Version::Object(Object {
        body,
        lock: ObjectLock { retention, ..object.lock },
        seal: object.seal.map(|seal| Seal { id: 0, wrapped: Vec::new(), ..seal }),
        restore: None,
        is_counted: false,
        snapshot: Default::default(),
        replication,
        ..object
    })
}

impl Engine {
    /// A bucket's description, and its [`SiteBucket::settings_revision`], from one read.
    ///
    /// # Errors
    /// [`Failure::NoSuchBucket`], [`Failure::Damaged`], or those of the store.
    #[runtime::boxed]
    pub async fn describe_bucket(
        &self,
        bucket: &SiteBucket,
    ) -> Result<(BucketDescription, Revision), Failure> {
        let home = Home::of(bucket.id);
        let listed_key = control::BUCKET.key(&[&bucket.name]).map_err(KvError::from)?;
        let mut keys = vec![bucket::key(home), listed_key, sharing::bucket_key(bucket.id)?];
        keys.extend(followed_settings().map(|which| setting::key(home, which)));
        let found = self.inner.kv.multi_get(&keys).await?;
        let [Some(record), Some(listed), access, values @ ..] = found.as_slice() else {
            return Err(Failure::NoSuchBucket);
        };
        let revision = record.revision.max(listed.revision);
        let entry: BucketEntry = control::decode(&keys[1], &listed.value)?;
        let access = match entry.has_access {
            true => access.as_ref().and_then(|found| control::parse(&found.value)),
            false => Some(BucketAccess::default()),
        };
        let mut record = Bucket::decode(&record.value)?;
        let mut settings = BTreeMap::new();
        for (which, value) in followed_settings().zip(values) {
            // A lost record is no removed setting.
            if record.flags.settings.contains(which) != value.is_some() {
                return Err(Failure::Damaged("setting"));
            }
            settings.extend(value.as_ref().map(|found| (which, found.value.clone())));
        }
        let BucketFlags { versioning, has_lock, default_retention, quota, .. } = record.flags;
        record.flags =
            BucketFlags { versioning, has_lock, default_retention, quota, ..Default::default() };
        let tenant = control::TENANT.key(&[&record.owner]).map_err(KvError::from)?;
        let description = BucketDescription {
            record,
            settings,
            access: access.ok_or(Failure::Damaged("bucket access"))?,
            has_tenant: self.inner.kv.get(&tenant).await?.is_some(),
        };
        Ok((description, revision))
    }

    /// The present [`SiteBucket::settings_revision`].
    ///
    /// # Errors
    /// [`Failure::NoSuchBucket`], or those of the store.
    #[runtime::boxed]
    pub async fn settings_revision(&self, bucket: &SiteBucket) -> Result<Revision, Failure> {
        let listed = control::BUCKET.key(&[&bucket.name]).map_err(KvError::from)?;
        match self.look([bucket::key(Home::of(bucket.id)), listed]).await? {
            [Some(record), Some(listed)] => Ok(record.revision.max(listed.revision)),
            _ => Err(Failure::NoSuchBucket),
        }
    }

    /// The version of `key` that has `name` now.
    ///
    /// # Errors
    /// [`Failure`]. A version that cannot be read is never [`ExportedSlot::Empty`].
    #[runtime::boxed]
    pub async fn export_slot(
        &self,
        bucket: BucketId,
        key: &str,
        name: VersionName,
    ) -> Result<ExportedSlot, Failure> {
        let place = Place { home: Home::of(bucket), key };
        Ok(match self.find_version(place, Some(name)).await?.1 {
            None => ExportedSlot::Empty,
            Some(stored) if has_customer_key(&stored.version) => ExportedSlot::Withheld,
            Some(stored) => ExportedSlot::Version(Box::new(portable(stored.version))),
        })
    }

    /// The pieces of an exported object, in their order; `None` if it is gone.
    ///
    /// # Errors
    /// [`Failure`].
    #[runtime::boxed]
    pub async fn export_pieces(
        &self,
        bucket: BucketId,
        key: &str,
        version: &Version,
    ) -> Result<Option<Vec<SitePiece>>, Failure> {
        let place = Place { home: Home::of(bucket), key };
        for _ in 0..LOOKS_MAX {
            let began = self.inner.reads.begin();
            let Some(found) = self.find_exported(place, version).await? else { return Ok(None) };
            let Body::Parts(set) = found.object.body else {
                return Ok(Some(vec![SitePiece::of_whole(&found.object)]));
            };
            let read = self.inner.reads.open(began, Target::PartSet(set.upload));
            let Some(_read) = read else { continue };
            // An open end makes the cursor pass all parts, also empty ones.
            let mut parts = self.parts_in(set, &(0..u64::MAX), ReadFloor::default()).await?;
            let mut pieces = Vec::new();
            while let Some(located) = parts.next().await? {
                let part = Part { blob: None, seal_id: None, ..located.part };
                pieces.push(SitePiece { number: located.number, part, has_md5: true });
            }
            let is_whole = pieces.len() == set.count as usize;
            return if is_whole { Ok(Some(pieces)) } else { Err(Failure::Damaged("part")) };
        }
        Err(Failure::Contended)
    }

    /// The plaintext of `range`, which lies within an exported object and fits into memory; `None` if the object is gone.
    ///
    /// # Errors
    /// [`Failure`].
    #[runtime::boxed]
    pub async fn export_range(
        &self,
        bucket: BucketId,
        key: &str,
        version: &Version,
        range: Range<u64>,
    ) -> Result<Option<Bytes>, Failure> {
        let place = Place { home: Home::of(bucket), key };
        for _ in 0..LOOKS_MAX {
            let began = self.inner.reads.begin();
            let Some(StoredObject { object, beside, .. }) =
                self.find_exported(place, version).await?
            else {
                return Ok(None);
            };
            let body_key = self.key_for_upkeep(bucket, object.seal.as_ref()).await?;
            let route = ReadRoute::direct();
            let opened =
                self.open_body(&object, body_key.as_ref(), beside, range.clone(), began, route);
            let Some(mut body) = opened.await? else { continue };
            let len = (range.end - range.start) as usize;
            let first = body.next().await.transpose()?.unwrap_or_default();
            // A small object comes in one piece.
            if first.len() == len {
                return Ok(Some(first));
            }
            let mut bytes = BytesMut::with_capacity(len);
            bytes.extend_from_slice(&first);
            while let Some(piece) = body.next().await {
                bytes.extend_from_slice(&piece?);
            }
            return Ok(Some(bytes.freeze()));
        }
        Err(Failure::Contended)
    }

    /// The stored form of an exported object, with its inline body.
    async fn find_exported(
        &self,
        place: Place<'_>,
        version: &Version,
    ) -> Result<Option<StoredObject>, Failure> {
        match self.find_object_with_body(place, Some(version.name()), ReadFloor::default()).await {
            Ok(found) => {
                let is_same = is_same_write(&Version::Object(found.object.clone()), version);
                Ok(is_same.then_some(found))
            }
            Err(GetError::Failure(failure)) => Err(failure),
            Err(_) => Ok(None),
        }
    }
}
