//! Puts the status into one sentence, and picks the operator's next step. The judgement itself is that of `control`.

use std::collections::BTreeSet;

use control::health::{DeviceFailure, DriveCondition, HealthSummary, Status};
use control::status::ClusterStatus;
use control::topology::drives::{DriveInfo, DriveRole};
use control::topology::nodes::NodeState;
use serde::Serialize;

use super::subjects::Subject;
use crate::reply::Link;

const NO_TOLERANCE: &str = "no further drive failure is tolerated";

#[derive(Debug, Serialize)]
pub(super) struct HealthVerdict {
    status: Status,
    tone: &'static str,
    sentence: String,
    /// The further failures that the cluster tolerates; `None` during an outage or a count.
    tolerance: Option<String>,
    next: NextStep,
    problems: Vec<ShownProblem>,
}

#[derive(Debug, Serialize)]
struct ShownProblem {
    text: String,
    /// As in [`NextStep`].
    link: Option<(&'static str, String)>,
}

#[derive(Debug, Serialize)]
struct NextStep {
    text: String,
    /// A label, and a path below the console's root.
    link: Option<(&'static str, String)>,
}

impl HealthVerdict {
    pub(super) fn of(status: &ClusterStatus) -> Self {
        let health = &status.health;
        let (tone, sentence) = match health.status {
            Status::Unhealthy => ("bad", outage(health).to_owned()),
            _ if health.unrecoverable > 0 => ("bad", "Some data is damaged beyond repair.".into()),
            _ if health.is_counting() => {
                ("warn", "The cluster serves, and is still counting how safe your data is.".into())
            }
            Status::Degraded => {
                ("warn", format!("Your data is readable, but {} attention.", in_need(status)))
            }
            Status::Healthy => of_healthy(health),
        };
        let is_known = health.status != Status::Unhealthy && !health.is_counting();
        let tolerance = is_known.then(|| tolerance(status));
        let next = match health.status {
            Status::Healthy => precaution(status),
            Status::Degraded | Status::Unhealthy => remedy(status),
        };
        let problems = health.problems.iter().map(|text| ShownProblem::of(text)).collect();
        Self { status: health.status, tone, sentence, tolerance, next, problems }
    }
}

impl ShownProblem {
    fn of(text: &str) -> Self {
        let link = Subject::of(text).page().map(|(label, page)| (label, format!("cluster/{page}")));
        Self { text: text.to_owned(), link }
    }
}

impl NextStep {
    fn new(text: impl Into<String>) -> Self {
        Self { text: text.into(), link: None }
    }

    fn at(self, label: &'static str, path: &[&str]) -> Self {
        let link = Link::to(["cluster"].iter().chain(path));
        Self { link: Some((label, link.as_str().to_owned())), ..self }
    }

