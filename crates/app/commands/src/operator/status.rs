//! The status of a cluster in a few lines.

use std::fmt::{self, Write as _};

use control::health::{BackupHealth, DriveCondition, MetadataHealth, ReplicaState};
use control::process::workers::{WorkerActivity, WorkerProgress, WorkerStatus};
use control::space::RawSpace;
use control::status::{ClusterStatus, DrainProgress, UpkeepShare};
use types::units::{ByteSize, TimeSpan};

use super::jobs::progress;
use crate::output::{Render, cell};

impl Render for ClusterStatus {
    fn render(&self, out: &mut String) -> fmt::Result {
        let Self {
            health, nodes, drives, draining, work, shares, jobs, space, is_one_address, ..
        } = self;
        writeln!(out, "The cluster is {}.", cell(&health.status))?;
        health.problems.iter().try_for_each(|problem| writeln!(out, "  * {problem}"))?;
        if let (Some(cluster), Some(dir)) = (&self.cluster, &self.answered_from) {
            writeln!(out, "Cluster:   {cluster}, as the server with {dir} sees it")?;
        }
        if !nodes.is_empty() {
            let up = nodes.iter().filter(|node| node.is_up).count();
            writeln!(out, "Machines:  {} ({up} up)", nodes.len())?;
        }
        let up = drives.iter().filter(|drive| drive.state == DriveCondition::Up).count();
        let used = ByteSize(drives.iter().map(|drive| drive.used_bytes).sum());
        writeln!(out, "Drives:    {} ({up} up), {used} used", drives.len())?;
        space.iter().try_for_each(|space| raw_space(space, out))?;
        self.usable_space_in_words().iter().try_for_each(|it| writeln!(out, "Usable:    {it}"))?;
        writeln!(out, "Geometry:  {}", health.geometry)?;
        writeln!(out, "Tolerance: {}", self.tolerance_in_words())?;
        writeln!(out, "Metadata:  {}", metadata(&health.metadata))?;
        health.metadata.speed.iter().try_for_each(|it| writeln!(out, "Commits:   {it}"))?;
        is_one_address.iter().try_for_each(|it| writeln!(out, "Tables:    {}", tables(*it)))?;
        health.backups.iter().try_for_each(|it| writeln!(out, "Backup:    {}", backups(it)))?;
        if let Some(cache) = health.object_cache.as_ref().filter(|cache| cache.bytes > 0) {
            let (used, limit) = (ByteSize(cache.bytes), ByteSize(cache.limit_bytes));
            writeln!(
                out,
                "Cache:     {used} of {limit} on this machine, {}% hits",
                cache.hit_percent
            )?;
        }
        if health.under_replicated > 0 {
            writeln!(out, "Repair:    {}", repair(work, shares))?;
            if shares.len() > 1 {
                shares.iter().try_for_each(|it| writeln!(out, "           {}", share(it)))?;
            }
        }
        jobs.iter()
            .try_for_each(|job| writeln!(out, "Job:       {}: {}", job.id, progress(job)))?;
        let mut lines = draining.iter().map(drain).chain(work.iter().filter_map(round));
        lines.try_for_each(|line| writeln!(out, "{line}"))?;
        let mut warnings = health.device_warning.iter().chain(&health.warnings);
        warnings.try_for_each(|warning| writeln!(out, "Warning: {warning}"))?;
        health.notes.iter().try_for_each(|note| writeln!(out, "Note: {note}"))
    }
}

