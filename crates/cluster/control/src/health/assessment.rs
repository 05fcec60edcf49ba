//! Judging a report: healthy, degraded or unhealthy, and why in words. Pure.

use std::collections::BTreeMap;

use net::DriveState;
use placement::Tolerance;
use runtime::Activity;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::devices::DeviceAssessment;
use super::outlook::{Loss, Need};
use super::report::{MetadataReport, Report, WorkerReports};

/// The overall judgement.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Status {
    /// Everything is there.
    Healthy,
    /// Everything can be read, but something needs attention.
    Degraded,
    /// Some data cannot be read, or nothing can be written.
    Unhealthy,
}

/// A judgement with its grounds.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Assessment {
    /// The judgement.
    pub status: Status,
    /// The further losses that data, new writes, metadata and keyring all tolerate.
    pub may_be_lost: Tolerance,
    /// The further losses that the metadata alone tolerates.
    pub metadata_may_be_lost: Tolerance,
    /// Whether one physical device may fail. It leaves the status and the counts as they are.
    pub devices: DeviceAssessment,
    /// One sentence for each risk that follows from the operator's choices. These leave the status as it is.
    pub warnings: Vec<String>,
    /// One sentence for each problem.
    pub problems: Vec<String>,
    /// One sentence for each thing that is good to know and no problem: workers that rest or fail, drives on one disk.
    pub notes: Vec<String>,
    /// What to know about the metadata store's durability; `None` when it has several replicas, or is in an outside store.
    pub metadata_warning: Option<String>,
}

/// Judges `report`.
pub fn assess(report: &Report) -> Assessment {
    let outlook = report.outlook(&Loss::default());
    let mut problems = Vec::from_iter(report.forming().map(str::to_owned));
    problems.extend(report.line_problems());
    problems.extend(drive_problems(report));
    if !outlook.meets(&[Need::AnyWritableDrive]) {
        problems.push("no drive takes writes".to_owned());
    }
    problems.extend(report.redundancy.problems());
    if !report.metadata.available {
        problems.insert(0, "the metadata store does not answer".to_owned());
    }
    problems.extend(metadata_problems(report));
    if report.metadata.available && !outlook.meets(&[Need::MetadataWrites]) {
        problems.push("the metadata accepts no new objects or items".to_owned());
    }
    let (worker_problems, mut notes) = workers(&report.workers, &report.metadata);
    notes.extend(report.notes.iter().cloned());
    if !report.metadata.members.is_empty()
        && report.drives().count() < report.metadata.wanted as usize
    {
        notes.push("each metadata replica needs a drive of its own: add a drive".to_owned());
    }
    if !report.metadata.has_majority() {
        notes.insert(0, NO_MAJORITY.to_owned());
    }
    problems.extend(worker_problems);
    problems.extend(report.problems.iter().cloned());
    let of_records = outlook
        .tolerance(|need| {
            !matches!(need, Need::KeyringCopies | Need::KeyringShares | Need::WritableDrives)
        })
        .drives;
    let of_keyring = outlook.tolerance(|need| need == Need::KeyringCopies).drives;
    problems.extend(report.keyring.problem(of_keyring < of_records));
    if !outlook.meets(&[Need::KeyringShares]) {
        problems.push(NO_SHARES.to_owned());
    }
    let of_shares = outlook.tolerance(|need| need == Need::KeyringShares);
    let of_rest = outlook.tolerance(|need| need != Need::KeyringShares);
    if of_shares.and(of_rest) != of_rest {
        notes.push(WEAK_SHARES.to_owned());
    }
    let status = match (outlook.is_broken(), problems.is_empty()) {
        (true, _) => Status::Unhealthy,
        (false, false) => Status::Degraded,
        (false, true) => Status::Healthy,
    };
    let metadata_warning = metadata_warning(report);
    let of_metadata = metadata_warning.iter().chain(&report.metadata.warnings);
    let warnings = of_metadata.cloned().chain(report.redundancy.warnings()).collect();
    Assessment {
        status,
        may_be_lost: outlook.tolerance(|_| true),
        metadata_may_be_lost: outlook.tolerance(|need| need == Need::Quorum),
        devices: report.assess_devices(&outlook),
        warnings,
        problems,
        notes,
        metadata_warning,
    }
}

