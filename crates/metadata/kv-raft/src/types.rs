//! The library's types, filled in with ours. Only this crate names openraft.

use std::fmt;

use bytes::Bytes;
use kv::KvError;
use kv::engine::Done;

use super::ids::{ReplicaId, ReplicaNode};

openraft::declare_raft_types!(
    /// What raft replicates, between whom.
    pub(crate) TypeConfig:
        D = Payload,
        R = Answers,
        NodeId = ReplicaId,
        Node = ReplicaNode,
);

/// What a log entry carries: an encoded [`super::proposal::Proposal`]. Encoded once by whoever proposes it, shared by
/// all replicas of a process, written to each log as it is.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct Payload(pub(crate) Bytes);

impl fmt::Debug for Payload {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Payload({} bytes)", self.0.len())
    }
}

impl fmt::Display for Payload {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} bytes", self.0.len())
    }
}

/// What came of an entry, where it was proposed: one answer for each demand, in order; none for other entries.
#[derive(Debug, Default)]
pub(crate) struct Answers(pub(crate) Vec<Result<Done, KvError>>);

/// A log id: term, leader, index.
pub(crate) type LogId = openraft::type_config::alias::LogIdOf<TypeConfig>;
/// A term and its leader.
pub(crate) type LeaderId = openraft::type_config::alias::LeaderIdOf<TypeConfig>;
/// A log entry.
pub(crate) type Entry = openraft::type_config::alias::EntryOf<TypeConfig>;
/// A vote.
pub(crate) type Vote = openraft::type_config::alias::VoteOf<TypeConfig>;
/// Who votes and who follows.
pub(crate) type Membership = openraft::Membership<ReplicaId, ReplicaNode>;
/// The same, with the entry that made it so.
pub(crate) type StoredMembership = openraft::type_config::alias::StoredMembershipOf<TypeConfig>;
