//! Whether all replicas hold the same: their hashes at one log entry. One that differs from what a majority of the
//! voters holds has diverged, by a bug or a disk that changes what was written; it is reported as lost, and made anew
//! from the others.
//!
//! First a view of each replica is pinned, all at one entry, which takes milliseconds; then one after another is
//! hashed, however long that takes and whatever is written meanwhile. Where some are in other processes, all are asked for
//! their hashes at an entry that is yet to come, and then it is made to come.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use kv::KvError;
use kv::engine::closed;

use super::Comparison;
use super::ids::ReplicaId;
use super::machine::{Pin, RangeHash};
use super::proposal::Proposal;
use super::replica::Replica;
use super::shared::Shared;
use super::transport::{Ask, Told};
use super::types::StoredMembership;

/// How often replicas that are not at one entry are looked at again.
const ATTEMPTS: usize = 40;
/// How long their views at an entry to come are waited for.
const PATIENCE: Duration = Duration::from_millis(250);
/// How far ahead that entry is: under load a few are applied while the replicas are told of it.
const AHEAD_ENTRIES: u64 = 64;

/// A replica, and its view.
type Pinned = (Arc<Replica>, Pin);
/// A replica, and the hashes of what it holds.
type Hashed = (ReplicaId, Vec<RangeHash>);
/// Who votes: more than one set of them while the membership changes, and then a majority is one of each.
type Voters = [BTreeSet<ReplicaId>];

/// How long other processes may take to hash what their replicas hold.
const HASHING: Duration = Duration::from_secs(6 * 3600);

/// Compares all open replicas. One comparison at a time.
pub(super) async fn run(shared: &Arc<Shared>) -> Result<Comparison, KvError> {
    let _one = shared.comparing.lock().await;
    let membership = shared.membership().ok_or_else(too_few)?;
    let is_elsewhere = |(id, _): (&ReplicaId, _)| shared.replica(*id).is_none();
    if shared.setup.options.peers.is_some() && membership.nodes().any(is_elsewhere) {
        let (at, hashes) = everywhere(shared, &membership).await?;
        return conclude(shared, membership.membership().get_joint_config(), at, hashes);
    }
    let pinned = together(shared).await?;
    let at = pinned.first().and_then(|(_, pin)| pin.applied.index()).unwrap_or(0);
    let (mut hashes, mut unread) = (Vec::new(), Vec::new());
    for (replica, pin) in pinned {
        match replica.machine.hash(&pin, &|| shared.is_closed()) {
            Ok(hash) => hashes.push((replica.id, hash.ranges)),
            Err(error) => unread.push((replica, error)),
        }
        drop(pin);
        tokio::task::yield_now().await;
    }
    if shared.is_closed() {
        return Err(closed());
    }
    let Some(membership) = shared.membership() else { return Err(too_few()) };
    let concluded = conclude(shared, membership.membership().get_joint_config(), at, hashes)?;
    for (replica, error) in unread {
        shared.give_up(&replica, &error);
    }
    Ok(concluded)
}

/// The hashes of all members that answer, wherever they are, at one entry; and which.
async fn everywhere(
    shared: &Shared,
    membership: &StoredMembership,
) -> Result<(u64, Vec<Hashed>), KvError> {
    let applied = shared.any().and_then(|replica| replica.applied()).unwrap_or(0);
    let at = applied + AHEAD_ENTRIES;
    let asked = membership.nodes().map(async |(id, node)| {
        let told = shared.setup.transport.ask(None, (*id, node), Ask::Hash(at)).await;
        match told {
            Ok(Told::Hashes(ranges)) => Some((*id, ranges)),
            _ => None,
        }
    });
    let is_over = AtomicBool::new(false);
    // Entries that say nothing, for without load it would not come.
    let come = async {
        let empty = Proposal::Group(Vec::new()).encode();
        let has_come = || shared.any().is_some_and(|replica| replica.applied() >= Some(at));
        while !has_come() && !shared.is_closed() && !is_over.load(Ordering::Relaxed) {
            // Whatever comes of it, the next one is tried.
            let _ = shared.replicate(empty.clone(), PATIENCE).await;
        }
    };
    let answered = async {
        let answered = shared.within(HASHING, futures::future::join_all(asked)).await;
        is_over.store(true, Ordering::Relaxed);
        answered
    };
    let (answered, ()) = tokio::join!(answered, come);
    let hashes = answered.ok_or_else(too_few)?.into_iter().flatten().collect();
    Ok((at, hashes))
}

