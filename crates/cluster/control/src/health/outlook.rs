//! The model of what would still work without some drives or a machine. Pure.
//!
//! [`Report::outlook`] tests each [`Need`] from every machine that would remain. The status, the readiness, the fault
//! tolerance and the reasons not to stop a machine all come from its result. What is not known counts as failed.

use std::collections::{BTreeMap, BTreeSet};

use net::DriveState;
use placement::{ShardGroup, Tolerance};
use types::{DriveId, NodeId};

use super::machines::MachinesReport;
use super::redundancy::COUNTING;
use super::report::{DriveReport, MemberReport, Report};
use super::shares::either;

/// A write with parity needs this many drives.
const WRITE_DRIVES_MIN: usize = 2;

/// Something that reads or writes depend on. Those up to `OwnWrites` are facts of the machine that reports; the others
/// are worst cases over all machines.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Need {
    MetadataReads,
    /// Every shard of a sliced store answers.
    AllRecords,
    MetadataWrites,
    NoUnreadableObjects,
    AnyWritableDrive,
    OwnKeyring,
    /// No cut line keeps this machine from drives that it needs.
    OwnLines,
    OwnWrites,
    Census,
    StoredObjects,
    NewObjects,
    RunningUploads,
    /// The objects also do without the drives that are suspect or unverified.
    VerifiedShards,
    WritableDrives,
    /// A majority of the voters have room and reach each other.
    Quorum,
    MetadataEverywhere,
    KeyringCopies,
    KeyringMachines,
    /// The remaining machines could unlock the keyring after a restart.
    KeyringShares,
}

impl Need {
    /// The reason against a loss after which it fails.
    fn reason(self) -> &'static str {
        match self {
            Self::MetadataReads => "the metadata store does not answer",
            Self::AllRecords => "a shard of the metadata does not answer",
            Self::MetadataWrites => "the metadata accepts no writes",
            Self::NoUnreadableObjects => "some objects cannot be read even now",
            Self::OwnKeyring => "this machine lacks the keyring",
            Self::OwnLines => "this machine reaches too few drives",
            Self::Census => COUNTING,
            Self::StoredObjects => "some objects would have too few shards to be read",
            Self::NewObjects => "objects that are written now would have too few shards to be read",
            Self::RunningUploads => {
                "an upload that is under way would have too few shards to be read"
            }
            Self::VerifiedShards => {
                "some objects would depend on drives that are suspect or not verified yet"
            }
            Self::AnyWritableDrive | Self::OwnWrites | Self::WritableDrives => {
                "too few drives would be left to write objects"
            }
            Self::Quorum => "the metadata would lose its quorum, the majority of its replicas",
            Self::MetadataEverywhere => "a remaining machine cannot read the metadata",
            Self::KeyringCopies => "no other drive has the keyring",
            Self::KeyringMachines => "no other running machine has the keyring",
            Self::KeyringShares => {
                "fewer than two shares of the keyring would be left, so a restart would lock the cluster"
            }
        }
    }
}

/// What is taken away.
#[derive(Default)]
pub(super) struct Loss {
    machine: Option<NodeId>,
    /// Includes the drives of `machine`.
    drives: BTreeSet<DriveId>,
}

impl Loss {
    pub(super) fn of_drives(drives: BTreeSet<DriveId>) -> Self {
        Self { machine: None, drives }
    }
}

/// The further losses that a need tolerates; `None` if it fails.
type Margin = Option<Tolerance>;

/// The state of each need after a [`Loss`].
#[derive(Default)]
pub(super) struct Outlook(BTreeMap<Need, Margin>);

/// What this process can do for clients now.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Readiness {
    /// It reads the metadata, has the keyring that objects need, and is not cut off from their drives, and its cluster has
    /// formed. Otherwise a balancer should avoid it.
    pub serves: bool,
    /// It takes new objects, too.
    pub takes_writes: bool,
}

/// Judges whether clients should be sent here. Objects whose drives are down are no reason not to: another process could
/// not read them either.
pub fn readiness(report: &Report) -> Readiness {
    let outlook = report.outlook(&Loss::default());
    let serves = report.forming().is_none()
        && outlook.meets(&[Need::MetadataReads, Need::OwnKeyring, Need::OwnLines]);
    let takes_writes = serves && outlook.meets(&[Need::MetadataWrites, Need::OwnWrites]);
    Readiness { serves, takes_writes }
}

