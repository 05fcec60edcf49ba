//! The restore of an archived version: its state, inside the version's record, and the task that makes the worker look at it.
//!
//! A task is a control record with a JSON value, `/restores/{due time}-{version id}`, so tasks sort by their due time. It only
//! says where to look, and may outlive its version.

use kv::{Key, KeyRange, control};
use serde::{Deserialize, Serialize};
use types::{BucketId, UnixMillis, VersionId};

use super::codec::json_record;

/// The state of a restore.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Restore {
    /// The bytes are on their way to the hot tier.
    Running {
        /// The requested time, at least 1. It begins when the bytes have arrived.
        days: u32,
    },
    /// Clients can read the version.
    Ready {
        /// The end of the restore.
        until: UnixMillis,
    },
}

/// A version whose restore needs work.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RestoreTask {
    /// Version of this record's format: 1.
    pub v: u32,
    /// The end of the restore; 0 while it runs.
    pub due_ms: UnixMillis,
    /// The version's bucket.
    pub bucket: BucketId,
    /// The version's key.
    pub key: String,
    /// The version's id; `None` for the null version, whose id may change.
    pub version: Option<VersionId>,
    /// The id under which a snapshot would keep the null version after its deletion. Release 0.3 stored none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub kept_as: Option<VersionId>,
}

json_record!(RestoreTask, "restore task");

/// The key of the task for the version with this id.
#[allow(clippy::expect_used, reason = "a short path that begins with a slash is a control key")]
pub fn task_key(due: UnixMillis, version: VersionId) -> Key {
    let name = format!("{:016x}-{:032x}", due.0, version.get());
    control::RESTORE.key(&[&name]).expect("a control key")
}

/// The tasks that are due at `now`.
pub fn due_range(now: UnixMillis) -> Option<KeyRange> {
    let first_at = |due| task_key(UnixMillis(due), VersionId::new(0));
    KeyRange::new(first_at(0), first_at(now.0.saturating_add(1)))
}

#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct Wire {
    #[prost(uint64, tag = "1")]
    until_ms: u64,
    #[prost(uint32, tag = "2")]
    running_days: u32,
}

impl Restore {
    /// The time at which the worker has to act.
    pub fn due(self) -> UnixMillis {
        match self {
            Self::Running { .. } => UnixMillis(0),
            Self::Ready { until } => until,
        }
    }

    pub(super) fn to_wire(self) -> Wire {
        match self {
            Self::Running { days } => Wire { until_ms: 0, running_days: days },
            Self::Ready { until } => Wire { until_ms: until.0, running_days: 0 },
        }
    }

    pub(super) fn from_wire(wire: Wire) -> Option<Self> {
        match (wire.until_ms, wire.running_days) {
            (until, 0) => Some(Self::Ready { until: UnixMillis(until) }),
            (0, days) => Some(Self::Running { days }),
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use prost::Message as _;

    use super::*;
    use crate::Record as _;

    #[test]
    fn golden_bytes() {
        let states = [Restore::Running { days: 7 }, Restore::Ready { until: UnixMillis(5) }];
        for (state, bytes) in states.into_iter().zip([[0x10, 7], [0x08, 5]]) {
            assert_eq!(state.to_wire().encode_to_vec(), bytes);
            assert_eq!(Restore::from_wire(state.to_wire()), Some(state));
        }
        assert_eq!(Restore::from_wire(Wire { until_ms: 5, running_days: 7 }), None);
        let (bucket, key) = (BucketId::new(7), "a".to_owned());
        let task =
            RestoreTask { v: 1, due_ms: UnixMillis(5), bucket, key, version: None, kept_as: None };
        let json = r#"{"v":1,"due_ms":5,"bucket":"0000000000000007","key":"a","version":null}"#;
        assert_eq!(task.encode(), json);
        assert_eq!(RestoreTask::decode(json.as_bytes()), Ok(task));
    }

    #[test]
    fn a_task_is_due_from_its_time_on() {
        let key = task_key(UnixMillis(255), VersionId::new(9));
        assert_eq!(key.as_bytes(), b"/restores/00000000000000ff-00000000000000000000000000000009");
        let is_due = |now| due_range(UnixMillis(now)).is_some_and(|due| due.contains(&key));
        assert_eq!([0, 254, 255, 256].map(is_due), [false, false, true, true]);
    }
}
