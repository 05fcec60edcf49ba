//! Keeps a change that widens access from overtaking the buckets and tables.
//!
//! Two changes do that: the lifting of a public access block or a limit, and a new tenant with the number of a deleted one.
//! Each waits until the other parts have delivered all that was acknowledged before the sender saw it. Its entry stays in
//! the log until then, so that any other leader waits again, also one that has compared everything in an earlier turn.
//!
//! Meanwhile the standby gets every revocation, the names of KMS keys, and a record with the restrictions of both sites.
//! So the buckets, which wait for those, never wait for a change that waits for them.

use std::collections::BTreeMap;
use std::time::Duration;

use kv::control::{self, TENANT};
use kv::{KvError, Reader};
use standby::{OtherParts, Shortfall};
use tenancy::account::{Account, TenantSettings};
use tenancy::site::RecordOwner;
use tenancy::site::changes::{self, UnsentChange};
use types::{AccountId, Revision, UnixMillis};

use crate::TenantsConfig;
use crate::apply::without_names;
use crate::wire::TenantRecord;

/// A change that waits.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Widening {
    /// The tenant that was created at this time.
    Successor(UnixMillis),
    /// The lifting as of this revision of [`changes::restriction_key`]. Equal settings would not do, because the restriction
    /// may have been set and lifted again. Nor would the revision of the tenant's record, which a busy tenant keeps raising.
    Lifting(Option<Revision>),
}

/// A change that a round has kept back, and the tenant's record that the standby gets in its place.
pub(crate) struct Withheld {
    pub(crate) change: Widening,
    pub(crate) record: TenantRecord,
}

/// Times are those of the monotonic clock.
pub(crate) struct Wait {
    change: Widening,
    /// The change was acknowledged before this time.
    seen_at: Duration,
    claim: WaitClaim,
    /// The entry of the log that was sent, but for this change.
    entry: Option<Revision>,
}

/// How the sender's progress accounts for a change that waits.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum WaitClaim {
    /// The standby is complete only as of this time, which lies before the change.
    Bound(Option<Duration>),
    /// The change is named as missing, because a fault holds it back.
    Missing,
}

/// The changes that wait, by their tenants.
#[derive(Default)]
pub(crate) struct Waits(BTreeMap<RecordOwner, Wait>);

impl Wait {
    fn is_passed_by(&self, others: OtherParts) -> bool {
        others.complete_at >= Some(self.seen_at)
    }
}

impl Waits {
    /// The changes that may be sent. A wait that only a fault of another part prolongs counts as missing from here on.
    pub(crate) fn release(&mut self, others: OtherParts) -> BTreeMap<RecordOwner, Widening> {
        let mut released = BTreeMap::new();
        for (owner, wait) in self.0.iter_mut().filter(|(_, wait)| wait.is_passed_by(others)) {
            if others.has_stale_data {
                wait.claim = WaitClaim::Missing;
            } else {
                released.insert(*owner, wait.change);
            }
        }
        released
    }

    /// Notes a change that a round has kept back before `now`. An owner that waits already keeps its claim.
    pub(crate) fn note(
        &mut self,
        owner: RecordOwner,
        change: Widening,
        now: Duration,
        claim: WaitClaim,
    ) {
        let wait = self.0.entry(owner).or_insert(Wait { change, seen_at: now, claim, entry: None });
        if wait.change != change {
            wait.change = change;
            wait.seen_at = now;
        }
    }

    /// Notes that a round has covered this entry of the log. Returns whether the entry must stay.
    pub(crate) fn hold(&mut self, sent: &UnsentChange) -> bool {
        let Some(wait) = self.0.get_mut(&sent.owner) else { return false };
        wait.entry = Some(sent.revision);
        true
    }

    /// Whether nothing but a wait keeps this entry in the log.
    pub(crate) fn is_held(&self, change: &UnsentChange) -> bool {
        self.0.get(&change.owner).is_some_and(|wait| wait.entry == Some(change.revision))
    }

    pub(crate) fn end(&mut self, has_arrived: impl Fn(RecordOwner) -> bool) {
        self.0.retain(|owner, _| !has_arrived(*owner));
    }