impl Outlook {
    /// Whether reads or writes are known to fail.
    pub(super) fn is_broken(&self) -> bool {
        !self.meets(&[
            Need::MetadataReads,
            Need::AllRecords,
            Need::MetadataWrites,
            Need::NoUnreadableObjects,
            Need::AnyWritableDrive,
            Need::OwnKeyring,
        ])
    }

    pub(super) fn meets(&self, needs: &[Need]) -> bool {
        self.failed().all(|need| !needs.contains(&need))
    }

    /// The further losses that the `chosen` needs all tolerate.
    pub(super) fn tolerance(&self, chosen: impl Fn(Need) -> bool) -> Tolerance {
        let margins = self.0.iter().filter(|(need, _)| chosen(**need));
        let margins = margins.map(|(_, margin)| margin.unwrap_or_default());
        margins.fold(Tolerance::UNLIMITED, Tolerance::and)
    }

    fn failed(&self) -> impl Iterator<Item = Need> {
        self.0.iter().filter(|(_, margin)| margin.is_none()).map(|(need, _)| *need)
    }

    fn reasons(&self) -> Vec<String> {
        let mut reasons: Vec<String> = Vec::new();
        for reason in self.failed().map(Need::reason) {
            if !reasons.iter().any(|known| known == reason) {
                reasons.push(reason.to_owned());
            }
        }
        reasons
    }

    /// Keeps the worst margin of each need.
    fn limit(&mut self, need: Need, margin: Margin) {
        let worst = self.0.entry(need).or_insert(margin);
        *worst = worst.zip(margin).map(|(worst, margin)| worst.and(margin));
    }

    fn require(&mut self, need: Need, is_met: bool) {
        self.limit(need, is_met.then_some(Tolerance::UNLIMITED));
    }
}

impl Report {
    /// The reasons not to stop `node`, or the machine that reports; empty if the others would serve everything.
    pub fn reasons_not_to_stop(&self, node: Option<NodeId>) -> Vec<String> {
        let Some(machines) = &self.machines else {
            return vec!["this server is the only machine".to_owned()];
        };
        let machine = node.or(machines.this);
        let drives = self.drives_of(|id| Some(id) == machine);
        self.outlook(&Loss { machine, drives }).reasons()
    }

    /// Whether a restart would still unlock the keyring without `drives`, and without `machine` if that leaves with them.
    pub(crate) fn keeps_shares_without(
        &self,
        machine: Option<NodeId>,
        drives: BTreeSet<DriveId>,
    ) -> bool {
        self.outlook(&Loss { machine, drives }).meets(&[Need::KeyringShares])
    }

    /// The reasons not to switch off `drives`.
    pub(crate) fn reasons_to_keep(&self, drives: &BTreeSet<DriveId>) -> Vec<String> {
        self.outlook(&Loss::of_drives(drives.clone())).reasons()
    }

