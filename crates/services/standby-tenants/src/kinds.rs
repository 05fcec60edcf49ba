//! The kinds of control records that follow with the tenants. The test decides the fate of every other kind.
//!
//! Each writer of a kind in [`FOLLOWED`] calls [`tenancy::site::admit_change`].

use kv::Key;
use kv::control::{self, ControlKind};
use serde::Deserialize;
use tenancy::account;
use tenancy::site::RecordOwner;
use types::AccountId;

/// The field that key rotation knows in the records of services.
const SERVICE_SECRET: RecordForm = RecordForm::Sealed("sealed_secret");

pub(crate) const FOLLOWED: &[FollowedKind] = &[
    followed(control::TENANT, OwnerPlace::Key, RecordForm::Tenant),
    followed(control::TENANT_NAME, OwnerPlace::Digits, RecordForm::Plain),
    followed(control::IDENTITY, OwnerPlace::Key, RecordForm::Plain),
    followed(control::IDENTITY_NAME, OwnerPlace::Key, RecordForm::Plain),
    followed(control::IMPORTED_IDENTITY, OwnerPlace::Key, RecordForm::Plain),
    followed(control::OPERATOR, OwnerPlace::Key, RecordForm::Plain),
    followed(control::ACCESS_KEY, OwnerPlace::Field, RecordForm::Sealed("secret")),
    followed(control::QUOTA, OwnerPlace::Key, RecordForm::Plain),
    followed(control::NAMED_KEY, OwnerPlace::Key, RecordForm::Plain),
    followed(control::EVENT_TARGET, OwnerPlace::Key, SERVICE_SECRET),
    followed(control::FUNCTION, OwnerPlace::Key, SERVICE_SECRET),
    followed(control::QUEUE, OwnerPlace::Key, RecordForm::Queue),
    followed(control::REVOKED_SESSIONS, OwnerPlace::Nowhere, RecordForm::Plain),
    followed(control::PRICES, OwnerPlace::Nowhere, RecordForm::Plain),
    // With its cursor, so that a new primary continues at the first hour that was not reported.
    followed(control::REPORT, OwnerPlace::Nowhere, SERVICE_SECRET),
    // Otherwise a new primary would apply an old set-up file again, and bring revoked keys back.
    followed(control::SETUP_HISTORY, OwnerPlace::Nowhere, RecordForm::SetupHistory),
];

#[derive(Clone, Copy)]
pub(crate) struct FollowedKind {
    pub(crate) kind: ControlKind,
    pub(crate) owner: OwnerPlace,
    pub(crate) form: RecordForm,
}

/// Where a record names its tenant.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum OwnerPlace {
    /// In the first part of its key.
    Key,
    /// In its field `account`.
    Field,
    /// Its value is the account.
    Digits,
    /// It is the cluster's.
    Nowhere,
}

/// How a record differs between the sites.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum RecordForm {
    Plain,
    /// This field, if it is there, is sealed under the site's keyring.
    Sealed(&'static str),
    /// It has the mark of a site that takes no writes.
    Tenant,
    /// Only its definition follows.
    Queue,
    /// Its digests are salted with the id of the cluster that began it, which only the other site must store.
    SetupHistory,
}

#[derive(Deserialize)]
pub(crate) struct AccountField {
    pub(crate) account: AccountId,
}

const fn followed(kind: ControlKind, owner: OwnerPlace, form: RecordForm) -> FollowedKind {
    FollowedKind { kind, owner, form }
}

impl FollowedKind {
    pub(crate) fn of(key: &Key) -> Option<Self> {
        let kind = control::kind_of(key)?;
        FOLLOWED.iter().find(|followed| followed.kind == kind).copied()
    }

    /// `None` if the record is too damaged to tell.
    pub(crate) fn owner_of(self, key: &Key, value: &[u8]) -> Option<RecordOwner> {
        let account = match self.owner {
            OwnerPlace::Key => {
                account::owner_of_name(key.as_bytes().split(|byte| *byte == b'/').nth(2)?)?
            }
            OwnerPlace::Field => serde_json::from_slice::<AccountField>(value).ok()?.account,
            OwnerPlace::Digits => account::owner_of_name(value)?,
            OwnerPlace::Nowhere => return Some(RecordOwner::Cluster),
        };
        Some(RecordOwner::Tenant(account))
    }
}

#[cfg(test)]
mod tests {
    use kv::control::*;

    use super::FOLLOWED;

    /// The parts of buckets and of tables make these at the standby.
    const OF_OTHER_PARTS: &[ControlKind] =
        &[BUCKET, BUCKET_ACCESS, TENANT_BUCKET, TABLE, TABLE_POLICY];

    /// A failover does not find what these stand for, and a part's `left_behind` names it.
    const LEFT_BEHIND: &[ControlKind] = &[
        FEED_CONSUMER,
        INVENTORY,
        REPLICATION_TARGET,
        SNAPSHOT_WORK,
        TABLE_STORE,
        TABLE_TRANSFER,
        TABLE_WORK,
    ];

    #[rustfmt::skip]
    const OF_EACH_SITE: &[ControlKind] = &[
        // Machines, drives and the server's switches
        AUTHORITY, CLASS, CLEAN_STOP, CLUSTER, ENCRYPTION, JOIN_TOKEN, LAYOUT, LEASE_BEAT, LEASE_HOLDER, NODE,
        ONE_ADDRESS, VERSION,
        // Keys, and what only they can open
        BUCKET_KEYS, ENDED_LOGIN, ENDED_SESSION, KEYRING, KEYRING_COPY, KEYRING_SHARES, KEY_ROTATION, TENANT_KEYS,
        // The care of shards and metadata
        COLLECTION, HELD_BYTES, HOLD, LAST_BACKUP, MOVED, MOVED_FROM, PINS, REBALANCE, REPAIR_NEWS, SCRUB, SHARES,
        SPACE, SWEEP, SWEEP_PASS, TRANSFER,
        // The progress of work on this site's copy of the data
        DROPPED_QUEUE, DROPPED_TABLE, FEED, FEED_EPOCH, FEED_NEWS, JOB, LIFECYCLE_SCAN, QUEUE_MOVES, RESTORE,
        RETENTION_CLOCK, REWRITE_SCAN, SEALING_SCAN, TABLE_JOB, TABLE_LOG,
        // What this site has observed
        ACCESS_KEY_USE, ACCESS_PATTERN, BLOCKED_REPLICA, USAGE, USAGE_HISTORY,
        // Its place in the pair
        ADOPTED_ROOT, KEPT_BUCKET, KEPT_TABLE, SITE, SITE_BUCKETS, SITE_STATE, SITE_TABLES, SITE_TENANTS,
    ];

    #[test]
    fn every_kind_of_control_record_has_one_fate() {
        let followed = Vec::from_iter(FOLLOWED.iter().map(|followed| followed.kind));
        let decided = [&followed, OF_OTHER_PARTS, LEFT_BEHIND, OF_EACH_SITE].concat();
        for kind in ALL {
            let fates = decided.iter().filter(|other| *other == kind).count();
            assert_eq!(fates, 1, "decide here what a standby does with {kind:?}");
        }
    }
}
