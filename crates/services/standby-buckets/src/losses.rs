//! Searches the standby for versions whose bytes it has lost, so that their buckets send them again. A comparison reads only
//! records, so it cannot tell.
//!
//! A search is a series of calls, each in a task that no step waits for. A loss is reported until a whole search has not met
//! it. A new sender and a switchover need a search that began after them, and without one the losses are unknown.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use copy_verdict::{CopyDoubt, CopyVerdict};
use object_records::site::SiteMark;
use objects::{BucketSurvey, SiteBucket, VersionName};
use standby::Shortfall;
use tenancy::site::SiteRole;
use tokio::task::JoinSet;

use crate::fault::Fault;
use crate::line::{Handles, Line};
use crate::search::{SearchFindings, is_among_versions};
use crate::wire;

/// The pause between two searches that find nothing, unless they take long.
pub(crate) const PAUSE: Duration = Duration::from_secs(30);
/// After a failure the search waits as long as a round does after this many.
const FAILURES_OF_PAUSE: u32 = 4;
/// The losses are reported as unknown when a search has taken this long: one that is awaited, and any other.
const AWAITED_PATIENCE: Duration = Duration::from_secs(5);
const ROUTINE_PATIENCE: Duration = Duration::from_secs(60);
/// The search waits this long for buckets to take the losses of a reply. The next search finds the rest again.
const UNSENT_PATIENCE: Duration = Duration::from_secs(30);
/// Searches that find nothing take at most this part of the time.
const REST_FACTOR: u32 = 10;

/// The primary's knowledge of the standby's losses. Times are those of the monotonic clock.
#[derive(Default)]
pub(crate) struct Losses {
    is_handing_over: bool,
    search: Option<Search>,
    /// At most one.
    call: JoinSet<Result<wire::LossesReply, Fault>>,
    /// The next call.
    due_at: Duration,
    /// Set if the last call has failed.
    fault: Option<Fault>,
    /// The last whole search.
    last: Search,
    /// Set if that search began after this sender, and after a switchover under way.
    is_current: bool,
    /// The searches in a row that had findings.
    troubled_searches: u32,
    /// The losses of the last reply that their buckets have not taken yet, by the identity of the bucket.
    unsent: BTreeMap<u64, Vec<LostSlot>>,
    unsent_until: Duration,
}

/// A version whose bytes must be sent again.
pub(crate) struct LostSlot {
    pub(crate) key: String,
    pub(crate) name: VersionName,
}

#[derive(Default)]
struct Search {
    began_at: Duration,
    from: Option<Vec<u8>>,
    /// Set once the standby has had to ask its drives about every version.
    is_thorough: bool,
    /// Set once a call has failed. Its duration then says nothing about its cost.
    was_interrupted: bool,
    findings: SearchFindings,
}

impl Losses {
    /// Takes the reply that has come, and makes the call that is due.
    pub(crate) fn advance(&mut self, line: &Line, survey: &BucketSurvey) {
        // The buckets may be frozen before the step's record shows the role.
        let is_handing_over = line.site.role == SiteRole::HandingOver
            || survey.buckets.iter().any(|it| it.flags.site.mark == SiteMark::Frozen);
        if is_handing_over && !self.is_handing_over {
            *self = Self { last: std::mem::take(&mut self.last), ..Self::default() };
        }
        self.is_handing_over = is_handing_over;
        let handles = &*line.handles;
        let now = handles.now();
        if let Some(joined) = self.call.try_join_next() {
            let reply = joined.unwrap_or_else(|panic| Err(Fault::new(&panic, false)));
            self.fault = reply.and_then(|reply| self.take_reply(reply, handles)).err();
            if self.fault.is_some() {
                self.search.iter_mut().for_each(|search| search.was_interrupted = true);
                self.due_at = now + handles.tuning.pause_after(FAILURES_OF_PAUSE, false);
            }
        }
        if !self.unsent.is_empty() {
            let ours = BTreeSet::from_iter(survey.buckets.iter().map(|it| it.identity().get()));
            let has_time = now < self.unsent_until;
            self.unsent.retain(|id, lost| has_time && ours.contains(id) && !lost.is_empty());
        }
        if self.call.is_empty() && self.unsent.is_empty() && now >= self.due_at {
            let new = || Search { began_at: now, ..Search::default() };
            let from = self.search.get_or_insert_with(new).from.clone();
            let wants_spot_check = is_handing_over && from.is_none();
            let call = wire::LossesCall { from, wants_spot_check };
            let line = line.clone();
            self.call.spawn(async move { Ok(line.call(wire::LOSSES, call).await?) });
        }
    }

