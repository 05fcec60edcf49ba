//! One round at the primary: compares a scope with the standby, and sends what differs.

use std::collections::{BTreeMap, BTreeSet};

use kv::control::{self, ACCESS_KEY, NAMED_KEY, TENANT};
use kv::{Key, KvError, Reader};
use standby::{PartError, SiteLink};
use tenancy::account::Account;
use tenancy::site::{RecordOwner, SiteRecord, changes};

use crate::kinds::FollowedKind;
use crate::records::{JsonRecord, ListedRecord, Listing, digest_of, text_of};
use crate::waits::{Widening, Withheld};
use crate::wire::{
    self, Changes, Comparison, Differences, Fault, OwnerChanges, RecordChange, RecordDigest,
    RecordEdit, Scope, TenantRecord,
};
use crate::{PART, TenantsConfig};

/// The most that one call changes. JSON may double the bytes, and a body holds 16 MiB.
const CALL_MAX_RECORDS: usize = 2000;
const CALL_MAX_BYTES: usize = 4 << 20;
const RECORDS_PER_READ: usize = 64;

pub(crate) struct Round<'a> {
    pub(crate) config: &'a TenantsConfig,
    pub(crate) link: &'a SiteLink,
    pub(crate) site: &'a SiteRecord,
    pub(crate) scope: &'a Scope,
    /// The owners that the log names. The standby rewrites their records even if nothing of theirs differs, because a
    /// revocation of sessions lies among the cluster's records, and only that rewrite makes the gates read it.
    pub(crate) logged: &'a [RecordOwner],
    /// The changes that have waited long enough.
    pub(crate) released: &'a BTreeMap<RecordOwner, Widening>,
    pub(crate) records_max: usize,
}

/// What the standby still lacks after a round.
pub(crate) struct RoundOutcome {
    pub(crate) faults: Vec<Fault>,
    pub(crate) withheld: BTreeMap<RecordOwner, Widening>,
}

/// In the order in which they are sent.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Difference {
    Extra,
    Changed,
    Absent,
    /// A new key works only once its user's policies are there.
    AbsentKey,
}

type OwnerDifferences = Vec<(Difference, String)>;

