//! The owner and the grants of an object, inside the record of the object or its upload. An object that is private to its bucket's owner has none.
//!
//! A grant is one number: its grantee times 8, plus its permission's place in [`PERMISSIONS`]. The grantees below 8 are the places in [`GROUPS`];
//! an account is its number plus 8.

use tenancy::BucketRef;
use tenancy::policy::acl::{Acl, Grant, Grantee, ObjectOwnership, Permission};
use types::AccountId;

/// The owner of an object or an upload, as its record names it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ObjectOwner {
    /// The bucket's owner.
    #[default]
    Bucket,
    /// This tenant.
    Account(AccountId),
    /// A caller without a key.
    Anonymous,
}

const PERMISSIONS: [Permission; 5] = [
    Permission::Read,
    Permission::Write,
    Permission::ReadAcp,
    Permission::WriteAcp,
    Permission::FullControl,
];
const GROUPS: [Grantee; 3] = [Grantee::AllUsers, Grantee::AuthenticatedUsers, Grantee::LogDelivery];
const FIRST_ACCOUNT: u64 = 8;

#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct Wire {
    /// Absent for an anonymous owner.
    #[prost(uint64, optional, tag = "1")]
    owner: Option<u64>,
    #[prost(uint64, repeated, tag = "2")]
    grants: Vec<u64>,
}

pub(super) fn to_wire(acl: &Acl) -> Wire {
    let number = |grant: &Grant| {
        let grantee = match grant.grantee {
            Grantee::AllUsers => 0,
            Grantee::AuthenticatedUsers => 1,
            Grantee::LogDelivery => 2,
            Grantee::Account(account) => FIRST_ACCOUNT + account.get(),
        };
        let permission = match grant.permission {
            Permission::Read => 0,
            Permission::Write => 1,
            Permission::ReadAcp => 2,
            Permission::WriteAcp => 3,
            Permission::FullControl => 4,
        };
        grantee * 8 + permission
    };
    Wire { owner: acl.owner.map(AccountId::get), grants: acl.grants.iter().map(number).collect() }
}

pub(super) fn from_wire(wire: Wire) -> Option<Acl> {
    let grant = |number: u64| {
        let grantee = match (number / 8).checked_sub(FIRST_ACCOUNT) {
            Some(account) => Grantee::Account(AccountId::new(account)?),
            None => *GROUPS.get((number / 8) as usize)?,
        };
        Some(Grant { grantee, permission: *PERMISSIONS.get((number % 8) as usize)? })
    };
    let owner = match wire.owner {
        Some(number) => Some(AccountId::new(number)?),
        None => None,
    };
    Some(Acl { owner, grants: wire.grants.into_iter().map(grant).collect::<Option<_>>()? })
}

impl ObjectOwner {
    /// The owner of an object or an upload whose record has `acl`.
    pub fn of(acl: Option<&Acl>) -> Self {
        acl.map_or(Self::Bucket, |acl| acl.owner.map_or(Self::Anonymous, Self::Account))
    }

    /// The owner under the present ownership of `bucket`; `None` is the anonymous one.
    pub fn account(self, bucket: &BucketRef) -> Option<AccountId> {
        let is_enforced = bucket.sharing.ownership == ObjectOwnership::BucketOwnerEnforced;
        match self {
            Self::Account(account) if !is_enforced => Some(account),
            Self::Anonymous if !is_enforced => None,
            _ => Some(bucket.owner),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_grant_reads_back_and_unknown_ones_are_refused() {
        let accounts =
            [0, 999_999_999_999].map(|number| AccountId::new(number).expect("an account"));
        let grantees = GROUPS.into_iter().chain(accounts.map(Grantee::Account));
        let grants: Vec<_> = grantees
            .flat_map(|grantee| PERMISSIONS.map(|permission| Grant { grantee, permission }))
            .collect();
        for owner in [None, Some(accounts[0]), Some(accounts[1])] {
            let acl = Acl { owner, grants: grants.clone() };
            assert_eq!(from_wire(to_wire(&acl)), Some(acl));
        }
        for unknown in [5, 3 * 8, u64::MAX - 7] {
            assert_eq!(from_wire(Wire { owner: None, grants: vec![unknown] }), None, "{unknown}");
        }
        assert_eq!(from_wire(Wire { owner: Some(u64::MAX), grants: Vec::new() }), None);
    }
}
