//! The worker that scans each bucket with rules once a day, and after its rules have changed.
//!
//! A *round* goes over the scan records, and gives each bucket that is due one slice of time. So a large bucket delays the
//! others by a slice, and an idle worker reads only these records. The position is saved at the end of a slice.

use std::time::Duration;

use kv::{Batch, Direction, Entry, Key, KeyRange, KvError, Write, control};
use lifecycle::LifecycleRules;
use object_records::counter::{self, Counter};
use object_records::lifecycle_scan::{self, LifecycleScan, ScanPosition};
use object_records::{Home, Record as _};
use runtime::{Gauge, Progress, Worker};
use types::Revision;

use super::page::RuleJudge;
use crate::engine::Engine;
use crate::error::Failure;
use crate::metadata::bucket_settings::BucketState;

/// The pause between rounds, and so the delay until changed rules are noticed.
const ROUND_PAUSE: Duration = Duration::from_secs(5);
const SLICE: Duration = Duration::from_secs(5);
const BUCKETS_PER_STEP: usize = 256;
/// A page with a conflict is judged again this often; then its records wait for the next scan.
const PAGE_RETRIES_MAX: u32 = 2;

pub(crate) struct LifecycleWorker {
    engine: Engine,
    round: BucketRound,
    slice: Option<ScanSlice>,
    /// Records examined since the start of the process.
    examined: u64,
}

#[derive(Default)]
struct BucketRound {
    /// The key of the last scan record that the round has passed.
    after: Option<Key>,
    /// An operator requested the round: all buckets are due.
    is_forced: bool,
    /// A bucket has work left.
    is_unfinished: bool,
    /// The last failure. The round reports it at its end, so that it delays no other bucket.
    failure: Option<String>,
}

struct ScanSlice {
    bucket: BucketState,
    rules: LifecycleRules,
    scan: LifecycleScan,
    /// The revision of the scan's record.
    revision: Revision,
    /// On the monotonic clock.
    ends_at: Duration,
    retries: u32,
}

impl LifecycleWorker {
    pub(crate) fn new(engine: Engine) -> Self {
        Self { engine, round: BucketRound::default(), slice: None, examined: 0 }
    }

    /// Passes over scan records up to the first that is due, and begins its slice. Whether the round goes on.
    async fn find_bucket(&mut self) -> Result<bool, KvError> {
        let all = KeyRange::prefix(&control::LIFECYCLE_SCAN.prefix(&[])?);
        let after = self.round.after.as_ref();
        let rest = after.map_or(Some(all.clone()), |key| all.beyond(key, Direction::Forward));
        let Some(rest) = rest else { return Ok(false) };
        let page = self.engine.inner.kv.scan(&rest, BUCKETS_PER_STEP, Direction::Forward).await?;
        let (now, calendar) =
            (self.engine.inner.runtime.clock.certain(), self.engine.rule_calendar());
        for entry in page.entries {
            self.round.after = Some(entry.key.clone());
            let Some(home) = lifecycle_scan::parse_key(entry.key.as_bytes()).map(Home::of) else {
                continue;
            };
            let scan = LifecycleScan::decode(&entry.value).unwrap_or(LifecycleScan::REQUESTED);
            // A start in the future is the trace of a wrong clock, and must not put off the next scan.
            let is_today =
                scan.began_at_ms.is_some_and(|at| (at..calendar.next_tick(at)).contains(&now));
            if scan.next.is_some() || !is_today || self.round.is_forced {
                match ScanSlice::begin(&self.engine, home, entry, scan).await {
                    Ok(slice) => self.slice = slice,
                    Err(failure) => self.round.note_failure(home, &failure),
                }
                return Ok(true);
            }
        }
        Ok(page.more)
    }

