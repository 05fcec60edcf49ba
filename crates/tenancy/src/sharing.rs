//! The records that share a bucket or a table, as JSON:
//!
//! * `/bucket-access/{bucket id}`: a [`BucketAccess`]. It exists when the bucket's directory entry says so, and each change rewrites that
//!   entry, so the entry's revision tells a gate whether its cached copy is current.
//! * `/table-policies/{account}/{table}`: a [`TablePolicy`].

use kv::control::{self, FORMAT_VERSION};
use kv::{Key, KvError};
use serde::{Deserialize, Serialize};
use types::{AccountId, BucketId, TableName};

use crate::identity::StoredPolicy;
use crate::policy::acl::{Acl, ObjectOwnership, PublicAccessBlock};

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

    /// The settings in force under the tenant's own public access block.
    pub fn sharing(&self, of_tenant: Option<PublicAccessBlock>) -> BucketSharing {
        BucketSharing {
            ownership: self.ownership.unwrap_or(ObjectOwnership::ObjectWriter),
            block: self.block.unwrap_or_default().union(of_tenant.unwrap_or_default()),
        }
    }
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