impl Round<'_> {
    /// `None`, without a call, if the scope has too many records.
    pub(crate) async fn run(&self) -> Result<Option<RoundOutcome>, PartError> {
        let snapshot = self.config.kv.snapshot().await?;
        let revision = changes::last_change(&*snapshot).await?.0;
        let listing = self.config.list(&*snapshot, self.scope, self.records_max).await?;
        let Some(mut listing) = listing else { return Ok(None) };
        self.select(&mut listing)?;
        let digests = listing
            .iter()
            .map(|(key, listed)| RecordDigest { key: key.clone(), digest: listed.digest.clone() });
        let comparison = Comparison {
            revision,
            root: self.config.root_account().await?,
            scope: self.scope.clone(),
            records: digests.collect(),
        };
        let mut differences = self.link.call_json(PART, wire::COMPARE, &comparison).await?;
        let withheld = self.withhold(&*snapshot, &listing, &mut differences).await?;
        self.repeat_named_keys(&listing, &mut differences);

        let changes = Changes { revision, owners: Vec::new() };
        let mut parcel =
            Parcel { link: self.link, changes, records: 0, bytes: 0, faults: unreadable(&listing) };
        for (owner, differences) in self.by_owner(differences, &listing) {
            let tenant = match withheld.get(&owner) {
                Some(withheld) => withheld.record.clone(),
                None => tenant_record(owner, &listing)?,
            };
            parcel.begin(owner, tenant).await?;
            for some in differences.chunks(RECORDS_PER_READ) {
                for change in self.read_changes(&*snapshot, some, &listing).await? {
                    parcel.add(change).await?;
                }
            }
        }
        parcel.send().await?;
        let withheld = withheld.into_iter().map(|(owner, it)| (owner, it.change)).collect();
        Ok(Some(RoundOutcome { faults: parcel.faults, withheld }))
    }

    /// Finds the changes that must wait, and leaves only removals and KMS keys in the `differences` of a successor that waits.
    async fn withhold(
        &self,
        snapshot: &dyn Reader,
        listing: &Listing,
        differences: &mut Differences,
    ) -> Result<BTreeMap<RecordOwner, Withheld>, KvError> {
        let formers = differences.tenants.iter();
        let formers = formers.filter_map(|portable| control::parse::<Account>(portable.as_bytes()));
        let formers = BTreeMap::from_iter(formers.map(|former| (former.id, former)));
        let mut all = BTreeMap::new();
        for key in differences.changed.iter().chain(&differences.absent) {
            let owner = listing.get(key).filter(|it| it.kind == TENANT).map(|it| it.owner);
            let Some(owner @ RecordOwner::Tenant(id)) = owner else { continue };
            let released = self.released.get(&owner).copied();
            let withheld = self.config.withheld(snapshot, id, formers.get(&id), released).await?;
            all.extend(withheld.map(|withheld| (owner, withheld)));
        }
        let waits = |listed: &ListedRecord| {
            let change = all.get(&listed.owner).map(|it| it.change);
            ![TENANT, NAMED_KEY].contains(&listed.kind)
                && matches!(change, Some(Widening::Successor(_)))
        };
        // Whatever the standby has under such a number is the predecessor's, even if it equals a record of the successor.
        let absent = BTreeSet::from_iter(&differences.absent);
        for (key, listed) in listing.iter().filter(|(key, it)| waits(it) && !absent.contains(key)) {
            differences.extra.push(wire::ExtraRecord { key: key.clone(), owner: listed.owner });
        }
        differences.changed.retain(|key| !listing.get(key).is_some_and(waits));
        differences.absent.retain(|key| !listing.get(key).is_some_and(waits));
        Ok(all)
    }

    /// The arrival of a successor clears all KMS keys under its number, also its own that were sent ahead.
    fn repeat_named_keys(&self, listing: &Listing, differences: &mut Differences) {
        for (key, listed) in listing.iter().filter(|(_, listed)| listed.kind == NAMED_KEY) {
            let arrives = matches!(self.released.get(&listed.owner), Some(Widening::Successor(_)));
            let is_sent = || differences.changed.contains(key) || differences.absent.contains(key);
            if arrives && listed.digest.is_some() && !is_sent() {
                differences.changed.push(key.clone());
            }
        }
    }

    /// Turns what is stored into what the standby shall have.
    fn select(&self, listing: &mut Listing) -> Result<(), KvError> {
        let tenants = listing.values().filter(|listed| listed.kind == TENANT);
        let tenants =
            BTreeMap::from_iter(tenants.map(|listed| (listed.owner, listed.held.clone())));
        listing.retain(|_, listed| {
            // The rest are leftovers of deleted tenants.
            let has_owner =
                listed.owner == RecordOwner::Cluster || tenants.contains_key(&listed.owner);
            has_owner && listed.configured_at != Some(self.site.other_cluster)
        });
        for (owner, portable) in tenants {
            let account = portable.and_then(|it| control::parse::<Account>(it.as_bytes()));
            let Some(account) = account else { continue };
            let access_keys = &self.config.access_keys;
            for (key, record) in access_keys.configured_records(&account, self.config.cluster)? {
                let sorted = control::encode(&control::decode::<JsonRecord>(&key, &record)?)?;
                let portable = String::from_utf8_lossy(&sorted).into_owned();
                let listed = ListedRecord {
                    kind: ACCESS_KEY,
                    owner,
                    digest: Some(digest_of(&portable)),
                    held: Some(portable),
                    configured_at: None,
                };
                listing.insert(text_of(&key), listed);
            }
        }
        Ok(())
    }

    /// The cluster sorts first, so revocations of sessions arrive before their tenants' records.
    fn by_owner(
        &self,
        differences: Differences,
        listing: &Listing,
    ) -> BTreeMap<RecordOwner, OwnerDifferences> {
        let mut all = Vec::new();
        for extra in differences.extra {
            all.push((extra.owner, Difference::Extra, extra.key));
        }
        let changed = differences.changed.into_iter().map(|key| (Difference::Changed, key));
        let absent = differences.absent.into_iter().map(|key| (Difference::Absent, key));
        for (difference, key) in changed.chain(absent) {
            let Some(listed) = listing.get(&key) else { continue };
            let is_new_key = difference == Difference::Absent && listed.kind == ACCESS_KEY;
            all.push((
                listed.owner,
                if is_new_key { Difference::AbsentKey } else { difference },
                key,
            ));
        }
        all.sort();
        let mut owners = BTreeMap::from_iter(self.logged.iter().map(|owner| (*owner, Vec::new())));
        for (owner, difference, key) in all {
            let of_owner = owners.entry(owner).or_default();
            if Key::control(&key).is_ok_and(|key| control::kind_of(&key) != Some(TENANT)) {
                of_owner.push((difference, key));
            }
        }
        owners
    }

    async fn read_changes(
        &self,
        snapshot: &dyn Reader,
        differences: &[(Difference, String)],
        listing: &Listing,
    ) -> Result<Vec<RecordChange>, KvError> {
        let keys = differences.iter().map(|(_, key)| Key::control(key));
        let keys = keys.collect::<Result<Vec<_>, _>>()?;
        let found = snapshot.multi_get(&keys).await?;
        let mut changes = Vec::new();
        for (((difference, text), key), stored) in differences.iter().zip(&keys).zip(found) {
            let portable = || {
                let held = listing.get(text).and_then(|listed| listed.held.clone());
                let read = || self.config.portable(FollowedKind::of(key)?, key, &stored?.value);
                let lost = || KvError::Unavailable(format!("{text} could not be read again"));
                held.or_else(read).ok_or_else(lost)
            };
            let edit = match difference {
                Difference::Extra => RecordEdit::Remove,
                Difference::Changed => RecordEdit::Replace(portable()?),
                Difference::Absent | Difference::AbsentKey => RecordEdit::Add(portable()?),
            };
            changes.push(RecordChange { key: text.clone(), edit });
        }
        Ok(changes)
    }
}