    /// What would fail after `loss`, and how much more the rest would tolerate.
    pub(super) fn outlook(&self, loss: &Loss) -> Outlook {
        let mut outlook = Outlook::default();
        self.judge_present(&mut outlook);
        self.judge_keyring(loss, &mut outlook);
        let cut_lines = self.cut_lines();
        let remains = |machine: NodeId| Some(machine) != loss.machine;
        let stopping = self.stopping_machines();
        let this = self.machines.as_ref().and_then(|machines| machines.this);
        if this.is_none_or(remains) {
            let cut = this.and_then(|this| cut_lines.get(&this));
            let cut_off = self.drives_of(|id| cut.is_some_and(|cut| cut.contains(&id)));
            outlook.require(Need::OwnLines, !self.depends_on(&cut_off));
            outlook.require(Need::OwnKeyring, !self.keyring.blocks_objects);
        }
        outlook.require(Need::MetadataEverywhere, !self.machines_without_metadata().any(remains));

        // The drives that each remaining machine would lack. Without a cut line, all machines lack the same.
        let is_silent = |id| self.machines.is_some() && !cut_lines.contains_key(&id);
        let gone = &loss.drives | &self.drives_of(|id| is_silent(id) || stopping.contains(&id));
        let remaining = || cut_lines.iter().filter(|(from, _)| remains(**from));
        let views = remaining().map(|(_, cut)| &gone | &self.drives_of(|id| cut.contains(&id)));
        let views: BTreeSet<BTreeSet<DriveId>> = views.chain([gone.clone()]).collect();

        // A voter serves only while it reaches the leader, and either end of a cut line may be elected. So neither counts.
        let voters: BTreeSet<DriveId> = self.voters().filter_map(drive_of).collect();
        let votes = |id: NodeId| !self.drives_of(|it| it == id).is_disjoint(&voters);
        let mut divided = BTreeSet::new();
        for (from, cut) in remaining().filter(|(from, _)| votes(**from)) {
            let ends = cut.iter().filter(|to| remains(**to) && votes(**to));
            divided.extend(ends.flat_map(|to| [*from, *to]));
        }
        let divided = self.drives_of(|id| divided.contains(&id));

        for lacking in &views {
            self.judge_objects(lacking, &mut outlook);
            outlook.limit(Need::WritableDrives, self.write_margin(lacking));
            outlook.limit(Need::Quorum, self.quorum_margin(&(lacking | &divided)));
        }
        outlook
    }

    /// Adds what this machine observes, whatever is taken away.
    fn judge_present(&self, outlook: &mut Outlook) {
        let metadata = &self.metadata;
        outlook.require(Need::MetadataReads, metadata.available);
        outlook.require(Need::AllRecords, !metadata.available || metadata.is_readable());
        // On a machine without a replica the flag says nothing of room, but the state of each replica does.
        // A replica that is down is reported as a voter even if it is none.
        let voters = self.voters().filter(|it| it.is_up).count().max(metadata.replicas as usize);
        let with_room = self.voters().filter(|voter| voter.is_up && !voter.is_out_of_room).count();
        let is_full = self.voters().any(|voter| voter.is_out_of_room) && with_room <= voters / 2;
        outlook.require(Need::MetadataWrites, !metadata.refuses_writes && !is_full);
        outlook.require(Need::NoUnreadableObjects, self.redundancy.unreadable_objects == 0);
        outlook.require(Need::AnyWritableDrive, self.drives().any(|it| it.state == DriveState::Up));
        // A late answer alone must not take the machine out of a load balancer.
        let writable = self.drives().filter(|drive| self.takes_shards(drive)).count();
        outlook.require(Need::OwnWrites, writable >= self.write_drives_needed());
        outlook.require(Need::Census, !self.redundancy.is_uncounted);
    }

    fn judge_keyring(&self, loss: &Loss, outlook: &mut Outlook) {
        let drives = self.keyring.drives_may_be_lost(&self.nodes).unwrap_or(u32::MAX);
        let machines = self.plain_keyring_margin(loss);
        if !self.keyring.is_split() {
            outlook.limit(Need::KeyringCopies, Some(Tolerance { drives, ..Tolerance::UNLIMITED }));
            return outlook.limit(Need::KeyringMachines, machines);
        }
        // A machine with `--keyring`, or one that has not erased its copies yet, unlocks the others by itself.
        let has_plain = |report: &MachinesReport| {
            report.with_keyring.iter().any(|id| Some(*id) != loss.machine)
        };
        let plain = machines.filter(|_| self.machines.as_ref().is_some_and(has_plain));
        let plain = plain.map(|margin| Tolerance { drives, ..margin });
        let gone = self.stopping_machines().into_iter().chain(loss.machine).collect();
        let shares = self.share_margin(&loss.drives, &gone);
        outlook.limit(Need::KeyringShares, plain.into_iter().chain(shares).reduce(either));
    }

    /// The machines that may be lost before the last one with the keyring in plain is.
    fn plain_keyring_margin(&self, loss: &Loss) -> Margin {
        let Some(machines) = &self.machines else { return Some(on_one_machine(u32::MAX)) };
        let stopping = self.stopping_machines();
        let mut with_keyring = machines.with_keyring.clone();
        with_keyring.retain(|id| !stopping.contains(id) || Some(*id) == loss.machine);
        // Any drive stands for its machine, which has the keyring whatever the state of that drive.
        let holders = self.nodes.iter().filter(|node| with_keyring.contains(&node.id));
        let holders = holders.filter(|node| Some(node.id) != loss.machine);
        let holders = holders.filter_map(|node| Some(node.drives.first()?.id));
        let margin = self.margin_of(1, holders.collect()).unwrap_or_default();
        let is_last = with_keyring.iter().map(|holder| Some(*holder)).eq([loss.machine]);
        (!is_last).then_some(Tolerance { drives: u32::MAX, ..margin })
    }

