//! Searches the standby for versions whose bytes it has lost, so that their buckets send them again. A comparison reads only
//! records, so it cannot tell.
//!
//! A search is a series of calls, each in a task that no step waits for. A loss is reported until a whole search has not met
//! it. A new sender and a switchover need a search that began after them, and without one the losses are unknown.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use kv::Key;
use object_records::site::SiteMark;
use objects::{BucketSurvey, SiteBucket, UnreadableCopy, VersionName};
use standby::{PartError, Shortfall};
use tenancy::site::SiteRole;
use tokio::task::JoinSet;

use crate::fault::{Fault, part_error};
use crate::line::{Handles, Line};
use crate::wire;

/// The longest pause between two searches.
const PAUSE: Duration = Duration::from_secs(30);
/// After a failure the search waits as long as a round does after this many.
const FAILURES_OF_PAUSE: u32 = 4;
/// The losses are reported as unknown when a search has taken this long: one that is awaited, and any other.
const AWAITED_PATIENCE: Duration = Duration::from_secs(5);
const ROUTINE_PATIENCE: Duration = Duration::from_secs(60);
/// The search waits this long for buckets to take the losses of a reply. The next search finds the rest again.
const UNSENT_PATIENCE: Duration = Duration::from_secs(30);
/// The standby begins no further page of a call after this time, or with this many losses.
const CALL_TIME: Duration = Duration::from_secs(1);
const CALL_LOSSES: usize = 1024;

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
    /// Those of the last whole search.
    findings: Findings,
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

struct Search {
    began_at: Duration,
    from: Option<Vec<u8>>,
    findings: Findings,
}

/// The maps have one key as an example for each name of a bucket.
#[derive(Default)]
struct Findings {
    lost: BTreeMap<String, String>,
    offline: BTreeMap<String, String>,
    doubt: Option<String>,
}

impl Findings {
    fn is_empty(&self) -> bool {
        self.lost.is_empty() && self.offline.is_empty() && self.doubt.is_none()
    }
}

impl Losses {
    /// Takes the reply that has come, and makes the call that is due.
    pub(crate) fn advance(&mut self, line: &Line, survey: &BucketSurvey) {
        // The buckets may be frozen before the step's record shows the role.
        let is_handing_over = line.site.role == SiteRole::HandingOver
            || survey.buckets.iter().any(|it| it.flags.site.mark == SiteMark::Frozen);
        if is_handing_over && !self.is_handing_over {
            *self = Self { findings: std::mem::take(&mut self.findings), ..Self::default() };
        }
        self.is_handing_over = is_handing_over;
        let handles = &*line.handles;
        let now = handles.now();
        if let Some(joined) = self.call.try_join_next() {
            let reply = joined.unwrap_or_else(|panic| Err(Fault::new(&panic, false)));
            self.fault = reply.and_then(|reply| self.take_reply(reply, handles)).err();
            if self.fault.is_some() {
                self.due_at = now + handles.tuning.pause_after(FAILURES_OF_PAUSE, false);
            }
        }
        if !self.unsent.is_empty() {
            let ours = BTreeSet::from_iter(survey.buckets.iter().map(|it| it.identity().get()));
            let has_time = now < self.unsent_until;
            self.unsent.retain(|id, lost| has_time && ours.contains(id) && !lost.is_empty());
        }
        if self.call.is_empty() && self.unsent.is_empty() && now >= self.due_at {
            let new = || Search { began_at: now, from: None, findings: Findings::default() };
            let call = wire::LossesCall { from: self.search.get_or_insert_with(new).from.clone() };
            let line = line.clone();
            self.call.spawn(async move { Ok(line.call(wire::LOSSES, call).await?) });
        }
    }

