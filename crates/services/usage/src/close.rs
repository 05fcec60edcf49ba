//! Closes hours, and prunes the history.
//!
//! A close first moves traffic on to the new hour. That commit also fences any other closer, because each later write
//! guards its revision. The close then writes its pages, which no reader sees until the last commit raises `closed`.
//! Hours in which the cluster was off need no records: the levels hold through them.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use kv::{Batch, Cursor, KvError, Write, control};
use runtime::{Progress, Worker};
use tenancy::metering::Payer;
use types::Revision;
use types::limits::SMALL_BATCH_MAX_OPS;

use crate::handle::{Usage, UsageError};
use crate::model::{Amount, ClassHolding, HOUR_MS, Hour, Stored};
use crate::page::{Line, Page};
use crate::records::{Part, Watermark};
use crate::replay::Replay;

/// A process has this long to learn from its page whether a flush happened.
const KEPT_OPEN_HOURS: u64 = 24;
/// A close cannot be undone, so even a confirmed clock must keep a longer leap for [`LEAP_WAIT_HOURS`].
pub(crate) const LEAP_HOURS: u64 = 360 * 24;
const LEAP_WAIT_HOURS: u64 = 24;

type Lines = BTreeMap<Payer, Line>;

pub(crate) struct CloseWorker {
    usage: Usage,
    /// The monotonic time since which a leap has lasted, beyond the hours in the watermark.
    leapt_at: Option<Duration>,
}

impl CloseWorker {
    pub(crate) fn new(usage: Usage) -> Self {
        Self { usage, leapt_at: None }
    }

    async fn close_if_due(&mut self) -> Result<(), UsageError> {
        let usage = &self.usage;
        let Some((mut mark, revision)) = usage.begin().await? else { return Ok(()) };
        if mark.closed == mark.open {
            let (now, monotonic) = (usage.clock_hour(), usage.clock().monotonic());
            let is_leap = now.since(mark.open) > LEAP_HOURS;
            self.leapt_at = is_leap.then_some(self.leapt_at.unwrap_or(monotonic));
            let hour = Duration::from_millis(HOUR_MS);
            if now <= mark.open || self.leapt_at.is_some_and(|at| monotonic < at + hour) {
                return Ok(());
            }
            if is_leap && mark.waited_hours < LEAP_WAIT_HOURS - 1 {
                (self.leapt_at, mark.waited_hours) = (Some(monotonic), mark.waited_hours + 1);
                return Ok(Close { usage, mark, revision }.store_mark().await?);
            }
            (mark.open, mark.waited_hours) = (now, 0);
        }
        let sample = sample(usage).await?;
        let mut close = Close { usage, mark, revision };
        close.store_mark().await?;
        close.prune().await?;
        close.write_pages(sample).await?;
        Ok(close.publish().await?)
    }
}

#[async_trait::async_trait]
impl Worker for CloseWorker {
    fn name(&self) -> &'static str {
        "usage-history"
    }

    fn about(&self) -> &'static str {
        "Records the usage of each hour, and prunes it after 13 months."
    }

    async fn step(&mut self) -> Result<Progress, String> {
        self.close_if_due().await.map_err(|error| error.to_string())?;
        Ok(Progress::Idle(self.usage.interval()))
    }
}

/// The close of the hours `mark.closed..mark.open`.
struct Close<'a> {
    usage: &'a Usage,
    mark: Watermark,
    revision: Revision,
}