    fn at_drive(self, drive: &DriveInfo) -> Self {
        self.at("Open the drive", &["drives", &drive.id.to_string()])
    }
}

/// Only a cluster that survives the failure of any one physical device is safe.
fn of_healthy(health: &HealthSummary) -> (&'static str, String) {
    let but = |limit: &str| format!("Your data is readable, but {limit}.");
    match health.device_failure {
        _ if health.drives_may_be_lost_now == 0 && health.device_warning.is_none() => {
            ("", but(NO_TOLERANCE))
        }
        Some(DeviceFailure::Tolerated) => ("good", "Your data is safe.".to_owned()),
        Some(DeviceFailure::NotTolerated) => {
            ("warn", but("it would not survive the failure of one device"))
        }
        Some(DeviceFailure::Unknown) | None => ("", but("its drives may share a device")),
    }
}

fn outage(health: &HealthSummary) -> &'static str {
    match (health.metadata.available, health.unreadable_objects) {
        (false, _) => "The cluster cannot serve your data now: the metadata does not answer.",
        (true, 0) => "The cluster cannot serve all reads and writes now.",
        (true, _) => "Some of your data cannot be read now.",
    }
}

/// The beginning of a sentence, such as `replication and event delivery need`.
fn in_need(status: &ClusterStatus) -> String {
    let mut subjects = subjects(&status.health);
    let machines = status.nodes.iter().filter(|listed| !listed.is_up).count();
    let drives = status.health.problems.iter().filter(|it| Subject::of(it) == Subject::Drive);
    let hardware = match (machines, drives.count()) {
        (0, 0) => None,
        (0, drives) => Some((drives, "drive")),
        (machines, _) => Some((machines, "machine")),
    };
    let mut names = Vec::new();
    if let Some((count, noun)) = hardware {
        names.push(counted(count, noun));
        // Missing shards and replicas follow from the hardware.
        subjects.retain(|it| ![Subject::Drive, Subject::Metadata, Subject::Other].contains(it));
    }
    names.extend(subjects.into_iter().map(|subject| subject.name().to_owned()));
    let last = names.pop().unwrap_or_else(|| Subject::Other.name().to_owned());
    if !names.is_empty() {
        format!("{} and {last} need", names.join(", "))
    } else if hardware.is_some_and(|(count, _)| count > 1) {
        format!("{last} need")
    } else {
        format!("{last} needs")
    }
}

fn subjects(health: &HealthSummary) -> BTreeSet<Subject> {
    health.problems.iter().map(|problem| Subject::of(problem)).collect()
}

/// It names machines and zones only if there are several.
fn tolerance(status: &ClusterStatus) -> String {
    let ClusterStatus { health, nodes, .. } = status;
    if health.drives_may_be_lost_now == 0 {
        return format!("none; {NO_TOLERANCE}");
    }
    let mut counts = vec![counted(health.drives_may_be_lost_now as usize, "drive")];
    if nodes.len() > 1 {
        counts.push(counted(health.machines_may_be_lost_now as usize, "machine"));
    }
    if nodes.windows(2).any(|pair| pair[0].node.zone != pair[1].node.zone) {
        counts.push(counted(health.zones_may_be_lost_now as usize, "zone"));
    }
    let counts = counts.join(" or ");
    match health.device_failure {
        Some(DeviceFailure::Tolerated) => counts,
        Some(DeviceFailure::NotTolerated) => {
            format!("no device failure, although there is redundancy for {counts}")
        }
        Some(DeviceFailure::Unknown) | None => {
            format!("unknown for a device, although there is redundancy for {counts}")
        }
    }
}

fn counted(count: usize, noun: &str) -> String {
    format!("{count} {noun}{}", if count == 1 { "" } else { "s" })
}

/// The order is that of the manual: bring back what is missing, let a refill end, and only then replace.
fn remedy(status: &ClusterStatus) -> NextStep {
    let ClusterStatus { health, nodes, drives, .. } = status;
    let drive_in = |state| drives.iter().find(|drive| drive.state == state);
    let down = nodes.iter().find(|listed| !listed.is_up).map(|listed| &listed.node);
    let failed = drive_in(DriveCondition::Away).or_else(|| drive_in(DriveCondition::Suspect));
    if health.status == Status::Unhealthy && (down.is_some() || failed.is_some()) {
        NextStep::new("Bring back the missing machines and drives. Replace and erase nothing.")
            .at("Show the machines", &["machines"])
    } else if let Some(node) = down {
        let text = match node.state {
            NodeState::Banned => format!("Remove the banned machine {}.", node.name),
            _ => format!("Start the machine {} again, or replace it.", node.name),
        };
        NextStep::new(text).at("Open the machine", &["machines", &node.id.to_string()])
    } else if let Some(drive) = drive_in(DriveCondition::Refilling) {
        NextStep::new(format!(
            "Wait until repair has refilled {}. Touch no other drive.",
            drive.path
        ))
        .at_drive(drive)
    } else if let Some(drive) = failed {
        NextStep::new(format!("Check the drive {}. Replace it if it has failed.", drive.path))
            .at_drive(drive)
    } else if drive_in(DriveCondition::Full).is_some() {
        NextStep::new("Add drives, or delete data.").at("Show the drives", &["machines"])
    } else if health.is_counting() {
        NextStep::new("Wait for the count, and switch nothing off.")
    } else if health.under_replicated > 0 && health.problems.len() == 1 {
        NextStep::new("Wait for repair, and switch nothing off.")
    } else if let Some(subject) = subjects(health).first()
        && let Some((label, page)) = subject.page()
    {
        NextStep::new(format!("Check {}.", subject.name())).at(label, &[page])
    } else {
        NextStep::new("See what the cluster reports below.")
    }
}

fn remarks(health: &HealthSummary) -> impl Iterator<Item = &String> {
    health.warnings.iter().chain(&health.notes)
}

/// A step that quotes a warning or a note has its exact text, so that the overview can leave out the repetition.
fn precaution(status: &ClusterStatus) -> NextStep {
    let ClusterStatus { health, drives, draining, .. } = status;
    let is_empty = |drive: &&DriveInfo| {
        let mut done = draining.iter().filter(|it| it.left_bytes == Some(0) && !it.has_replica);
        drive.wanted == DriveRole::Draining && done.any(|it| it.drive == drive.id)
    };
    if let Some(drive) = drives.iter().find(is_empty) {
        NextStep::new(format!("The drive {} is empty: remove it.", drive.path)).at_drive(drive)
    } else if let Some(warning) = &health.device_warning {
        NextStep::new(warning).at("Show the drives", &["machines"])
    } else if let Some(note) = remarks(health).find(|it| it.contains("key save")) {
        NextStep::new(note)
    } else if health.backups.as_ref().is_some_and(|backups| backups.last_age_s.is_none()) {
        NextStep::new("Make a backup of the metadata: none is on record.")
            .at("Set up backups", &["backups"])
    } else if health.drives_may_be_lost_now == 0 {
        NextStep::new("Add drives, so that the cluster tolerates a drive failure.")
            .at("Show the drives", &["machines"])
    } else if remarks(health).next().is_none() {
        NextStep::new("There is nothing to do.")
    } else {
        NextStep::new("Nothing is broken, but read the notes.").at("Show the notes", &[])
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    /// The verdict on a healthy server with these drives, after `changes` to its status.
    fn verdict(states: &[&str], changes: Value) -> HealthVerdict {
        let drive = |(number, state): (u64, &&str)| {
            json!({
                "id": format!("{number:016x}"), "node": format!("{:016x}", 1), "zone": "", "wanted": "active",
                "state": state, "capacity_bytes": 0, "used_bytes": 0, "path": format!("/{number}"),
            })
        };
        let mut status = json!({
            "status": "healthy", "version": "1", "problems": [], "notes": [], "nodes": [], "work": [],
            "drives": (1..).zip(states).map(drive).collect::<Vec<_>>(),
            "device_failure": "tolerated",
            "geometry": "3+2", "drives_may_be_lost_now": 2, "under_replicated": 0, "unrecoverable": 0,
            "metadata": { "engine": "raft", "replicas": 5, "available": true, "disk_bytes": 0, "path": "", "members": [] },
        });
        for (name, value) in changes.as_object().expect("an object") {
            status[name] = value.clone();
        }
        HealthVerdict::of(&serde_json::from_value(status).expect("a status"))
    }

    #[test]
    fn only_a_healthy_cluster_with_a_spare_drive_is_called_safe() {
        let safe = verdict(&["up"], json!({}));
        assert_eq!((safe.tone, &*safe.sentence), ("good", "Your data is safe."));
        assert_eq!(safe.tolerance.as_deref(), Some("2 drives"));
        for (changes, tone) in [
            (json!({ "drives_may_be_lost_now": 0 }), ""),
            (json!({ "status": "degraded" }), "warn"),
            (json!({ "status": "degraded", "unrecoverable": 1 }), "bad"),
            (json!({ "status": "unhealthy", "unreadable_objects": 1 }), "bad"),
        ] {
            let other = verdict(&["up"], changes);
            assert!(other.tone == tone && !other.sentence.contains("is safe"), "{other:?}");
        }
    }

    #[test]
    fn a_cluster_that_may_not_survive_one_device_is_not_called_safe() {
        for (failure, tone, tolerance) in
            [("not_tolerated", "warn", "no device failure"), ("unknown", "", "unknown")]
        {
            let changes = json!({ "device_failure": failure, "device_warning": "the reason" });
            let found = verdict(&["up"], changes);
            assert!(found.tone == tone && !found.sentence.contains("is safe"), "{found:?}");
            assert!(found.tolerance.is_some_and(|it| it.starts_with(tolerance)), "{failure}");
            assert_eq!(found.next.text, "the reason");
        }
    }

    #[test]
    fn the_headline_names_what_needs_attention_and_links_to_it() {
        let link = "the replication of a to https://b.example/a fails, and 1 change waits";
        let hook = "the events of a do not reach indexer, and 1 change waits: the standby is full";
        let drive = "drive 1 (/1) is offline";
        let replica = "the metadata replica on drive 1 does not answer";
        for (problems, words, page) in [
            (vec![hook], "but event delivery needs attention", "cluster/events"),
            (vec![hook, link], "but replication and event delivery need", "cluster/replication"),
            (vec![drive, replica], "but 1 drive needs attention", "cluster/machines"),
            (vec![drive, drive, link], "but 2 drives and replication need", "cluster/machines"),
        ] {
            let found = verdict(&["up"], json!({ "status": "degraded", "problems": problems }));
            assert!(found.sentence.contains(words), "{found:?}");
            assert!(found.problems.iter().all(|problem| problem.link.is_some()), "{found:?}");
            assert_eq!(found.next.link.map(|(_, path)| path).as_deref(), Some(page));
        }
    }

    #[test]
    fn the_next_step_never_gives_up_a_drive_that_may_be_needed() {
        for (states, status, words) in [
            (["up", "away"], "degraded", "Check the drive /2. Replace it"),
            (["away", "refilling"], "degraded", "refilled /2. Touch no other drive"),
            (["away", "away"], "unhealthy", "Replace and erase nothing"),
            (["full", "full"], "unhealthy", "Add drives"),
        ] {
            let next = verdict(&states, json!({ "status": status })).next;
            assert!(next.text.contains(words), "{next:?}");
        }
    }
}
