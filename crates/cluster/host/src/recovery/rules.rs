//! Which restore a machine follows, and when a restore may become active. Pure.

use std::collections::BTreeMap;

use types::NodeId;

use crate::metadata::Engine;
use crate::metadata::restore_note::{
    ClusterRestore, FormerMetadata, RestoreNote, RestoreStage, SharedStore,
};

/// Whether the machine `own` leaves `ours` for `theirs`, which the machine `peer` follows.
///
/// Of two pending restores of one generation, a machine supports the first until that one's origin gives it up. So at
/// most one of them gathers a majority.
pub(super) fn supersedes(
    (peer, theirs): (NodeId, &ClusterRestore),
    (own, ours): (NodeId, &ClusterRestore),
) -> bool {
    let rank = |restore: &ClusterRestore| (restore.generation, restore.is_active);
    if rank(theirs) != rank(ours) {
        rank(theirs) > rank(ours)
    } else if ours.is_active || ours.origin == own {
        theirs.id() > ours.id()
    } else {
        ours.origin == peer && theirs.id() > ours.id()
    }
}

/// Whether the `marked` store was made after the fence of a pending restore. Only a release that ignores the note does
/// that; a marker that merely missed the fence names a former store.
pub(super) fn is_overtaken(note: &RestoreNote, marked: &Engine) -> bool {
    let is_known =
        |store: SharedStore| store == note.restore.store || note.former.stores.contains(&store);
    note.stage == RestoreStage::Fenced
        && !note.restore.is_active
        && !matches!(marked, Engine::BeginningAgain)
        && !SharedStore::of(marked).is_some_and(is_known)
}

/// The machines that `restore` waits for, given what the `fenced` ones gave up; none if it may become active.
pub(super) fn awaited(
    restore: &ClusterRestore,
    fenced: &BTreeMap<NodeId, &FormerMetadata>,
) -> Vec<NodeId> {
    let mut stores = fenced.values().flat_map(|former| &former.stores).peekable();
    if stores.peek().is_some() && stores.all(|store| has_lost_majority(store, fenced)) {
        return Vec::new();
    }
    let machines = restore.machines.keys().copied();
    machines.filter(|id| !fenced.contains_key(id) && !restore.lost.contains(id)).collect()
}

/// Whether the fenced replicas are a majority of every set of voters that may be in force. A later set needs a majority
/// of these, so a fenced replica would know it. A replica that was wiped knows nothing, and does not count.
fn has_lost_majority(store: &SharedStore, fenced: &BTreeMap<NodeId, &FormerMetadata>) -> bool {
    let all = fenced.values().flat_map(|former| &former.replicas);
    let replicas: Vec<_> = all.filter(|replica| replica.store == *store).collect();
    let committed = replicas.iter().filter_map(|replica| Some(replica.voters.first()?.0)).max();
    let Some(committed) = committed else { return false };
    let sets = replicas.iter().flat_map(|replica| &replica.voters);
    sets.filter(|(index, _)| *index >= committed).all(|(_, voters)| {
        let is_fenced = |id: &&String| replicas.iter().any(|replica| replica.id == **id);
        2 * voters.iter().filter(is_fenced).count() > voters.len()
    })
}

#[cfg(test)]
mod tests {
    use types::UnixMillis;

    use super::*;
    use crate::metadata::restore_note::FormerReplica;

    fn restore(generation: u64, origin: u64, is_active: bool) -> ClusterRestore {
        ClusterRestore {
            trust: Default::default(),
            generation,
            made_at_ms: UnixMillis(0),
            origin: NodeId::new(origin),
            store: SharedStore::History("new".to_owned()),
            is_active,
            machines: (1..=4).map(|id| (NodeId::new(id), String::new())).collect(),
            lost: [NodeId::new(4)].into(),
            authority: None,
        }
    }

    /// Each letter is a replica.
    fn former(ids: &str, sets: &[(u64, &str)]) -> FormerMetadata {
        let store = SharedStore::History("old".to_owned());
        let voters: Vec<_> =
            sets.iter().map(|(at, set)| (*at, set.chars().map(String::from).collect())).collect();
        let replica = |id: char| FormerReplica {
            store: store.clone(),
            id: id.into(),
            voters: voters.clone(),
        };
        FormerMetadata {
            replicas: ids.chars().map(replica).collect(),
            stores: [store].into(),
            authority: None,
        }
    }

    fn waits_for(fenced: &[FormerMetadata]) -> Vec<u64> {
        let fenced = (1..).map(NodeId::new).zip(fenced).collect();
        awaited(&restore(1, 1, false), &fenced).into_iter().map(NodeId::get).collect()
    }

    #[test]
    fn a_restore_waits_until_the_former_voters_have_no_majority() {
        let (three, five) = ((5, "abc"), (9, "abcde"));
        assert_eq!(waits_for(&[former("a", &[three])]), [2, 3]);
        assert!(waits_for(&[former("a", &[three]), former("b", &[three])]).is_empty());
        assert_eq!(waits_for(&[former("a", &[three]), former("", &[])]), [3], "a wiped replica");
        assert_eq!(waits_for(&[former("a", &[three]), former("b", &[five])]), [3], "a stale view");
        assert_eq!(waits_for(&[former("ab", &[three, five])]), [2, 3], "a change under way");
        assert!(waits_for(&[former("a", &[three]), former("de", &[five])]).is_empty());
    }

    #[test]
    fn without_known_voters_it_waits_for_all_machines_that_are_not_lost() {
        assert_eq!(waits_for(&[FormerMetadata::default()]), [2, 3]);
        assert!(waits_for(&vec![FormerMetadata::default(); 3]).is_empty());
        let mut twice = former("ab", &[(5, "abc")]);
        twice.stores.insert(SharedStore::History("of another restore".to_owned()));
        assert_eq!(waits_for(&[twice]), [2, 3]);
    }

    #[test]
    fn a_store_that_an_older_release_made_overtakes_a_pending_restore() {
        let mut note = RestoreNote::after(None, NodeId::new(1), restore(1, 1, false));
        note.former.stores.insert(SharedStore::Url("former".to_owned()));
        let [former, other] = ["former", "other"].map(|url| Engine::Outside(url.to_owned()));
        assert!(!is_overtaken(&note, &other), "it has not given up its store yet");
        note.stage = RestoreStage::Fenced;
        assert!(is_overtaken(&note, &other));
        assert!(!is_overtaken(&note, &former) && !is_overtaken(&note, &Engine::BeginningAgain));
    }

    #[test]
    fn a_machine_supports_one_of_two_restores() {
        let moves = |own, ours, peer, theirs| {
            supersedes((NodeId::new(peer), theirs), (NodeId::new(own), ours))
        };
        let (first, second) = (restore(1, 1, false), restore(1, 2, false));
        assert!(!moves(3, &first, 2, &second), "the first origin may have counted it");
        assert!(moves(1, &first, 2, &second) && !moves(2, &second, 1, &first));
        assert!(moves(3, &first, 1, &second), "the first origin has yielded");
        let (active, next) = (restore(1, 1, true), restore(2, 3, false));
        assert!(moves(2, &second, 3, &active) && !moves(1, &active, 2, &second));
        assert!(moves(1, &active, 3, &next) && !moves(3, &next, 1, &active));
        assert!(moves(3, &first, 2, &active) && !moves(3, &active, 1, &active));
    }
}