/// Lists the parts that are not empty.
fn raw_space(space: &RawSpace, out: &mut String) -> fmt::Result {
    let (free, total) = (ByteSize(space.free_bytes), ByteSize(space.total_bytes));
    writeln!(out, "Space:     {free} of {total} free; {}", space.forecast_in_words())?;
    if space.absent_drives > 0 {
        writeln!(out, "           These figures, data included, cover reachable drives only.")?;
    }
    let data = if space.is_counted { "data" } else { "data, unfinished parts and garbage" };
    let estimates = [
        (data, space.data_bytes),
        ("noncurrent versions", space.versions_bytes),
        ("unfinished parts", space.parts_bytes),
        ("parity", space.parity_bytes),
        ("held for backups", space.holds_bytes),
        ("garbage", space.garbage_bytes),
    ];
    let other = match space.metadata_bytes {
        Some(_) => "other files on the same file systems",
        None => "metadata and other files",
    };
    let measured = [
        ("metadata", space.metadata_bytes.unwrap_or(0)),
        (other, space.other_files_bytes()),
        ("reserved", space.reserved_bytes),
    ];
    for (parts, mark) in [(estimates.as_slice(), "about"), (measured.as_slice(), "")] {
        for (name, bytes) in parts.iter().filter(|(_, bytes)| *bytes > 0) {
            let size = ByteSize(*bytes).to_string();
            writeln!(out, "{mark:>16} {size:>10}  {name}")?;
        }
    }
    Ok(())
}

/// Claims progress only while a worker writes shards.
fn repair(work: &[WorkerStatus], shares: &[UpkeepShare]) -> String {
    let lone = work.iter().filter(|worker| shares.is_empty() && worker.name == "repair");
    let workers = lone.chain(shares.iter().map(|share| &share.repair));
    let running = workers.filter(|worker| worker.state == WorkerActivity::Running);
    match running.map(|worker| worker.rate_per_second).sum::<f64>() as u64 {
        0 => "no shards are being rebuilt at the moment".to_owned(),
        rate => format!("rebuilds {} a second", ByteSize(rate)),
    }
}

fn share(UpkeepShare { node, name, percent, repair, .. }: &UpkeepShare) -> String {
    let (state, done) = (repair.state.as_str(), ByteSize(repair.done));
    format!("{name} ({node}): {percent} % of the blobs, {state}, {done} rebuilt")
}

fn metadata(metadata: &MetadataHealth) -> String {
    let MetadataHealth { engine, path, replicas, members, .. } = metadata;
    if members.is_empty() {
        return if engine == "lsm" { format!("a single copy, in {path}") } else { path.clone() };
    }
    let count = |state| members.iter().filter(|member| member.state == state).count();
    let learners = count(ReplicaState::Learner);
    let up = members.len() - learners - count(ReplicaState::Down);
    let voters = match replicas {
        1 => "1 replica, on a drive".to_owned(),
        _ => format!("{replicas} replicas on drives ({up} up)"),
    };
    if learners == 0 { voters } else { format!("{voters}; {learners} more catching up") }
}

fn tables(is_one_address: bool) -> &'static str {
    match is_one_address {
        true => "at the S3 address and at the tables' port",
        false => "only at the tables' port (see `undercroft one-address`)",
    }
}

fn backups(backups: &BackupHealth) -> String {
    let age = backups.last_age_s.map(|age| format!("{} ago", TimeSpan::from_secs(age)));
    let age = age.unwrap_or_else(|| match backups.next_in_s {
        Some(0) => "none on record; one is due now".to_owned(),
        Some(next_in_s) => {
            format!("none on record; one is due in {}", TimeSpan::from_secs(next_in_s))
        }
        None => "none on record (see `undercroft meta backup` and --backup-dir)".to_owned(),
    });
    let holds = match (backups.holds, &backups.oldest_hold) {
        (_, None) => return age,
        (1, Some(id)) => format!("hold {id}"),
        (count, Some(_)) => format!("{count} holds"),
    };
    let amount =
        backups.held_bytes.map(|held| format!(", {} so far", ByteSize(held))).unwrap_or_default();
    format!(
        "{age}; deleted objects stay on the drives for a restore ({holds}{amount}; see `undercroft meta holds`)"
    )
}

