//! The kinds of resources, and how the gate finds each from the name that a request gives.

use kv::Kv;
use types::{AccountId, BucketName, ObjectKey, TableName};

use crate::decision::ResourceName;
use crate::{BucketRef, NewBucket, ObjectRef, Principal, Refusal, TableRef, directory};

/// What an action applies to.
pub trait Resource: Sized + Send + Sync + std::fmt::Debug {
    /// How a request names it.
    type Name: Send;

    /// Finds the resource that `caller` means by `name`. This grants nothing.
    fn resolve(
        kv: &dyn Kv,
        caller: &Principal,
        name: Self::Name,
    ) -> impl Future<Output = Result<Self, Refusal>> + Send;

    /// Its owner, and its name for the decision.
    fn describe(&self) -> (AccountId, ResourceName<'_>);
}

impl Resource for AccountId {
    type Name = Self;

    async fn resolve(_: &dyn Kv, _: &Principal, account: Self) -> Result<Self, Refusal> {
        Ok(account)
    }

    fn describe(&self) -> (AccountId, ResourceName<'_>) {
        (*self, ResourceName::Account)
    }
}

/// A new bucket belongs to the caller's account.
impl Resource for NewBucket {
    type Name = BucketName;

    async fn resolve(_: &dyn Kv, caller: &Principal, name: BucketName) -> Result<Self, Refusal> {
        Ok(Self { name, owner: caller.account })
    }

    fn describe(&self) -> (AccountId, ResourceName<'_>) {
        (self.owner, ResourceName::Bucket(&self.name))
    }
}

/// All accounts share the names of buckets, so the directory says who owns one.
impl Resource for BucketRef {
    type Name = BucketName;

    async fn resolve(kv: &dyn Kv, _: &Principal, name: BucketName) -> Result<Self, Refusal> {
        let found = directory::find(kv, &name).await?;
        let (entry, directory_revision) = found.ok_or(Refusal::NoSuchBucket)?;
        let (id, owner, created_at) = (entry.id, entry.owner, entry.created_at_ms);
        Ok(Self { name, id, owner, created_at, directory_revision })
    }

    fn describe(&self) -> (AccountId, ResourceName<'_>) {
        (self.owner, ResourceName::Bucket(&self.name))
    }
}

impl Resource for ObjectRef {
    type Name = (BucketName, ObjectKey);

    async fn resolve(
        kv: &dyn Kv,
        caller: &Principal,
        (bucket, key): Self::Name,
    ) -> Result<Self, Refusal> {
        Ok(Self { bucket: BucketRef::resolve(kv, caller, bucket).await?, key })
    }

    fn describe(&self) -> (AccountId, ResourceName<'_>) {
        (self.bucket.owner, ResourceName::Object(&self.bucket.name, &self.key))
    }
}

/// Each account has its own names of tables, so a caller cannot name a table of another.
impl Resource for TableRef {
    type Name = TableName;

    async fn resolve(_: &dyn Kv, caller: &Principal, name: TableName) -> Result<Self, Refusal> {
        Ok(Self { owner: caller.account, name })
    }

    fn describe(&self) -> (AccountId, ResourceName<'_>) {
        (self.owner, ResourceName::Table(&self.name))
    }
}
