//! Reads and changes the policy, ACL, ownership and public access block of a bucket, and the public access block of a tenant.
//!
//! `tenancy::sharing` owns the record. The rules between its parts hold in the batch that changes it.

use std::sync::Arc;

use kv::lease::BatchIds;
use kv::{Batch, KvError};
use object_records::{Home, bucket};
use tenancy::account::{self, TenantError, TenantSettings};
use tenancy::action::{
    Action, DeleteBucketPolicy, GetAccountPublicAccessBlock, GetBucketAcl,
    GetBucketOwnershipControls, GetBucketPolicy, GetBucketPolicyStatus, GetBucketPublicAccessBlock,
    PutAccountPublicAccessBlock, PutBucketAcl, PutBucketOwnershipControls, PutBucketPolicy,
    PutBucketPublicAccessBlock,
};
use tenancy::identity::{StorePolicyError, StoredPolicy};
use tenancy::policy::acl::{Acl, ObjectOwnership, PublicAccessBlock};
use tenancy::policy::{PolicyError, PolicyKind};
use tenancy::sharing::{BucketAccess, StoredAccess};
use tenancy::{Authorized, BucketRef};

use crate::engine::Engine;
use crate::error::Failure;
use crate::metadata::commit::Committer;

/// The name of these settings in the error of format 1.
pub(crate) const FEATURE: &str = "sharing settings";

type AccessChange<'a> = &'a (dyn Fn(&mut BucketAccess) -> Result<(), SharingError> + Sync);

/// An action that permits reading a part of a bucket's [`BucketAccess`].
pub trait ReadsBucketAccess: Action<Resource = BucketRef> {}

impl ReadsBucketAccess for GetBucketPolicy {}
impl ReadsBucketAccess for GetBucketPolicyStatus {}
impl ReadsBucketAccess for GetBucketAcl {}
impl ReadsBucketAccess for GetBucketOwnershipControls {}
impl ReadsBucketAccess for GetBucketPublicAccessBlock {}

/// A change to the sharing of a bucket was refused.
#[derive(Debug, thiserror::Error)]
pub enum SharingError {
    /// The policy is malformed, or names a principal that does not exist.
    #[error(transparent)]
    InvalidPolicy(PolicyError),
    /// `BlockPublicPolicy` refuses the policy.
    #[error("the public access block refuses a public policy")]
    PublicPolicy,
    /// `BlockPublicAcls` refuses the ACL.
    #[error("the public access block refuses a public ACL")]
    PublicAcl,
    /// The bucket's ownership is enforced, so it takes no ACL.
    #[error("the bucket does not allow ACLs")]
    AclsDisabled,
    /// Ownership cannot be enforced while the bucket's ACL grants something to others.
    #[error("the bucket's ACL has grants to others than its owner")]
    AclInUse,
    /// Shared conditions.
    #[error(transparent)]
    Failure(#[from] Failure),
}

impl From<KvError> for SharingError {
    fn from(error: KvError) -> Self {
        Self::Failure(error.into())
    }
}

impl From<kv::Contended> for SharingError {
    fn from(_: kv::Contended) -> Self {
        Self::Failure(Failure::Contended)
    }
}

impl Engine {
    /// The bucket's policy, ACL, ownership and public access block.
    ///
    /// # Errors
    /// [`Failure`].
    pub async fn bucket_access<A: ReadsBucketAccess>(
        &self,
        proof: Authorized<A>,
    ) -> Result<BucketAccess, Failure> {
        let stored = self.read_access(proof.resource()).await?;
        stored.access.ok_or(Failure::Damaged("bucket access"))
    }

    /// The bucket's policy as [`StoredPolicy::shown`] gives it.
    ///
    /// # Errors
    /// [`Failure`].
    #[runtime::boxed]
    pub async fn bucket_policy(
        &self,
        proof: Authorized<GetBucketPolicy>,
    ) -> Result<Option<String>, Failure> {
        let Some(policy) = self.bucket_access(proof).await?.policy else { return Ok(None) };
        Ok(Some(policy.shown(&*self.inner.kv).await?))
    }

