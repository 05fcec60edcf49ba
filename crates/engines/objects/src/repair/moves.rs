//! Which copies of a whole blob are to be on other drives: a pure decision over its record, the layout, and how much
//! too much or too little each drive has.
//!
//! Placement is a rule for new copies. Following it to the letter whenever the layout changes would also move copies
//! between drives that have what they should. So a copy moves for one of four reasons only: its drive is being
//! emptied; the blob's copies are less well spread over nodes and zones than they can be; the other drive is of a tier nearer
//! to the blob's; or the other drive lacks what placement wants there, by more than this one does.
//! Whatever the size of a drive that joins or leaves, little more than
//! its share moves then. A shard keeps its index, whatever the order of the drives.
//!
//! Not here: copies that are lost, also those on drives that are out (`plan`), and doing it (`rebalance`).

use std::cmp::Reverse;
use std::collections::{BTreeMap, HashMap, HashSet};
use std::sync::Arc;

use blobs::Topology;
use erasure::Geometry;
use object_records::BlobLocation;
use placement::{Drive, DriveRole, DriveTier};
use types::DriveId;

/// A drive that has all but this part of what placement wants there lacks nothing: bytes would go round for little.
const ENOUGH: i64 = 100;
/// Answers of placement that are remembered.
const ANSWERS_MAX: usize = 1 << 16;

/// Where placement wants the copies of blobs, and how far the drives are from that.
pub(super) struct Balance {
    topology: Arc<Topology>,
    /// The same, but that drives on which somebody works keep their share: it is theirs again soon.
    enabled: Topology,
    drives: HashMap<DriveId, Drive>,
    /// Drives whose copies count as lost: nothing is wanted there.
    out: Arc<HashSet<DriveId>>,
    /// By placement group, geometry and tier.
    answers: HashMap<(u32, Geometry, DriveTier), Arc<[DriveId]>>,
    loads: HashMap<DriveId, Load>,
}

/// Bytes of a drive.
#[derive(Clone, Copy, Default)]
struct Load {
    /// What placement wants there.
    wanted: i64,
    /// What there is beyond that; negative where some are lacking.
    surplus: i64,
}

/// What is to become of a blob.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Moves {
    /// Shards that move, and to which drives.
    pub(super) shards: Vec<(u8, DriveId)>,
    /// Copies that should move and cannot now: no drive takes them.
    pub(super) stuck: usize,
    /// It is to be cut anew: there are fewer drives than it has shards, and one is to leave; or it has too few shards, and
    /// need not: see [`Balance::is_short`]; or no move lets it survive a machine or zone.
    pub(super) is_recut: bool,
}

impl Balance {
    /// Nothing is known of what the drives have.
    pub(super) fn new(topology: Arc<Topology>, out: Arc<HashSet<DriveId>>) -> Self {
        let drives = topology.layout.drives.iter().map(|drive| (drive.id, drive.clone())).collect();
        let mut layout = topology.layout.clone();
        let disabled = layout.drives.iter_mut().filter(|drive| drive.state == DriveRole::Disabled);
        disabled.for_each(|drive| drive.state = DriveRole::Active);
        let enabled = Topology::new(layout, topology.geometry);
        Self { topology, enabled, drives, out, answers: HashMap::new(), loads: HashMap::new() }
    }

    /// Takes note of a blob.
    pub(super) fn weigh(&mut self, blob: &BlobLocation) {
        let bytes = blob.shard_bytes() as i64;
        for drive in self.wanted(blob).iter() {
            let load = self.loads.entry(*drive).or_default();
            (load.wanted, load.surplus) = (load.wanted + bytes, load.surplus - bytes);
        }
        for copy in blob.copies.iter().filter(|copy| self.drives.contains_key(&copy.drive)) {
            self.loads.entry(copy.drive).or_default().surplus += bytes;
        }
    }

    /// Bytes that have to move, about: what some drives lack, or others are to be rid of.
    pub(super) fn bytes_to_move(&self) -> u64 {
        let lacking = self.loads.values().map(|load| load.surplus.min(0).unsigned_abs()).sum();
        let leaving = self.loads.iter().filter(|(drive, _)| self.is_draining(**drive));
        leaving.map(|(_, load)| load.surplus.unsigned_abs()).sum::<u64>().max(lacking)
    }

