//! The progress of the lifecycle scan of one bucket. These records are also the list of the buckets that have rules.
//!
//! A control record with a JSON value: `/lifecycle-scans/{bucket id}`. The batch that changes the rules resets or deletes it. One
//! that cannot be read makes the scan begin again; the worker deletes that of a removed bucket.

use kv::{Key, control};
use serde::{Deserialize, Serialize};
use types::{BucketId, UnixMillis};

use super::codec::json_record;

/// The state of a bucket's latest scan.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LifecycleScan {
    /// Version of this record's format: 1.
    pub v: u32,
    /// The start of the scan; `None` if the rules have changed since.
    pub began_at_ms: Option<UnixMillis>,
    /// The place at which the scan continues; `None` once it has ended.
    pub next: Option<ScanPosition>,
    /// The records that it has examined.
    pub examined: u64,
    /// The versions that the bucket had at its start.
    pub total: u64,
}

/// A place in a scan.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ScanPosition {
    /// 0 for noncurrent versions, 1 for current objects, 2 for current markers, 3 for uploads.
    pub phase: usize,
    /// The least record key of the phase that is not examined yet; empty at its start.
    pub from: Vec<u8>,
}

impl LifecycleScan {
    /// The state after a change of the rules.
    pub const REQUESTED: Self = Self { v: 1, began_at_ms: None, next: None, examined: 0, total: 0 };
}

/// The record's key.
#[allow(clippy::expect_used, reason = "a short path that begins with a slash is a control key")]
pub fn key(bucket: BucketId) -> Key {
    control::LIFECYCLE_SCAN.key(&[&bucket]).expect("a control key")
}

/// The bucket in a record's key.
pub fn parse_key(key: &[u8]) -> Option<BucketId> {
    let (_, id) = std::str::from_utf8(key).ok()?.rsplit_once('/')?;
    u64::from_str_radix(id, 16).ok().map(BucketId::new)
}

json_record!(LifecycleScan, "lifecycle scan");

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Record as _;

    #[test]
    fn golden_bytes() {
        let (began_at_ms, next) = (Some(UnixMillis(5)), ScanPosition { phase: 1, from: vec![116] });
        let scan = LifecycleScan { v: 1, began_at_ms, next: Some(next), examined: 2, total: 3 };
        let json =
            r#"{"v":1,"began_at_ms":5,"next":{"phase":1,"from":[116]},"examined":2,"total":3}"#;
        assert_eq!(scan.encode(), json);
        assert_eq!(LifecycleScan::decode(json.as_bytes()), Ok(scan));
        let bucket = BucketId::new(0xab);
        assert_eq!(key(bucket).as_bytes(), b"/lifecycle-scans/00000000000000ab");
        assert_eq!(parse_key(key(bucket).as_bytes()), Some(bucket));
    }
}
