//! The progress of the scans that seal old versions. An operator creates one; the worker resumes from it after a restart.
//!
//! One control record with a JSON value for each [`ScanKind`]. It may be deleted at any time, which ends the scan.

use kv::{Key, KvError, control};
use serde::{Deserialize, Serialize};
use types::UnixMillis;

use super::codec::json_record;

/// The versions that a scan seals.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ScanKind {
    /// `/sealing`: those in plain bytes.
    Plain,
    /// `/rewrite`, format 5: those whose data keys a theft has exposed.
    Exposed,
}

impl ScanKind {
    /// The key of its record.
    pub fn key(self) -> Result<Key, KvError> {
        let kind = match self {
            Self::Plain => control::SEALING_SCAN,
            Self::Exposed => control::REWRITE_SCAN,
        };
        Ok(kind.key(&[])?)
    }
}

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
    /// Versions that this pass could not read or write. They stay as they are.
    pub failed: u64,
    /// Versions sealed in all passes.
    pub sealed: u64,
    /// Their length.
    pub sealed_bytes: u64,
    /// Set exactly in a scan of [`ScanKind::Exposed`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rewrite: Option<RewriteState>,
}

/// The further state of a scan for exposed keys.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RewriteState {
    /// The keys of lower generations are exposed.
    pub key_generation: u32,
    /// Unfinished uploads with an exposed key that this pass has found.
    pub uploads: u64,
    /// The same for the pass before; `None` in the first.
    pub former_uploads: Option<u64>,
}

impl SealingScan {
    /// The key at which to resume; `None` for the first.
    pub fn position(&self) -> Option<Key> {
        Key::new(types::hex::decode(self.next.as_ref()?)?).ok()
    }

    /// Moves on to `next`. At the end of the key space, starts another pass or ends the scan.
    pub fn advance(&mut self, next: Option<&Key>, now: UnixMillis) {
        self.next = next.map(|key| types::hex::encode(key.as_bytes()));
        if next.is_some() {
            return;
        }
        // A bucket's uploads follow its versions, so a pass sees neither form of an upload that is completed in between. Only two
        // passes with the same count prove that none was.
        let has_same_uploads = self.rewrite.is_none_or(|it| it.former_uploads == Some(it.uploads));
        if has_same_uploads && !self.needs_pass {
            self.ended_at_ms = Some(now);
            return;
        }
        self.needs_pass = false;
        self.examined = 0;
        self.failed = 0;
        if let Some(rewrite) = &mut self.rewrite {
            rewrite.former_uploads = Some(std::mem::take(&mut rewrite.uploads));
        }
    }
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

    #[test]
    fn a_rewrite_ends_only_after_two_passes_with_the_same_uploads() {
        let rewrite = Some(RewriteState { key_generation: 1, ..RewriteState::default() });
        let mut scan = SealingScan { v: 1, rewrite, ..SealingScan::default() };
        for uploads in [2, 1, 1] {
            assert_eq!(scan.ended_at_ms, None);
            scan.rewrite.as_mut().expect("a rewrite").uploads += uploads;
            scan.advance(None, UnixMillis(3));
        }
        let golden = concat!(
            r#"{"v":1,"began_at_ms":0,"ended_at_ms":3,"next":null,"needs_pass":false,"examined":0,"failed":0,"#,
            r#""sealed":0,"sealed_bytes":0,"rewrite":{"key_generation":1,"uploads":1,"former_uploads":1}}"#
        );
        assert_eq!(scan.encode(), golden);
    }
}
