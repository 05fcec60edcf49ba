//! Slows the guessing of keys, tokens and passwords.
//!
//! A failure adds time to three debts: of the client's address with this key id, of the address, and of the key id. Debts shrink as time
//! passes. Beyond [`TOLERANCE`] an attempt waits for its verdict, right or wrong alike; if the wait would exceed [`WAIT_MAX`], it gets none.
//!
//! The debt of a key id makes further failures dearer but delays no request, so strangers cannot slow the key's holder at another address.
//! The debt of an address spares the keys that have succeeded from there, so one broken client does not slow its neighbours.
//! Callers do not report a success with a secret that the server generated, so no debt delays it.

use std::collections::{HashMap, HashSet};
use std::hash::{BuildHasher as _, RandomState};
use std::net::{IpAddr, Ipv6Addr};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use parking_lot::RwLock;
use runtime::Clock;
use types::AccessKeyId;

use crate::bodies::Busy;

/// A debt up to this delays nothing.
const TOLERANCE: Duration = Duration::from_secs(16);
const WAIT_MAX: Duration = Duration::from_secs(5);
/// The cost of a failure for one address and key id: 64 are free, then 4 a second pass.
const PAIR_COST: Duration = Duration::from_millis(250);
/// The same while the key id is over its tolerance.
const BESIEGED_PAIR_COST: Duration = Duration::from_secs(4);
/// The cost for the address, and for the key id: 320 are free, then 20 a second pass.
const SHARED_COST: Duration = Duration::from_millis(50);
/// A person chose the password, so a wrong one counts as this many failures.
const PASSWORD_WEIGHT: u32 = 4;
/// The most debts, and the most proven pairs.
const ENTRIES_MAX: usize = 1 << 16;

/// The failures that one listener has seen.
pub(crate) struct GuessLedger {
    clock: Arc<dyn Clock>,
    /// Its secret seed keeps a client from choosing names that share an entry.
    hasher: RandomState,
    entries: RwLock<LedgerEntries>,
}

#[derive(Default)]
struct LedgerEntries {
    /// The monotonic time at which each debt is paid.
    paid_at: HashMap<u64, Duration>,
    /// The pairs of address and key id that have succeeded.
    proven: HashSet<u64>,
}

/// The entries that one attempt touches.
#[derive(Clone, Copy)]
struct Debtors {
    pair: u64,
    address: u64,
    key: u64,
}

impl LedgerEntries {
    fn excess(&self, debtor: u64, now: Duration) -> Duration {
        self.paid_at.get(&debtor).map_or(Duration::ZERO, |at| at.saturating_sub(now + TOLERANCE))
    }

    fn wait(&self, debtors: Debtors, now: Duration) -> Result<Duration, Busy> {
        let mut wait = self.excess(debtors.pair, now);
        if !self.proven.contains(&debtors.pair) {
            wait = wait.max(self.excess(debtors.address, now));
        }
        if wait > WAIT_MAX { Err(Busy) } else { Ok(wait) }
    }

    /// Returns the costs that it has added.
    fn charge(&mut self, debtors: Debtors, weight: u32, now: Duration) -> [(u64, Duration); 3] {
        if self.paid_at.len() + 3 > ENTRIES_MAX {
            self.forget_smaller_half();
        }
        let is_besieged = !self.excess(debtors.key, now).is_zero();
        let pair = if is_besieged { BESIEGED_PAIR_COST } else { PAIR_COST * weight };
        let shared = SHARED_COST * weight;
        let costs = [(debtors.pair, pair), (debtors.address, shared), (debtors.key, shared)];
        for (debtor, cost) in costs {
            let at = self.paid_at.entry(debtor).or_default();
            *at = ((*at).max(now) + cost).min(now + TOLERANCE + WAIT_MAX + BESIEGED_PAIR_COST);
        }
        costs
    }

    fn forget_smaller_half(&mut self) {
        let mut times: Vec<Duration> = self.paid_at.values().copied().collect();
        let median = *times.select_nth_unstable(self.paid_at.len() / 2).1;
        self.paid_at.retain(|_, at| *at > median);
    }