    /// Adds the objects, as a machine finds them that is `lacking` these drives.
    fn judge_objects(&self, lacking: &BTreeSet<DriveId>, outlook: &mut Outlook) {
        let data = &self.redundancy;
        if data.is_uncounted {
            return;
        }
        let margin = |group: &ShardGroup, lost: &BTreeSet<DriveId>| {
            data.domains.spare(group, lost).map(|_| data.domains.tolerance([group], lost))
        };
        let mut judge = |need, groups: &[ShardGroup], lacking: &BTreeSet<DriveId>| {
            let lost = &data.lost | lacking;
            let known_lost = &(&data.lost - &data.unverified) | lacking;
            for group in groups {
                match margin(group, &lost) {
                    None if margin(group, &known_lost).is_some() => {
                        outlook.limit(Need::VerifiedShards, None);
                    }
                    margin => outlook.limit(need, margin),
                }
            }
        };
        judge(Need::StoredObjects, &data.groups, lacking);
        judge(Need::RunningUploads, &data.under_way, lacking);
        // Writers still choose a drive that refuses large shards, and go on without its shard.
        let refusing = self.drives().filter(|drive| drive.missing_bytes > 0).map(|drive| drive.id);
        let lacking: BTreeSet<DriveId> = refusing.chain(lacking.iter().copied()).collect();
        for class in &data.forecast {
            judge(Need::NewObjects, &class.groups, &lacking);
        }
    }

    /// Whether reads or writes fail here that the `cut_off` drives take part in.
    fn depends_on(&self, cut_off: &BTreeSet<DriveId>) -> bool {
        if cut_off.is_empty() {
            return false;
        }
        let data = &self.redundancy;
        let lost = &(&data.lost - &data.unverified) | cut_off;
        let fails = |group: &ShardGroup| {
            !group.drives.is_disjoint(cut_off) && data.domains.spare(group, &lost).is_none()
        };
        // A machine that has been cut off since its start may have no census.
        let is_unknown = data.is_uncounted && data.groups.is_empty();
        is_unknown || data.groups.iter().any(fails) || self.write_margin(cut_off).is_none()
    }

    fn write_margin(&self, lacking: &BTreeSet<DriveId>) -> Margin {
        let writable = self.drives().filter(|drive| self.takes_shards(drive) && !drive.is_silent);
        let writable = writable.map(|drive| drive.id).filter(|id| !lacking.contains(id));
        let margin = self.margin_of(self.write_drives_needed(), writable.collect());
        margin.filter(|_| !self.redundancy.refuses_writes())
    }

    fn takes_shards(&self, drive: &DriveReport) -> bool {
        let has_room = drive.state == DriveState::Up && drive.missing_bytes == 0;
        has_room && !self.inactive_drives.contains(&drive.id)
    }

    /// A store of one drive writes without parity.
    fn write_drives_needed(&self) -> usize {
        let active = self.drives().filter(|drive| !self.inactive_drives.contains(&drive.id));
        active.count().clamp(1, WRITE_DRIVES_MIN)
    }

    fn quorum_margin(&self, lacking: &BTreeSet<DriveId>) -> Margin {
        if self.metadata.members.is_empty() {
            return Some(match &self.metadata {
                outside if outside.is_outside => Tolerance::UNLIMITED,
                single if single.is_in_a_drive => on_one_machine(0),
                _ => on_one_machine(u32::MAX),
            });
        }
        // While the voters change, the quorum needs some that are still reported as catching up.
        let voters = self.voters().count().max(self.metadata.replicas as usize);
        // A drive that is full for shards still has the reserve from which its replica writes.
        let is_sound = |drive: &&DriveReport| {
            matches!(drive.state, DriveState::Up | DriveState::Full) && !drive.is_silent
        };
        let sound: BTreeSet<DriveId> = self.drives().filter(is_sound).map(|it| it.id).collect();
        let able = self.voters().filter(|voter| voter.is_up && !voter.is_out_of_room);
        let able =
            able.filter_map(drive_of).filter(|id| sound.contains(id) && !lacking.contains(id));
        let margin = self.margin_of(voters / 2 + 1, able.collect())?;
        Some(if self.machines.is_some() { margin } else { on_one_machine(margin.drives) })
    }