    /// Does one step of `slice`. Whether the slice goes on.
    async fn advance(&mut self, slice: &mut ScanSlice) -> Result<bool, Failure> {
        let (engine, home) = (&self.engine, slice.bucket.home);
        let clock = &engine.inner.runtime.clock;
        // A slice ends with any change of the bucket: the next one reads the rules again.
        let current = engine.read_bucket_even_if_filling(home).await?;
        if current.flags.is_filling || current.flags.site.mark.is_fenced() {
            // The scan stays due until the fork is complete, or the site takes writes.
            return Ok(false);
        }
        let is_current = current.revision == slice.bucket.revision;
        if let Some(position) = slice.scan.next.as_ref().filter(|_| is_current) {
            let (bucket, calendar) = (slice.bucket, engine.rule_calendar());
            let judge =
                RuleJudge { engine, bucket, rules: &slice.rules, calendar, now: clock.certain() };
            let report = judge.step(position).await?;
            if let Some(failure) = &report.failure {
                self.round.note_failure(home, failure);
            }
            if report.has_conflict && slice.retries < PAGE_RETRIES_MAX {
                slice.retries += 1;
                return Ok(true);
            }
            self.examined += report.examined;
            slice.scan.examined += report.examined;
            (slice.scan.next, slice.retries) = (report.next, 0);
            if slice.scan.next.is_some() && clock.monotonic() < slice.ends_at {
                return Ok(true);
            }
        }
        let (mut batch, key) = (Batch::default(), lifecycle_scan::key(home.bucket()));
        control::put(&mut batch, key, Some(slice.revision), &slice.scan)?;
        // After a conflict the rules have changed, and a new scan is due.
        let is_saved = engine.commit_once(batch).await?.is_committed();
        self.round.is_unfinished |= slice.scan.next.is_some() || !is_saved;
        Ok(false)
    }

    fn end_round(&mut self) -> Result<Progress, String> {
        let round = std::mem::take(&mut self.round);
        let now = self.engine.inner.runtime.clock.certain();
        let until_tick =
            Duration::from_millis(self.engine.rule_calendar().next_tick(now).0 - now.0);
        match round.failure {
            Some(failure) => Err(failure),
            None if round.is_unfinished => Ok(Progress::More),
            None => Ok(Progress::Idle(until_tick.min(ROUND_PAUSE))),
        }
    }
}

impl BucketRound {
    fn note_failure(&mut self, home: Home, failure: &impl std::fmt::Display) {
        self.failure =
            Some(format!("a rule of bucket {} was not applied: {failure}", home.bucket()));
    }
}

impl ScanSlice {
    /// Continues `scan`, or begins a new one. `None`: the bucket or its rules are gone, and so is the record now.
    async fn begin(
        engine: &Engine,
        home: Home,
        record: Entry,
        mut scan: LifecycleScan,
    ) -> Result<Option<Self>, Failure> {
        let (bucket, rules) = match engine.read_setting::<LifecycleRules>(home).await {
            Ok((bucket, Some(rules))) => (bucket, rules),
            Ok((_, None)) | Err(Failure::NoSuchBucket) => {
                let mut batch = Batch::default();
                batch
                    .unchanged(record.key.clone(), Some(record.revision))
                    .write(Write::Delete(record.key));
                return engine.commit_once(batch).await.map(|_| None);
            }
            Err(failure) => return Err(failure),
        };
        let clock = &engine.inner.runtime.clock;
        if scan.next.is_none() {
            let counters = [Counter::Objects, Counter::Noncurrent, Counter::Markers];
            let counts = engine.look(counters.map(|which| counter::key(home, which))).await?;
            let counts =
                counts.iter().flatten().filter_map(|count| kv::decode_counter(&count.value));
            let total = u64::try_from(counts.fold(0, i64::saturating_add)).unwrap_or(0);
            let (began_at_ms, next) = (Some(clock.certain()), Some(ScanPosition::default()));
            scan = LifecycleScan { began_at_ms, next, total, ..LifecycleScan::REQUESTED };
        }
        let (revision, ends_at) = (record.revision, clock.monotonic() + SLICE);
        Ok(Some(Self { bucket, rules, scan, revision, ends_at, retries: 0 }))
    }
}

#[async_trait::async_trait]
impl Worker for LifecycleWorker {
    fn name(&self) -> &'static str {
        "lifecycle"
    }

    fn about(&self) -> &'static str {
        "Expires and transitions versions, and aborts uploads, by the lifecycle rules of their buckets."
    }

    async fn step(&mut self) -> Result<Progress, String> {
        if let Some(mut slice) = self.slice.take() {
            match self.advance(&mut slice).await {
                Ok(true) => self.slice = Some(slice),
                Ok(false) | Err(Failure::NoSuchBucket) => {}
                Err(failure) => self.round.note_failure(slice.bucket.home, &failure),
            }
        } else if !self.find_bucket().await.map_err(|error| error.to_string())? {
            return self.end_round();
        }
        Ok(Progress::More)
    }

    fn round_asked(&mut self) {
        (self.round.after, self.round.is_forced) = (None, true);
    }

    fn gauge(&self) -> Gauge {
        let scan = self.slice.as_ref().map(|slice| &slice.scan);
        let round = scan.map(|scan| (scan.examined, scan.total.max(scan.examined)));
        Gauge { done: self.examined, round, unit: "records" }
    }
}