fn too_few() -> KvError {
    KvError::Unavailable(
        "the metadata replicas could not be compared: too few of them were at the same log entry at once".to_owned(),
    )
}

/// Views of all open replicas at one entry; when one of them stays behind, of as many as there are.
async fn together(shared: &Shared) -> Result<Vec<Pinned>, KvError> {
    let mut most: Vec<Pinned> = Vec::new();
    for _ in 0..ATTEMPTS {
        let mut replicas: Vec<Arc<Replica>> = shared.open_replicas();
        // One whose disk hangs stays behind.
        replicas.retain(|replica| !replica.is_stalled());
        let now = replicas.iter().filter_map(|one| Some((one.clone(), one.machine.pin().ok()?)));
        let (newest, now) = at_newest(now.collect());
        if now.len() > most.len() {
            most = now;
        }
        if most.len() < replicas.len() {
            let later = at(shared, &replicas, newest + AHEAD_ENTRIES).await;
            if later.len() > most.len() {
                most = later;
            }
        }
        if most.len() == replicas.len() {
            break;
        }
        if shared.is_closed() {
            return Err(closed());
        }
    }
    if most.is_empty() { Err(too_few()) } else { Ok(most) }
}

/// Those that are at the newest of their entries, and its index.
fn at_newest(mut pinned: Vec<Pinned>) -> (u64, Vec<Pinned>) {
    let newest = pinned.iter().map(|(_, pin)| pin.applied.index()).max().flatten();
    pinned.retain(|(_, pin)| pin.applied.index() == newest);
    (newest.unwrap_or(0), pinned)
}

/// Views at an entry to come, of those that show it within a while. Without load it never comes.
async fn at(shared: &Shared, replicas: &[Arc<Replica>], index: u64) -> Vec<Pinned> {
    let wanted: Vec<_> =
        replicas.iter().map(|one| (one.clone(), one.machine.pin_at(index))).collect();
    let deadline = shared.setup.runtime.clock.monotonic() + PATIENCE;
    let mut pinned = Vec::new();
    for (replica, pin) in wanted {
        let Ok(Some(pin)) = pin else { continue };
        let left = deadline.saturating_sub(shared.setup.runtime.clock.monotonic());
        if let Some(Ok(pin)) = shared.within(left, pin).await {
            pinned.push((replica, pin));
        }
    }
    pinned
}

/// What hashes say.
#[derive(Debug, PartialEq, Eq)]
enum Verdict {
    /// Fewer than a majority of the voters were compared.
    TooFew,
    /// A majority of all voters holds the same, and these do not; with the range where each begins to differ.
    Differ(Vec<(ReplicaId, String)>),
    /// Some differ, and no majority of all voters is of one mind.
    Split,
}

/// Judges. Only voters count, and only a majority of all of them: those that agree can then go on without the rest,
/// whatever becomes of it.
fn judge(voters: &Voters, hashes: &[Hashed]) -> Verdict {
    let is_majority = |ids: &BTreeSet<ReplicaId>| {
        voters.iter().all(|voters| 2 * voters.intersection(ids).count() > voters.len())
    };
    if !is_majority(&hashes.iter().map(|(id, _)| *id).collect()) {
        return Verdict::TooFew;
    }
    let agreed = hashes.iter().map(|(_, one)| one).find(|one| {
        let same = hashes.iter().filter(|(_, other)| other == *one);
        is_majority(&same.map(|(id, _)| *id).collect())
    });
    let Some(agreed) = agreed else { return Verdict::Split };
    let others = hashes.iter().filter(|(_, one)| one != agreed);
    let differ = others.map(|(id, one)| (*id, first_difference(agreed, one)));
    Verdict::Differ(differ.collect())
}

