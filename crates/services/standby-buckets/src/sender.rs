//! One step of the primary over all its buckets: it surveys them, drops at the standby those that are gone, and starts a round
//! for each that has work.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures::{StreamExt as _, stream};
use object_records::site::SiteMark;
use objects::{BucketSurvey, SiteBucket, SiteError};
use standby::{CopyProgress, PartError, SendProgress, Shortfall};
use tenancy::site::SiteRecord;
use tokio::task::JoinSet;
use types::{BucketId, BucketName, ErrorKind, Revision};

use crate::fault::{Fault, part_error};
use crate::healing::Healing;
use crate::line::Line;
use crate::losses::Losses;
use crate::round::{BucketReport, BucketSender, RoundOrder};
use crate::{last_copies, wire};

const ROUNDS_AT_ONCE: usize = 64;
const DROPS_PER_STEP: usize = 64;
/// A step waits this long for its rounds. Slower ones go on, and a later step takes their results.
const STEP_WAIT: Duration = Duration::from_millis(250);
/// The open slots of all buckets stay near this, and each bucket may have the least window.
const SLOTS_MAX: usize = 1 << 16;
const WINDOW_MIN: usize = 32;
/// The standby's buckets are listed this often, because a former leader may have created one that is gone.
const LISTING_PAUSE: Duration = Duration::from_secs(3600);
const MISSING_MAX: usize = 64;

/// The sender's memory, for one epoch and copy. Without it, a sender continues from what the feeds store.
pub(crate) struct Sender {
    site: SiteRecord,
    /// `None` while the standby's buckets must be listed.
    listing: Option<Listing>,
    /// The last survey, and the store's revision before it.
    survey: Option<(Revision, Arc<BucketSurvey>)>,
    /// The time of the last survey whose buckets are all tracked.
    surveyed_at: Option<Duration>,
    /// The time of the last survey after which the standby had no bucket too many.
    pruned_at: Option<Duration>,
    buckets: BTreeMap<BucketId, Tracked>,
    rounds: JoinSet<(BucketId, Box<BucketSender>)>,
    losses: Losses,
    healing: Healing,
}

/// The standby's answer to a listing.
struct Listing {
    ticket: u64,
    at: Duration,
    identities: BTreeSet<u64>,
    /// The names that were unreadable here at that time.
    damaged: BTreeSet<BucketName>,
    /// Its buckets that the primary lacks, each with the cause of the last failure to drop it.
    surplus: Vec<(wire::Address, Option<Fault>)>,
}

enum Tracked {
    Idle(Box<BucketSender>),
    /// With its report from before the round.
    InRound(BucketReport),
}

impl Tracked {
    fn report(&self) -> &BucketReport {
        match self {
            Self::Idle(sender) => &sender.report,
            Self::InRound(report) => report,
        }
    }
}

/// A fork follows once it is filled, and a bucket that was recovered at a standby once that leads.
fn is_sent(bucket: &&SiteBucket) -> bool {
    !bucket.flags.is_filling && bucket.flags.site.mark != SiteMark::Aside
}

impl Sender {
    pub(crate) fn new(site: SiteRecord) -> Self {
        Self {
            site,
            listing: None,
            survey: None,
            surveyed_at: None,
            pruned_at: None,
            buckets: BTreeMap::new(),
            rounds: JoinSet::new(),
            losses: Losses::default(),
            healing: Healing::default(),
        }
    }

    pub(crate) fn serves(&self, site: &SiteRecord) -> bool {
        self.site.pair == site.pair && self.site.epoch == site.epoch && self.site.copy == site.copy
    }

    /// The caller may drop this at any await.
    pub(crate) async fn step(&mut self, line: &Line) -> Result<SendProgress, PartError> {
        while let Some(joined) = self.rounds.try_join_next() {
            self.take_round(joined)?;
        }
        let mut at = line.handles.now();
        let mut survey = self.survey(line).await?;
        if self.is_listing_stale(&survey, at) {
            self.listing = None;
            let reply: wire::ListReply = line.call(wire::LIST, ()).await?;
            // Only what is read after the listing may be described under its ticket, or be taken for deleted.
            at = line.handles.now();
            survey = self.survey(line).await?;
            last_copies::save(line, &reply, &survey).await?;
            self.take_listing(reply, &survey, at);
        }
        self.losses.advance(line, &survey);
        self.healing.advance(line);
        self.start_rounds(line, &survey, at);
        self.drop_surplus(line, at).await;
        let all = async {
            while let Some(joined) = self.rounds.join_next().await {
                self.take_round(joined)?;
            }
            Ok::<_, PartError>(())
        };
        runtime::timeout(&*line.handles.runtime.clock, STEP_WAIT, all).await.transpose()?;
        Ok(self.progress(line, &survey))
    }