fn tenant_record(owner: RecordOwner, listing: &Listing) -> Result<TenantRecord, KvError> {
    let RecordOwner::Tenant(id) = owner else { return Ok(TenantRecord::Absent) };
    Ok(match listing.get(&text_of(&TENANT.key(&[&id])?)) {
        Some(listed) => listed.held.clone().map_or(TenantRecord::Unreadable, TenantRecord::Present),
        None => TenantRecord::Absent,
    })
}

fn unreadable(listing: &Listing) -> Vec<Fault> {
    let fault = |(key, listed): (&String, &ListedRecord)| Fault {
        owner: listed.owner,
        cause: format!("{key}: the primary cannot read this record: run `undercroft check` there"),
    };
    listing.iter().filter(|(_, listed)| listed.digest.is_none()).map(fault).collect()
}

/// Collects changes, and sends them in calls of a bounded size.
struct Parcel<'a> {
    link: &'a SiteLink,
    changes: Changes,
    records: usize,
    bytes: usize,
    faults: Vec<Fault>,
}

impl Parcel<'_> {
    /// Leaves an owner half of a call, so that only a larger change is split.
    async fn begin(&mut self, owner: RecordOwner, tenant: TenantRecord) -> Result<(), PartError> {
        if self.records > CALL_MAX_RECORDS / 2 || self.bytes > CALL_MAX_BYTES / 2 {
            self.send().await?;
        }
        self.changes.owners.push(OwnerChanges { owner, tenant, records: Vec::new() });
        Ok(())
    }

    async fn add(&mut self, change: RecordChange) -> Result<(), PartError> {
        if (self.records >= CALL_MAX_RECORDS || self.bytes >= CALL_MAX_BYTES)
            && let Some(last) = self.changes.owners.last()
        {
            let rest = OwnerChanges {
                owner: last.owner,
                tenant: last.tenant.clone(),
                records: Vec::new(),
            };
            self.send().await?;
            self.changes.owners.push(rest);
        }
        self.records += 1;
        if let RecordEdit::Replace(value) | RecordEdit::Add(value) = &change.edit {
            self.bytes += value.len();
        }
        if let Some(last) = self.changes.owners.last_mut() {
            last.records.push(change);
        }
        Ok(())
    }

    async fn send(&mut self) -> Result<(), PartError> {
        if !self.changes.owners.is_empty() {
            let faults: Vec<Fault> = self.link.call_json(PART, wire::APPLY, &self.changes).await?;
            self.faults.extend(faults);
        }
        self.changes.owners.clear();
        self.records = 0;
        self.bytes = 0;
        Ok(())
    }
}