    fn prove(&mut self, pair: u64) {
        if self.proven.len() >= ENTRIES_MAX {
            self.proven.clear();
        }
        self.proven.insert(pair);
    }
}

impl GuessLedger {
    pub(crate) fn new(clock: Arc<dyn Clock>) -> Self {
        Self { clock, hasher: RandomState::new(), entries: RwLock::default() }
    }
}

/// Set when a request has failed to authenticate, to the key that it named if that exists.
pub(crate) type FailedAttempt = Arc<OnceLock<Option<AccessKeyId>>>;

/// Paces the attempts of one client to authenticate.
pub struct GuessPacer {
    ledger: Arc<GuessLedger>,
    /// One client has a whole /64 of IPv6.
    network: IpAddr,
    /// `None` without an audit log.
    failed: Option<FailedAttempt>,
}

/// An attempt with a password, which counts as a failure until it is refunded.
pub struct PasswordAttempt<'a> {
    ledger: &'a GuessLedger,
    pair: u64,
    costs: [(u64, Duration); 3],
}

impl GuessPacer {
    pub(crate) fn new(ledger: Arc<GuessLedger>, client: IpAddr) -> Self {
        let network = match client {
            IpAddr::V4(_) => client,
            IpAddr::V6(address) => Ipv6Addr::from_bits(address.to_bits() >> 64 << 64).into(),
        };
        Self { ledger, network, failed: None }
    }

    /// The same pacer, which notes a failure in `failed`.
    pub(crate) fn noting(self, failed: Option<FailedAttempt>) -> Self {
        Self { failed, ..self }
    }

    /// Notes a failure for the audit log. Pass only the id of a key that exists: any other text may be a misplaced secret.
    pub fn note_failure(&self, known_key: Option<&str>) {
        if let Some(failed) = &self.failed {
            failed.get_or_init(|| known_key.and_then(|id| AccessKeyId::new(id).ok()));
        }
    }

    /// Records the verdict on a signature or token of `key_id`, and waits until the client may learn it.
    ///
    /// # Errors
    /// [`Busy`] after too many failures. The face must then answer the same for either verdict.
    pub async fn settle(&self, key_id: &str, is_failure: bool) -> Result<(), Busy> {
        let (GuessLedger { clock, entries, .. }, debtors) = (&*self.ledger, self.debtors(key_id));
        let now = clock.monotonic();
        let wait = if is_failure {
            self.note_failure(None);
            let mut entries = entries.write();
            let wait = entries.wait(debtors, now)?;
            entries.charge(debtors, 1, now);
            wait
        } else {
            let (wait, is_proven) = {
                let entries = entries.read();
                (entries.wait(debtors, now)?, entries.proven.contains(&debtors.pair))
            };
            if !is_proven {
                entries.write().prove(debtors.pair);
            }
            wait
        };
        if !wait.is_zero() {
            clock.sleep(wait).await;
        }
        Ok(())
    }

    /// Waits until the client may try a password of `user`. The charge comes first, because the check itself loads a directory.
    ///
    /// # Errors
    /// [`Busy`] after too many failures.
    pub async fn begin_password(&self, user: &str) -> Result<PasswordAttempt<'_>, Busy> {
        let (ledger, debtors) = (&*self.ledger, self.debtors(user));
        let now = ledger.clock.monotonic();
        let (wait, costs) = {
            let mut entries = ledger.entries.write();
            (entries.wait(debtors, now)?, entries.charge(debtors, PASSWORD_WEIGHT, now))
        };
        if !wait.is_zero() {
            ledger.clock.sleep(wait).await;
        }
        Ok(PasswordAttempt { ledger, pair: debtors.pair, costs })
    }

    fn debtors(&self, key_id: &str) -> Debtors {
        let hasher = &self.ledger.hasher;
        let (address, key) = (hasher.hash_one((0u8, self.network)), hasher.hash_one((1u8, key_id)));
        Debtors { pair: address ^ key, address, key }
    }
}