    fn take_reply(&mut self, reply: wire::LossesReply, handles: &Handles) -> Result<(), Fault> {
        let Some(search) = &mut self.search else { return Ok(()) };
        self.unsent_until = handles.now() + UNSENT_PATIENCE;
        search.findings.take(&reply)?;
        for wire::Loss { key, name, identity, .. } in
            reply.losses.into_iter().filter(|it| !it.is_offline)
        {
            let slot = LostSlot { key, name: wire::version_name(&name)? };
            self.unsent.entry(identity).or_default().push(slot);
        }
        search.is_thorough |= reply.next.as_deref().is_some_and(is_among_versions);
        search.from = reply.next;
        let Some(ended) = self.search.take_if(|search| search.from.is_none()) else {
            return Ok(());
        };
        self.last = ended;
        self.is_current = true;
        let mut pause = PAUSE;
        if self.last.findings.is_readable() {
            self.troubled_searches = 0;
            if !self.last.was_interrupted {
                pause = pause.max(handles.now().saturating_sub(self.last.began_at) * REST_FACTOR);
            }
        } else {
            // Only another search can show that the bytes are back.
            self.troubled_searches = self.troubled_searches.saturating_add(1);
            // A census ends by itself, and a call meanwhile costs little.
            let doubt = self.last.findings.verdict.and_then(|verdict| verdict.doubt());
            let can_wait = !self.is_handing_over && doubt != Some(CopyDoubt::Uncounted);
            pause = pause.min(handles.tuning.pause_after(self.troubled_searches, can_wait));
        }
        self.due_at = handles.now() + pause;
        Ok(())
    }

    /// The losses that `bucket` shall take.
    pub(crate) fn unsent_of(&mut self, bucket: &SiteBucket) -> Option<&mut Vec<LostSlot>> {
        self.unsent.get_mut(&bucket.identity().get())
    }

    /// Whether the losses are neither known nor reported as unknown. The sender may claim nothing meanwhile.
    pub(crate) fn is_awaited(&self, now: Duration) -> bool {
        !self.is_current && self.obstacle(now).is_none()
    }

    /// The reason why the search has not ended.
    fn obstacle(&self, now: Duration) -> Option<&str> {
        let patience = if self.is_current { ROUTINE_PATIENCE } else { AWAITED_PATIENCE };
        let is_late = self.search.as_ref().is_some_and(|it| {
            // Drives have come into doubt since the last search, so that vouches for nothing.
            let is_outdated = it.is_thorough && !self.last.is_thorough;
            let is_repeated = it.is_thorough && self.last.is_thorough && self.is_current;
            is_outdated || (now >= it.began_at + patience && !is_repeated)
        });
        match &self.fault {
            // The pair itself reports a line that is down.
            Some(fault) if fault.is_of_line && (self.is_current || !is_late) => None,
            Some(fault) => Some(&fault.cause),
            None => is_late.then_some("the standby has not finished its search"),
        }
    }

    /// The findings of the last whole search, and of the one under way.
    fn findings(&self) -> Vec<&SearchFindings> {
        [&self.last].into_iter().chain(&self.search).map(|search| &search.findings).collect()
    }

    pub(crate) fn shortfalls(&self, now: Duration) -> Vec<Shortfall> {
        SearchFindings::shortfalls(&self.findings(), self.obstacle(now))
    }

    /// Whether the standby can read its copy; `None` while [`Self::is_awaited`].
    pub(crate) fn verdict(&self, now: Duration) -> Option<CopyVerdict> {
        let age = now.saturating_sub(self.last.began_at);
        let last = self.last.findings.verdict.map(|verdict| verdict.aged(age));
        // A part of a search can show a loss, but not that there is none.
        let partial = self.search.as_ref().and_then(|search| search.findings.verdict);
        let partial = partial.filter(|verdict| !verdict.is_readable());
        let doubt = self.obstacle(now).map(|_| CopyVerdict::unknown(CopyDoubt::NotExamined));
        let news = partial.into_iter().chain(doubt).reduce(CopyVerdict::and);
        news.or(last).filter(|_| !self.is_awaited(now))
    }
}
