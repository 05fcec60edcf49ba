//! The retention clock: the time for which the cluster has been running, counted by monotonic clocks alone.
//!
//! A retention ends only when this count, too, has advanced by its length, so a wrong wall clock frees nothing. Each process counts on
//! from the record `/retention-clock` and writes its count back. The count never runs faster than real time; downtime is lost to it.
//!
//! Processes must also agree, or one would free early what another stamped with a lower count. So a process rewrites the record before it
//! first uses its count, and a process that finds a rewritten record far behind its own count adopts the record.

use std::time::Duration;

use kv::{Batch, KvError, control};
use runtime::{Progress, Worker};
use serde::{Deserialize, Serialize};
use tokio::sync::Mutex;
use types::Revision;

use crate::engine::Engine;
use crate::error::Failure;
use crate::metadata::commit::Verdict;

/// A process reads the record again after this time, and rewrites it when it is this far behind.
const FRESH_MS: u64 = 5_000;
/// The period of the worker: a stop loses at most this much of the count.
const RECORD_EVERY: Duration = Duration::from_secs(60);
/// A count that is further ahead of another process's record is given up.
const LEAD_MAX_MS: u64 = 120_000;

#[derive(Serialize, Deserialize)]
struct ClockRecord {
    v: u32,
    running_ms: u64,
}

/// This process's count; `None` until it is first needed.
#[derive(Default)]
pub(crate) struct RetentionClock(Mutex<Option<ClockReading>>);

#[derive(Clone, Copy)]
struct ClockReading {
    running_ms: u64,
    monotonic: Duration,
    /// The revision of the record at that moment.
    revision: Revision,
}

impl ClockReading {
    fn age_ms(self, monotonic: Duration) -> u64 {
        u64::try_from(monotonic.saturating_sub(self.monotonic).as_millis()).unwrap_or(0)
    }

    fn count_at(self, monotonic: Duration) -> u64 {
        self.running_ms.saturating_add(self.age_ms(monotonic))
    }
}

impl Engine {
    /// The count in milliseconds. The first call in a cluster creates the record, so the caller must have seen a bucket with lock.
    pub(crate) async fn running_ms(&self) -> Result<u64, Failure> {
        let (runtime, mut held) = (&self.inner.runtime, self.inner.retention_clock.0.lock().await);
        let (last, now) = (*held, runtime.clock.monotonic());
        if let Some(fresh) = last.filter(|last| last.age_ms(now) < FRESH_MS) {
            return Ok(fresh.count_at(now));
        }
        let (reading, is_shared) = kv::transact(runtime, || self.compare_with_record(last)).await?;
        *held = is_shared.then_some(reading);
        Ok(reading.count_at(runtime.clock.monotonic()))
    }

    /// Gives the new reading, and whether this process has ever written the record. `None`: another process was faster.
    async fn compare_with_record(
        &self,
        last: Option<ClockReading>,
    ) -> Result<Option<(ClockReading, bool)>, Failure> {
        let key = control::RETENTION_CLOCK.key(&[]).map_err(KvError::from)?;
        let found = control::read::<ClockRecord>(self.inner.kv.as_ref(), &key).await?;
        let monotonic = self.inner.runtime.clock.monotonic();
        let recorded = found.as_ref().map_or(0, |(record, _)| record.running_ms);
        let read = found.map(|(_, revision)| revision);
        let own = last.filter(|last| {
            let lead_ms = last.count_at(monotonic).saturating_sub(recorded);
            read == Some(last.revision) || lead_ms <= LEAD_MAX_MS
        });
        let running_ms = own.map_or(recorded, |own| own.count_at(monotonic).max(recorded));
        let reading = |revision| ClockReading { running_ms, monotonic, revision };
        if let Some(revision) = read.filter(|_| last.is_some() && running_ms - recorded < FRESH_MS)
        {
            return Ok(Some((reading(revision), true)));
        }
        let mut batch = Batch::default();
        control::put(
            &mut batch,
            key,
            read,
            &ClockRecord { v: control::FORMAT_VERSION, running_ms },
        )?;
        match (self.commit_once(batch).await, read) {
            (Ok(Verdict::Committed(revision)), _) => Ok(Some((reading(revision), true))),
            (Ok(Verdict::Conflict(_)), _) => Ok(None),
            // Deleting expired versions is a way to make room, so a full store must not stop it.
            (Err(Failure::Kv(KvError::Full(_))), Some(revision)) => {
                Ok(Some((reading(revision), last.is_some())))
            }
            // The caller has written nothing, so its own outcome is known.
            (Err(Failure::Unknown), _) => Ok(None),
            (Err(failure), _) => Err(failure),
        }
    }
}

/// The worker that records the count while no request does.
pub(crate) struct ClockRecorder(pub(crate) Engine);

#[async_trait::async_trait]
impl Worker for ClockRecorder {
    fn name(&self) -> &'static str {
        "retention-clock"
    }

    fn about(&self) -> &'static str {
        "Records how long the cluster has been running, which decides when object locks end."
    }

    async fn step(&mut self) -> Result<Progress, String> {
        let key = control::RETENTION_CLOCK.key(&[]).map_err(|error| error.to_string())?;
        if self.0.inner.kv.get(&key).await.map_err(|error| error.to_string())?.is_some() {
            self.0.running_ms().await.map_err(|error| error.to_string())?;
        }
        Ok(Progress::Idle(RECORD_EVERY))
    }
}