impl PasswordAttempt<'_> {
    /// Takes the charge back: the password was right.
    pub fn refund(self) {
        let mut entries = self.ledger.entries.write();
        for (debtor, cost) in self.costs {
            entries.paid_at.entry(debtor).and_modify(|at| *at = at.saturating_sub(cost));
        }
        entries.prove(self.pair);
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;
    use runtime::SimClock;

    use super::*;

    const AT_ONCE: Option<Result<(), Busy>> = Some(Ok(()));
    const DELAYED: Option<Result<(), Busy>> = None;
    const REFUSED: Option<Result<(), Busy>> = Some(Err(Busy));

    fn ledger() -> (Arc<SimClock>, Arc<GuessLedger>) {
        let clock = Arc::new(SimClock::default());
        (clock.clone(), Arc::new(GuessLedger::new(clock)))
    }

    fn attempt(
        ledger: &Arc<GuessLedger>,
        from: &str,
        key_id: &str,
        is_failure: bool,
    ) -> Option<Result<(), Busy>> {
        let pacer = GuessPacer::new(ledger.clone(), from.parse().expect("an address"));
        pacer.settle(key_id, is_failure).now_or_never()
    }

    #[test]
    fn dozens_of_failures_are_free_and_more_slow_only_their_address_and_key() {
        let (clock, ledger) = ledger();
        let verdicts: Vec<_> = (0..100).map(|_| attempt(&ledger, "fd00::1", "K", true)).collect();
        assert_eq!(verdicts, [&[AT_ONCE; 65][..], &[DELAYED; 20], &[REFUSED; 15]].concat());
        assert_eq!(attempt(&ledger, "fd00::2", "K", false), REFUSED, "a right guess stays hidden");
        assert_eq!(attempt(&ledger, "fd00:1::1", "K", false), AT_ONCE);
        assert_eq!(attempt(&ledger, "fd00::1", "other", false), AT_ONCE);
        clock.advance(Duration::from_secs(6));
        assert_eq!(attempt(&ledger, "fd00::1", "K", false), AT_ONCE);
    }

    #[test]
    fn an_address_that_tries_many_ids_is_slowed_except_for_its_proven_keys() {
        let (_, ledger) = ledger();
        assert_eq!(attempt(&ledger, "10.0.0.1", "proven", false), AT_ONCE);
        let last = (0..500).map(|n| attempt(&ledger, "10.0.0.1", &n.to_string(), true));
        assert_eq!(last.collect::<Vec<_>>().pop(), Some(REFUSED));
        assert_eq!(attempt(&ledger, "10.0.0.1", "new", false), REFUSED);
        assert_eq!(attempt(&ledger, "10.0.0.1", "proven", false), AT_ONCE);
    }

    #[test]
    fn a_key_under_siege_allows_few_failures_and_still_serves_its_holder_in_bounded_memory() {
        let (_, ledger) = ledger();
        for n in 0..40_000 {
            let from = format!("10.1.{}.{}", n / 256, n % 256);
            assert_eq!(attempt(&ledger, &from, "K", true), AT_ONCE);
        }
        assert!(ledger.entries.read().paid_at.len() <= ENTRIES_MAX);
        let passed = (0..20).filter(|_| attempt(&ledger, "10.2.0.1", "K", true) == AT_ONCE);
        assert_eq!(passed.count(), 5);
        assert_eq!(attempt(&ledger, "10.3.0.1", "K", false), AT_ONCE);
    }

    #[test]
    fn only_wrong_passwords_count() {
        let pacer = GuessPacer::new(ledger().1, IpAddr::from([10, 0, 0, 1]));
        let begin = || pacer.begin_password("ada").now_or_never().and_then(Result::ok);
        (0..100).for_each(|_| begin().expect("no delay").refund());
        assert_eq!((0..100).filter_map(|_| begin()).count(), 17);
    }
}
