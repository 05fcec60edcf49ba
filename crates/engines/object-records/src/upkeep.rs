//! The control records by which machines share upkeep, all of format 3. They are hints: a missing or unreadable one
//! costs time or work, never data.

use kv::{Key, KvError, control};
use serde::{Deserialize, Serialize};
use types::{DriveId, NodeId, Revision, Token, UnixMillis};

use super::codec::json_record;

/// The number of ranges into which the hashes of blob and upload ids are divided.
pub const RANGES: usize = 1024;

/// The range of a blob or upload, by the binary form of its id.
pub fn range_of(id: &[u8]) -> usize {
    Token::of(id).0 as usize % RANGES
}

/// `/shares`: the machines that hold the ranges. The holder of the upkeep lease rewrites it when a field changes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RangeAssignment {
    /// Version of this record's format: 1.
    pub v: u32,
    /// Of `n` nodes, the one at place `r % n` holds range `r`.
    pub nodes: Vec<NodeId>,
    /// Drives that are offline or suspect, ascending.
    pub away: Vec<DriveId>,
    /// Those of `away` whose copies count as lost.
    pub out: Vec<DriveId>,
}

/// `/repairs`: tells the holders of ranges of new repair tasks, sooner than their census would.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RepairNews {
    /// Version of this record's format: 1.
    pub v: u32,
    /// Tokens under which tasks were filed, the most recent first.
    pub tokens: Vec<u32>,
    /// The smallest margin of the tasks that the last writer knew.
    pub margin: Option<u8>,
    /// Rises when a machine has seen a blob that rebalancing should spread.
    pub exposed: u64,
}

/// `/sweep-pass`: the current or last sweep.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SweepPass {
    /// Version of this record's format: 1.
    pub v: u32,
    /// The revision of `/sweep` at its start: it answers the requests up to that one.
    pub answers: Revision,
    /// The epoch of the layout at its start.
    pub epoch: u64,
    /// The key at which it continues, in hexadecimal; `None` at the start and the end.
    pub next: Option<String>,
    /// Blobs that it has examined.
    pub blobs: u64,
    /// Drives that it skipped because they were offline.
    pub skipped: Vec<DriveId>,
    /// Set when it reads the header of each shard, and not only the names of files.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub reads_headers: bool,
    /// When it ended.
    pub ended_at_ms: Option<UnixMillis>,
}

impl SweepPass {
    /// The key at which it continues; `None` for the first.
    pub fn position(&self) -> Option<Key> {
        Key::new(types::hex::decode(self.next.as_deref()?)?).ok()
    }

    /// Sets [`Self::position`].
    pub fn set_position(&mut self, next: Option<&Key>) {
        self.next = next.map(|key| types::hex::encode(key.as_bytes()));
    }
}

/// `/stops/{node}`: the mark of a machine's next orderly stop. Each start replaces it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CleanStop {
    /// Version of this record's format: 1.
    pub v: u32,
    /// A random id, which the stop writes to each drive.
    pub stop: u64,
}

impl CleanStop {
    /// The key of the record of `node`.
    ///
    /// # Errors
    /// None: every id makes a valid key.
    pub fn key(node: NodeId) -> Result<Key, KvError> {
        Ok(control::CLEAN_STOP.key(&[&node])?)
    }
}

json_record!(RangeAssignment, "shares");
json_record!(RepairNews, "repairs");
json_record!(SweepPass, "sweep-pass");
json_record!(CleanStop, "stop");

#[cfg(test)]
mod tests {
    use types::{BlobId, SessionId};

    use super::*;
    use crate::Record;

    fn is_golden<R: Record + PartialEq + std::fmt::Debug>(record: R, json: &str) {
        assert_eq!(record.encode(), json);
        assert_eq!(R::decode(json.as_bytes()), Ok(record));
    }

    #[test]
    fn golden_bytes() {
        let (nodes, drives) = (vec![NodeId::new(1)], vec![DriveId::new(2)]);
        is_golden(
            RangeAssignment { v: 1, nodes, away: drives, out: Vec::new() },
            r#"{"v":1,"nodes":["0000000000000001"],"away":["0000000000000002"],"out":[]}"#,
        );
        is_golden(
            RepairNews { v: 1, tokens: vec![7], margin: Some(1), exposed: 3 },
            r#"{"v":1,"tokens":[7],"margin":1,"exposed":3}"#,
        );
        is_golden(CleanStop { v: 1, stop: 9 }, r#"{"v":1,"stop":9}"#);
        let key = Key::data(Token(0xab), &[]).expect("a key");
        let mut pass = SweepPass { v: 1, answers: Revision(4), blobs: 8, ..SweepPass::default() };
        pass.set_position(Some(&key));
        assert_eq!(pass.position(), Some(key));
        is_golden(
            pass,
            r#"{"v":1,"answers":4,"epoch":0,"next":"74000000ab","blobs":8,"skipped":[],"ended_at_ms":null}"#,
        );
    }

    #[test]
    fn the_blobs_of_one_writer_spread_evenly_over_eight_machines() {
        let mut counts = [0; 8];
        for sequence in 1..=8000 {
            counts[range_of(&BlobId { session: SessionId::new(5), sequence }.to_bytes()) % 8] += 1;
        }
        assert!(counts.iter().all(|count| (880..1120).contains(count)), "{counts:?}");
    }
}