    /// The margin while `needed` of `drives` must remain.
    pub(super) fn margin_of(&self, needed: usize, drives: Vec<DriveId>) -> Margin {
        let domains = &self.redundancy.domains;
        let is_enough = drives.len() >= needed;
        is_enough.then(|| domains.tolerance([&domains.group(needed, drives)], &BTreeSet::new()))
    }

    fn voters(&self) -> impl Iterator<Item = &MemberReport> {
        self.metadata.members.iter().filter(|member| member.is_voter)
    }

    fn drives_of(&self, is_chosen: impl Fn(NodeId) -> bool) -> BTreeSet<DriveId> {
        let nodes = self.nodes.iter().filter(|node| is_chosen(node.id));
        nodes.flat_map(|node| &node.drives).map(|drive| drive.id).collect()
    }
}

fn drive_of(member: &MemberReport) -> Option<DriveId> {
    member.drive.parse().ok()
}

fn on_one_machine(drives: u32) -> Tolerance {
    Tolerance { drives, machines: 0, zones: 0 }
}

#[cfg(test)]
mod tests {
    use host::node::Connectivity;
    use objects::ClassForecast;
    use types::StorageClass;

    use super::super::testing::{cluster, drives, set_state, voters};
    use super::super::{MachinesReport, Status, assess};
    use super::*;

    fn told(report: &Report) -> [u32; 3] {
        let Tolerance { drives, machines, zones } = assess(report).may_be_lost;
        [drives, machines, zones]
    }

    fn reasons(report: &Report, node: u64) -> String {
        report.reasons_not_to_stop(Some(NodeId::new(node))).join("; ")
    }

    #[test]
    fn an_upload_that_has_lost_a_shard_keeps_the_machines_that_it_needs() {
        let mut report = cluster(3, 2);
        assert_eq!(reasons(&report, 1), "");
        report.redundancy.under_way = vec![report.redundancy.domains.group(2, drives([1, 2, 3]))];
        assert!(reasons(&report, 1).contains("an upload that is under way"));
        assert_eq!(reasons(&report, 2), "");
        assert_eq!(told(&report)[1], 0, "no machine may be lost");
        assert!(!report.outlook(&Loss::default()).is_broken() && readiness(&report).takes_writes);
    }

    #[test]
    fn a_drive_that_refuses_large_shards_counts_as_lost_for_new_objects() {
        let mut report = cluster(3, 2);
        let groups = vec![report.redundancy.domains.group(4, drives(1..=6))];
        let class = StorageClass::default();
        report.redundancy.forecast = vec![ClassForecast { class, chosen: None, groups }];
        assert_eq!(told(&report), [2, 1, 1]);
        report.nodes[0].drives[0].missing_bytes = 1;
        assert_eq!(told(&report), [1, 0, 0]);
        assert_eq!(reasons(&report, 1), "");
        assert_eq!(reasons(&report, 2), Need::NewObjects.reason());
        assert!(readiness(&report).takes_writes);
    }

    #[test]
    fn a_machine_may_be_lost_only_if_the_parity_covers_its_shards() {
        let mut report = cluster(3, 4);
        let domains = report.redundancy.domains.clone();
        report.redundancy.groups = vec![domains.group(8, drives([1, 2, 3, 4, 5, 6, 7, 9, 10, 11]))];
        assert_eq!(told(&report), [2, 0, 0]);
        assert!(reasons(&report, 2).contains("some objects"));
        report.redundancy.groups = vec![domains.group(6, drives([1, 2, 3, 5, 6, 7, 9, 10, 11]))];
        assert_eq!((told(&report), reasons(&report, 2)), ([3, 1, 1], String::new()));
        set_state(&mut report, 1, DriveState::Away);
        assert_eq!((told(&report), reasons(&report, 1)), ([2, 0, 0], String::new()));
        assert!(reasons(&report, 2).contains("some objects"));
    }

