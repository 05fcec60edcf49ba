//! The sender of one bucket. Each round describes the bucket if it has changed, opens slots, sends them, and stores its progress.
//!
//! The rounds of a bucket run one after the other, each as a task of its own, so a slow bucket delays no other.

use std::collections::VecDeque;
use std::time::Duration;

use feed::Feed;
use object_records::Record as _;
use object_records::change::{ObjectChange, SITE_CONSUMERS, STANDBY_CONSUMER};
use objects::{SiteBucket, VersionName};
use standby::Shortfall;
use tokio::task::JoinSet;
use types::{BucketId, Revision};

use crate::backlog::{Backlog, Carriage, Comparison, Notes, SlotId};
use crate::comparison::compare_page;
use crate::delivery::Delivery;
use crate::fault::Fault;
use crate::line::{Handles, Line};
use crate::losses::LostSlot;
use crate::transfer::{Transfer, TransferEnd};
use crate::{restrictions, wire};

const TRANSFERS_AT_ONCE: usize = 8;
/// Beyond these, the newest sighting replaces the one before it.
const SIGHTINGS_MAX: usize = 256;
/// The rounds of a bucket are reported when this many have failed in a row.
const ROUNDS_UNREPORTED: u32 = 3;

/// The inputs of one round.
pub(crate) struct RoundOrder {
    pub(crate) line: Line,
    /// As a survey has found it after the standby gave `ticket`.
    pub(crate) bucket: SiteBucket,
    pub(crate) ticket: u64,
    /// The slots that the feed may keep open; the comparison may open about as many.
    pub(crate) window: usize,
}

/// What the pair reports of one bucket.
#[derive(Clone, Debug, Default)]
pub(crate) struct BucketReport {
    pub(crate) complete_at: Option<Duration>,
    pub(crate) missing: Vec<Shortfall>,
    /// Set while the standby is incomplete until a comparison has ended.
    pub(crate) is_copying: bool,
    /// The versions that the last such comparison has passed, and those that it expected.
    pub(crate) copied: u64,
    pub(crate) to_copy: u64,
}

/// The state of a bucket that a survey has found after the monotonic clock read `at`.
#[derive(Clone, Copy)]
struct Sighting {
    at: Duration,
    entries: u64,
    settings_revision: Revision,
}

pub(crate) struct BucketSender {
    /// `None` until the stored progress is read.
    backlog: Option<Backlog>,
    /// Set until the standby is known to have the bucket.
    must_describe: bool,
    /// Set when the standby has refused the ticket.
    pub(crate) needs_ticket: bool,
    /// The oldest first. The standby is complete at the time of each that it has caught up with.
    sightings: VecDeque<Sighting>,
    transfers: JoinSet<(SlotId, Result<TransferEnd, Fault>)>,
    /// The count of the stored cursor, and the notes with it.
    saved: Option<(u64, Notes)>,
    saved_at: Duration,
    next_page_at: Duration,
    /// The open slots that the last round was allowed.
    window: usize,
    fault: Option<Fault>,
    failures: u32,
    /// The end of the last round, or of the pause after its failure.
    pub(crate) rests_until: Duration,
    pub(crate) report: BucketReport,
}

fn feed_of(bucket: BucketId) -> Feed {
    Feed(bucket.get())
}

impl BucketSender {
    /// `complete_at` is a time at which the bucket did not exist yet.
    pub(crate) fn new(is_at_standby: bool, complete_at: Option<Duration>) -> Self {
        Self {
            backlog: None,
            must_describe: !is_at_standby,
            needs_ticket: false,
            sightings: VecDeque::new(),
            transfers: JoinSet::new(),
            saved: None,
            saved_at: Duration::ZERO,
            next_page_at: Duration::ZERO,
            window: 0,
            fault: None,
            failures: 0,
            rests_until: Duration::ZERO,
            report: BucketReport { complete_at, ..BucketReport::default() },
        }
    }

    /// Takes a survey's result, and the transfers that have ended.
    pub(crate) fn observe(&mut self, handles: &Handles, bucket: &SiteBucket, at: Duration) {
        let sighting = Sighting {
            at,
            entries: bucket.head.count(),
            settings_revision: bucket.settings_revision,
        };
        let is_same = |last: &Sighting| {
            last.entries == sighting.entries && last.settings_revision == sighting.settings_revision
        };
        if self.sightings.len() >= SIGHTINGS_MAX || self.sightings.back().is_some_and(is_same) {
            self.sightings.pop_back();
        }
        self.sightings.push_back(sighting);
        self.collect_transfers(handles);
        self.update_report(bucket);
    }

    /// Opens slots for the versions in `lost` as far as the window has room, and leaves the others there.
    pub(crate) fn take_losses(&mut self, lost: &mut Vec<LostSlot>) {
        if let Some(backlog) = &mut self.backlog {
            backlog.take_losses(lost, self.window);
        }
    }