    /// Bytes that are left on each drive that is being emptied.
    pub(super) fn draining(&self) -> BTreeMap<DriveId, u64> {
        let bytes = |drive| {
            let load = self.loads.get(drive).copied().unwrap_or_default();
            u64::try_from(load.wanted + load.surplus).unwrap_or(0)
        };
        let drives = self.drives.keys().filter(|drive| self.is_draining(**drive));
        drives.map(|drive| (*drive, bytes(drive))).collect()
    }

    /// This blob was re-encoded or given up, so the drives that are being emptied need not wait for it.
    pub(super) fn recut(&mut self, blob: &BlobLocation) {
        for copy in &blob.copies {
            if self.is_draining(copy.drive) {
                self.loads.entry(copy.drive).or_default().surplus -= blob.shard_bytes() as i64;
            }
        }
    }

    /// Whether each copy is where placement wants one, and nothing else is wanted of the blob.
    pub(super) fn is_in_place(&mut self, blob: &BlobLocation) -> bool {
        let wanted = self.wanted(blob);
        !self.is_urgent(blob) && blob.copies.iter().all(|copy| wanted.contains(&copy.drive))
    }

    /// Whether more than balance is at stake: the blob must leave a drive, or could be safer.
    pub(super) fn is_urgent(&self, blob: &BlobLocation) -> bool {
        self.is_short(blob) || blob.is_exposed(&self.topology) || !self.leaving(blob).is_empty()
    }

    /// The shards on draining drives.
    pub(super) fn leaving(&self, blob: &BlobLocation) -> Vec<u8> {
        blob.copies
            .iter()
            .filter(|copy| self.is_draining(copy.drive))
            .map(|copy| copy.index)
            .collect()
    }

    /// What is to be done about a blob that lacks nothing; `takes` says whether a drive takes copies now. The moves count
    /// as done: see [`Self::undo`].
    pub(super) fn moves(&mut self, blob: &BlobLocation, takes: impl Fn(DriveId) -> bool) -> Moves {
        let (wanted, bytes) = (self.wanted(blob), blob.shard_bytes() as i64);
        let mut drives = blob.copy_drives();
        let mut moves = Moves::default();
        while let Some(step) = self.next_step(blob, &drives, &wanted, &takes) {
            let Some(copy) = blob.copies.get(step.at) else { break };
            self.shift(copy.drive, step.to, bytes);
            moves.shards.push((copy.index, step.to));
            drives[step.at] = step.to;
        }
        let leaving = drives.iter().filter(|drive| self.is_draining(**drive)).count();
        let farthest = drives.iter().map(|drive| self.distance(blob, *drive)).max().unwrap_or(0);
        let is_due = |to: DriveId| self.lacks(to) || self.distance(blob, to) < farthest;
        let waits = |to: &&DriveId| !drives.contains(to) && is_due(**to) && !takes(**to);
        let is_short = self.is_short(blob);
        let is_exposed = self.topology.is_exposed(blob.asked, blob.geometry, &drives);
        moves.stuck =
            leaving + wanted.iter().filter(waits).count() + usize::from(is_short || is_exposed);
        let has_room = || self.topology.layout.room(&takes) > blob.geometry.total();
        moves.is_recut = (is_short && has_room())
            || (leaving > 0 && wanted.len() < blob.copies.len())
            || self.topology.is_misshapen(blob.asked, blob.geometry, &drives);
        moves
    }

    /// Whether it has fewer shards than its storage class asked for, and than there are drives now. Where no class did:
    /// whether the loss of any one of its drives is the loss of the blob, and need not be. More parity alone is no reason to
    /// write everything again there.
    pub(super) fn is_short(&self, blob: &BlobLocation) -> bool {
        let wanted = self.topology.wanted(blob.asked);
        match blob.asked.geometry {
            Some(_) => blob.geometry.total() < wanted.total(),
            None => blob.geometry.parity() == 0 && wanted.parity() > 0,
        }
    }

    /// These moves did not take place.
    pub(super) fn undo(&mut self, blob: &BlobLocation, shards: &[(u8, DriveId)]) {
        for (index, to) in shards {
            let from = blob.copies.iter().find(|copy| copy.index == *index);
            let bytes = blob.shard_bytes() as i64;
            from.into_iter().for_each(|from| self.shift(*to, from.drive, bytes));
        }
    }

    /// Counts these moves as done.
    pub(super) fn apply(&mut self, blob: &BlobLocation, shards: &[(u8, DriveId)]) {
        for (index, to) in shards {
            let from = blob.copies.iter().filter(|copy| copy.index == *index);
            from.for_each(|from| self.shift(from.drive, *to, blob.shard_bytes() as i64));
        }
    }

