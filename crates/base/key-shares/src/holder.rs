//! The parts of a cluster that can hold a share.

use std::fmt;

use serde::{Deserialize, Deserializer, Serialize, Serializer, de};
use types::{DriveId, NodeId};

/// One part whose theft must open nothing. Stored as `machine/ID`, `drive/ID` or `outside/ID`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Holder {
    /// A machine, with a copy of its share on each of its disks.
    Machine(NodeId),
    /// A single drive.
    Drive(DriveId),
    /// The unlock file or the Vault of this machine. Its share lies on the machine's drives, encrypted by the holder.
    Outside(NodeId),
}

impl fmt::Display for Holder {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Machine(id) => write!(out, "machine {id}"),
            Self::Drive(id) => write!(out, "drive {id}"),
            Self::Outside(id) => write!(out, "the outside holder of machine {id}"),
        }
    }
}

impl Serialize for Holder {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self {
            Self::Machine(id) => serializer.collect_str(&format_args!("machine/{id}")),
            Self::Drive(id) => serializer.collect_str(&format_args!("drive/{id}")),
            Self::Outside(id) => serializer.collect_str(&format_args!("outside/{id}")),
        }
    }
}

impl<'de> Deserialize<'de> for Holder {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let text = String::deserialize(deserializer)?;
        let holder = match text.split_once('/') {
            Some(("machine", id)) => id.parse().map(Self::Machine).ok(),
            Some(("drive", id)) => id.parse().map(Self::Drive).ok(),
            Some(("outside", id)) => id.parse().map(Self::Outside).ok(),
            _ => None,
        };
        holder.ok_or_else(|| de::Error::custom("an unknown kind of holder"))
    }
}