    /// Whether a round would do something now.
    pub(crate) fn has_work(&self, handles: &Handles, bucket: &SiteBucket) -> bool {
        let now = handles.now();
        if now < self.rests_until {
            return false;
        }
        let Some(backlog) = &self.backlog else { return true };
        let window = self.window;
        let is_queued = backlog
            .open
            .values()
            .any(|slot| slot.carriage == Carriage::Queued && slot.due_at <= now);
        self.must_describe
            || bucket.settings_revision > backlog.notes.described
            || (bucket.head.entries_since(backlog.read) > 0 && backlog.fed().count() < window)
            || backlog.open.values().any(|slot| backlog.is_due(slot, now))
            || (is_queued && self.transfers.len() < TRANSFERS_AT_ONCE)
            || wants_page(backlog, window, self.next_page_at, now)
            || is_comparison_due(backlog, handles)
            || self.unsaved(handles).is_some()
    }

    pub(crate) async fn run(&mut self, order: &RoundOrder) {
        let handles = &order.line.handles;
        self.window = order.window;
        let result = Box::pin(self.round(order)).await;
        self.rests_until = handles.now();
        self.fault = None;
        match result {
            Ok(()) => self.failures = 0,
            Err(fault) => {
                self.failures = self.failures.saturating_add(1);
                self.rests_until += handles.tuning.pause_after(self.failures, false);
                if self.failures == ROUNDS_UNREPORTED {
                    tracing::warn!(
                        bucket = order.bucket.name.as_str(),
                        cause = fault.cause,
                        "changes do not reach the standby; they are retried"
                    );
                }
                // The pair itself reports a line that is down. Report the failure if settings arrive but objects do not.
                let is_line_down = fault.is_of_line && self.must_describe;
                self.fault = (!is_line_down).then_some(fault);
                // The standby may have lost the bucket.
                self.must_describe = true;
            }
        }
        self.update_report(&order.bucket);
    }

    async fn round(&mut self, order: &RoundOrder) -> Result<(), Fault> {
        let RoundOrder { line, bucket, window, .. } = order;
        let handles = &*line.handles;
        let backlog = match &mut self.backlog {
            Some(backlog) => backlog,
            None => {
                let backlog = load(order).await?;
                self.saved =
                    (!backlog.is_copying()).then(|| (backlog.read.count(), backlog.stored_notes()));
                self.backlog.insert(backlog)
            }
        };
        if self.must_describe || bucket.settings_revision > backlog.notes.described {
            self.needs_ticket = !describe(order, backlog).await?;
            if self.needs_ticket {
                return Ok(());
            }
            self.must_describe = false;
        }
        if is_comparison_due(backlog, handles) {
            let total = handles.engine.count_versions(bucket.id).await?;
            backlog.notes.comparison = Some(Comparison::new(true, total));
        }
        if wants_page(backlog, *window, self.next_page_at, handles.now()) {
            let limit = handles.tuning.page_rows.min(*window);
            compare_page(line, bucket, address(bucket, backlog), backlog, limit).await?;
            self.next_page_at = handles.now() + handles.tuning.page_pause;
        }
        if !read_feed(order, backlog).await? {
            // The stored progress says whether the entries were lost, or delivered by another process.
            self.backlog = None;
            self.transfers = JoinSet::new();
            return Ok(());
        }
        let delivery = Delivery {
            line,
            bucket,
            address: address(bucket, backlog),
            described: backlog.notes.described,
            window: *window,
        };
        let delivered = delivery.run(backlog).await;
        backlog.forget_surplus(handles.tuning.failed_max);
        delivered?;
        let is_at_end = backlog.is_comparison_at_end();
        // The flag comes first, because the comparison's end forgets what it has met.
        if let Some(Comparison { has_customer_keys, .. }) = backlog.notes.comparison
            && (has_customer_keys || is_at_end)
            && has_customer_keys != bucket.flags.site.has_customer_keys
        {
            handles.engine.note_customer_keys(bucket.id, has_customer_keys).await?;
        }
        if is_at_end {
            backlog.end_comparison(handles.runtime.clock.now());
            // The standby must learn of the end, because until then its bucket counts as unsent.
            self.must_describe = true;
        }
        self.start_transfers(order);
        self.save(order).await
    }

