//! Access control lists of buckets and objects, and the settings that limit them.

use serde::{Deserialize, Serialize};
use types::AccountId;

/// The owner of a bucket or object, and the grants on it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Acl {
    /// `None` for an object that an anonymous caller wrote.
    pub owner: Option<AccountId>,
    /// At most [`GRANTS_MAX`], in the order given.
    pub grants: Vec<Grant>,
}

/// AWS's limit on the grants of one ACL.
pub const GRANTS_MAX: usize = 100;

impl Acl {
    /// The canned ACL `private`.
    pub fn private(owner: AccountId) -> Self {
        let grant = Grant { grantee: Grantee::Account(owner), permission: Permission::FullControl };
        Self { owner: Some(owner), grants: vec![grant] }
    }

    /// Whether it grants anything to all users or to all authenticated users.
    pub fn is_public(&self) -> bool {
        self.grants.iter().any(|grant| grant.grantee.is_public())
    }
}

/// One permission of one grantee.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Grant {
    /// The receiver.
    pub grantee: Grantee,
    /// The right.
    pub permission: Permission,
}

/// The receiver of a grant.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Grantee {
    /// A tenant.
    Account(AccountId),
    /// Everyone, with or without a signature.
    AllUsers,
    /// Every tenant of the cluster.
    AuthenticatedUsers,
    /// The delivery of access logs.
    LogDelivery,
}

impl Grantee {
    /// Whether the public access block applies to grants to it.
    pub fn is_public(self) -> bool {
        matches!(self, Self::AllUsers | Self::AuthenticatedUsers)
    }
}

/// A right that an ACL grants.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Permission {
    /// List a bucket, or read an object.
    Read,
    /// Write and delete the objects of a bucket.
    Write,
    /// Read the ACL.
    ReadAcp,
    /// Replace the ACL.
    WriteAcp,
    /// All of the others.
    FullControl,
}

/// A bucket's rule for the owner of new objects.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ObjectOwnership {
    /// The bucket's owner owns every object, and ACLs do not count.
    #[default]
    BucketOwnerEnforced,
    /// The bucket's owner owns the objects that are written with `bucket-owner-full-control`.
    BucketOwnerPreferred,
    /// The writer owns an object.
    ObjectWriter,
}

/// The four switches of a public access block. The default has all of them off.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PublicAccessBlock {
    /// `BlockPublicAcls`: refuse new public ACLs.
    pub blocks_acls: bool,
    /// `IgnorePublicAcls`: public grants do not count.
    pub ignores_acls: bool,
    /// `BlockPublicPolicy`: refuse a new public policy.
    pub blocks_policy: bool,
    /// `RestrictPublicBuckets`: a public policy counts only for the owner's tenant.
    pub restricts_buckets: bool,
}

impl PublicAccessBlock {
    /// All switches on, as in a new bucket.
    pub const ALL: Self = Self {
        blocks_acls: true,
        ignores_acls: true,
        blocks_policy: true,
        restricts_buckets: true,
    };

    /// The stricter of both, switch by switch.
    #[must_use]
    pub fn union(self, other: Self) -> Self {
        Self {
            blocks_acls: self.blocks_acls || other.blocks_acls,
            ignores_acls: self.ignores_acls || other.ignores_acls,
            blocks_policy: self.blocks_policy || other.blocks_policy,
            restricts_buckets: self.restricts_buckets || other.restricts_buckets,
        }
    }
}
