//! The serial numbers by which each site notices that the other's disks were rolled back.
//!
//! A part's call has a serial of the primary, and its reply has one of the standby. A site commits a new serial *after* the data
//! that the message vouches for, and *before* the message leaves. The other site commits that serial *before* it acts on the
//! message. So disks that lack the data also lack the serial, and the other site has a serial that they never sent.
//!
//! A site that went back must not count past the serials that it lost. So the primary asks before its first call (`calls.rs`),
//! and each call names the newest serial that the primary has received.

use kv::KvError;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tenancy::site::SiteRecord;
use types::ErrorKind;

use crate::part::PartError;
use crate::records::{self, PairReading};
use crate::site::LocalSite;

/// One site's serials. They only rise, and begin at 0 with each copy.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Serials {
    /// The newest serial of this site.
    pub(crate) sent: u64,
    /// The newest serial of the other site.
    pub(crate) received: u64,
    /// The highest [`CallSerials::oldest_open`] that has arrived.
    pub(crate) floor: u64,
}

/// The serials in the head of a part's call.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct CallSerials {
    pub(crate) serial: u64,
    /// The primary awaits no reply to a call with a lower serial. So a slow call stays valid while others overtake it, but a
    /// primary that resumes from a snapshot of its memory, and therefore does not ask first, is refused.
    pub(crate) oldest_open: u64,
    /// The primary's [`Serials::received`].
    pub(crate) received: u64,
}

impl Serials {
    /// The least serials of a standby that applies `call`.
    pub(crate) fn receiving(call: CallSerials) -> Self {
        Self { sent: 0, received: call.serial, floor: call.oldest_open }
    }

    /// Whether a standby with these serials may apply `call`.
    pub(crate) fn admit(self, call: CallSerials) -> bool {
        call.serial >= self.floor && call.received <= self.sent
    }

    /// Whether no field is below that of `goal`.
    pub(crate) fn reach(self, goal: Self) -> bool {
        self.merged(goal) == self
    }

    /// The higher value of each field.
    pub(crate) fn merged(self, other: Self) -> Self {
        Self {
            sent: self.sent.max(other.sent),
            received: self.received.max(other.received),
            floor: self.floor.max(other.floor),
        }
    }
}

/// Lets the concurrent calls of one process share their commits.
#[derive(Default)]
pub(crate) struct SerialQueue {
    /// The merged goals of the callers that wait. Each also keeps its own, so dropping these costs only a commit.
    goals: Mutex<Option<CopySerials>>,
    /// One caller at a time uses the store, and leaves its result here.
    turn: tokio::sync::Mutex<Option<CopySerials>>,
}

/// Serials, and the record that names their pair and copy.
struct CopySerials {
    site: SiteRecord,
    serials: Serials,
}

impl CopySerials {
    fn of(&self, site: &SiteRecord) -> Option<Serials> {
        is_same_copy(&self.site, site).then_some(self.serials)
    }
}

impl SerialQueue {
    fn add_goal(&self, site: &SiteRecord, goal: Serials) {
        let mut goals = self.goals.lock();
        let others = goals.as_ref().and_then(|goals| goals.of(site)).unwrap_or_default();
        *goals = Some(CopySerials { site: site.clone(), serials: goal.merged(others) });
    }

    fn take_goals(&self, site: &SiteRecord) -> Serials {
        self.goals.lock().take().and_then(|goals| goals.of(site)).unwrap_or_default()
    }

    /// Only a caller that had to wait finds a result, because the store may have gone back since an older one.
    async fn await_turn(&self) -> tokio::sync::MutexGuard<'_, Option<CopySerials>> {
        let Ok(mut turn) = self.turn.try_lock() else { return self.turn.lock().await };
        *turn = None;
        turn
    }
}

fn is_same_copy(one: &SiteRecord, other: &SiteRecord) -> bool {
    one.pair == other.pair && one.copy == other.copy
}

impl LocalSite {
    /// This site's records, unless it has left the copy of `site`.
    pub(crate) async fn read_in_copy(&self, site: &SiteRecord) -> Result<PairReading, PartError> {
        let pair = self.read().await?.filter(|pair| is_same_copy(&pair.site, site));
        pair.ok_or_else(|| PartError::new(ErrorKind::Unavailable, "the roles have changed"))
    }

    /// Returns serials whose `sent` was committed after `pair` was read.
    pub(crate) async fn issue_serial(&self, pair: &PairReading) -> Result<Serials, PartError> {
        let sent = pair.standing.serials.sent + 1;
        self.raise_serials(&pair.site, Serials { sent, ..Serials::default() }).await
    }

    /// Returns the stored serials, once they have reached `goal`.
    #[runtime::boxed]
    pub(crate) async fn raise_serials(
        &self,
        site: &SiteRecord,
        goal: Serials,
    ) -> Result<Serials, PartError> {
        self.serial_queue.add_goal(site, goal);
        let mut turn = self.serial_queue.await_turn().await;
        let shared = turn.as_ref().and_then(|result| result.of(site));
        if let Some(stored) = shared.filter(|stored| stored.reach(goal)) {
            return Ok(stored);
        }
        let attempt = || async {
            let pair = self.read_in_copy(site).await?;
            let stored = pair.standing.serials;
            if stored.reach(goal) {
                return Ok(Some(stored));
            }
            // An outside database can go back under a running process. A leap would hide that.
            if goal.sent > stored.sent + 1 {
                return Err(went_back());
            }
            let mut next = stored.merged(goal).merged(self.serial_queue.take_goals(site));
            // Another caller's goal may come from a later read.
            next.sent = next.sent.min(stored.sent + 1);
            Ok(self.commit(records::write_serials(&pair, next)?).await?.then_some(next))
        };
        let serials = kv::transact(&self.config.runtime, attempt).await?;
        *turn = Some(CopySerials { site: site.clone(), serials });
        Ok(serials)
    }

    /// `pair` with its newest serial. Calls go on during a question, so only this can be compared with the answer.
    pub(crate) async fn after_question(&self, pair: &PairReading) -> Result<PairReading, KvError> {
        let mut renewed = pair.clone();
        if let Some(now) = self.read().await?.filter(|now| is_same_copy(&now.site, &pair.site)) {
            renewed.standing.serials.sent = now.standing.serials.sent;
        }
        Ok(renewed)
    }
}

pub(crate) fn went_back() -> PartError {
    PartError::new(ErrorKind::Conflict, "the site has lost changes that it had confirmed")
}
