//! The records that share a bucket or a table, as JSON:
//!
//! * `/bucket-access/{bucket id}`: a [`BucketAccess`]. It exists when the bucket's directory entry says so, and each change rewrites that
//!   entry, so the entry's revision tells a gate whether its cached copy is current.
//! * `/table-policies/{account}/{table}`: a [`TablePolicy`].

use kv::control::{self, FORMAT_VERSION};
use kv::{Batch, Key, Kv, KvError, Write};
use serde::{Deserialize, Serialize};
use types::{AccountId, BucketId, BucketName, Revision, TableId, TableName};

use crate::BucketRef;
use crate::directory::{self, BucketEntry};
use crate::identity::StoredPolicy;
use crate::policy::acl::{Acl, Grantee, ObjectOwnership, PublicAccessBlock};

/// The policy, ACL, ownership and public access block of a bucket. The default is that of a new bucket on AWS, and needs no record.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BucketAccess {
    /// Version of this record's format: 1.
    pub v: u32,
    /// The bucket policy.
    pub policy: Option<StoredPolicy>,
    /// `None` is the ACL `private`.
    pub acl: Option<Acl>,
    /// `None` when the bucket has no ownership controls, which acts as `ObjectWriter`.
    pub ownership: Option<ObjectOwnership>,
    /// `None` when the bucket has no public access block.
    pub block: Option<PublicAccessBlock>,
}

impl Default for BucketAccess {
    fn default() -> Self {
        let ownership = Some(ObjectOwnership::BucketOwnerEnforced);
        Self { ownership, block: Some(PublicAccessBlock::ALL), ..Self::with_acls() }
    }
}

impl BucketAccess {
    /// The settings of a new bucket in a tenant that uses ACLs.
    pub fn with_acls() -> Self {
        Self { v: FORMAT_VERSION, policy: None, acl: None, ownership: None, block: None }
    }

    /// The settings of a new bucket in MinIO's dialect, which has no public access block.
    pub fn unblocked(tenant: &crate::account::TenantSettings) -> Self {
        Self { block: None, ..Self::of_new_bucket(tenant) }
    }

    /// The settings of a new bucket in a tenant with these settings.
    pub fn of_new_bucket(tenant: &crate::account::TenantSettings) -> Self {
        if tenant.uses_acls { Self::with_acls() } else { Self::default() }
    }

    /// Whether ownership is enforced although the ACL grants something to others. No bucket may be in this state.
    pub fn has_idle_grants(&self) -> bool {
        let is_shared = |acl: &Acl| {
            acl.grants.iter().any(|grant| Some(grant.grantee) != acl.owner.map(Grantee::Account))
        };
        self.ownership == Some(ObjectOwnership::BucketOwnerEnforced)
            && self.acl.as_ref().is_some_and(is_shared)
    }

    /// The settings in force under the tenant's own public access block.
    pub fn sharing(&self, of_tenant: Option<PublicAccessBlock>) -> BucketSharing {
        BucketSharing {
            ownership: self.ownership.unwrap_or(ObjectOwnership::ObjectWriter),
            block: self.block.unwrap_or_default().union(of_tenant.unwrap_or_default()),
        }
    }
}

/// A bucket's settings and its directory entry, read at one revision.
#[derive(Debug)]
pub struct StoredAccess {
    /// `None` when the record is missing or damaged.
    pub access: Option<BucketAccess>,
    entry: BucketEntry,
    revision: Revision,
}

impl StoredAccess {
    /// Reads the settings of `bucket`; `None` when it was deleted.
    ///
    /// # Errors
    /// Those of the store.
    #[runtime::boxed]
    pub async fn read(kv: &dyn Kv, bucket: &BucketRef) -> Result<Option<Self>, KvError> {
        let keys = [directory::name_key(&bucket.name)?, bucket_key(bucket.id)?];
        let mut found = kv.multi_get(&keys).await?.into_iter();
        let Some(listed) = found.next().flatten() else { return Ok(None) };
        let entry: BucketEntry = control::decode(&keys[0], &listed.value)?;
        let access = match entry.has_access {
            true => found.next().flatten().and_then(|record| control::parse(&record.value)),
            false => Some(BucketAccess::default()),
        };
        Ok((entry.id == bucket.id).then_some(Self { access, entry, revision: listed.revision }))
    }

    /// Adds to `batch` the replacement of the settings, if no other change has come since the read.
    ///
    /// # Errors
    /// Never: the records have a JSON form and valid keys.
    pub fn replace(
        self,
        batch: &mut Batch,
        name: &BucketName,
        access: &BucketAccess,
    ) -> Result<(), KvError> {
        let entry = BucketEntry { has_access: true, ..self.entry };
        directory::rewrite(batch, name, &entry, self.revision)?;
        put(batch, entry.id, access)
    }
}

/// Adds a bucket's record to a batch that writes its directory entry with `has_access`.
///
/// # Errors
/// Never: the record has a JSON form and a valid key.
pub fn put(batch: &mut Batch, bucket: BucketId, access: &BucketAccess) -> Result<(), KvError> {
    batch.put(bucket_key(bucket)?, control::encode(access)?);
    Ok(())
}

/// Adds the removal of a bucket's record to the batch that releases its name.
///
/// # Errors
/// Never: an id is a valid part of a key.
pub fn release(batch: &mut Batch, bucket: BucketId) -> Result<(), KvError> {
    batch.write(Write::Delete(bucket_key(bucket)?));
    Ok(())
}

/// The ownership and the public access block that are in force for a bucket.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BucketSharing {
    /// The rule for the owner of new objects.
    pub ownership: ObjectOwnership,
    /// The stricter of the bucket's block and its tenant's.
    pub block: PublicAccessBlock,
}

impl Default for BucketSharing {
    fn default() -> Self {
        BucketAccess::default().sharing(None)
    }
}

/// The resource policy of a table.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TablePolicy {
    /// Version of this record's format: 1.
    pub v: u32,
    /// The table that it was set on. A proof that relies on the policy holds for no later table of that name.
    pub table: TableId,
    /// The policy.
    pub policy: StoredPolicy,
}

/// The key of a [`BucketAccess`].
///
/// # Errors
/// Never: an id is a valid part of a key.
pub fn bucket_key(bucket: BucketId) -> Result<Key, KvError> {
    Ok(control::BUCKET_ACCESS.key(&[&bucket])?)
}

/// The key of a [`TablePolicy`].
///
/// # Errors
/// Never: a table's name is a valid part of a key.
pub fn table_key(owner: AccountId, table: &TableName) -> Result<Key, KvError> {
    Ok(control::TABLE_POLICY.key(&[&owner, table])?)
}