    /// An idle store is not read again.
    async fn survey(&mut self, line: &Line) -> Result<Arc<BucketSurvey>, PartError> {
        let kv = &line.handles.kv;
        // A sliced store must commit to tell its revision.
        let revision = if kv.is_sliced() { None } else { Some(kv.revision().await?) };
        if let Some((_, survey)) = self.survey.as_ref().filter(|(read, _)| Some(*read) == revision)
        {
            return Ok(survey.clone());
        }
        let survey = Arc::new(line.handles.engine.survey_buckets().await.map_err(part_error)?);
        let records =
            |it: &SiteBucket| matches!(it.flags.site.mark, SiteMark::Leading | SiteMark::Frozen);
        if !survey.buckets.iter().filter(|it| it.flags.site.mark != SiteMark::Aside).all(records) {
            return Err(part_error(SiteError::RoleChanged));
        }
        self.survey = revision.map(|revision| (revision, survey.clone()));
        Ok(survey)
    }

    fn is_listing_stale(&self, survey: &BucketSurvey, now: Duration) -> bool {
        let still_there =
            survey.buckets.iter().filter(|it| self.buckets.contains_key(&it.id)).count();
        self.listing.as_ref().is_none_or(|listing| {
            still_there < self.buckets.len()
                || listing.damaged != survey.damaged
                || now > listing.at + LISTING_PAUSE
        })
    }

    fn take_listing(&mut self, reply: wire::ListReply, survey: &BucketSurvey, at: Duration) {
        let ids = BTreeSet::from_iter(survey.buckets.iter().map(|bucket| bucket.id));
        self.buckets.retain(|id, _| ids.contains(id));
        let ours = BTreeSet::from_iter(survey.buckets.iter().map(|bucket| bucket.identity().get()));
        let identities = reply.buckets.iter().map(|bucket| bucket.identity).collect();
        // What cannot be read here is unknown, and not deleted.
        let is_damaged =
            |it: &wire::Address| survey.damaged.iter().any(|name| name.as_str() == it.name);
        let surplus =
            reply.buckets.into_iter().filter(|it| !ours.contains(&it.identity) && !is_damaged(it));
        self.listing = Some(Listing {
            ticket: reply.ticket,
            at,
            identities,
            damaged: survey.damaged.clone(),
            surplus: surplus.map(|address| (address, None)).collect(),
        });
    }

    fn track(&mut self, bucket: &SiteBucket) {
        let identity = bucket.identity().get();
        let is_at_standby =
            self.listing.as_ref().is_some_and(|it| it.identities.contains(&identity));
        let absent_at = self.surveyed_at.filter(|_| !is_at_standby);
        let new = || Tracked::Idle(Box::new(BucketSender::new(is_at_standby, absent_at)));
        self.buckets.entry(bucket.id).or_insert_with(new);
    }

    fn start_rounds(&mut self, line: &Line, survey: &BucketSurvey, at: Duration) {
        let Some(ticket) = self.listing.as_ref().map(|listing| listing.ticket) else { return };
        let handles = &*line.handles;
        let mut due = Vec::new();
        for bucket in survey.buckets.iter().filter(is_sent) {
            self.track(bucket);
            let Some(Tracked::Idle(sender)) = self.buckets.get_mut(&bucket.id) else { continue };
            sender.observe(handles, bucket, at);
            if let Some(lost) = self.losses.unsent_of(bucket) {
                sender.take_losses(lost);
            }
            if sender.has_work(handles, bucket) {
                due.push((sender.rests_until, bucket));
            }
        }
        self.surveyed_at = Some(at);
        let busy = (due.len() + self.rounds.len()).max(1);
        let window = (SLOTS_MAX / busy).max(WINDOW_MIN).min(handles.tuning.window_slots);
        due.sort_by_key(|(rested_since, _)| *rested_since);
        for (_, bucket) in due.into_iter().take(ROUNDS_AT_ONCE.saturating_sub(self.rounds.len())) {
            let Some(Tracked::Idle(mut sender)) = self.buckets.remove(&bucket.id) else { continue };
            self.buckets.insert(bucket.id, Tracked::InRound(sender.report.clone()));
            let order = RoundOrder { line: line.clone(), bucket: bucket.clone(), ticket, window };
            self.rounds.spawn(async move {
                sender.run(&order).await;
                (order.bucket.id, sender)
            });
        }
    }