    fn take_reply(&mut self, reply: wire::LossesReply, handles: &Handles) -> Result<(), Fault> {
        let Some(search) = &mut self.search else { return Ok(()) };
        self.unsent_until = handles.now() + UNSENT_PATIENCE;
        for wire::Loss { bucket, key, name, identity, is_offline } in reply.losses {
            if is_offline {
                search.findings.offline.entry(bucket).or_insert(key);
                continue;
            }
            search.findings.lost.entry(bucket).or_insert_with(|| key.clone());
            let slot = LostSlot { key, name: wire::version_name(&name)? };
            self.unsent.entry(identity).or_default().push(slot);
        }
        search.findings.doubt = search.findings.doubt.take().or(reply.doubt);
        search.from = reply.next;
        let Some(ended) = self.search.take_if(|search| search.from.is_none()) else {
            return Ok(());
        };
        self.findings = ended.findings;
        self.is_current = true;
        let mut pause = PAUSE;
        if self.findings.is_empty() {
            self.troubled_searches = 0;
        } else {
            // Only another search can show that the bytes are back.
            self.troubled_searches = self.troubled_searches.saturating_add(1);
            let can_wait = !self.is_handing_over;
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
        let is_late = self.search.as_ref().is_some_and(|it| now >= it.began_at + patience);
        match &self.fault {
            // The pair itself reports a line that is down.
            Some(fault) if fault.is_of_line && (self.is_current || !is_late) => None,
            Some(fault) => Some(&fault.cause),
            None => is_late.then_some("the standby has not finished its search"),
        }
    }

    pub(crate) fn shortfalls(&self, now: Duration) -> Vec<Shortfall> {
        let all = || [&self.findings].into_iter().chain(self.search.iter().map(|it| &it.findings));
        let mut shortfalls = Vec::new();
        let mut add = |examples: BTreeMap<&String, &String>, cause: &str| {
            shortfalls.extend(examples.into_iter().map(|(bucket, key)| Shortfall {
                what: "bytes of objects".to_owned(),
                place: format!("bucket {bucket}, such as the key {key:?}"),
                count: None,
                cause: cause.to_owned(),
            }));
        };
        add(
            all().flat_map(|it| &it.lost).collect(),
            "the standby's drives have lost them, and the primary sends them again",
        );
        add(all().flat_map(|it| &it.offline).collect(), "their drives at the standby are offline");
        let doubt = all().find_map(|it| it.doubt.as_deref()).or(self.obstacle(now));
        shortfalls.extend(doubt.map(|cause| Shortfall {
            what: "the check for lost bytes".to_owned(),
            place: "all buckets".to_owned(),
            count: None,
            cause: format!("its result is unknown: {cause}"),
        }));
        shortfalls
    }
}

/// The standby's answer to one call.
pub(crate) async fn find(
    handles: &Handles,
    call: wire::LossesCall,
) -> Result<wire::LossesReply, PartError> {
    let engine = &handles.engine;
    let ends_at = handles.now() + CALL_TIME;
    let mut from = call.from.map(Key::new).transpose().map_err(|_| wire::malformed("position"))?;
    let mut reply = wire::LossesReply::default();
    // This comes before the tasks are read, because a sweep files its tasks before it ends a refill.
    if engine.lacks_too_many_drives().await {
        let doubt =
            "more of the standby's drives are offline or being refilled than its parity covers";
        reply.doubt = Some(doubt.to_owned());
    }
    loop {
        let page = engine.unreadable_copies(from.as_ref()).await.map_err(part_error)?;
        reply.losses.extend(page.versions.into_iter().map(loss_of));
        if page.has_damage {
            let doubt = "records at the standby are damaged: run `undercroft check` there";
            reply.doubt = Some(doubt.to_owned());
        }
        from = page.next;
        if from.is_none() || reply.losses.len() >= CALL_LOSSES || handles.now() >= ends_at {
            reply.next = from.map(|key| key.as_bytes().to_vec());
            return Ok(reply);
        }
    }
}

fn loss_of(copy: UnreadableCopy) -> wire::Loss {
    wire::Loss {
        bucket: copy.bucket.to_string(),
        key: copy.key,
        name: copy.name.to_string(),
        identity: copy.identity.get(),
        is_offline: !copy.is_lost,
    }
}