    #[test]
    fn voters_the_keyring_and_writes_limit_the_machines() {
        let mut report = cluster(3, 2);
        report.metadata.members = voters([1, 2, 3]);
        assert_eq!((told(&report), reasons(&report, 2)), ([1, 0, 0], String::new()));
        assert!(reasons(&report, 1).contains("majority"));
        report.metadata.members = voters([1, 3, 5]);
        assert_eq!(told(&report), [1, 1, 1]);
        report.machines.as_mut().expect("a cluster").with_keyring = [NodeId::new(3)].into();
        assert_eq!(told(&report), [1, 0, 0]);
        assert!(reasons(&report, 3).contains("keyring"));
        assert!(reasons(&cluster(2, 1), 1).contains("to write objects"));
    }

    #[test]
    fn no_machine_may_stop_while_the_voters_change() {
        let mut report = cluster(3, 1);
        report.metadata.members = voters(1..=3);
        report.metadata.replicas = 3;
        assert_eq!(reasons(&report, 2), "");
        for confirmed in [1, 0] {
            report.metadata.members[confirmed..].iter_mut().for_each(|it| it.is_voter = false);
            assert!(reasons(&report, 2).contains("quorum"), "{confirmed}");
        }
    }

    #[test]
    fn a_voter_that_is_down_lends_no_room_to_one_that_is_full() {
        let mut report = cluster(3, 1);
        report.metadata.members = voters(1..=4);
        report.metadata.replicas = 3;
        report.metadata.members[0].is_out_of_room = true;
        report.metadata.members[3].is_up = false;
        assert!(readiness(&report).takes_writes, "the fourth was still catching up");
        report.metadata.members[1].is_up = false;
        assert!(!readiness(&report).takes_writes);
        assert_eq!(assess(&report).status, Status::Unhealthy);
    }

    /// Machines of one drive and one voter each, and blobs with a shard on each.
    fn spread(machines: u64, parity: usize) -> Report {
        let mut report = cluster(machines, 1);
        report.metadata.members = voters(1..=machines);
        let needed = machines as usize - parity;
        report.redundancy.groups =
            vec![report.redundancy.domains.group(needed, drives(1..=machines))];
        report
    }

    fn machines(report: &mut Report) -> &mut MachinesReport {
        report.machines.as_mut().expect("a cluster")
    }

    fn connectivity(report: &mut Report, machine: u64) -> &mut Connectivity {
        let answer = machines(report).answering.get_mut(&NodeId::new(machine));
        answer.and_then(Option::as_mut).expect("it reports")
    }

    fn cut(report: &mut Report, from: u64, to: u64) {
        connectivity(report, from).reached.remove(&NodeId::new(to));
        connectivity(report, from).missed.insert(NodeId::new(to));
    }

    #[test]
    fn a_line_that_is_cut_in_one_direction_lets_only_its_ends_stop() {
        let mut report = spread(3, 1);
        assert_eq!(told(&report), [1, 1, 1]);
        cut(&mut report, 1, 2);
        let judged = assess(&report);
        let names = format!("machine {} cannot reach machine {}", NodeId::new(1), NodeId::new(2));
        assert_eq!(judged.status, Status::Degraded);
        assert!(judged.problems[0].starts_with(&names), "{judged:?}");
        assert_eq!(told(&report), [0, 0, 0]);
        for words in ["some objects", "to write objects", "quorum"] {
            assert!(reasons(&report, 3).contains(words), "{words}");
        }
        assert_eq!([1, 2].map(|end| reasons(&report, end)), ["", ""]);
    }

    #[test]
    fn a_stopping_machine_does_not_count_as_a_holder_of_the_keyring() {
        let mut report = spread(5, 3);
        machines(&mut report).with_keyring = [1, 2].map(NodeId::new).into();
        assert_eq!(reasons(&report, 2), "");
        connectivity(&mut report, 1).is_stopping = true;
        assert_eq!(reasons(&report, 2), Need::KeyringMachines.reason());
    }

