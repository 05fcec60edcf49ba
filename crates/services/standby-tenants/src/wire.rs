//! The two calls of a round. Records in transit hold secrets, so these types have no `Debug` form.

use serde::{Deserialize, Serialize};
use tenancy::site::RecordOwner;
use types::AccountId;

/// Takes a [`Comparison`], and answers with [`Differences`].
pub(crate) const COMPARE: &str = "compare";
/// Takes [`Changes`], and answers with a list of [`Fault`]s.
pub(crate) const APPLY: &str = "apply";

/// The numbers of accounts from `first` to `last`, inclusive.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub(crate) struct AccountRange {
    pub(crate) first: u64,
    pub(crate) last: u64,
}

/// The tenants of a round. Every round also covers the cluster's own records.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Scope(pub(crate) Vec<AccountRange>);

impl Scope {
    pub(crate) fn covers(&self, owner: RecordOwner) -> bool {
        let RecordOwner::Tenant(account) = owner else { return true };
        self.0.iter().any(|range| (range.first..=range.last).contains(&account.get()))
    }
}

#[derive(Serialize, Deserialize)]
pub(crate) struct Comparison {
    /// The primary's last change in the snapshot of this round.
    pub(crate) revision: u64,
    pub(crate) root: AccountId,
    pub(crate) scope: Scope,
    /// All that the primary has in the scope.
    pub(crate) records: Vec<RecordDigest>,
}

#[derive(Serialize, Deserialize)]
pub(crate) struct RecordDigest {
    pub(crate) key: String,
    /// `None` if the primary cannot read the record. The standby then keeps what it has.
    pub(crate) digest: Option<String>,
}

/// The keys of the records in which the standby differs.
#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Differences {
    pub(crate) extra: Vec<ExtraRecord>,
    pub(crate) changed: Vec<String>,
    pub(crate) absent: Vec<String>,
    /// The standby's readable records of the tenants among `changed`.
    pub(crate) tenants: Vec<String>,
}

#[derive(Serialize, Deserialize)]
pub(crate) struct ExtraRecord {
    pub(crate) key: String,
    pub(crate) owner: RecordOwner,
}

#[derive(Serialize, Deserialize)]
pub(crate) struct Changes {
    /// That of the round's [`Comparison`].
    pub(crate) revision: u64,
    pub(crate) owners: Vec<OwnerChanges>,
}

#[derive(Serialize, Deserialize)]
pub(crate) struct OwnerChanges {
    pub(crate) owner: RecordOwner,
    pub(crate) tenant: TenantRecord,
    /// Without the tenant's own record.
    pub(crate) records: Vec<RecordChange>,
}

/// The owner's own record at the primary.
#[derive(Clone, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum TenantRecord {
    Present(String),
    /// A new tenant waits for this number. Until then the number has this record, without names, identities and keys.
    Placeholder(String),
    Absent,
    Unreadable,
}

#[derive(Serialize, Deserialize)]
pub(crate) struct RecordChange {
    pub(crate) key: String,
    pub(crate) edit: RecordEdit,
}

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum RecordEdit {
    Remove,
    Replace(String),
    Add(String),
}

/// Why the standby lacks something of an owner.
#[derive(Serialize, Deserialize)]
pub(crate) struct Fault {
    pub(crate) owner: RecordOwner,
    pub(crate) cause: String,
}