const NO_MAJORITY: &str = "the metadata needs a quorum, a majority of its replicas: bring their machines and drives back \
     online. If they are permanently lost, see docs/operate/restore.md";

const NO_SHARES: &str = "fewer than two shares of the keyring are online, so a restart would lock the cluster: bring the \
     holders back that `undercroft key shares status` names, and have your saved keyring at hand";
const WEAK_SHARES: &str = "the keyring's shares limit the fault tolerance: after a larger loss, a restart needs \
     `undercroft key unlock FILE` with your saved keyring";

/// While this one rests, nothing that was lost is made again.
const REPAIR: &str = "repair";

/// Problems and notes. Workers that fail for one reason share a note.
fn workers(workers: &WorkerReports, metadata: &MetadataReport) -> (Vec<String>, Vec<String>) {
    let (mut problems, mut notes) = (Vec::new(), Vec::new());
    let mut failing: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    for (name, state) in workers {
        if state.paused {
            let text = format!("worker {name} is paused: POST /workers/{name}/resume");
            if *name == REPAIR { problems.push(text) } else { notes.push(text) }
        }
        if let (Activity::Failed(_), Some((_, error))) = (state.activity, &state.last_error) {
            // Each worker words an outage of the metadata in its own way, and a problem already names the cause.
            let is_outage = !metadata.is_readable() && error.contains("metadata");
            let reason = if is_outage { "the metadata cannot be read" } else { error };
            failing.entry(reason).or_default().push(name);
        }
    }
    notes.extend(failing.into_iter().map(|(reason, names)| match names[..] {
        [name] => format!("worker {name} failed and will retry: {reason}"),
        _ => format!("workers {} failed and will retry: {reason}", names.join(", ")),
    }));
    (problems, notes)
}

fn drive_problems(report: &Report) -> Vec<String> {
    report
        .drives()
        .filter_map(|drive| {
            let what = match drive.state {
                DriveState::Up if drive.is_silent => "did not answer in time and counts as lost",
                DriveState::Up if report.redundancy.unverified.contains(&drive.id) => {
                    "may lack shards after a crash, a rollback or an absence: it counts as lost until a sweep has verified it"
                }
                DriveState::Up if drive.is_refilling => {
                    "was replaced by an empty drive: it counts as lost until it is refilled"
                }
                DriveState::Up if drive.missing_bytes > 0 => "is full and refuses some objects",
                DriveState::Up if drive.is_nearly_full() => "is nearly full",
                DriveState::Up if drive.trouble.is_none() => return None,
                DriveState::Up => "is up",
                DriveState::Suspect => "failed a write and takes no new data",
                DriveState::Full => "is full and takes no new data",
                DriveState::Away => "is offline",
            };
            let why = drive.trouble.iter().fold(String::new(), |_, why| format!(": {why}"));
            Some(format!("drive {} ({}) {what}{why}", drive.id, drive.path))
        })
        .collect()
}

fn metadata_warning(report: &Report) -> Option<String> {
    let MetadataReport { path, members, replicas, is_outside, .. } = &report.metadata;
    let place = match members.iter().find(|member| member.is_voter) {
        Some(member) => format!("on drive {}", member.drive),
        None => format!("in {path}"),
    };
    (*replicas == 1 && !is_outside).then(|| {
        format!(
            "metadata has one replica, {place}: if it is lost, so is every object. Back it up with `undercroft meta \
             backup`"
        )
    })
}

