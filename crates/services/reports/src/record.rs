//! `/reports/NAME`: a report's sink and cursor. It needs format 3.

use std::ops::Range;

use kv::{Key, KvError, control};
use serde::{Deserialize, Serialize};
use types::{AccountId, BucketId, UnixMillis};
use usage::model::Hour;

/// A stored report.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Report {
    pub(crate) v: u32,
    /// The operator's name for it.
    pub name: String,
    /// Random. A replacement has another, so a delivery to the former sink cannot move its cursor.
    pub(crate) id: u64,
    /// The sink's URL without its secret parts.
    pub address: String,
    pub(crate) sink: SinkKind,
    /// A sealed [`SinkSecret`]. `host` reseals the field of this name in a rotation of the keyring.
    pub(crate) sealed_secret: Option<String>,
    /// The first hour that is not delivered; `None` stands for the first hour that the cluster will close.
    pub next: Option<Hour>,
    /// Rows delivered, without repetitions.
    pub rows: u64,
    /// Set while deliveries fail.
    pub failure: Option<DeliveryFailure>,
    /// The last run of hours that left the history before their delivery.
    pub gap: Option<HistoryGap>,
}

/// The failure of a report's last delivery.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeliveryFailure {
    /// The time of the first failure since the last success.
    pub since_ms: UnixMillis,
    /// The last cause.
    pub cause: String,
}

/// Hours that a report will never deliver.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HistoryGap {
    /// The hours.
    pub hours: Range<Hour>,
    /// The first open hour when the report skipped the last of them.
    pub noticed: Hour,
}

/// The format of a bucket's files.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum FileFormat {
    /// With a header line.
    #[default]
    Csv,
    /// With Snappy.
    Parquet,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "kind", rename_all = "lowercase")]
pub(crate) enum SinkKind {
    Bucket(BucketTarget),
    Postgres,
    Webhook,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct BucketTarget {
    pub(crate) bucket: String,
    pub(crate) id: BucketId,
    pub(crate) owner: AccountId,
    /// Empty, or ends with `/`.
    pub(crate) prefix: String,
    pub(crate) format: FileFormat,
}

/// The whole URL counts as secret, because webhooks often carry a token in their path.
#[derive(Default, Serialize, Deserialize)]
pub(crate) struct SinkSecret {
    pub(crate) url: String,
    /// A bearer token, or PostgreSQL's password.
    pub(crate) credential: Option<String>,
}

impl FileFormat {
    /// Its name, which is also the files' extension.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Csv => "csv",
            Self::Parquet => "parquet",
        }
    }
}

impl Report {
    /// `None` unless the sink is a bucket.
    pub fn format(&self) -> Option<FileFormat> {
        match &self.sink {
            SinkKind::Bucket(target) => Some(target.format),
            SinkKind::Postgres | SinkKind::Webhook => None,
        }
    }

    /// The hours among `closed` that await delivery.
    pub fn pending(&self, closed: &Range<Hour>) -> Range<Hour> {
        self.next.unwrap_or_default().max(closed.start).min(closed.end)..closed.end
    }

    pub(crate) fn key(name: &str) -> Result<Key, KvError> {
        Ok(control::REPORT.key(&[&name])?)
    }

    /// Moves the cursor past the hours that the history has dropped, and records them.
    pub(crate) fn skip_pruned(&mut self, closed: &Range<Hour>) {
        let Some(next) = self.next.filter(|next| *next < closed.start) else { return };
        let adjacent = self.gap.take().filter(|gap| gap.hours.end == next);
        let hours = adjacent.map_or(next, |gap| gap.hours.start)..closed.start;
        self.gap = Some(HistoryGap { hours, noticed: closed.end });
        self.next = Some(closed.start);
    }

    /// Records the delivery of `hour`, unless another machine was first.
    pub(crate) fn advance(&mut self, hour: Hour, rows: u64) {
        if self.next.is_none_or(|next| next == hour) {
            (self.next, self.failure) = (Some(hour.next()), None);
            self.rows += rows;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const GOLDEN: &str = r#"{"v":1,"name":"a","id":7,"address":"s3://bills/x/","sink":{"kind":"bucket","bucket":"bills","id":"000000000000001f","owner":"000000000042","prefix":"x/","format":"parquet"},"sealed_secret":"00","next":10,"rows":3,"failure":{"since_ms":5,"cause":"x"},"gap":{"hours":{"start":1,"end":2},"noticed":9}}"#;

    fn report() -> Report {
        control::parse(GOLDEN.as_bytes()).expect("a record")
    }

    #[test]
    fn the_record_is_golden() {
        assert_eq!(control::encode(&report()).expect("JSON"), GOLDEN.as_bytes());
    }

    #[test]
    fn pruned_hours_become_one_gap() {
        let mut skipping = report();
        skipping.skip_pruned(&(Hour(10)..Hour(50)));
        assert_eq!(skipping, report());
        skipping.skip_pruned(&(Hour(12)..Hour(52)));
        skipping.skip_pruned(&(Hour(15)..Hour(55)));
        assert_eq!(skipping.gap, Some(HistoryGap { hours: Hour(10)..Hour(15), noticed: Hour(55) }));
        assert_eq!(skipping.pending(&(Hour(15)..Hour(55))), Hour(15)..Hour(55));
    }

    #[test]
    fn a_repeated_delivery_counts_once_and_the_cursor_skips_no_hour() {
        let mut report = report();
        for hour in [10, 10, 9, 12] {
            report.advance(Hour(hour), 4);
        }
        assert_eq!((report.next, report.rows, report.failure), (Some(Hour(11)), 7, None));
    }
}
