//! The progress of the scan that seals old versions. An operator creates it; the worker resumes from it after a restart.
//!
//! One control record with a JSON value: `/sealing`. It may be deleted at any time, which ends the scan.

use kv::{Key, KvError, control};
use serde::{Deserialize, Serialize};
use types::UnixMillis;

use super::codec::json_record;

/// A scan over all versions, in one or more passes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SealingScan {
    /// Version of this record's format: 1.
    pub v: u32,
    /// When an operator started it.
    pub began_at_ms: UnixMillis,
    /// When it ended; `None` while it runs.
    pub ended_at_ms: Option<UnixMillis>,
    /// The key of the next record, in hexadecimal digits; `None` at the start of a pass.
    pub next: Option<String>,
    /// Whether this pass sealed a version or saw one change, so that another pass must follow.
    pub needs_pass: bool,
    /// Versions that this pass has examined.
    pub examined: u64,
    /// Versions that this pass could not read or write. They stay unsealed.
    pub failed: u64,
    /// Versions sealed in all passes.
    pub sealed: u64,
    /// Their length.
    pub sealed_bytes: u64,
}

impl SealingScan {
    /// The key at which to resume; `None` for the first.
    pub fn position(&self) -> Option<Key> {
        Key::new(types::hex::decode(self.next.as_ref()?)?).ok()
    }

    /// Moves on to `next`. At the end of the key space, starts another pass or ends the scan.
    pub fn advance(&mut self, next: Option<&Key>, now: UnixMillis) {
        self.next = next.map(|key| types::hex::encode(key.as_bytes()));
        match (next, self.needs_pass) {
            (Some(_), _) => {}
            (None, true) => (self.needs_pass, self.examined, self.failed) = (false, 0, 0),
            (None, false) => self.ended_at_ms = Some(now),
        }
    }
}

/// The record's key.
pub fn key() -> Result<Key, KvError> {
    Ok(control::SEALING_SCAN.key(&[])?)
}

json_record!(SealingScan, "sealing scan");

#[cfg(test)]
mod tests {
    use types::BucketId;

    use super::*;
    use crate::{Home, Record as _, object};

    #[test]
    fn a_scan_resumes_and_ends_after_a_pass_without_work() {
        let mut scan = SealingScan { v: 1, needs_pass: true, sealed: 2, ..SealingScan::default() };
        let next = object::key(Home::of(BucketId::new(7)), "é\0");
        scan.advance(Some(&next), UnixMillis(1));
        assert_eq!(SealingScan::decode(&scan.encode()).expect("decodes").position(), Some(next));
        scan.advance(None, UnixMillis(2));
        assert_eq!((scan.position(), scan.ended_at_ms), (None, None));
        scan.advance(None, UnixMillis(3));
        let golden = r#"{"v":1,"began_at_ms":0,"ended_at_ms":3,"next":null,"needs_pass":false,"examined":0,"failed":0,"sealed":2,"sealed_bytes":0}"#;
        assert_eq!(scan.encode(), golden);
    }
}