    /// The most useful move that is justified.
    fn next_step(
        &self,
        blob: &BlobLocation,
        drives: &[DriveId],
        wanted: &[DriveId],
        takes: &impl Fn(DriveId) -> bool,
    ) -> Option<Step> {
        let (best, bytes) = (self.exposure(blob, wanted), blob.shard_bytes() as i64);
        let is_free = |drive: &DriveId| !drives.contains(drive) && takes(*drive);
        let free: Vec<DriveId> = wanted.iter().copied().filter(is_free).collect();
        let leaving = drives.iter().any(|drive| self.is_draining(*drive));
        let now = self.exposure(blob, drives).beyond(best);
        let spare = match free.is_empty() && (leaving || now.excess > 0) {
            true => self.topology.layout.active().map(|drive| drive.id).filter(is_free).collect(),
            false => Vec::new(),
        };
        let mut steps = Vec::new();
        for (at, from) in drives.iter().enumerate() {
            let is_lost = self.out.contains(from) || !self.drives.contains_key(from);
            let has_moved = blob.copies.get(at).is_none_or(|copy| copy.drive != *from);
            if wanted.contains(from) || is_lost || has_moved {
                continue;
            }
            let leaves = self.is_draining(*from);
            for &to in if free.is_empty() { &spare } else { &free } {
                let after = drives.iter().map(|drive| if drive == from { to } else { *drive });
                let exposure = self.exposure(blob, &after.collect::<Vec<_>>()).beyond(best);
                let gain = self.surplus_of(*from) - self.surplus_of(to);
                let farther = self.distance(blob, to) - self.distance(blob, *from);
                let balances = farther == 0 && self.lacks(to) && gain > bytes;
                let improves = exposure < now || (exposure == now && (farther < 0 || balances));
                if leaves || exposure.excess < now.excess || (improves && !free.is_empty()) {
                    steps.push(Step { at, to, leaves, exposure, farther, gain });
                }
            }
        }
        steps.into_iter().min_by_key(|step| {
            (Reverse(step.leaves), step.exposure, step.farther, Reverse(step.gain), step.to)
        })
    }

    fn wanted(&mut self, blob: &BlobLocation) -> Arc<[DriveId]> {
        let question @ (group, geometry, tier) =
            (self.enabled.layout.group_of(blob.id), blob.geometry, blob.asked.tier);
        if let Some(answer) = self.answers.get(&question) {
            return answer.clone();
        }
        let answer = self.enabled.place(group, geometry, tier, |drive| !self.out.contains(&drive));
        if self.answers.len() >= ANSWERS_MAX {
            self.answers.clear();
        }
        self.answers.entry(question).or_insert(answer.into()).clone()
    }

    fn exposure(&self, blob: &BlobLocation, drives: &[DriveId]) -> Exposure {
        let excess = self.topology.excess(blob.geometry, drives);
        let drives: Vec<&Drive> = drives.iter().filter_map(|id| self.drives.get(id)).collect();
        let most = |is_beside: fn(&Drive, &Drive) -> bool| {
            let beside = |one: &&Drive| drives.iter().filter(|other| is_beside(one, other)).count();
            drives.iter().map(beside).max().unwrap_or(0)
        };
        Exposure {
            excess,
            node: most(|one, other| one.node == other.node),
            zone: most(|one, other| one.zone == other.zone),
        }
    }

    /// How far the drive's tier is from the blob's, 0 to 2.
    fn distance(&self, blob: &BlobLocation, drive: DriveId) -> i64 {
        self.drives.get(&drive).map_or(0, |drive| blob.asked.tier.distance(drive.tier) as i64)
    }

    fn is_draining(&self, drive: DriveId) -> bool {
        self.drives.get(&drive).is_some_and(|drive| drive.state.sheds_shards())
    }

    fn surplus_of(&self, drive: DriveId) -> i64 {
        self.loads.get(&drive).map_or(0, |load| load.surplus)
    }

    fn lacks(&self, drive: DriveId) -> bool {
        self.loads.get(&drive).is_some_and(|load| -load.surplus > load.wanted / ENOUGH)
    }

    fn shift(&mut self, from: DriveId, to: DriveId, bytes: i64) {
        self.loads.entry(from).or_default().surplus -= bytes;
        self.loads.entry(to).or_default().surplus += bytes;
    }
}