/// Who differs from the majority is lost. Without a majority of one mind nobody is touched.
fn conclude(
    shared: &Shared,
    voters: &Voters,
    at: u64,
    hashes: Vec<Hashed>,
) -> Result<Comparison, KvError> {
    match judge(voters, &hashes) {
        Verdict::TooFew => Err(too_few()),
        Verdict::Split => {
            tracing::error!(
                at,
                "the metadata replicas differ, and no majority of all voters agrees; nothing was changed"
            );
            Err(KvError::Corrupt(format!(
                "the metadata replicas differ at log entry {at}, and no majority of all voters agrees: nothing was \
                 changed; bring back those that are missing, or restore a backup"
            )))
        }
        Verdict::Differ(differ) => {
            let compared = hashes.iter().map(|(id, _)| *id).collect();
            let differed = differ.iter().map(|(id, _)| *id).collect();
            for (id, range) in &differ {
                let why = format!(
                    "at log entry {at} its records differ from the majority's, first under {range}"
                );
                shared.setup.fence.report(*id, why);
            }
            if !differ.is_empty() {
                shared.bell.notify_one();
            }
            Ok(Comparison { compared, differed, at })
        }
    }
}

fn first_difference(agreed: &[RangeHash], found: &[RangeHash]) -> String {
    let differs = agreed.iter().find(|range| !found.contains(range));
    let differs = differs.or_else(|| found.iter().find(|range| !agreed.contains(range)));
    differs.map_or(String::new(), |range| format!("{:02x?}", range.prefix))
}

#[cfg(test)]
mod tests {
    use types::DriveId;

    use super::*;

    fn id(drive: u64) -> ReplicaId {
        ReplicaId { drive: DriveId::new(drive), incarnation: 1 }
    }

    /// Replicas by drive, each with what it holds.
    fn held(all: &[(u64, u64)]) -> Vec<Hashed> {
        let hashes = |hash| vec![RangeHash { prefix: vec![7], count: 1, hash }];
        all.iter().map(|(drive, hash)| (id(*drive), hashes(*hash))).collect()
    }

    fn voters(drives: impl IntoIterator<Item = u64>) -> BTreeSet<ReplicaId> {
        drives.into_iter().map(id).collect()
    }

    fn differ(drives: &[u64]) -> Verdict {
        Verdict::Differ(drives.iter().map(|drive| (id(*drive), "[07]".to_owned())).collect())
    }

    #[test]
    fn only_a_majority_of_all_voters_condemns() {
        let five = [voters(1..=5)];
        assert_eq!(judge(&five, &held(&[(1, 0), (2, 0), (3, 0), (4, 0), (5, 0)])), differ(&[]));
        assert_eq!(judge(&five, &held(&[(1, 9), (2, 0), (3, 0), (4, 0)])), differ(&[1]));
        // Two are down: without the third there would be no majority left.
        assert_eq!(judge(&five, &held(&[(1, 0), (2, 0), (3, 9)])), Verdict::Split);
        assert_eq!(judge(&five, &held(&[(1, 0), (2, 0), (3, 0)])), differ(&[]));
        assert_eq!(judge(&five, &held(&[(1, 0), (2, 0)])), Verdict::TooFew);
        assert_eq!(judge(&five, &held(&[(1, 1), (2, 1), (3, 2), (4, 2), (5, 3)])), Verdict::Split);
    }

    #[test]
    fn who_does_not_vote_is_judged_and_does_not_count() {
        let three = [voters(1..=3)];
        assert_eq!(judge(&three, &held(&[(1, 0), (2, 0), (7, 9)])), differ(&[7]));
        // Two that only follow agree with the one that is wrong.
        let all = held(&[(1, 0), (2, 9), (7, 9), (8, 9)]);
        assert_eq!(judge(&three, &all), Verdict::Split);
        assert_eq!(judge(&three, &held(&[(1, 0), (7, 0), (8, 0)])), Verdict::TooFew);
    }

    #[test]
    fn while_the_membership_changes_a_majority_is_one_of_each() {
        let both = [voters(1..=3), voters(3..=5)];
        assert_eq!(judge(&both, &held(&[(1, 0), (2, 0), (3, 0), (4, 9)])), Verdict::Split);
        assert_eq!(judge(&both, &held(&[(1, 0), (3, 0), (4, 0), (5, 9)])), differ(&[5]));
    }
}
