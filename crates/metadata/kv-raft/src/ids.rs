//! Which replica it is. A replica is a drive and a random incarnation: one that lost its log or its vote comes back
//! under another incarnation, so that nobody takes its vote for that of the one that promised something.
//!
//! A voter that forgets its promises, after a wipe or a restore from an old copy, could help to elect a leader that lacks
//! acknowledged entries. A new incarnation has no vote until it has caught up and the others have added it.
//!
//! All replicas of a store also share a random [`HistoryId`], drawn when the store is created, restored or restarted from
//! one replica. Former replicas may return later, even as a majority with higher terms, and raft cannot tell them from
//! members that were offline. The history id does: replicas of another history are refused, never merged.

use std::fmt;
use std::num::NonZeroU64;
use std::str::FromStr;

use runtime::Entropy;
use types::{DriveId, NodeId};

/// A replica's id, in raft's membership and on its drive.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ReplicaId {
    /// The drive that it is on.
    pub drive: DriveId,
    /// Random, never 0: made anew each time the replica begins with nothing.
    pub incarnation: u64,
}

impl ReplicaId {
    /// Length of the stored form, in bytes.
    pub const LEN: usize = 16;

    /// Drive, then incarnation, big-endian.
    pub fn to_bytes(self) -> [u8; Self::LEN] {
        let mut bytes = [0; Self::LEN];
        bytes[..8].copy_from_slice(&self.drive.get().to_be_bytes());
        bytes[8..].copy_from_slice(&self.incarnation.to_be_bytes());
        bytes
    }

    /// Reads [`Self::to_bytes`]'s form.
    pub fn from_bytes(bytes: [u8; Self::LEN]) -> Self {
        let (drive, incarnation) = (u128::from_be_bytes(bytes) >> 64, u128::from_be_bytes(bytes));
        Self { drive: DriveId::new(drive as u64), incarnation: incarnation as u64 }
    }

    /// Reads [`Self::to_bytes`]'s form off the beginning of `input`; `None` when that is too short.
    pub(super) fn take(input: &mut &[u8]) -> Option<Self> {
        let (id, rest) = input.split_first_chunk::<{ Self::LEN }>()?;
        *input = rest;
        Some(Self::from_bytes(*id))
    }
}

/// Drive and incarnation in hexadecimal.
impl fmt::Display for ReplicaId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{:016x}", self.drive, self.incarnation)
    }
}

/// Which history a replica is part of: a random number, never 0, drawn when a cluster's replicas are made, and again when
/// one is made the only one that counts. Replicas of two histories have nothing in common, whatever their logs look
/// like: those of another one are refused, however many come back.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct HistoryId(NonZeroU64);

impl HistoryId {
    /// A new one.
    pub(super) fn draw(entropy: &dyn Entropy) -> Self {
        Self(NonZeroU64::new(entropy.nonzero_u64()).unwrap_or(NonZeroU64::MIN))
    }

    /// As messages have it.
    pub(super) fn get(self) -> u64 {
        self.0.get()
    }

    /// Reads [`Self::get`]'s form.
    pub(super) fn from_u64(number: u64) -> Option<Self> {
        NonZeroU64::new(number).map(Self)
    }
}

/// In hexadecimal, 16 digits.
impl fmt::Display for HistoryId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}", self.0)
    }
}

/// Reads what is displayed.
impl FromStr for HistoryId {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let is_one = text.len() == 16 && text.bytes().all(|byte| byte.is_ascii_hexdigit());
        let number = u64::from_str_radix(text, 16).ok().filter(|_| is_one);
        number
            .and_then(NonZeroU64::new)
            .map(Self)
            .ok_or("a history is 16 hexadecimal digits, not all 0")
    }
}

/// What raft's membership says of a replica beside its id.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReplicaNode {
    /// The node (host) that it is on: where the transport finds it.
    pub node: NodeId,
    /// Its directory on that node, for people.
    pub place: String,
}

/// What the library's test suite makes its replicas of.
#[cfg(test)]
impl From<u64> for ReplicaId {
    fn from(number: u64) -> Self {
        Self { drive: DriveId::new(number), incarnation: number }
    }
}

/// See above.
#[cfg(test)]
impl Default for ReplicaNode {
    fn default() -> Self {
        Self { node: NodeId::new(1), place: "/".to_owned() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_stored_form_is_golden() {
        let id = ReplicaId { drive: DriveId::new(0x0102), incarnation: 0xa0b0 };
        let bytes = *b"\0\0\0\0\0\0\x01\x02\0\0\0\0\0\0\xa0\xb0";
        assert_eq!((id.to_bytes(), ReplicaId::from_bytes(bytes)), (bytes, id));
    }

    #[test]
    fn a_history_is_read_as_it_is_shown() {
        let shown = "00000000000000ff";
        assert_eq!(shown.parse::<HistoryId>().expect("is one").to_string(), shown);
        for none in ["", "ff", "0000000000000000", "+0000000000000ff", "00000000000000ff0"] {
            assert!(none.parse::<HistoryId>().is_err(), "{none}");
        }
    }
}