    /// Validates a policy and makes it the bucket's.
    ///
    /// # Errors
    /// [`SharingError`].
    #[runtime::boxed]
    pub async fn put_bucket_policy(
        &self,
        proof: Authorized<PutBucketPolicy>,
        text: &str,
    ) -> Result<(), SharingError> {
        let bucket = proof.resource();
        let valid = StoredPolicy::validate(&*self.inner.kv, text, PolicyKind::Bucket(&bucket.name));
        let (stored, policy) = valid.await.map_err(|error| match error {
            StorePolicyError::Invalid(error) => SharingError::InvalidPolicy(error),
            StorePolicyError::Kv(error) => error.into(),
        })?;
        let is_public = policy.is_public();
        self.change_access(bucket, &|access| {
            if is_public && block_of(bucket, access).blocks_policy {
                return Err(SharingError::PublicPolicy);
            }
            access.policy = Some(stored.clone());
            Ok(())
        })
        .await
    }

    /// Removes the bucket's policy, if it has one.
    ///
    /// # Errors
    /// [`SharingError::Failure`].
    #[runtime::boxed]
    pub async fn delete_bucket_policy(
        &self,
        proof: Authorized<DeleteBucketPolicy>,
    ) -> Result<(), SharingError> {
        self.change_access(proof.resource(), &|access| {
            access.policy = None;
            Ok(())
        })
        .await
    }

    /// Replaces the bucket's ACL.
    ///
    /// # Errors
    /// [`SharingError`].
    #[runtime::boxed]
    pub async fn put_bucket_acl(
        &self,
        proof: Authorized<PutBucketAcl>,
        acl: Acl,
    ) -> Result<(), SharingError> {
        let bucket = proof.resource();
        self.change_access(bucket, &|access| {
            if access.ownership == Some(ObjectOwnership::BucketOwnerEnforced) {
                return Err(SharingError::AclsDisabled);
            }
            if acl.is_public() && block_of(bucket, access).blocks_acls {
                return Err(SharingError::PublicAcl);
            }
            access.acl = (acl != Acl::private(bucket.owner)).then(|| acl.clone());
            Ok(())
        })
        .await
    }

    /// Replaces or removes the bucket's ownership controls.
    ///
    /// # Errors
    /// [`SharingError`].
    #[runtime::boxed]
    pub async fn put_bucket_ownership(
        &self,
        proof: Authorized<PutBucketOwnershipControls>,
        ownership: Option<ObjectOwnership>,
    ) -> Result<(), SharingError> {
        self.change_access(proof.resource(), &|access| {
            access.ownership = ownership;
            if access.has_idle_grants() { Err(SharingError::AclInUse) } else { Ok(()) }
        })
        .await
    }

    /// Replaces or removes the bucket's public access block.
    ///
    /// # Errors
    /// [`SharingError::Failure`].
    #[runtime::boxed]
    pub async fn put_bucket_block(
        &self,
        proof: Authorized<PutBucketPublicAccessBlock>,
        block: Option<PublicAccessBlock>,
    ) -> Result<(), SharingError> {
        self.change_access(proof.resource(), &|access| {
            access.block = block;
            Ok(())
        })
        .await
    }

    /// Adds the change of the bucket's policy, ownership and public access block to a batch that the caller commits
    /// together with other changes of access. The caller has judged the policy against the blocks.
    ///
    /// # Errors
    /// [`SharingError`].
    #[runtime::boxed]
    pub async fn stage_bucket_access<'a>(
        &'a self,
        proof: Authorized<PutBucketPolicy>,
        batch: &'a mut Batch,
        change: &'a (dyn Fn(&mut BucketAccess) + Sync),
    ) -> Result<(), SharingError> {
        let checked = |access: &mut BucketAccess| {
            change(access);
            if access.has_idle_grants() { Err(SharingError::AclInUse) } else { Ok(()) }
        };
        self.stage_access(proof.resource(), batch, &checked).await
    }

