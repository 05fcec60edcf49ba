//! Sums the history. It starts from a month's base, and a resource keeps its level until a line changes it.

use std::collections::HashMap;
use std::ops::Range;

use kv::{Kv, KvError};
use tenancy::metering::Payer;
use types::AccountId;

use crate::model::{Hour, Stored, Tags, Traffic, UsageRow};
use crate::page::{Line, Page};
use crate::records::{Part, Watermark};

pub(crate) struct Replay<'a> {
    kv: &'a dyn Kv,
    mark: Watermark,
    tenant: Option<AccountId>,
    at: Hour,
    /// The month whose base was read last.
    base: Option<Hour>,
    pub(crate) tallies: HashMap<Payer, Tally>,
}

/// The state of one resource, and its sums since [`Replay::reset`].
#[derive(Default)]
pub(crate) struct Tally {
    pub(crate) level: Vec<Stored>,
    pub(crate) tags: Tags,
    /// Whether the resource existed at the start of the month or at a close since.
    pub(crate) is_sampled: bool,
    pub(crate) stored: Vec<Stored>,
    pub(crate) traffic: Traffic,
    /// `stored` covers the hours before this one.
    until: Hour,
    has_new_level: bool,
    has_new_tags: bool,
}

impl<'a> Replay<'a> {
    /// A replay whose sums begin with the hour `start`.
    pub(crate) async fn starting(
        kv: &'a dyn Kv,
        mark: Watermark,
        tenant: Option<AccountId>,
        start: Hour,
    ) -> Result<Self, KvError> {
        let at = start.max(mark.first).min(mark.closed).month().start;
        let mut replay = Self { kv, mark, tenant, at, base: None, tallies: HashMap::new() };
        replay.read_base().await?;
        replay.advance(start).await?;
        replay.reset();
        Ok(replay)
    }

    /// Adds the closed hours before `end`.
    pub(crate) async fn advance(&mut self, end: Hour) -> Result<(), KvError> {
        let end = end.min(self.mark.closed);
        while self.at < end {
            self.read_base().await?;
            let stop = end.min(self.at.month().end);
            let days_start = Hour(self.at.0.next_multiple_of(24)).min(stop);
            let days_end = stop.day().start.max(days_start);
            self.read(Part::Hour, self.at..days_start).await?;
            self.read(Part::Day, days_start..days_end).await?;
            self.read(Part::Hour, days_end..stop).await?;
            self.fill(stop);
            tokio::task::yield_now().await;
        }
        Ok(())
    }

    /// Adds the traffic of the hours of `range` that are not closed.
    pub(crate) async fn add_open(&mut self, range: &Range<Hour>) -> Result<(), KvError> {
        let hours = range.start.max(self.mark.closed)..range.end.min(self.mark.open.next());
        self.read(Part::Open, hours).await
    }

    /// Adds the current levels for the hours before `end`.
    pub(crate) fn fill(&mut self, end: Hour) {
        self.tallies.values_mut().for_each(|tally| tally.fill(end));
        self.at = end;
    }

    pub(crate) fn apply(&mut self, period: &Range<Hour>, page: Page) {
        for (payer, line) in page.lines {
            if self.tenant.is_none_or(|tenant| tenant == payer.tenant) {
                self.tallies.entry(payer).or_default().apply(period, line);
            }
        }
    }

    /// Sets the sums to zero.
    pub(crate) fn reset(&mut self) {
        self.tallies.retain(|_, tally| {
            tally.stored.clear();
            tally.traffic = Traffic::default();
            (tally.has_new_level, tally.has_new_tags) = (false, false);
            tally.is_sampled
        });
    }

    /// The sums that are not zero, by payer.
    pub(crate) fn rows(&self, hours: &Range<Hour>) -> Vec<UsageRow> {
        let used = self.tallies.iter().filter(|(_, tally)| tally.is_used());
        let mut rows = Vec::from_iter(used.map(|(payer, tally)| UsageRow {
            hours: hours.clone(),
            payer: payer.clone(),
            tags: tally.tags.clone(),
            stored: tally.stored.clone(),
            traffic: tally.traffic,
        }));
        rows.sort_unstable_by(|a, b| a.payer.cmp(&b.payer));
        rows
    }

    async fn read_base(&mut self) -> Result<(), KvError> {
        let month = self.at.month().start;
        if self.base.replace(month) == Some(month) {
            return Ok(());
        }
        self.tallies.retain(|_, tally| {
            tally.level.clear();
            tally.is_sampled = false;
            tally.is_used()
        });
        self.read(Part::Base, month..month.next()).await
    }

    async fn read(&mut self, part: Part, hours: Range<Hour>) -> Result<(), KvError> {
        let kv = self.kv;
        let period = |hour: Hour| if part == Part::Day { hour.day() } else { hour..hour.next() };
        part.read(kv, hours, &mut |hour, page| self.apply(&period(hour), page)).await
    }
}

impl Tally {
    /// The line that has the effect of all lines since the reset.
    pub(crate) fn into_line(self) -> Line {
        Line {
            traffic: self.traffic,
            level: self.has_new_level.then_some(self.level),
            sum: self.has_new_level.then_some(self.stored),
            tags: self.has_new_tags.then_some(self.tags),
        }
    }

    fn is_used(&self) -> bool {
        !self.stored.is_empty() || self.traffic != Traffic::default()
    }

    fn apply(&mut self, period: &Range<Hour>, line: Line) {
        self.traffic += line.traffic;
        if let Some(level) = line.level {
            self.fill(period.start);
            (self.level, self.has_new_level) = (level, true);
        }
        if let Some(sum) = line.sum {
            add(&mut self.stored, &sum, 1);
            self.until = period.end;
        }
        if let Some(tags) = line.tags {
            (self.tags, self.has_new_tags, self.is_sampled) = (tags, true, true);
        }
    }

    fn fill(&mut self, end: Hour) {
        if end > self.until {
            add(&mut self.stored, &self.level, end.since(self.until).into());
            self.until = end;
        }
    }
}

fn add(sums: &mut Vec<Stored>, classes: &[Stored], times: u128) {
    for one in classes {
        let byte_hours = one.byte_hours.saturating_mul(times);
        let object_hours = one.object_hours.saturating_mul(times);
        match sums.iter_mut().find(|sum| sum.class == one.class && sum.redundancy == one.redundancy)
        {
            Some(sum) => {
                sum.byte_hours = sum.byte_hours.saturating_add(byte_hours);
                sum.object_hours = sum.object_hours.saturating_add(object_hours);
            }
            None => sums.push(Stored { byte_hours, object_hours, ..one.clone() }),
        }
    }
}
