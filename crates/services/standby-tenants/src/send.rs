//! Chooses the rounds of one step at the primary: first the owners in the log, then a stretch of the comparison.
//!
//! Only the log is durable. A new leader compares everything first, which also carries a changed configuration's keys.

use std::collections::BTreeMap;
use std::time::Duration;

use kv::{Batch, KvError, Write};
use standby::{CopyProgress, PartError, SendProgress, Shortfall, SiteLink};
use tenancy::site::changes::{self, UnsentChange};
use tenancy::site::{RecordOwner, SiteRecord};
use types::{Revision, limits};

use crate::position::PairTerm;
use crate::records::{LAST_ACCOUNT, tenants_from};
use crate::round::{Round, RoundOutcome};
use crate::waits::{WaitClaim, Waits, Widening};
use crate::wire::{AccountRange, Fault, Scope};
use crate::{PART, TenantsConfig};

const TENANTS_PER_ROUND: usize = 100;
/// A round of several tenants is cut down beyond this, so that its digests fit a call.
const ROUND_MAX_RECORDS: usize = 20_000;
/// Finds damage at the standby, and the deleted tenants whose data has gone since.
pub(crate) const COMPARISON_INTERVAL: Duration = Duration::from_secs(600);
pub(crate) const RETRY_PAUSE: Duration = Duration::from_secs(5);
const ENTRIES_PER_BATCH: usize = limits::SMALL_BATCH_MAX_OPS / 2;
const SHORTFALLS_MAX: usize = 50;

/// What the sender remembers within one term of the pair. Times are those of the monotonic clock.
pub(crate) struct SenderState {
    term: PairTerm,
    /// The account number at which the comparison continues, while one runs.
    next_account: Option<u64>,
    compared_tenants: u64,
    /// The end of the last whole comparison.
    compared_at: Option<Duration>,
    /// Each earlier change has arrived, has failed, or waits.
    sent_at: Option<Duration>,
    failures: BTreeMap<RecordOwner, Failure>,
    waits: Waits,
}

/// The standby lacks something of an owner.
struct Failure {
    /// The entry of the log that was tried. A later change is sent at once, because it may be a revocation.
    entry: Option<Revision>,
    retry_at: Duration,
    first_cause: String,
    count: u64,
}

impl TenantsConfig {
    pub(crate) async fn send(
        &self,
        slot: &mut Option<SenderState>,
        link: &SiteLink,
        site: &SiteRecord,
    ) -> Result<SendProgress, PartError> {
        let began_at = self.runtime.clock.monotonic();
        slot.take_if(|state| state.term != PairTerm::of(site));
        if slot.is_none() {
            // Gives this sender's rounds a position above those of its predecessor, which may have had other keys.
            self.log_again(RecordOwner::Cluster).await?;
        }
        let state = slot.get_or_insert_with(|| SenderState::new(site));
        let released = state.waits.release(link.other_parts(PART));
        for owner in released.keys() {
            // Without a higher position, a late call of the round that kept the change back would undo it.
            self.log_again(*owner).await?;
        }
        let mut step = SendStep { config: self, link, site, state, began_at, released };
        let is_log_sent = step.send_log().await?;
        step.compare_some().await?;
        if is_log_sent && state.compared_at.is_some() {
            state.sent_at = Some(began_at);
        }
        Ok(state.progress(is_log_sent))
    }

    /// Makes `owner` due, and raises the position of all later rounds.
    async fn log_again(&self, owner: RecordOwner) -> Result<(), KvError> {
        let mut batch = Batch::default();
        changes::log_change(batch.frees_room(), owner)?;
        if self.commit(batch).await? {
            return Ok(());
        }
        Err(KvError::Unavailable("the log of the tenants' changes was not written".to_owned()))
    }

    /// Deletes those of these entries that no later change has rewritten.
    async fn forget(&self, sent: &[&UnsentChange]) -> Result<(), KvError> {
        for some in sent.chunks(ENTRIES_PER_BATCH) {
            let keys = Vec::from_iter(some.iter().map(|change| change.key.clone()));
            kv::transact(&self.runtime, || async {
                let mut batch = Batch::default();
                for (change, found) in some.iter().zip(self.kv.multi_get(&keys).await?) {
                    if found.is_some_and(|found| found.revision == change.revision) {
                        batch.unchanged(change.key.clone(), Some(change.revision));
                        batch.write(Write::Delete(change.key.clone()));
                    }
                }
                Ok::<_, KvError>(
                    (batch.writes.is_empty() || self.commit(batch).await?).then_some(()),
                )
            })
            .await?;
        }
        Ok(())
    }
}

struct SendStep<'a> {
    config: &'a TenantsConfig,
    link: &'a SiteLink,
    site: &'a SiteRecord,
    state: &'a mut SenderState,
    began_at: Duration,
    released: BTreeMap<RecordOwner, Widening>,
}