    /// Lowers the time as of which all else was sent.
    pub(crate) fn bound(&self, sent_at: Option<Duration>) -> Option<Duration> {
        self.0.values().fold(sent_at, |least, wait| match wait.claim {
            WaitClaim::Bound(bound) => least.min(bound),
            WaitClaim::Missing => least,
        })
    }

    /// One entry for each kind of change that is missing.
    pub(crate) fn shortfalls(&self) -> Vec<Shortfall> {
        let mut by_kind = BTreeMap::<_, Vec<_>>::new();
        for (owner, wait) in self.0.iter().filter(|(_, wait)| wait.claim == WaitClaim::Missing) {
            let what = match wait.change {
                Widening::Successor(_) => "the new tenant with a deleted tenant's number",
                Widening::Lifting(_) => "the lifting of a public access block or a limit",
            };
            by_kind.entry(what).or_default().push(owner);
        }
        let shortfall = |(what, owners): (&str, Vec<&RecordOwner>)| Shortfall {
            what: what.to_owned(),
            place: match owners.as_slice() {
                [only] => only.to_string(),
                all => format!("{} tenants", all.len()),
            },
            count: None,
            cause: "it follows once the standby has all earlier changes of buckets and tables"
                .to_owned(),
        };
        by_kind.into_iter().map(shortfall).collect()
    }
}

impl TenantsConfig {
    /// What of the tenant `id` in `snapshot` must not reach a standby that has the record `former`, unless it is `released`.
    pub(crate) async fn withheld(
        &self,
        snapshot: &dyn Reader,
        id: AccountId,
        former: Option<&Account>,
        released: Option<Widening>,
    ) -> Result<Option<Withheld>, KvError> {
        let key = TENANT.key(&[&id])?;
        let Some(found) = snapshot.get(&key).await? else { return Ok(None) };
        let Some(wanted) = control::parse::<Account>(&found.value) else { return Ok(None) };
        let settings = match former {
            Some(former) => with_restrictions(wanted.settings.clone(), &former.settings),
            None => wanted.settings.clone(),
        };
        let mut restricted = Account { settings, read_only: None, ..wanted.clone() };
        let change = Widening::Successor(wanted.created_at_ms);
        if released != Some(change) && self.is_successor(snapshot, &wanted, former).await? {
            // Any time but the successor's, by which the standby notices its arrival.
            let earlier = UnixMillis(wanted.created_at_ms.0.saturating_sub(1));
            restricted.created_at_ms = former.map_or(earlier, |former| former.created_at_ms);
            let record = TenantRecord::Placeholder(portable(&without_names(restricted))?);
            return Ok(Some(Withheld { change, record }));
        }
        if restricted.settings == wanted.settings {
            return Ok(None);
        }
        let mark = snapshot.get(&changes::restriction_key(id)?).await?;
        let change = Widening::Lifting(mark.map(|mark| mark.revision));
        let record = TenantRecord::Present(portable(&restricted)?);
        Ok((released != Some(change)).then_some(Withheld { change, record }))
    }

    /// Whether the standby has, or may still get, data of another tenant with this number.
    async fn is_successor(
        &self,
        snapshot: &dyn Reader,
        wanted: &Account,
        former: Option<&Account>,
    ) -> Result<bool, KvError> {
        if former.is_some_and(|former| former.created_at_ms == wanted.created_at_ms) {
            return Ok(false);
        }
        if snapshot.get(&changes::deletion_key(wanted.id)?).await?.is_some() {
            return Ok(true);
        }
        if former.is_none() {
            return Ok(false);
        }
        // Each site records the accounts of its configuration by itself, so their times differ.
        let configured = Vec::from_iter(self.access_keys.credentials().accounts());
        Ok(!configured.contains(&wanted.id) && wanted.id != self.root_account().await?)
    }
}

/// Adds the restrictions of `former`. A new limit replaces the former one, because a tenant has only one, and the new one
/// may revoke something.
fn with_restrictions(mut settings: TenantSettings, former: &TenantSettings) -> TenantSettings {
    let block = settings.public_access_block.unwrap_or_default();
    let both = block.union(former.public_access_block.unwrap_or_default());
    if both != block {
        settings.public_access_block = Some(both);
    }
    settings.limit = settings.limit.or_else(|| former.limit.clone());
    settings
}

fn portable(account: &Account) -> Result<String, KvError> {
    Ok(String::from_utf8_lossy(&control::encode(account)?).into_owned())
}