    fn start_transfers(&mut self, order: &RoundOrder) {
        let Some(backlog) = &mut self.backlog else { return };
        let now = order.line.handles.now();
        let queued = backlog
            .open
            .iter_mut()
            .filter(|(_, it)| it.carriage == Carriage::Queued && it.due_at <= now);
        let mut queued = Vec::from_iter(queued);
        // One that has had a slice goes behind those that have waited.
        queued.sort_by_key(|(_, slot)| {
            (slot.due_at, slot.since.map_or(u64::MAX, |since| since.count()))
        });
        for (id, slot) in
            queued.into_iter().take(TRANSFERS_AT_ONCE.saturating_sub(self.transfers.len()))
        {
            slot.carriage = Carriage::Running;
            let id = id.clone();
            let transfer = Transfer {
                line: order.line.clone(),
                bucket: order.bucket.id,
                address: wire::Address::new(&order.bucket.name, order.bucket.identity(), None),
                key: id.key.clone(),
                name: slot.name,
            };
            self.transfers.spawn(async move { (id, transfer.run().await) });
        }
    }

    fn collect_transfers(&mut self, handles: &Handles) {
        while let Some(joined) = self.transfers.try_join_next() {
            let Ok((id, end)) = joined else {
                // A panic has left a slot running.
                self.backlog = None;
                continue;
            };
            let slot = self.backlog.as_mut().and_then(|backlog| backlog.open.get_mut(&id));
            let Some(slot) = slot.filter(|slot| slot.carriage == Carriage::Running) else {
                continue;
            };
            slot.due_at = handles.now();
            if end.is_ok() {
                slot.note_progress();
            }
            slot.carriage = match end {
                Ok(TransferEnd::Staged(stage)) => Carriage::Staged(stage),
                Ok(TransferEnd::Unfinished) => Carriage::Queued,
                Ok(TransferEnd::Replaced) => Carriage::InCall,
                Err(fault) => {
                    slot.fail(fault, handles.now(), &handles.tuning);
                    Carriage::Unasked
                }
            };
        }
    }

    /// The notes to store, if the progress has changed and the pause is over.
    fn unsaved(&self, handles: &Handles) -> Option<Notes> {
        let backlog = self
            .backlog
            .as_ref()
            .filter(|_| handles.now() >= self.saved_at + handles.tuning.save_pause)?;
        let notes = backlog.stored_notes();
        let is_saved =
            self.saved.as_ref().is_some_and(|it| it.0 == backlog.done().count() && it.1 == notes);
        (!is_saved).then_some(notes)
    }

    async fn save(&mut self, order: &RoundOrder) -> Result<(), Fault> {
        let Handles { engine, kv, .. } = &*order.line.handles;
        let Some((notes, backlog)) = self.unsaved(&order.line.handles).zip(self.backlog.as_ref())
        else {
            return Ok(());
        };
        let cursor = backlog.done();
        let value = serde_json::to_value(&notes).map_err(|error| Fault::new(&error, false))?;
        let feed = feed_of(order.bucket.id);
        let planned =
            feed.plan_pull_progress(&**kv, SITE_CONSUMERS, STANDBY_CONSUMER, cursor, value).await?;
        self.saved_at = order.line.handles.now();
        if let Some(batch) = planned
            && kv::commit_known(&**kv, engine.next_batch_id(), batch).await?.is_none()
        {
            return Ok(());
        }
        self.saved = Some((cursor.count(), notes));
        Ok(())
    }

    fn update_report(&mut self, bucket: &SiteBucket) {
        let report = &mut self.report;
        report.missing.clear();
        if let Some(fault) = self.fault.as_ref().filter(|_| self.failures >= ROUNDS_UNREPORTED) {
            let place = format!("bucket {}", bucket.name);
            report.missing.push(Shortfall {
                what: "changes".to_owned(),
                place,
                count: None,
                cause: fault.cause.clone(),
            });
        }
        let Some(backlog) = &self.backlog else { return };
        if let Some(failures) = backlog.failures() {
            let example =
                failures.key.map(|key| format!(", such as the key {key:?}")).unwrap_or_default();
            report.missing.push(Shortfall {
                what: "versions of objects".to_owned(),
                place: format!("bucket {}{example}", bucket.name),
                count: Some(failures.count),
                cause: failures.cause,
            });
        }
        report.is_copying = backlog.is_copying();
        match &backlog.notes.comparison {
            Some(comparison) if report.is_copying => {
                report.copied = comparison.done.saturating_sub(backlog.compared().count() as u64);
                report.to_copy = comparison.total.max(comparison.done);
                return;
            }
            _ => report.copied = report.to_copy,
        }
        let done = backlog.done().count();
        let is_reached =
            |it: &Sighting| it.entries <= done && it.settings_revision <= backlog.notes.described;
        while let Some(reached) =
            self.sightings.front().filter(|it| is_reached(it) && !self.must_describe)
        {
            report.complete_at = Some(reached.at);
            self.sightings.pop_front();
        }
    }
}

