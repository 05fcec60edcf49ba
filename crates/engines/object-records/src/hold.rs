//! What holds collection back: holds, each of a backup or a person, and the switch of orphan collection.
//!
//! Control records with JSON values, because people read and write them: `/holds/{id}` is a [`Hold`], where the id
//! is 16 hexadecimal digits; `/collection` is a [`Switch`]. Whatever cannot be read holds everything back.

use std::collections::{BTreeMap, BTreeSet};

use kv::{Key, KeyRange, control};
use serde::{Deserialize, Serialize};
use types::{DriveId, NodeId, Revision, SessionId, UnixMillis};

use super::codec::json_record;

/// While it stands, nothing is collected that was filed at its revision or later. Metadata as of any revision from
/// then on keeps its shards.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Hold {
    /// Version of this record's format: 1.
    pub v: u32,
    /// What was filed from here on is kept.
    pub revision: Revision,
    /// For people.
    pub reason: String,
    /// When it was made.
    pub created_at_ms: UnixMillis,
    /// When it ends by itself.
    pub until_ms: UnixMillis,
    /// The writer session of whoever needs it, when nobody else does: it is removed once that has ended.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub session: Option<SessionId>,
}

/// Whether shards that no record names may go.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Orphans {
    /// Yes, when it is proven that none will.
    On,
    /// No: the records may be older than the shards.
    Off,
}

/// The switch of orphan collection. Without a record it is on. To be set off by whatever restores records from a
/// backup, before the store is used: what was written after the backup then looks like orphans.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Switch {
    /// Version of this record's format: 1.
    pub v: u32,
    /// Where it stands.
    pub orphans: Orphans,
    /// For people.
    pub reason: String,
    /// Present from a restore until the store is reconciled and all drives are searched.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub adoption: Option<Adoption>,
}

/// The progress of the search for shards that moved after a backup.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Adoption {
    /// A random number that tells one search from the next.
    pub id: u64,
    /// Set until a start has updated the records of machines and drives.
    pub is_first_start: bool,
    /// Machines that have not started since the restore. They may have drives that the layout lacks.
    pub awaited: BTreeSet<NodeId>,
    /// For each drive under way, the session and sequence of the last blob that was searched.
    pub cursors: BTreeMap<DriveId, (SessionId, u64)>,
    /// Drives that were searched to their end.
    pub searched: BTreeSet<DriveId>,
    /// Sessions that were open in the backup, and so may have written after it.
    pub writers: BTreeSet<SessionId>,
}

const HOLDS: &str = "/holds/";

/// A hold's key.
#[allow(clippy::expect_used, reason = "a short path that begins with a slash is a control key")]
pub fn key(id: u64) -> Key {
    control::HOLD.key(&[&format_args!("{id:016x}")]).expect("a control key")
}

/// The key of the claim that a removal of drives makes before its scan. The claim is a hold that has already ended, so
/// it keeps nothing, and every release reads it and clears it away. No other hold has the id 0.
pub fn removal_claim_key() -> Key {
    key(0)
}

/// All holds.
#[allow(clippy::expect_used, reason = "a short path that begins with a slash is a control key")]
pub fn range() -> KeyRange {
    KeyRange::prefix(&Key::control(HOLDS).expect("a control key"))
}

/// Which hold a key is of.
pub fn parse_key(key: &[u8]) -> Option<u64> {
    let id = std::str::from_utf8(key).ok()?.strip_prefix(HOLDS)?;
    (id.len() == 16).then(|| u64::from_str_radix(id, 16).ok()).flatten()
}

/// The key of the switch.
#[allow(clippy::expect_used, reason = "a short path that begins with a slash is a control key")]
pub fn switch_key() -> Key {
    control::COLLECTION.key(&[]).expect("a control key")
}

json_record!(Hold, "hold");
json_record!(Switch, "collection");

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::Record as _;

    #[test]
    fn golden_bytes() {
        let hold = Hold {
            v: 1,
            revision: Revision(7),
            reason: "backup".to_owned(),
            created_at_ms: UnixMillis(5),
            until_ms: UnixMillis(9),
            session: None,
        };
        let json = r#"{"v":1,"revision":7,"reason":"backup","created_at_ms":5,"until_ms":9}"#;
        assert_eq!(hold.encode(), json);
        assert_eq!(Hold::decode(json.as_bytes()), Ok(hold.clone()));
        let hold = Hold { session: Some(SessionId::new(10)), ..hold };
        let json = r#"{"v":1,"revision":7,"reason":"backup","created_at_ms":5,"until_ms":9,"session":"000000000000000a"}"#;
        assert_eq!(hold.encode(), json);
        assert_eq!(Hold::decode(json.as_bytes()), Ok(hold));
        let switch =
            Switch { v: 1, orphans: Orphans::Off, reason: "restored".to_owned(), adoption: None };
        let json = r#"{"v":1,"orphans":"off","reason":"restored"}"#;
        assert_eq!(switch.encode(), json);
        assert_eq!(Switch::decode(json.as_bytes()), Ok(switch));
        for other in [r#"{"v":2,"orphans":"on","reason":""}"#, r#"{"v":1,"orphans":"maybe"}"#, ""] {
            assert!(Switch::decode(other.as_bytes()).is_err(), "{other}");
        }
    }

    proptest! {
        #[test]
        fn keys_round_trip(id: u64) {
            prop_assert_eq!(parse_key(key(id).as_bytes()), Some(id));
            prop_assert!(range().contains(&key(id)));
            prop_assert!(!range().contains(&switch_key()));
        }

        #[test]
        fn any_bytes(value in prop::collection::vec(any::<u8>(), 0..64)) {
            let _ = (Hold::decode(&value), Switch::decode(&value), parse_key(&value));
        }
    }
}