fn drain(drain: &DrainProgress) -> String {
    let left = match (drain.left_bytes, drain.time_left_ms) {
        (None, _) => "counting the remaining data".to_owned(),
        (Some(0), _) if drain.has_replica => "its metadata replica has yet to move".to_owned(),
        (Some(0), _) => "nothing is left; remove it with `drive remove`".to_owned(),
        (Some(left), Some(ms)) => format!("{} left, {}", ByteSize(left), TimeSpan::from_millis(ms)),
        (Some(left), None) => format!("{} left, and nothing is moving now", ByteSize(left)),
    };
    format!("Drive {} is being emptied: {left}", drain.drive)
}

/// The progress of a worker's round; `None` if the round has no work.
fn round(worker: &WorkerStatus) -> Option<String> {
    let WorkerProgress { done, total } = worker.progress.filter(|progress| progress.total > 0)?;
    let amount = match worker.unit.as_deref() {
        Some("bytes") => ByteSize(total).to_string(),
        _ => format!("{total} {}", cell(&worker.unit)),
    };
    let name = &worker.name;
    if done >= total || worker.state != WorkerActivity::Running {
        return Some(format!("{name}: {}, {amount} in its last round", worker.state.as_str()));
    }
    let percent = 100 * u128::from(done) / u128::from(total);
    let left = worker.time_left_ms.map(|ms| format!(", {} left", TimeSpan::from_millis(ms)));
    Some(format!("{name}: {percent} % of {amount}{}", left.unwrap_or_default()))
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn sample() -> Value {
        let id = |number: u8| format!("{number:016x}");
        let node = |is_up: bool| json!({ "id": id(1), "name": "a", "zone": "", "roles": [], "state": "active", "urls": [], "since_ms": 0, "is_up": is_up });
        let drive = |state: &str, used: u64| json!({ "id": id(1), "node": id(1), "zone": "", "wanted": "active", "state": state, "capacity_bytes": 0, "used_bytes": used, "path": "" });
        let work = |name: &str, state: &str, done: u64| {
            let progress = json!({ "done": done, "total": 4_u64 << 30 });
            json!({ "name": name, "state": state, "unit": "bytes", "progress": progress, "time_left_ms": 130_000 })
        };
        let members =
            ["leader", "down"].map(|state| json!({ "id": "", "drive": "", "state": state }));
        json!({
            "status": "degraded", "version": "1", "problems": ["drive 7 (a) is offline"], "notes": [],
            "nodes": [node(true), node(false)], "drives": [drive("up", 1536), drive("away", 0)],
            "geometry": "2+1", "drives_may_be_lost_now": 0, "under_replicated": 9, "unrecoverable": 0,
            "metadata": { "engine": "raft", "replicas": 2, "available": true, "disk_bytes": 0, "path": "", "members": members },
            "is_one_address": false, "cluster": "c0ffee", "answered_from": "/mnt/a/meta",
            "jobs": [{
                "id": "recount", "kind": "recount", "state": "running", "done": 10, "total": 40, "unit": "versions",
                "time_left_ms": 130_000, "began_at_ms": 0, "failures": 0,
            }],
            "draining": [
                { "drive": id(1) }, { "drive": id(2), "left_bytes": 0 },
                { "drive": id(3), "left_bytes": 2048, "time_left_ms": 7_000_000 }, { "drive": id(4), "left_bytes": 2048 },
                { "drive": id(5), "left_bytes": 0, "has_replica": true },
            ],
            "work": [work("rebalance", "idle", 4 << 30), work("repair", "running", 1 << 30), json!({ "name": "collect" })],
        })
    }

    #[test]
    fn the_repair_of_several_machines_is_summed_and_listed() {
        let share = |number: u8, state: &str| {
            let repair = json!({ "name": "repair", "state": state, "rate_per_second": 1024.0, "done": 2048 });
            json!({ "node": format!("{number:016x}"), "name": "a", "percent": 33.3, "waiting_blobs": 0, "repair": repair })
        };
        let (mut status, mut text) = (sample(), String::new());
        status["shares"] = json!([share(1, "running"), share(2, "running"), share(3, "idle")]);
        let status = serde_json::from_value::<ClusterStatus>(status).expect("a status");
        status.render(&mut text).expect("written");
        let lines = "Repair:    rebuilds 2.0 KiB a second\n           \
                     a (0000000000000001): 33.3 % of the blobs, running, 2.0 KiB rebuilt\n";
        assert!(text.contains(lines), "{text}");
    }

    #[test]
    fn the_usable_space_leaves_out_parity_and_the_reserve() {
        const TB: u64 = 1_000_000_000_000;
        // The example of docs/operate/planning.md, half full, with 2 TB of dedicated drives.
        let space = RawSpace {
            total_bytes: 242 * TB,
            reserved_bytes: 13 * TB,
            other_bytes: TB,
            free_bytes: 114 * TB,
            ..RawSpace::default()
        };
        let mut status = serde_json::from_value::<ClusterStatus>(sample()).expect("a status");
        status.space = Some(space);
        status.health.geometry = "8+2".to_owned();
        let mut text = String::new();
        status.render(&mut text).expect("written");
        let line = "Usable:    about 165.9 TiB for objects at 8+2, of which 82.9 TiB is free\n";
        assert!(text.contains(line), "{text}");
    }

    #[test]
    fn the_metadata_is_listed_apart_from_other_files() {
        let space =
            RawSpace { other_bytes: 5 << 20, metadata_bytes: Some(2 << 20), ..RawSpace::default() };
        let mut text = String::new();
        raw_space(&space, &mut text).expect("written");
        assert!(text.contains("2.0 MiB  metadata\n"), "{text}");
        assert!(text.contains("3.0 MiB  other files on the same file systems\n"), "{text}");
    }

    #[test]
    fn a_shared_device_comes_before_the_count_of_drives() {
        let mut status = sample();
        status["drives_may_be_lost_now"] = json!(2);
        status["device_failure"] = json!("not_tolerated");
        status["device_warning"] = json!("5 drives share the device sda");
        let status = serde_json::from_value::<ClusterStatus>(status).expect("a status");
        let mut text = String::new();
        status.render(&mut text).expect("written");
        let line = "tolerates no device failure, although it has redundancy for 2 drives\n";
        assert!(text.contains(line), "{text}");
        assert!(text.ends_with("Warning: 5 drives share the device sda\n"), "{text}");
    }

    #[test]
    fn a_replica_that_catches_up_is_counted_apart() {
        let mut health = sample()["metadata"].take();
        let member = |state| json!({ "id": "", "drive": "", "state": state });
        health["members"] = json!(["leader", "follower", "learner"].map(member));
        let health = serde_json::from_value(health).expect("a health");
        assert_eq!(metadata(&health), "2 replicas on drives (2 up); 1 more catching up");
    }

    #[test]
    fn the_status_in_a_few_lines() {
        let (status, mut text) = (serde_json::from_value::<ClusterStatus>(sample()), String::new());
        status.expect("a status").render(&mut text).expect("written");
        assert_eq!(
            text,
            "The cluster is degraded.\n  * drive 7 (a) is offline\n\
             Cluster:   c0ffee, as the server with /mnt/a/meta sees it\nMachines:  2 (1 up)\n\
             Drives:    2 (1 up), 1.5 KiB used\nGeometry:  2+1\nTolerance: tolerates no further drive or machine failure\n\
             Metadata:  2 replicas on drives (1 up)\n\
             Tables:    only at the tables' port (see `undercroft one-address`)\n\
             Repair:    no shards are being rebuilt at the moment\n\
             Job:       recount: 25 % of 40 versions, 2 minutes left\n\
             Drive 0000000000000001 is being emptied: counting the remaining data\n\
             Drive 0000000000000002 is being emptied: nothing is left; remove it with `drive remove`\n\
             Drive 0000000000000003 is being emptied: 2.0 KiB left, 116 minutes\n\
             Drive 0000000000000004 is being emptied: 2.0 KiB left, and nothing is moving now\n\
             Drive 0000000000000005 is being emptied: its metadata replica has yet to move\n\
             rebalance: idle, 4.0 GiB in its last round\nrepair: 25 % of 4.0 GiB, 2 minutes left\n"
        );
    }
}