/// Reads the stored progress. Without one of this copy, or after a gap, everything is compared.
async fn load(order: &RoundOrder) -> Result<Backlog, Fault> {
    let Line { handles, site, .. } = &order.line;
    let feed = feed_of(order.bucket.id);
    let mut stored = feed.pull_progress(&*handles.kv, SITE_CONSUMERS, STANDBY_CONSUMER).await?;
    if stored.is_none() {
        handles.engine.subscribe_standby(order.bucket.id, site).await?;
        stored = feed.pull_progress(&*handles.kv, SITE_CONSUMERS, STANDBY_CONSUMER).await?;
    }
    let stored = stored.ok_or(objects::SiteError::RoleChanged)?;
    let notes = serde_json::from_value::<Notes>(stored.notes).ok();
    let notes = notes.filter(|notes| notes.pair == site.pair && notes.copy == site.copy);
    let needs_copy = notes.is_none() || stored.has_gap;
    let mut backlog = Backlog::new(notes.unwrap_or_else(|| Notes::new(site)), stored.cursor);
    if needs_copy {
        begin_copy(order, &mut backlog).await?;
    }
    Ok(backlog)
}

async fn begin_copy(order: &RoundOrder, backlog: &mut Backlog) -> Result<(), Fault> {
    let handles = &order.line.handles;
    let head = feed_of(order.bucket.id).head(&*handles.kv).await?;
    backlog.begin_copy(head, handles.engine.count_versions(order.bucket.id).await?);
    Ok(())
}

/// The bucket, with a revision that covers the settings and each entry that was read or skipped.
fn address(bucket: &SiteBucket, backlog: &Backlog) -> wire::Address {
    let surveyed = bucket.settings_revision.max(bucket.head.revision());
    let as_of = surveyed.max(backlog.notes.described).max(backlog.read.revision());
    wire::Address::new(&bucket.name, bucket.identity(), Some(as_of))
}

/// Gives the standby the bucket's settings. `false` if it needs a new ticket.
async fn describe(order: &RoundOrder, backlog: &mut Backlog) -> Result<bool, Fault> {
    let RoundOrder { line, bucket, ticket, .. } = order;
    let (description, revision) = line.handles.engine.describe_bucket(bucket).await?;
    let mut address = address(bucket, backlog);
    address.as_of = address.as_of.max(Some(revision.0));
    let mut call = wire::DescribeCall::new(address, *ticket, &description)?;
    call.is_compared = backlog.is_compared();
    call.restrictions = restrictions::read(&*line.handles.kv, bucket.owner).await?;
    let reply: wire::DescribeReply = line.call(wire::DESCRIBE, call).await?;
    if reply.is_ticket_stale {
        return Ok(false);
    }
    let created_as = reply.created_as.map(BucketId::new);
    if created_as != backlog.notes.created_as {
        // The standby has begun with an empty bucket.
        begin_copy(order, backlog).await?;
        backlog.notes.created_as = created_as;
    }
    backlog.notes.described = revision;
    Ok(true)
}

fn is_comparison_due(backlog: &Backlog, handles: &Handles) -> bool {
    let Notes { compared_at_ms, comparison, unlisted, .. } = &backlog.notes;
    let pause =
        if *unlisted > 0 { handles.tuning.repair_pause } else { handles.tuning.comparison_pause };
    // An end in the far future is that of a wrong clock, and delays nothing.
    let age =
        |at: types::UnixMillis| Duration::from_millis(handles.runtime.clock.now().0.abs_diff(at.0));
    comparison.is_none() && compared_at_ms.is_some_and(|at| age(at) >= pause)
}

fn wants_page(backlog: &Backlog, window: usize, next_page_at: Duration, now: Duration) -> bool {
    backlog.notes.comparison.as_ref().is_some_and(|comparison| {
        let is_paused = comparison.is_routine && now < next_page_at;
        comparison.from.is_some() && !is_paused && backlog.compared().count() <= window / 4
    })
}

/// Opens the slots of the entries up to the surveyed head, as far as the window has room. `false` if some are gone.
async fn read_feed(order: &RoundOrder, backlog: &mut Backlog) -> Result<bool, Fault> {
    let room = order.window.saturating_sub(backlog.fed().count());
    let limit = order.bucket.head.entries_since(backlog.read).min(room as u64) as usize;
    if limit == 0 {
        return Ok(true);
    }
    let pulled =
        feed_of(order.bucket.id).pull(&*order.line.handles.kv, backlog.read, limit).await?;
    let Some(entries) = pulled else { return Ok(false) };
    for entry in entries {
        let Ok(change) = ObjectChange::decode(&entry.payload) else {
            // Only a comparison can find the change that a damaged entry named.
            return begin_copy(order, backlog).await.map(|()| true);
        };
        let name = change.version.unwrap_or(VersionName::Null);
        backlog.take_entry(entry.cursor, change.key, name, change.kind.is_creation());
    }
    Ok(true)
}