/// Replicas that do not answer, are catching up, or are missing.
fn metadata_problems(report: &Report) -> Vec<String> {
    let metadata = &report.metadata;
    // A dead replica still counts as up for some seconds.
    let is_removed = |id: &String| report.drives().all(|drive| drive.id.to_string() != *id);
    let members = || metadata.members.iter();
    let mut problems: Vec<String> = members()
        .filter_map(|member| {
            let what = match (member.is_up, member.is_voter, &member.trouble) {
                (true, true, None) if is_removed(&member.drive) => {
                    "is being removed, because its drive has left the cluster"
                }
                (true, true, None) => return None,
                (false, ..) => "does not answer",
                (true, false, _) => "is catching up, and does not vote yet",
                (true, true, Some(_)) => "needs attention",
            };
            let why = member.trouble.iter().fold(String::new(), |_, why| format!(": {why}"));
            Some(format!("the metadata replica on drive {} {what}{why}", member.drive))
        })
        .collect();
    let trouble = metadata.trouble.iter();
    problems.extend(trouble.map(|why| format!("the metadata store needs attention: {why}")));
    let voters = members().filter(|member| member.is_voter).count() as u32;
    if voters > 0 && voters < metadata.wanted {
        problems.push(format!("metadata has {voters} of {} replicas", metadata.wanted));
    }
    problems
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use runtime::{Gauge, WorkerState};
    use serde_json::{Value, json};
    use types::{DriveId, UnixMillis};

    use super::*;
    use crate::health::testing::{cluster, drives, set_state};
    use crate::health::{DriveCondition, Health, MemberReport, Readiness, ReplicaState, readiness};

    fn health_json(report: &Report, version: &str) -> (Status, Value) {
        let health = Health::new(report, version);
        (health.summary.status, json!(health))
    }

    fn worker(activity: Activity, last_error: Option<&str>) -> WorkerState {
        WorkerState {
            about: "does things",
            activity,
            since: UnixMillis(5),
            paused: activity == Activity::Paused,
            steps: 7,
            errors: 2,
            last_error: last_error.map(|text| (UnixMillis(6), text.to_owned())),
            gauge: Gauge { done: 9, round: Some((3, 4)), unit: "bytes" },
            rate: 1.5,
        }
    }

    #[test]
    fn the_copies_of_the_keyring_limit_the_drives_that_may_be_lost() {
        let mut report = report(&[DriveState::Up; 5], 2);
        for (holders, may_be_lost) in [(0, 0), (1, 0), (2, 1), (3, 2), (5, 2)] {
            report.keyring.drives = Some((1..=holders).map(DriveId::new).collect());
            let judged = assess(&report);
            assert_eq!(judged.may_be_lost.drives, may_be_lost);
            assert_eq!(judged.status == Status::Healthy, may_be_lost == 2, "{judged:?}");
        }
        report.keyring.drives = Some(vec![DriveId::new(1), DriveId::new(2)]);
        report.nodes[0].drives[0].state = DriveState::Away;
        assert_eq!(assess(&report).may_be_lost.drives, 0);
    }

    #[test]
    fn the_warning_names_the_drive_of_a_single_replica() {
        let mut report = report(&[DriveState::Up], 0);
        let member =
            MemberReport { drive: "7".to_owned(), is_voter: true, ..MemberReport::default() };
        report.metadata =
            MetadataReport { replicas: 1, members: vec![member], ..MetadataReport::default() };
        let warning = metadata_warning(&report).expect("a warning");
        assert!(warning.starts_with("metadata has one replica, on drive 7:"), "{warning}");
    }

    #[test]
    fn a_missing_keyring_is_a_problem_and_stops_service_once_objects_are_sealed() {
        let mut report = report(&[DriveState::Up; 5], 2);
        report.keyring.is_missing = true;
        assert!(assess(&report).problems[0].contains("the keyring is missing"));
        assert!(assess(&report).status == Status::Degraded && readiness(&report).serves);
        report.keyring.blocks_objects = true;
        assert!(assess(&report).status == Status::Unhealthy && !readiness(&report).serves);
    }

    /// A server with a single metadata store, and blobs that have a shard on each drive.
    fn report(states: &[DriveState], parity: usize) -> Report {
        let count = states.len();
        let mut report = Report { machines: None, ..cluster(count as u64, 1) };
        (report.metadata.is_outside, report.metadata.replicas) = (false, 1);
        (1..).zip(states).for_each(|(number, state)| set_state(&mut report, number, *state));
        let group = report.redundancy.domains.group(count - parity, drives(1..=count as u64));
        report.redundancy.groups.push(group);
        report
    }

    #[test]
    fn the_judgement_follows_the_drives() {
        use DriveState::{Away, Full, Suspect, Up};
        for (states, status, left) in [
            ([Up, Up, Up, Up, Up], Status::Healthy, 2),
            ([Up, Up, Up, Up, Away], Status::Degraded, 1),
            ([Up, Up, Up, Full, Suspect], Status::Degraded, 1),
            ([Up, Up, Up, Away, Away], Status::Degraded, 0),
            ([Full, Full, Full, Full, Full], Status::Unhealthy, 0),
        ] {
            let assessment = assess(&report(&states, 2));
            assert_eq!(
                (assessment.status, assessment.may_be_lost.drives),
                (status, left),
                "{states:?}"
            );
            assert_eq!(assessment.problems.is_empty(), status == Status::Healthy);
            assert!(assessment.metadata_warning.is_some());
        }
    }

    #[test]
    fn lost_redundancy_and_silent_metadata_are_told() {
        let mut tired = report(&[DriveState::Up; 5], 2);
        tired.redundancy.under_replicated = 3;
        for margin in [1, 0] {
            tired.redundancy.groups.push(tired.redundancy.domains.anywhere(margin as usize));
            let assessment = assess(&tired);
            let told = (assessment.status, assessment.may_be_lost.drives);
            assert_eq!(told, (Status::Degraded, margin));
        }
        let mut torn = tired.clone();
        (torn.redundancy.unrecoverable, torn.redundancy.unreadable_objects) = (1, 1);
        assert_eq!(assess(&torn).status, Status::Unhealthy);
        assert!(assess(&torn).problems.iter().any(|p| p.starts_with("1 blob has too few")));
        tired.metadata.available = false;
        assert_eq!(assess(&tired).status, Status::Unhealthy);
        tired.metadata.replicas = 3;
        assert_eq!(assess(&tired).metadata_warning, None);
    }

    #[test]
    fn a_drive_that_was_made_again_counts_as_lost() {
        let refilling = |count: usize| {
            let mut report = report(&[DriveState::Up; 5], 2);
            let nodes = report.nodes.iter_mut().take(count);
            nodes.for_each(|node| node.drives[0].is_refilling = true);
            report.redundancy.lost = drives(1..=count as u64);
            report
        };
        for (count, status, left) in
            [(0, Status::Healthy, 2), (1, Status::Degraded, 1), (2, Status::Degraded, 0)]
        {
            let assessment = assess(&refilling(count));
            let told = (assessment.status, assessment.may_be_lost.drives);
            assert_eq!(told, (status, left), "{count}: {:?}", assessment.problems);
        }
        let (_, shown) = health_json(&refilling(1), "1.2.3");
        assert_eq!(shown["nodes"][0]["state"], "degraded");
        assert_eq!(shown["nodes"][0]["drives"][0]["state"], "refilling");
        // One of them is away besides.
        let mut both = refilling(2);
        set_state(&mut both, 5, DriveState::Away);
        both.redundancy.unreadable_objects = 4;
        assert_eq!(assess(&both).status, Status::Unhealthy);
        assert!(readiness(&both).takes_writes, "other objects are served");
    }

    #[test]
    fn a_drive_that_fills_up_is_told_before_and_when_it_refuses() {
        let mut filling = report(&[DriveState::Up; 5], 2);
        filling.nodes[0].drives[0].room_bytes = 4;
        let assessment = assess(&filling);
        assert_eq!((assessment.status, assessment.may_be_lost.drives), (Status::Degraded, 2));
        assert_eq!(assessment.problems, ["drive 0000000000000001 (node-1) is nearly full"]);
        filling.nodes[0].drives[0].missing_bytes = 1;
        let (status, shown) = health_json(&filling, "1.2.3");
        assert_eq!(status, Status::Degraded);
        assert_eq!(shown["nodes"][0]["drives"][0]["state"], "full");
        filling.nodes[0].drives[0].is_refilling = true;
        assert_eq!(filling.nodes[0].drives[0].condition(), DriveCondition::Refilling);
    }

    #[test]
    fn what_is_not_known_allows_no_loss() {
        let mut fresh = report(&[DriveState::Up; 5], 2);
        fresh.redundancy.is_uncounted = true;
        let assessment = assess(&fresh);
        assert_eq!((assessment.status, assessment.may_be_lost.drives), (Status::Degraded, 0));
        let mut silent = report(&[DriveState::Up; 5], 2);
        silent.nodes[0].drives[0].is_silent = true;
        silent.redundancy.lost = drives([1]);
        let assessment = assess(&silent);
        assert_eq!((assessment.status, assessment.may_be_lost.drives), (Status::Degraded, 1));
        assert!(assessment.problems[0].contains("did not answer in time"));
        silent.metadata.available = false;
        let none = Readiness { serves: false, takes_writes: false };
        assert_eq!(readiness(&silent), none);
    }

    fn replicas(states: &[(ReplicaState, bool, bool)]) -> Vec<MemberReport> {
        let member = |(n, (state, is_voter, is_up)): (usize, &(ReplicaState, bool, bool))| {
            let (id, drive) = (format!("{n}.1"), DriveId::new(n as u64 + 1).to_string());
            let (state, is_voter, is_up) = (*state, *is_voter, *is_up);
            MemberReport { id, drive, state, is_voter, is_up, ..MemberReport::default() }
        };
        states.iter().enumerate().map(member).collect()
    }

    #[test]
    fn the_smaller_of_what_data_and_metadata_bear_is_told() {
        let (leader, up) =
            ((ReplicaState::Leader, true, true), (ReplicaState::Follower, true, true));
        let (down, new) = ((ReplicaState::Down, true, false), (ReplicaState::Learner, false, true));
        let of = |members: &[_], parity| {
            let mut report = report(&[DriveState::Up; 5], parity);
            report.metadata.replicas = 5;
            report.metadata.wanted = 5;
            report.metadata.members = replicas(members);
            assess(&report)
        };
        let told = |members: &[_], parity| {
            let assessment = of(members, parity);
            (assessment.status, assessment.may_be_lost.drives)
        };
        assert_eq!(told(&[leader, up, up, up, up], 2), (Status::Healthy, 2));
        assert_eq!(told(&[leader, up, up, up, down], 2), (Status::Degraded, 1));
        assert_eq!(told(&[leader, up, up, down, down], 2), (Status::Degraded, 0));
        assert_eq!(told(&[leader, up, down, down, down], 2), (Status::Degraded, 0));
        assert_eq!(told(&[leader, up, up, up, up], 1), (Status::Healthy, 1));
        let healing = of(&[leader, up, up, up, new], 2);
        assert_eq!((healing.status, healing.may_be_lost.drives), (Status::Degraded, 1));
        let told = [
            "the metadata replica on drive 0000000000000005 is catching up, and does not vote yet",
            "metadata has 4 of 5 replicas",
        ];
        assert_eq!(healing.problems, told);
        let removed = "the metadata replica on drive 0000000000000006 is being removed, because its drive has left the cluster";
        assert_eq!(of(&[leader, up, up, up, up, up], 2).problems, [removed]);
        let mirror = report(&[DriveState::Up; 2], 1);
        assert_eq!(assess(&mirror).may_be_lost.drives, 0, "one drive takes no write with parity");
        let mut single = report(&[DriveState::Up; 3], 1);
        assert_eq!(assess(&single).may_be_lost.drives, 1, "on a disk of its own");
        single.metadata.is_in_a_drive = true;
        assert_eq!(assess(&single).may_be_lost.drives, 0);
        single.metadata =
            MetadataReport { is_outside: true, available: true, ..MetadataReport::default() };
        assert_eq!(assess(&single).metadata_warning, None);
    }

    #[test]
    fn a_single_metadata_store_on_a_nearly_full_file_system_degrades() {
        let mut report = report(&[DriveState::Up; 5], 2);
        report.metadata.trouble = Some("its file system is nearly full".to_owned());
        let assessment = assess(&report);
        assert_eq!(assessment.status, Status::Degraded);
        assert!(assessment.problems[0].ends_with("its file system is nearly full"));
    }

    #[test]
    fn a_risky_database_is_a_warning_and_one_that_commits_nothing_is_unhealthy() {
        let mut report = report(&[DriveState::Up; 5], 2);
        report.metadata.warnings = vec!["an arbiter".to_owned()];
        assert_eq!(assess(&report).status, Status::Healthy);
        assert!(assess(&report).warnings.contains(&"an arbiter".to_owned()));
        report.metadata.refuses_writes = true;
        assert_eq!(assess(&report).status, Status::Unhealthy);
        assert_eq!(readiness(&report), Readiness { serves: true, takes_writes: false });
    }

    #[test]
    fn a_paused_repair_is_a_problem_and_other_workers_are_noted() {
        let mut report = report(&[DriveState::Up; 5], 2);
        report.workers.insert("scrub", worker(Activity::Paused, None));
        report.workers.insert("sweep", worker(Activity::Failed(Duration::ZERO), Some("no drive")));
        report.workers.insert("census", worker(Activity::Running, Some("long ago")));
        let assessment = assess(&report);
        assert_eq!(assessment.status, Status::Healthy);
        let notes = [
            "worker scrub is paused: POST /workers/scrub/resume",
            "worker sweep failed and will retry: no drive",
        ];
        assert_eq!(assessment.notes, notes);
        report.workers.insert("repair", worker(Activity::Paused, None));
        let assessment = assess(&report);
        assert_eq!(assessment.status, Status::Degraded);
        assert_eq!(assessment.problems, ["worker repair is paused: POST /workers/repair/resume"]);
    }

    #[test]
    fn a_silent_shard_of_the_metadata_is_unhealthy_if_it_holds_records() {
        let mut report = report(&[DriveState::Up; 5], 2);
        let silent =
            kv::ShardStatus { trouble: Some("no answer".to_owned()), ..Default::default() };
        report.metadata.shards = vec![kv::ShardStatus::default(), silent];
        report.metadata.trouble = Some("a shard does not answer".to_owned());
        assert_eq!(assess(&report).status, Status::Degraded);
        report.metadata.shards[1].slices = vec![3, 4];
        let judged = assess(&report);
        assert_eq!((judged.status, judged.may_be_lost), (Status::Unhealthy, Tolerance::default()));
        assert!(readiness(&report).serves, "the other slices are served");
    }

    #[test]
    fn an_outage_of_the_metadata_is_one_note_for_all_workers() {
        let mut report = report(&[DriveState::Up; 5], 2);
        report.metadata.available = false;
        for (name, error) in [
            ("jobs", "the metadata store is unavailable: connection refused"),
            ("scrub", "no drive"),
            ("sweep", "cannot list: the metadata store is unavailable: timed out"),
        ] {
            report.workers.insert(name, worker(Activity::Failed(Duration::ZERO), Some(error)));
        }
        let notes = [
            "worker scrub failed and will retry: no drive",
            "workers jobs, sweep failed and will retry: the metadata cannot be read",
        ];
        assert_eq!(assess(&report).notes, notes);
    }

    #[test]
    fn the_release_notes_quote_the_problem_that_blobs_of_an_older_release_cause() {
        const QUOTE: &str = "would not survive the loss of one machine until rebalancing";
        let mut report = cluster(3, 4);
        report.redundancy.exposure[0].by_default = 3;
        let problems = assess(&report).problems;
        assert!(matches!(&problems[..], [only] if only.contains(QUOTE)), "{problems:?}");
        assert!(include_str!("../../../../../docs/releases/0.3.md").contains(QUOTE));
    }

    #[test]
    fn the_body_names_every_drive() {
        let (status, body) = health_json(&report(&[DriveState::Up, DriveState::Away], 1), "1.2.3");
        assert_eq!((status, &body["version"]), (Status::Degraded, &json!("1.2.3")));
        assert_eq!(body["nodes"][1]["state"], json!("down"));
        assert_eq!(body["nodes"][0]["drives"][0]["used_bytes"], json!(10));
        assert_eq!(body["metadata"]["replicas"], json!(1));
    }
}