    #[test]
    fn voters_at_a_cut_line_do_not_count_although_the_shards_suffice() {
        let mut report = spread(5, 3);
        assert_eq!(told(&report), [2, 2, 2]);
        cut(&mut report, 1, 2);
        assert_eq!(told(&report), [0, 0, 0]);
        assert_eq!(reasons(&report, 3), Need::Quorum.reason());
    }

    #[test]
    fn what_is_not_known_of_a_machine_counts_against_it_unless_its_release_is_older() {
        let mut unproven = spread(3, 1);
        connectivity(&mut unproven, 1).reached.clear();
        let mut silent = spread(3, 1);
        machines(&mut silent).answering.remove(&NodeId::new(1));
        let mut leaderless = spread(3, 1);
        connectivity(&mut leaderless, 1).reads_metadata = false;
        let mut stopping = spread(3, 1);
        connectivity(&mut stopping, 1).is_stopping = true;
        for report in [unproven, silent, leaderless, stopping] {
            assert_eq!(told(&report), [0, 0, 0]);
            let judged = assess(&report);
            assert_eq!(judged.status, Status::Degraded);
            assert!(judged.problems[0].starts_with(&format!("machine {} ", NodeId::new(1))));
            assert_eq!([1, 3].map(|id| reasons(&report, id).is_empty()), [true, false]);
        }
        let mut upgrading = spread(3, 1);
        machines(&mut upgrading).answering.insert(NodeId::new(1), None);
        assert_eq!((told(&upgrading), reasons(&upgrading, 3)), ([1, 1, 1], String::new()));
    }

    #[test]
    fn a_machine_is_not_ready_while_cut_lines_hide_drives_that_it_needs() {
        let mut report = spread(5, 1);
        machines(&mut report).this = Some(NodeId::new(1));
        set_state(&mut report, 2, DriveState::Away);
        cut(&mut report, 1, 2);
        assert!(readiness(&report).serves);
        set_state(&mut report, 3, DriveState::Away);
        assert!(!readiness(&report).serves);
        connectivity(&mut report, 1).missed.clear();
        machines(&mut report).answering.remove(&NodeId::new(2));
        assert!(readiness(&report).serves, "machines that are down serve no other machine either");
    }

    #[test]
    fn what_takes_no_write_counts_neither_for_the_quorum_nor_for_writes() {
        for state in [DriveState::Full, DriveState::Suspect] {
            let mut report = spread(3, 1);
            set_state(&mut report, 1, state);
            assert_eq!((told(&report), reasons(&report, 1)), ([0, 0, 0], String::new()));
            assert!(reasons(&report, 2).contains("to write objects"));
            set_state(&mut report, 2, state);
            assert_eq!(readiness(&report), Readiness { serves: true, takes_writes: false });
        }
        let mut report = spread(3, 1);
        report.metadata.members[0].is_out_of_room = true;
        assert_eq!(told(&report), [0, 0, 0]);
        assert_eq!(reasons(&report, 2), Need::Quorum.reason());
        assert!(readiness(&report).takes_writes);
        report.metadata.members[1].is_out_of_room = true;
        assert_eq!(assess(&report).status, Status::Unhealthy);
        assert_eq!(readiness(&report), Readiness { serves: true, takes_writes: false });
    }

    #[test]
    fn unverified_drives_lower_the_tolerance_and_make_nothing_unreadable() {
        let mut report = spread(3, 1);
        for unverified in [drives([3]), drives(1..=3)] {
            report.redundancy.lost = unverified.clone();
            report.redundancy.unverified = unverified;
            assert_eq!(told(&report), [0, 0, 0]);
            assert_eq!(reasons(&report, 2), Need::VerifiedShards.reason());
            assert!(!report.outlook(&Loss::default()).is_broken());
            assert!(readiness(&report).takes_writes);
        }
    }

    #[test]
    fn exposed_data_is_a_problem_from_three_machines_on_unless_an_operator_chose_it() {
        for (machines, status) in [(2, Status::Healthy), (3, Status::Degraded)] {
            let mut report = cluster(machines, 2);
            report.redundancy.exposure[0].chosen = 4;
            let judged = assess(&report);
            assert_eq!(
                (judged.status, judged.warnings.is_empty()),
                (Status::Healthy, machines < 3)
            );
            report.redundancy.exposure[0].by_default = 9;
            assert_eq!(assess(&report).status, status);
        }
    }
}