    /// The public access block over all buckets of a tenant.
    ///
    /// # Errors
    /// [`Failure::Kv`].
    #[runtime::boxed]
    pub async fn tenant_block(
        &self,
        proof: Authorized<GetAccountPublicAccessBlock>,
    ) -> Result<Option<PublicAccessBlock>, Failure> {
        let found = account::find(&*self.inner.kv, proof.into_resource()).await?;
        Ok(found.and_then(|(tenant, _)| tenant.settings.public_access_block))
    }

    /// Replaces or removes the public access block of a tenant.
    ///
    /// # Errors
    /// [`Failure`].
    #[runtime::boxed]
    pub async fn put_tenant_block(
        &self,
        proof: Authorized<PutAccountPublicAccessBlock>,
        block: Option<PublicAccessBlock>,
    ) -> Result<(), Failure> {
        self.require_format_2(FEATURE).await?;
        let engine = self.clone();
        let writer: BatchIds = Arc::new(move || engine.next_batch_id());
        let change = |settings: &mut TenantSettings| settings.public_access_block = block;
        let (kv, runtime) = (&*self.inner.kv, &self.inner.runtime);
        match account::change_settings(kv, runtime, &writer, proof.into_resource(), &change).await {
            Ok(_) => Ok(()),
            Err(TenantError::Kv(error)) => Err(error.into()),
            Err(TenantError::Contended) => Err(Failure::Contended),
            Err(TenantError::Unknown(_)) => Err(Failure::AccessDenied),
            Err(_) => Err(Failure::Damaged("tenant")),
        }
    }

    async fn read_access(&self, bucket: &BucketRef) -> Result<StoredAccess, Failure> {
        StoredAccess::read(&*self.inner.kv, bucket).await?.ok_or(Failure::NoSuchBucket)
    }

    /// Applies `change` to the current settings.
    async fn change_access(
        &self,
        bucket: &BucketRef,
        change: AccessChange<'_>,
    ) -> Result<(), SharingError> {
        let committer = Committer::new(self, bucket::key(Home::of(bucket.id)));
        kv::transact(&self.inner.runtime, || async {
            let mut batch = Batch::default();
            self.stage_access(bucket, &mut batch, change).await?;
            if batch.writes.is_empty() {
                return Ok(Some(()));
            }
            Ok(committer.commit(batch).await?.is_committed().then_some(()))
        })
        .await
    }

    /// Adds nothing if the settings stay. A damaged record gives way to the settings of a new bucket, which share nothing.
    async fn stage_access(
        &self,
        bucket: &BucketRef,
        batch: &mut Batch,
        change: AccessChange<'_>,
    ) -> Result<(), SharingError> {
        let stored = self.read_access(bucket).await?;
        let mut access = stored.access.clone().unwrap_or_default();
        change(&mut access)?;
        if stored.access.as_ref() == Some(&access) {
            return Ok(());
        }
        self.require_format_2(FEATURE).await?;
        let had_policy = stored.access.as_ref().is_some_and(|it| it.policy.is_some());
        let state = self.read_bucket_even_if_filling(Home::of(bucket.id)).await?;
        state.require_writable()?;
        batch.unchanged(bucket::key(state.home), Some(state.revision));
        stored.replace(batch, &bucket.name, &access)?;
        if had_policy && access.policy.is_none() {
            batch.frees_room();
        }
        Ok(())
    }
}

/// The block that the gate saw, with the switches that were turned on since.
fn block_of(bucket: &BucketRef, current: &BucketAccess) -> PublicAccessBlock {
    bucket.sharing.block.union(current.block.unwrap_or_default())
}