    fn take_round(
        &mut self,
        joined: Result<(BucketId, Box<BucketSender>), tokio::task::JoinError>,
    ) -> Result<(), PartError> {
        let (id, mut sender) = joined.map_err(|error| {
            // The panic has taken a bucket's state along, so all is read again.
            *self = Self::new(self.site.clone());
            PartError::new(ErrorKind::Internal, error)
        })?;
        if std::mem::take(&mut sender.needs_ticket) {
            self.listing = None;
        }
        if let Some(tracked @ Tracked::InRound(_)) = self.buckets.get_mut(&id) {
            *tracked = Tracked::Idle(sender);
        }
        Ok(())
    }

    async fn drop_surplus(&mut self, line: &Line, at: Duration) {
        let Some(listing) = &mut self.listing else { return };
        let calls = listing.surplus.iter().take(DROPS_PER_STEP);
        let calls =
            Vec::from_iter(calls.map(|(address, _)| line.call::<()>(wire::DROP, address.clone())));
        let results: Vec<_> = stream::iter(calls).buffered(DROPS_PER_STEP).collect().await;
        let tried = Vec::from_iter(listing.surplus.drain(..results.len()));
        for ((address, _), result) in tried.into_iter().zip(results) {
            listing.surplus.extend(result.err().map(|error| (address, Some(error.into()))));
        }
        if listing.surplus.is_empty() {
            self.pruned_at = Some(at);
        }
    }

    fn progress(&self, line: &Line, survey: &BucketSurvey) -> SendProgress {
        let reports = || self.buckets.values().map(Tracked::report);
        // `None` is the least of all.
        let complete_at =
            reports().map(|report| report.complete_at).fold(self.pruned_at, Option::min);
        let now = line.handles.now();
        let complete_at = complete_at.filter(|_| !self.losses.is_awaited(now));
        let unit = "versions of objects".to_owned();
        let copying = reports().any(|report| report.is_copying).then(|| CopyProgress {
            unit,
            done: reports().map(|report| report.copied).sum(),
            total: Some(reports().map(|report| report.to_copy).sum()),
        });
        let has_work = |bucket: &SiteBucket| match self.buckets.get(&bucket.id) {
            Some(Tracked::Idle(sender)) => sender.has_work(&line.handles, bucket),
            _ => false,
        };
        let is_untried =
            |it: &Listing| it.surplus.first().is_some_and(|(_, failure)| failure.is_none());
        let has_more = !self.rounds.is_empty()
            || self.listing.as_ref().is_none_or(is_untried)
            || survey.buckets.iter().any(has_work);
        SendProgress {
            complete_at,
            missing: self.missing(survey, now),
            verdict: self.losses.verdict(now),
            lost_at_primary: self.healing.shortfalls(),
            copying,
            has_more,
        }
    }

    fn missing(&self, survey: &BucketSurvey, now: Duration) -> Vec<Shortfall> {
        let of_bucket = |what: &str, name: &str, cause: &str| Shortfall {
            what: what.to_owned(),
            place: format!("bucket {name}"),
            count: None,
            cause: cause.to_owned(),
        };
        let damage = "its record at the primary is damaged: run `undercroft check`";
        let mut missing = Vec::from_iter(
            survey.damaged.iter().map(|it| of_bucket("changes", it.as_str(), damage)),
        );
        missing.extend(self.losses.shortfalls(now));
        for (address, failure) in self.listing.iter().flat_map(|listing| &listing.surplus) {
            let refusal = failure.as_ref().filter(|fault| !fault.is_of_line);
            missing.extend(refusal.map(|it| of_bucket("the deletion", &address.name, &it.cause)));
        }
        missing.extend(
            self.buckets.values().flat_map(|tracked| tracked.report().missing.iter().cloned()),
        );
        if missing.len() > MISSING_MAX {
            let rest = missing.split_off(MISSING_MAX);
            let place = format!("{} more places", rest.len());
            missing.push(Shortfall {
                what: "changes".to_owned(),
                place,
                count: None,
                cause: rest[0].cause.clone(),
            });
        }
        missing
    }
}
