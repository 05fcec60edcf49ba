//! Adds the counts of this process to the open hour, exactly once.
//!
//! Each process has its own pages, so a page's revision tells whether a commit with an unknown outcome happened. Each
//! commit also guards the watermark: a delayed one cannot enter an hour whose close has begun. The watermark names the
//! hour, so the clock of this machine plays no part.

use std::collections::{BTreeMap, HashMap};
use std::time::Duration;

use kv::{Batch, KvError};
use runtime::{Progress, Worker};
use tenancy::metering::Payer;
use types::Revision;

use crate::handle::Usage;
use crate::meter::{Counts, RESOURCES_MAX};
use crate::model::{Hour, MachineLoad, Traffic};
use crate::page::Page;
use crate::records::{self, Part, Watermark};

/// At the turn of an hour a page can get twice as many, which still fits a record with the longest names.
const PAGE_RESOURCES: usize = 512;
/// A close changes the watermark twice.
const ATTEMPTS_MAX: usize = 8;
const LAST_FLUSH_WAIT: Duration = Duration::from_secs(2);

/// The counts that have left the meter and are not stored yet.
#[derive(Default)]
pub(crate) struct Outbox {
    /// The hour of `page_of`, `assigned` and `space`.
    hour: Option<Hour>,
    page_of: HashMap<Payer, usize>,
    assigned: usize,
    space: (u64, u64),
    cpu_ms: u64,
    additions: BTreeMap<usize, Page>,
    /// The hour and the page's revision with which the first of `additions` was last sent.
    sent: Option<(Hour, Option<Revision>)>,
}

impl Outbox {
    fn add(&mut self, counts: Counts, load: MachineLoad) {
        if self.page_of.len() > 4 * RESOURCES_MAX {
            self.page_of.clear();
        }
        self.additions.entry(0).or_default().loads.push(load);
        for (payer, traffic) in counts.payers {
            let page = *self.page_of.entry(payer.clone()).or_insert_with(|| {
                self.assigned += 1;
                self.assigned / PAGE_RESOURCES
            });
            self.additions.entry(page).or_default().lines.entry(payer).or_default().traffic =
                traffic;
        }
    }
}

impl Usage {
    /// Stores the last counts of a server that stops, unless the metadata does not answer in time.
    #[runtime::boxed]
    pub async fn finish(&self) {
        let flushed = runtime::timeout(self.clock(), LAST_FLUSH_WAIT, Box::pin(self.flush())).await;
        if !matches!(flushed, Some(Ok(()))) {
            tracing::info!(
                "the metadata took no write, so usage may lack this machine's last requests"
            );
        }
    }

    pub(crate) async fn flush(&self) -> Result<(), KvError> {
        let mut outbox = self.0.outbox.lock().await;
        self.send(&mut outbox).await?;
        match self.begin().await? {
            Some((mark, _)) => self.fill(&mut outbox, mark.open).await,
            None => drop(self.take_counts()),
        }
        self.send(&mut outbox).await?;
        self.0.watch.lock().flushed_at = self.clock().monotonic();
        Ok(())
    }

    /// Without requests, a machine reports its load once an hour.
    async fn fill(&self, outbox: &mut Outbox, hour: Hour) {
        let (machine, is_new_hour) = (&self.0.config.machine, outbox.hour != Some(hour));
        let total_ms = machine.cpu_ms().await.max(outbox.cpu_ms);
        if is_new_hour {
            let (space, cpu_ms) = (machine.space().await, outbox.cpu_ms);
            *outbox = Outbox { hour: Some(hour), space, cpu_ms, ..Outbox::default() };
        }
        let counts = self.take_counts();
        if is_new_hour || counts.machine != Traffic::default() {
            let cpu_ms = total_ms - std::mem::replace(&mut outbox.cpu_ms, total_ms);
            let (node, traffic) = (machine.node(), counts.machine);
            let (used_bytes, capacity_bytes) = outbox.space;
            outbox.add(
                counts,
                MachineLoad { hour, node, traffic, cpu_ms, used_bytes, capacity_bytes },
            );
        }
    }

    fn take_counts(&self) -> Counts {
        let (counts, mut served) = (self.0.meter.take(), self.0.served.lock());
        counts.payers.iter().for_each(|(payer, traffic)| served.add(payer, *traffic));
        counts
    }

    async fn send(&self, outbox: &mut Outbox) -> Result<(), KvError> {
        while let Some((number, addition)) = outbox.additions.first_key_value() {
            let name = format!("{:016x}-{number}", self.0.process);
            self.add_to_page(&name, addition, &mut outbox.sent).await?;
            outbox.additions.pop_first();
            outbox.sent = None;
        }
        Ok(())
    }

    async fn add_to_page(
        &self,
        name: &str,
        addition: &Page,
        sent: &mut Option<(Hour, Option<Revision>)>,
    ) -> Result<(), KvError> {
        for _ in 0..ATTEMPTS_MAX {
            let Some((mark, marked)) = self.begin().await? else { return Ok(()) };
            let key = Part::Open.key(mark.open, name)?;
            // This read comes first: if the earlier commit lands after the look below, the guard fails.
            let found = self.kv().get(&key).await?;
            if let Some((hour, before)) = *sent {
                let page = self.kv().get(&Part::Open.key(hour, name)?).await?;
                // A pruned page proves nothing, and a loss is better than a double charge.
                if page.map(|page| page.revision) != before || hour < mark.first_pages {
                    return Ok(());
                }
            }
            let read = found.as_ref().map(|found| found.revision);
            let page = found.map(|found| records::decode(&key, &found.value));
            let mut page = page.transpose()?.unwrap_or_default();
            page.add_traffic(addition.clone(), mark.open);
            let mut batch = Batch::default();
            batch.unchanged(Watermark::key()?, Some(marked));
            batch.unchanged(key.clone(), read).put(key, page.encode());
            *sent = Some((mark.open, read));
            if self.commit(batch).await?.is_some() {
                return Ok(());
            }
        }
        Err(kv::Contended.into())
    }
}

pub(crate) struct FlushWorker(pub(crate) Usage);

#[async_trait::async_trait]
impl Worker for FlushWorker {
    fn name(&self) -> &'static str {
        "usage-flush"
    }

    fn about(&self) -> &'static str {
        "Stores the requests that this machine has counted."
    }

    fn is_local(&self) -> bool {
        true
    }

    async fn step(&mut self) -> Result<Progress, String> {
        self.0.flush().await.map_err(|error| error.to_string())?;
        Ok(Progress::Idle(self.0.interval()))
    }
}