impl SendStep<'_> {
    /// Returns whether the round has covered all owners that were due.
    async fn send_log(&mut self) -> Result<bool, PartError> {
        let log = changes::unsent(&*self.config.kv).await?;
        let due = self.state.due_owners(&log, self.began_at);
        let mut count = due.len().min(TENANTS_PER_ROUND);
        while count > 0 {
            let owners = &due[..count];
            let scope = Scope(owners.iter().filter_map(|owner| range_of(*owner)).collect());
            if self.round(&scope, owners, count).await? {
                break;
            }
            count = count.div_ceil(4);
        }
        let mut sent = Vec::new();
        for change in log.iter().filter(|change| due[..count].contains(&change.owner)) {
            let waits = self.state.waits.hold(change);
            match self.state.failures.get_mut(&change.owner) {
                Some(failure) => failure.entry = Some(change.revision),
                None if waits => {}
                None => sent.push(change),
            }
        }
        self.config.forget(&sent).await?;
        Ok(count == due.len())
    }

    async fn compare_some(&mut self) -> Result<(), PartError> {
        let is_due =
            self.state.compared_at.is_none_or(|at| self.began_at >= at + COMPARISON_INTERVAL);
        let Some(first) = self.state.next_account.or(is_due.then_some(0)) else { return Ok(()) };
        let tenants = tenants_from(&*self.config.kv, first, TENANTS_PER_ROUND + 1).await?;
        let mut count = tenants.len().min(TENANTS_PER_ROUND);
        loop {
            // The ranges leave no gap, so the standby also finds the tenants that only it has.
            let next = tenants.get(count).map(|tenant| tenant.number);
            let last = next.map_or(LAST_ACCOUNT, |next| next - 1);
            if self.round(&Scope(vec![AccountRange { first, last }]), &[], count).await? {
                self.state.next_account = next;
                self.state.compared_tenants += count as u64;
                if next.is_none() {
                    self.state.compared_at = Some(self.began_at);
                }
                return Ok(());
            }
            count = count.div_ceil(4);
        }
    }

    /// `false` if the scope, which has so many `tenants`, is too large. One tenant never is.
    async fn round(
        &mut self,
        scope: &Scope,
        logged: &[RecordOwner],
        tenants: usize,
    ) -> Result<bool, PartError> {
        let Self { config, link, site, .. } = *self;
        let records_max = if tenants > 1 { ROUND_MAX_RECORDS } else { usize::MAX };
        let released = &self.released;
        let round = Round { config, link, site, scope, logged, released, records_max };
        let Some(RoundOutcome { faults, withheld }) = round.run().await? else { return Ok(false) };
        // Only a time after the round's snapshot lies behind each change that it has seen.
        let now = config.runtime.clock.monotonic();
        for (owner, change) in &withheld {
            // A failure has let `sent_at` pass the change.
            let has_failed = self.state.failures.contains_key(owner);
            let claim =
                if has_failed { WaitClaim::Missing } else { WaitClaim::Bound(self.state.sent_at) };
            self.state.waits.note(*owner, *change, now, claim);
        }
        self.state.waits.end(|owner| scope.covers(owner) && !withheld.contains_key(&owner));
        self.state.failures.retain(|owner, _| !scope.covers(*owner));
        let retry_at = self.began_at + RETRY_PAUSE;
        for Fault { owner, cause } in faults {
            let first = Failure { entry: None, retry_at, first_cause: cause, count: 0 };
            self.state.failures.entry(owner).or_insert(first).count += 1;
        }
        Ok(true)
    }
}

impl SenderState {
    fn new(site: &SiteRecord) -> Self {
        Self {
            term: PairTerm::of(site),
            next_account: None,
            compared_tenants: 0,
            compared_at: None,
            sent_at: None,
            failures: BTreeMap::new(),
            waits: Waits::default(),
        }
    }

    /// The owners with new changes, oldest first, and then those whose retry is due.
    fn due_owners(&self, log: &[UnsentChange], now: Duration) -> Vec<RecordOwner> {
        let mut resting = BTreeMap::from_iter(&self.failures);
        let mut due = Vec::new();
        for change in log.iter().filter(|change| !self.waits.is_held(change)) {
            if resting.get(&change.owner).is_none_or(|it| it.entry != Some(change.revision)) {
                resting.remove(&change.owner);
                due.push(change.owner);
            }
        }
        let retries = resting.into_iter().filter(|(_, failure)| failure.retry_at <= now);
        due.extend(retries.map(|(owner, _)| *owner));
        due
    }

    fn progress(&self, is_log_sent: bool) -> SendProgress {
        let shortfall = |(owner, failure): (&RecordOwner, &Failure)| Shortfall {
            what: "identities, keys or settings".to_owned(),
            place: owner.to_string(),
            count: Some(failure.count),
            cause: failure.first_cause.clone(),
        };
        let mut missing = Vec::from_iter(self.failures.iter().take(SHORTFALLS_MAX).map(shortfall));
        if self.failures.len() > SHORTFALLS_MAX {
            missing.push(Shortfall {
                what: "identities, keys or settings".to_owned(),
                place: format!("{} further tenants", self.failures.len() - SHORTFALLS_MAX),
                count: None,
                cause: "they are named once the faults above are mended".to_owned(),
            });
        }
        missing.extend(self.waits.shortfalls());
        let copying =
            CopyProgress { unit: "tenants".to_owned(), done: self.compared_tenants, total: None };
        SendProgress {
            complete_at: self.waits.bound(self.sent_at),
            missing,
            copying: self.compared_at.is_none().then_some(copying),
            has_more: !is_log_sent || self.next_account.is_some(),
            ..SendProgress::default()
        }
    }
}

fn range_of(owner: RecordOwner) -> Option<AccountRange> {
    let RecordOwner::Tenant(account) = owner else { return None };
    Some(AccountRange { first: account.get(), last: account.get() })
}
