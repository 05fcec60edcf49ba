//! The stored form of a membership, version 1: in log entries, and wherever else one has to be remembered.
//!
//! All integers are big-endian.
//!
//! ```text
//! version (1 byte: 1)
//! configurations: count (4), each: voters: count (4), replica ids (16 each), ascending
//! replicas: count (4), each: replica id (16), node id (8), place: length (4), UTF-8; ascending by replica id
//! ```

use std::collections::{BTreeMap, BTreeSet};

use bytes::{Buf as _, BufMut as _, Bytes};
use types::NodeId;

use super::ids::{ReplicaId, ReplicaNode};
use super::types::Membership;

const VERSION: u8 = 1;

/// The stored form of a membership.
pub(crate) fn encode(membership: &Membership) -> Bytes {
    let mut out = Vec::with_capacity(256);
    let count = |count: usize| u32::try_from(count).unwrap_or(u32::MAX);
    out.put_u8(VERSION);
    let configs = membership.get_joint_config();
    out.put_u32(count(configs.len()));
    for voters in configs {
        out.put_u32(count(voters.len()));
        voters.iter().for_each(|id| out.put_slice(&id.to_bytes()));
    }
    out.put_u32(count(membership.nodes().count()));
    for (id, replica) in membership.nodes() {
        out.put_slice(&id.to_bytes());
        out.put_u64(replica.node.get());
        out.put_u32(count(replica.place.len()));
        out.put_slice(replica.place.as_bytes());
    }
    out.into()
}

/// Reads [`encode`]'s form; `None` when it is not that.
pub(crate) fn decode(mut bytes: &[u8]) -> Option<Membership> {
    let input = &mut bytes;
    if input.try_get_u8().ok()? != VERSION {
        return None;
    }
    let configs = (0..counted(input, 4)?).map(|_| voters(input)).collect::<Option<Vec<_>>>()?;
    let mut nodes = BTreeMap::new();
    for _ in 0..counted(input, ReplicaId::LEN + 8 + 4)? {
        let id = ReplicaId::take(input)?;
        let node = NodeId::new(input.try_get_u64().ok()?);
        let len = counted(input, 1)?;
        let (place, rest) = input.split_at_checked(len)?;
        *input = rest;
        nodes.insert(id, ReplicaNode { node, place: String::from_utf8(place.to_vec()).ok()? });
    }
    if !input.is_empty() {
        return None;
    }
    if configs.is_empty() && nodes.is_empty() {
        return Some(Membership::default());
    }
    Membership::new(configs, nodes).ok()
}

/// A count of things that take `least` bytes each at least: what is not there cannot be counted into memory.
fn counted(input: &mut &[u8], least: usize) -> Option<usize> {
    let count = input.try_get_u32().ok()? as usize;
    (count <= input.len() / least).then_some(count)
}

fn voters(input: &mut &[u8]) -> Option<BTreeSet<ReplicaId>> {
    (0..counted(input, ReplicaId::LEN)?).map(|_| ReplicaId::take(input)).collect()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use types::DriveId;

    use super::*;

    fn id(drive: u64, incarnation: u64) -> ReplicaId {
        ReplicaId { drive: DriveId::new(drive), incarnation }
    }

    fn membership(configs: Vec<BTreeSet<ReplicaId>>, learners: BTreeSet<ReplicaId>) -> Membership {
        let all = configs.iter().flatten().chain(&learners);
        let replica = |id: &ReplicaId| ReplicaNode {
            node: NodeId::new(id.drive.get() / 2),
            place: format!("/drive/{}", id.incarnation),
        };
        let nodes: BTreeMap<_, _> = all.map(|id| (*id, replica(id))).collect();
        Membership::new(configs, nodes).expect("valid")
    }

    #[test]
    fn the_stored_form_is_golden() {
        let one = membership(vec![BTreeSet::from([id(2, 7)])], BTreeSet::from([id(4, 8)]));
        let expected: &[u8] = b"\x01\0\0\0\x01\
            \0\0\0\x01\0\0\0\0\0\0\0\x02\0\0\0\0\0\0\0\x07\
            \0\0\0\x02\
            \0\0\0\0\0\0\0\x02\0\0\0\0\0\0\0\x07\0\0\0\0\0\0\0\x01\0\0\0\x08/drive/7\
            \0\0\0\0\0\0\0\x04\0\0\0\0\0\0\0\x08\0\0\0\0\0\0\0\x02\0\0\0\x08/drive/8";
        assert_eq!(encode(&one), expected);
        assert_eq!(decode(&encode(&Membership::default())), Some(Membership::default()));
    }

    proptest! {
        #[test]
        fn round_trip_and_nothing_else(
            configs in proptest::collection::vec(
                proptest::collection::btree_set((0u64..9, 1u64..9), 1..6), 1..3),
            learners in proptest::collection::btree_set((0u64..20, 1u64..9), 0..4),
            at: usize,
            byte: u8,
        ) {
            let ids = |set: BTreeSet<(u64, u64)>| set.into_iter().map(|(d, i)| id(d, i)).collect();
            let learners: BTreeSet<ReplicaId> = ids(learners);
            let whole = membership(configs.into_iter().map(ids).collect(), learners);
            let bytes = encode(&whole);
            prop_assert_eq!(decode(&bytes), Some(whole));
            let at = at % bytes.len();
            prop_assert_eq!(decode(&bytes[..at]), None);
            let mut garbled = bytes.to_vec();
            garbled[at] = byte;
            let _ = decode(&garbled);
        }
    }
}
