//! CreateBucket: one batch claims the name and writes the bucket with its lock, tags and sharing.

use futures::FutureExt as _;
use futures::future::{self, BoxFuture};
use kv::{Batch, Guard};
use object_records::bucket::{self, Bucket, BucketFlags, Counting, Versioning};
use object_records::bucket_tags::BucketTags;
use object_records::setting::{self, BucketSetting};
use object_records::site::SiteMark;
use object_records::{Home, Record as _};
use tenancy::Authorized;
use tenancy::action::CreateBucket;
use tenancy::directory::{self, BucketEntry};
use tenancy::sharing::{self, BucketAccess};
use tenancy::site::SiteReading;
use types::{BucketId, StorageClass};

use crate::engine::Engine;
use crate::error::{CreateBucketError, Failure};
use crate::metadata::commit::Committer;
use crate::model::{BucketInfo, Tags};

/// The settings that a bucket has from its start.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct BucketSetup {
    /// Turns object lock and versioning on.
    pub has_lock: bool,
    /// Turns versioning on.
    pub is_versioned: bool,
    /// Hides it from requests; see [`BucketEntry::is_internal`].
    pub is_internal: bool,
    /// Its tags.
    pub tags: Tags,
    /// Its ACL, ownership and public access block; `None` takes those that its tenant's settings give.
    pub access: Option<BucketAccess>,
}

impl Engine {
    /// Makes a bucket without settings.
    ///
    /// # Errors
    /// As [`Self::create_bucket_with`].
    #[runtime::boxed]
    pub async fn create_bucket(
        &self,
        proof: Authorized<CreateBucket>,
    ) -> Result<BucketInfo, CreateBucketError> {
        self.create_bucket_with(proof, BucketSetup::default()).await
    }

    /// Makes a bucket.
    ///
    /// # Errors
    /// When the name is taken, by the caller or by another account; [`Failure::NotFinalized`].
    #[runtime::boxed]
    pub async fn create_bucket_with(
        &self,
        proof: Authorized<CreateBucket>,
        setup: BucketSetup,
    ) -> Result<BucketInfo, CreateBucketError> {
        let plain = |_, record| future::ok((record, Batch::default())).boxed();
        self.create_bucket_after(proof, setup, &plain).await
    }

    /// Makes a bucket in the batch that `begin` gives, which may change its record.
    pub(crate) async fn create_bucket_after<'a>(
        &self,
        proof: Authorized<CreateBucket>,
        setup: BucketSetup,
        begin: &(
             dyn Fn(BucketId, Bucket) -> BoxFuture<'a, Result<(Bucket, Batch), Failure>> + Sync
         ),
    ) -> Result<BucketInfo, CreateBucketError> {
        let (mut flags, tags) = (BucketFlags::default(), BucketTags::unless_empty(setup.tags));
        if setup.has_lock {
            self.require_format_2("object lock").await?;
            (flags.has_lock, flags.versioning) = (true, Versioning::Enabled);
        }
        if setup.is_versioned {
            self.require_format_2("versions").await?;
            flags.versioning = Versioning::Enabled;
        }
        if tags.is_some() {
            self.require_format_2("tagging").await?;
            flags.settings.set(BucketSetting::Tags, true);
        }
        if tenancy::formats::is_format_3(&*self.inner.kv).await.map_err(Failure::from)? {
            flags.counting = Counting::Complete;
        }
        let creator = tenancy::holdings::creator_guard(&proof).map_err(Failure::from)?;
        let wanted = proof.into_resource();
        let access = setup.access.unwrap_or_else(|| BucketAccess::of_new_bucket(&wanted.tenant));
        let has_access = access != BucketAccess::default();
        if has_access {
            self.require_format_2(crate::settings::sharing::FEATURE).await?;
        }
        let (name, owner) = (&wanted.name, wanted.owner);
        let id = BucketId::new(self.inner.runtime.entropy.nonzero_u64());
        let (home, created_at) = (Home::of(id), self.now());
        let entry = BucketEntry {
            v: 1,
            id,
            owner,
            created_at_ms: created_at,
            has_access,
            has_quota: false,
            is_internal: setup.is_internal,
        };
        let record =
            Bucket { name: name.clone(), owner, created_at, class: StorageClass::STANDARD, flags };
        let committer = Committer::new(self, bucket::key(home));
        kv::transact(&self.inner.runtime, || async {
            let found = directory::find(self.inner.kv.as_ref(), name).await;
            if let Some((taken, _)) = found.map_err(Failure::from)? {
                return Err(match taken.owner == owner {
                    true => CreateBucketError::OwnedByYou,
                    false => CreateBucketError::Taken,
                });
            }
            let (mut record, mut batch) = begin(id, record.clone()).await?;
            if !entry.is_internal {
                record.flags.site.mark = self.mark_of_new_bucket(&mut batch).await?;
            }
            directory::claim(&mut batch, name, &entry).map_err(Failure::from)?;
            batch.guard(Guard::Absent(bucket::key(home)));
            batch.guards.extend(creator.clone());
            batch.put(bucket::key(home), record.encode());
            if has_access {
                sharing::put(&mut batch, id, &access).map_err(Failure::from)?;
            }
            if let Some(tags) = &tags {
                batch.put(setting::key(home, BucketSetting::Tags), tags.encode());
            }
            let is_committed = committer.commit(batch).await?.is_committed();
            Ok(is_committed.then(|| BucketInfo { name: name.clone(), id, owner, created_at }))
        })
        .await
    }

    /// The mark of a bucket that `batch` gives to clients. The guard keeps the bucket from slipping past a change of role.
    pub(crate) async fn mark_of_new_bucket(&self, batch: &mut Batch) -> Result<SiteMark, Failure> {
        let site = SiteReading::read(&*self.inner.kv).await?;
        site.require_writable().map_err(|_| Failure::ReadOnlySite)?;
        site.guard(batch)?;
        Ok(if site.record().is_some() { SiteMark::Leading } else { SiteMark::Alone })
    }
}
