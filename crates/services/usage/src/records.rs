//! The keys of the history, and the watermark `/usage` that every write guards.

use std::fmt::Display;
use std::ops::Range;

use kv::{Cursor, Key, KeyRange, Kv, KvError, control};
use serde::{Deserialize, Serialize};
use types::UnixMillis;

use crate::model::Hour;
use crate::page::Page;

/// Each [`Hour`] in it only rises.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct Watermark {
    v: u32,
    pub(crate) began_ms: UnixMillis,
    /// The oldest hour of the history.
    pub(crate) first: Hour,
    /// The oldest hour whose [`Part::Open`] is kept.
    pub(crate) first_pages: Hour,
    /// The hours before this one never change.
    pub(crate) closed: Hour,
    /// The hour that takes traffic. It is later than `closed` only during a close.
    pub(crate) open: Hour,
    /// The running time for which the clock has kept a leap. It is stored, so that restarts do not prolong the wait.
    #[serde(default)]
    pub(crate) waited_hours: u64,
}

impl Watermark {
    pub(crate) fn new(began_ms: UnixMillis) -> Self {
        let (v, hour) = (control::FORMAT_VERSION, Hour::of(began_ms));
        Self {
            v,
            began_ms,
            first: hour,
            first_pages: hour,
            closed: hour,
            open: hour,
            waited_hours: 0,
        }
    }

    pub(crate) fn key() -> Result<Key, KvError> {
        Ok(control::USAGE.key(&[])?)
    }

    /// The closed hours of `range`.
    pub(crate) fn closed_of(&self, range: &Range<Hour>) -> Range<Hour> {
        range.start.max(self.first)..range.end.min(self.closed)
    }
}

/// The records `/usage-history/PART/HOUR/PAGE`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Part {
    /// The traffic that each process has flushed.
    Open,
    /// The resources that changed or had traffic in an hour.
    Hour,
    /// The same for a day, so that a month takes few reads.
    Day,
    /// The levels and tags of all resources at the start of a month.
    Base,
    /// The loads of the machines in an hour.
    Load,
}

impl Part {
    pub(crate) const CLOSED: [Self; 4] = [Self::Hour, Self::Day, Self::Base, Self::Load];

    pub(crate) fn key(self, hour: Hour, page: impl Display) -> Result<Key, KvError> {
        Ok(control::USAGE_HISTORY.key(&[&self.name(), &digits(hour), &page])?)
    }

    pub(crate) fn range(self, hours: Range<Hour>) -> Result<Option<KeyRange>, KvError> {
        let start = |hour| control::USAGE_HISTORY.prefix(&[&self.name(), &digits(hour)]);
        Ok(KeyRange::new(start(hours.start)?, start(hours.end)?).filter(|_| !hours.is_empty()))
    }

    /// Visits the pages of `hours` in their order.
    pub(crate) async fn read(
        self,
        kv: &dyn Kv,
        hours: Range<Hour>,
        visit: &mut (dyn FnMut(Hour, Page) + Send),
    ) -> Result<(), KvError> {
        let Some(range) = self.range(hours)? else { return Ok(()) };
        let mut cursor = Cursor::live(kv, range);
        while let Some(entry) = cursor.next().await? {
            let hour = hour_of(&entry.key).ok_or_else(|| damaged(&entry.key))?;
            visit(hour, decode(&entry.key, &entry.value)?);
            tokio::task::yield_now().await;
        }
        Ok(())
    }

    fn name(self) -> &'static str {
        match self {
            Self::Open => "open",
            Self::Hour => "hour",
            Self::Day => "day",
            Self::Base => "base",
            Self::Load => "load",
        }
    }
}

pub(crate) fn decode(key: &Key, value: &[u8]) -> Result<Page, KvError> {
    Page::decode(value).ok_or_else(|| damaged(key))
}

fn digits(hour: Hour) -> String {
    format!("{:08}", hour.0.min(99_999_999))
}

fn hour_of(key: &Key) -> Option<Hour> {
    std::str::from_utf8(key.as_bytes()).ok()?.rsplit('/').nth(1)?.parse().ok().map(Hour)
}

fn damaged(key: &Key) -> KvError {
    KvError::Corrupt(format!("record {} does not decode", key.as_bytes().escape_ascii()))
}