impl Close<'_> {
    /// Deletes what the previous close gave up, so no reader still needs it, and the pages of an interrupted close.
    async fn prune(&self) -> Result<(), KvError> {
        let Watermark { first, first_pages, closed, open, .. } = self.mark;
        self.delete(Part::Open, Hour(0)..first_pages).await?;
        for part in Part::CLOSED {
            let unpublished = match part {
                Part::Day => closed.day().start,
                Part::Base => closed.next(),
                _ => closed,
            };
            self.delete(part, Hour(0)..first.month().start).await?;
            self.delete(part, unpublished..open.next()).await?;
        }
        Ok(())
    }

    async fn write_pages(&self, sample: Lines) -> Result<(), KvError> {
        let (kv, hour, day) = (self.usage.kv(), self.mark.closed, self.mark.closed.day());
        let mut replay = Replay::starting(kv, self.mark, None, day.start).await?;
        replay.advance(hour).await?;
        let mut page = Page { lines: changes(&replay, sample.clone()), loads: Vec::new() };
        Part::Open.read(kv, hour..hour.next(), &mut |_, open| page.add_traffic(open, hour)).await?;
        page.loads.sort_by_key(|load| load.node);
        let loads = Page { loads: std::mem::take(&mut page.loads), ..Page::default() };
        self.put(Part::Load, hour, vec![loads]).await?;
        self.put(Part::Hour, hour, Page::split(page.lines.clone())).await?;
        if day.end <= self.mark.open {
            replay.apply(&(hour..hour.next()), page);
            replay.fill(day.end);
            let lines = replay.tallies.into_iter().map(|(payer, tally)| (payer, tally.into_line()));
            let pages = Page::split(lines.collect());
            self.put(Part::Day, day.start, pages).await?;
        }
        let mut month = hour.month().end.max(self.mark.open.oldest_kept());
        while month <= self.mark.open {
            self.put(Part::Base, month, Page::split(sample.clone())).await?;
            month = month.month().end;
        }
        Ok(())
    }

    async fn publish(mut self) -> Result<(), KvError> {
        self.mark.first = self.mark.first.max(self.mark.open.oldest_kept());
        self.mark.first_pages =
            self.mark.first_pages.max(self.mark.closed.earlier(KEPT_OPEN_HOURS));
        self.mark.closed = self.mark.open;
        self.store_mark().await
    }

    async fn store_mark(&mut self) -> Result<(), KvError> {
        let put = Write::Put(Watermark::key()?, control::encode(&self.mark)?.into());
        self.revision = self.commit(vec![put]).await?;
        Ok(())
    }

    async fn put(&self, part: Part, hour: Hour, pages: Vec<Page>) -> Result<(), KvError> {
        for (number, page) in pages.into_iter().enumerate() {
            self.commit(vec![Write::Put(part.key(hour, number)?, page.encode().into())]).await?;
        }
        Ok(())
    }

    async fn delete(&self, part: Part, hours: Range<Hour>) -> Result<(), KvError> {
        let Some(range) = part.range(hours)? else { return Ok(()) };
        let mut cursor = Cursor::live(self.usage.kv(), range);
        while cursor.peek().await?.is_some() {
            let entries = cursor.next_some(SMALL_BATCH_MAX_OPS - 1).await?;
            let deletes = entries.into_iter().map(|entry| Write::Delete(entry.key)).collect();
            self.commit(deletes).await?;
        }
        Ok(())
    }

    async fn commit(&self, writes: Vec<Write>) -> Result<Revision, KvError> {
        let mut batch = Batch { writes, ..Batch::default() };
        batch.unchanged(Watermark::key()?, Some(self.revision));
        Ok(self.usage.commit(batch).await?.ok_or(kv::Contended)?)
    }
}

/// The level and the tags of every resource.
async fn sample(usage: &Usage) -> Result<Lines, UsageError> {
    let one_hour = |held: ClassHolding| {
        let total = held.total();
        (total != Amount::default()).then(|| Stored {
            class: held.class,
            redundancy: held.redundancy,
            byte_hours: total.bytes.into(),
            object_hours: total.count.into(),
        })
    };
    let holdings = usage.0.config.inventory.tagged_holdings(None).await?;
    let lines = holdings.into_iter().map(|(holding, tags)| {
        let level = holding.classes.into_iter().filter_map(one_hour).collect();
        (holding.payer, Line { level: Some(level), tags: Some(tags), ..Line::default() })
    });
    Ok(lines.collect())
}

/// Reduces `sample` to what differs from the history. A deleted resource gets an empty level.
fn changes(history: &Replay<'_>, mut sample: Lines) -> Lines {
    for (payer, known) in &history.tallies {
        let deleted = Line { level: Some(Vec::new()), ..Line::default() };
        let line = sample.entry(payer.clone()).or_insert(deleted);
        line.level.take_if(|level| *level == known.level);
        line.tags.take_if(|tags| known.is_sampled && *tags == known.tags);
    }
    sample
}
