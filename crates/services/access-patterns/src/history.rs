//! The record `/access-patterns/reads/all`: the merged reads of all machines.
//!
//! Its time is *observed* time, which running servers advance by their monotonic clocks. It stands still while the cluster
//! is off, ignores wall clocks, and goes back with the reads when the metadata is restored.

use std::collections::{BTreeMap, BTreeSet};

use kv::control::{self, ACCESS_PATTERN, FORMAT_VERSION};
use kv::{Key, Kv, KvError};
use serde::{Deserialize, Serialize};
use types::{Revision, SessionId};

use crate::last_read::LastReads;
use crate::top::TopReads;

pub(crate) const HOUR_MS: u64 = 3_600_000;
pub(crate) const DAY_MS: u64 = 24 * HOUR_MS;

#[derive(Default, Serialize, Deserialize)]
pub(crate) struct ReadHistory {
    v: u32,
    observed_ms: u64,
    servers: BTreeMap<SessionId, ServerMark>,
    pub(crate) last_reads: LastReads,
    pub(crate) top: TopReads,
}

/// The last report of a running server.
#[derive(Clone, Copy, Serialize, Deserialize)]
struct ServerMark {
    observed_ms: u64,
    uptime_ms: u64,
    sequence: u64,
}

/// The reads that a server reports. A repeated report counts once.
#[derive(Default)]
pub(crate) struct ServerReport {
    pub(crate) uptime_ms: u64,
    pub(crate) touched: BTreeSet<usize>,
    /// Rises with each new `top`.
    pub(crate) sequence: u64,
    pub(crate) top: Option<TopReads>,
}

fn day_of(observed_ms: u64) -> u16 {
    u16::try_from(observed_ms / DAY_MS).unwrap_or(u16::MAX)
}

impl ReadHistory {
    pub(crate) fn key() -> Result<Key, KvError> {
        Ok(ACCESS_PATTERN.key(&[&"reads", &"all"])?)
    }

    /// Reads the record without the servers that have ended. A damaged record restarts the observation.
    pub(crate) async fn load(kv: &dyn Kv) -> Result<(Self, Option<Revision>), KvError> {
        let found = kv.get(&Self::key()?).await?;
        let history = found.as_ref().and_then(|found| control::parse::<Self>(&found.value));
        let mut history = Self { v: FORMAT_VERSION, ..history.unwrap_or_default() };
        let sessions = kv.sessions().await?;
        history
            .servers
            .retain(|id, _| sessions.iter().any(|it| it.id == *id && it.ended.is_none()));
        Ok((history, found.map(|found| found.revision)))
    }

    pub(crate) fn add(&mut self, server: SessionId, report: &ServerReport) {
        let ServerReport { uptime_ms, sequence, .. } = *report;
        let (last, last_day) = (self.servers.get(&server).copied(), self.day());
        let own_ms = last.map_or(0, |it| it.observed_ms + uptime_ms.saturating_sub(it.uptime_ms));
        let observed_ms = self.observed_ms.max(own_ms);
        self.observed_ms = observed_ms;
        self.servers.insert(server, ServerMark { observed_ms, uptime_ms, sequence });
        // A server that has just started knows only the stored time, which may be an hour behind.
        self.last_reads.raise(&report.touched, day_of(observed_ms + HOUR_MS + DAY_MS));
        self.top.age(day_of(observed_ms) - last_day);
        if let Some(top) = &report.top
            && last.is_none_or(|last| last.sequence < sequence)
        {
            self.top.merge(top);
        }
    }

    pub(crate) fn day(&self) -> u16 {
        day_of(self.observed_ms)
    }

    /// Whole days for which every running server has reported its reads.
    pub(crate) fn observed_days(&self) -> u16 {
        day_of(self.servers.values().map(|mark| mark.observed_ms).fold(self.observed_ms, u64::min))
    }

    pub(crate) fn idle_days(&self, bucket: &str, prefix: &str) -> u16 {
        self.last_reads.idle_days(bucket, prefix, self.observed_days())
    }
}