/// One copy that may move.
struct Step {
    /// Which copy of the blob's record.
    at: usize,
    to: DriveId,
    /// Its drive is being emptied.
    leaves: bool,
    exposure: Exposure,
    /// The change in the distance from the blob's tier; negative when the copy comes nearer.
    farther: i64,
    /// By how many bytes the one drive has more than the other, each compared with what placement wants there.
    gain: i64,
}

/// How many copies of a blob may be lost at one blow: with a node, and with a zone.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Exposure {
    /// See [`Topology::excess`]. Unlike the maxima, it falls with each move out of one of several crowded domains.
    excess: usize,
    node: usize,
    zone: usize,
}

impl Exposure {
    /// By how much this is worse than `best`.
    fn beyond(self, best: Self) -> Self {
        let (node, zone) =
            (self.node.saturating_sub(best.node), self.zone.saturating_sub(best.zone));
        Self { node, zone, ..self }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use erasure::Matrix;
    use placement::Layout;
    use types::{BlobId, CopyId, NodeId, SessionId};

    use super::*;
    use object_records::{BlobSpec, CopyPlace};

    const BLOBS: u64 = 20_000;

    fn drive(id: u64, node: u64, capacity: u64) -> Drive {
        Drive {
            id: DriveId::new(id),
            node: NodeId::new(node),
            zone: String::new(),
            tier: DriveTier::Hot,
            capacity_bytes: capacity << 30,
            state: DriveRole::Active,
            path_hint: String::new(),
        }
    }

    fn layout(drives: impl IntoIterator<Item = Drive>) -> Layout {
        let empty = Layout { groups: 1 << 17, ..Layout::empty() };
        drives.into_iter().fold(empty, |layout, drive| layout.with_drive(drive).expect("new"))
    }

    /// Blobs of several lengths, as writes place them.
    fn blobs(layout: &Layout, geometry: &str) -> Vec<BlobLocation> {
        let geometry: Geometry = geometry.parse().expect("a geometry");
        let blob = |sequence| {
            let id = BlobId { session: SessionId::new(9), sequence };
            let drives = layout.place(id, geometry.total(), DriveTier::Hot, |_| true);
            let place = |(index, drive)| CopyPlace { index, drive, copy: CopyId::new(sequence) };
            let copies = (0..).zip(drives).map(place).collect();
            let len = 20_000 + 40_000 * (sequence % 5);
            BlobLocation {
                id,
                geometry,
                asked: BlobSpec::default(),
                matrix: Matrix::default(),
                len,
                copies,
            }
        };
        (0..BLOBS).map(blob).collect()
    }

    fn load(blobs: &[BlobLocation]) -> HashMap<DriveId, u64> {
        let mut load = HashMap::new();
        for blob in blobs {
            for copy in &blob.copies {
                *load.entry(copy.drive).or_default() += blob.shard_bytes();
            }
        }
        load
    }

    /// Does all moves; the bytes that moved, and those that were announced.
    fn rebalance(blobs: &mut [BlobLocation], layout: &Layout) -> (u64, u64) {
        let topology = Topology::new(layout.clone(), blobs[0].geometry);
        let mut balance = Balance::new(Arc::new(topology), Arc::default());
        blobs.iter().for_each(|blob| balance.weigh(blob));
        let (mut moved, announced) = (0, balance.bytes_to_move());
        for blob in blobs {
            let before = blob.clone();
            let moves = balance.moves(blob, |_| true);
            assert!(
                moves.shards.is_empty() || !balance.is_in_place(blob),
                "it was where it should be"
            );
            for (index, to) in &moves.shards {
                let copy =
                    blob.copies.iter_mut().find(|copy| copy.index == *index).expect("a copy");
                copy.drive = *to;
            }
            let changed = before.copies.iter().zip(&blob.copies).filter(|(old, new)| old != new);
            assert_eq!(changed.count(), moves.shards.len(), "each shard moves once");
            let drives: BTreeSet<DriveId> = blob.copies.iter().map(|copy| copy.drive).collect();
            assert_eq!(drives.len(), blob.copies.len(), "each on a drive of its own");
            moved += moves.shards.len() as u64 * blob.shard_bytes();
        }
        (moved, announced)
    }

    /// What a drive should have of all bytes: by capacity, but at most one copy of each blob.
    fn share(layout: &Layout, id: u64, blobs: &[BlobLocation]) -> f64 {
        let all: u64 = blobs.iter().map(|blob| blob.shard_bytes()).sum();
        let mut copies = blobs[0].geometry.total() as f64;
        let mut drives: Vec<(u64, DriveId)> =
            layout.active().map(|drive| (drive.capacity_bytes, drive.id)).collect();
        drives.sort_unstable_by(|left, right| right.cmp(left));
        let mut capacity: f64 = drives.iter().map(|(capacity, _)| *capacity as f64).sum();
        for (own, drive) in drives {
            let share = (copies * own as f64 / capacity).min(1.0);
            if drive.get() == id {
                return share * all as f64;
            }
            if share == 1.0 {
                (copies, capacity) = (copies - 1.0, capacity - own as f64);
            }
        }
        0.0
    }

    #[test]
    fn a_drive_of_any_size_moves_its_share_when_it_joins_and_when_it_leaves() {
        let cases = [
            ("3+2", vec![1, 1, 1, 1, 1], 1),
            ("3+2", vec![4, 4, 8, 8, 4, 12, 8, 4, 12], 1),
            ("3+2", vec![4, 4, 8, 8, 4, 12, 8, 4, 12], 8),
            ("3+2", vec![4, 4, 8, 8, 4, 12, 8, 4, 12], 30),
            ("2+1", vec![1, 2, 3, 4, 5, 6, 7, 8], 6),
            ("8+2", vec![2, 1, 2, 1, 2, 1, 2, 1, 2, 1, 2, 1, 2, 1], 3),
        ];
        let cases = (0..).zip(cases).filter(|(number, _)| soak::makes(*number + 2, 3));
        for (_, (geometry, capacities, joins)) in cases {
            let drives = (1..).zip(&capacities).map(|(id, capacity)| drive(id, id, 10 * capacity));
            let before = layout(drives);
            let after = before.with_drive(drive(99, 99, 10 * joins)).expect("new");
            let mut blobs = blobs(&before, geometry);
            let ideal = share(&after, 99, &blobs);
            let (moved, announced) = rebalance(&mut blobs, &after);
            let context = format!("{geometry} {capacities:?} {joins}: {moved} of {ideal}");
            assert!(moved as f64 <= 1.1 * ideal && moved as f64 >= 0.85 * ideal, "{context}");
            assert!((moved as f64 / announced as f64 - 1.0).abs() < 0.1, "{context}: {announced}");
            // Placement itself is off by some percent where capacities differ much.
            let loads = load(&blobs);
            for drive in &after.drives {
                let ratio = loads[&drive.id] as f64 / share(&after, drive.id.get(), &blobs);
                assert!((0.88..1.08).contains(&ratio), "{context}: {} has {ratio}", drive.id);
            }
            let again = rebalance(&mut blobs, &after).0;
            assert!((moved + again) as f64 <= 1.1 * ideal, "{context}: {again} after all was done");
            // And off again: what it has moves, and next to nothing else.
            let leaving = DriveId::new(99);
            let role = |drive: &mut Drive| drive.state = DriveRole::Draining;
            let drained = after.with_change(leaving, role).expect("there");
            let has = load(&blobs)[&leaving];
            let (moved, _) = rebalance(&mut blobs, &drained);
            assert!(moved as f64 <= 1.1 * has as f64, "{context}: {moved} to empty it of {has}");
            assert_eq!(load(&blobs).get(&leaving), None, "{context}");
        }
    }

    #[test]
    fn copies_spread_over_nodes_that_join() {
        // All on one machine, and then there are four.
        let before = layout((1..=6).map(|id| drive(id, 1, 10)));
        let mut blobs = blobs(&before, "2+1");
        let after =
            (7..=9).fold(before, |layout, id| layout.with_drive(drive(id, id, 10)).expect("new"));
        rebalance(&mut blobs, &after);
        let is_first = |copy: &&CopyPlace| copy.drive.get() <= 6;
        let on_first = |blob: &BlobLocation| blob.copies.iter().filter(is_first).count();
        assert!(blobs.iter().all(|blob| on_first(blob) <= 1));
    }

    #[test]
    fn copies_leave_drives_that_change_their_tier() {
        // Three nodes with two drives each; one drive of each becomes cold.
        let mut layout = layout((0..6).map(|id| drive(id, id / 2, 10)));
        let mut blobs = blobs(&layout, "2+1");
        blobs.truncate(300);
        blobs.iter_mut().step_by(3).for_each(|blob| blob.asked.tier = DriveTier::Cold);
        layout.drives.iter_mut().step_by(2).for_each(|drive| drive.tier = DriveTier::Cold);
        rebalance(&mut blobs, &layout);
        for blob in &blobs {
            let tier_of = |copy: &CopyPlace| layout.drive(copy.drive).expect("a drive").tier;
            assert!(blob.copies.iter().all(|copy| tier_of(copy) == blob.asked.tier), "{blob:?}");
        }
    }

    #[test]
    fn a_drive_for_metadata_sheds_its_shards_like_a_draining_one() {
        let all = layout((1..=5).map(|id| drive(id, 1, 10)));
        let dedicated = DriveId::new(3);
        let after = all.with_change(dedicated, |drive| drive.state = DriveRole::Metadata);
        let after = after.expect("there");
        let mut narrow = blobs(&all, "2+1");
        narrow.truncate(300);
        rebalance(&mut narrow, &after);
        assert_eq!(load(&narrow).get(&dedicated), None);
        let too_wide = &blobs(&all, "3+2")[0];
        let topology = Topology::new(after, too_wide.geometry);
        let mut balance = Balance::new(Arc::new(topology), Arc::default());
        assert!(balance.moves(too_wide, |_| true).is_recut);
    }

    #[test]
    fn what_cannot_leave_is_told() {
        let all = layout((1..=5).map(|id| drive(id, id, 10)));
        let leaving = |drive: &mut Drive| drive.state = DriveRole::Draining;
        let drained = all.with_change(DriveId::new(3), leaving).expect("there");
        let too_wide = &blobs(&all, "3+2")[0];
        let topology = Topology::new(drained.clone(), too_wide.geometry);
        let mut balance = Balance::new(Arc::new(topology), Arc::default());
        let expected = Moves { shards: vec![], stuck: 1, is_recut: true };
        assert_eq!(balance.moves(too_wide, |_| true), expected);
        // There is room, but nobody takes it now; and with any drive that does it can leave.
        let fits = blobs(&all, "2+1")
            .into_iter()
            .find(|blob| blob.copies.iter().any(|copy| copy.drive == DriveId::new(3)));
        let fits = fits.expect("a blob");
        let expected = Moves { shards: vec![], stuck: 1, is_recut: false };
        assert_eq!(balance.moves(&fits, |_| false), expected);
        let free = drained.active().map(|drive| drive.id);
        let free = free.filter(|id| fits.copies.iter().all(|copy| copy.drive != *id));
        for only in free {
            let moves = balance.moves(&fits, |drive| drive == only);
            assert_eq!((moves.shards.len(), moves.stuck), (1, 0));
            assert_eq!(moves.shards[0].1, only);
            balance.undo(&fits, &moves.shards);
        }
    }

    /// Written when there was one drive, and now there are four.
    #[test]
    fn what_bears_no_loss_is_cut_anew_when_it_need_not() {
        let layout = layout((1..=4).map(|id| drive(id, id, 10)));
        for (was, is, is_recut) in
            [("1+0", "3+1", true), ("1+0", "1+0", false), ("2+1", "3+2", false)]
        {
            let blob = &blobs(&layout, was)[0];
            let geometry = is.parse().expect("a geometry");
            let topology = Topology::new(layout.clone(), geometry);
            let mut balance = Balance::new(Arc::new(topology), Arc::default());
            assert_eq!(balance.is_in_place(blob), !is_recut, "{was} {is}");
            assert_eq!(balance.moves(blob, |_| true).is_recut, is_recut, "{was} {is}");
        }
    }

    /// Written when there were fewer drives than a storage class asked for.
    #[test]
    fn what_has_fewer_shards_than_were_asked_for_is_cut_anew_when_there_is_room() {
        let layout = layout((1..=4).map(|id| drive(id, id, 10)));
        let topology = Topology::new(layout.clone(), Geometry::default_for(4));
        let mut balance = Balance::new(Arc::new(topology), Arc::default());
        for (was, asked, is_recut) in
            [("1+2", "2+2", true), ("2+2", "2+2", false), ("2+2", "8+2", false)]
        {
            let asked = BlobSpec { geometry: asked.parse().ok(), ..BlobSpec::default() };
            let blob = BlobLocation { asked, ..blobs(&layout, was)[0].clone() };
            assert_eq!(balance.is_in_place(&blob), !is_recut, "{was} {asked:?}");
            assert_eq!(balance.moves(&blob, |_| true).is_recut, is_recut, "{was} {asked:?}");
            let three = |drive: DriveId| drive.get() < 4;
            assert!(!balance.moves(&blob, three).is_recut, "nothing would be gained now");
        }
    }
}
