//! `undercroft meta status`: where metadata is, and how each replica is.

use std::fmt::Write as _;
use std::process::ExitCode;
use std::sync::Arc;

use host::cluster::{metadata_at_rest, metadata_found, metadata_set_aside};
use kv::raft::SetAside;
use kv::{Kv, MemberState, MemberStatus};
use objects::schema::Record as _;
use objects::schema::hold::{self, Orphans, Switch};
use runtime::Runtime;
use runtime::disk::Disk;
use serde_json::{Value, json};

use super::online::{self, Ask};
use super::{PlainArgs, say_progress, show};

/// The metadata does not answer.
const NO_ANSWER: u8 = 1;

/// Says it. The exit code tells whether the metadata answers.
pub(super) async fn run(disk: &Arc<dyn Disk>, args: PlainArgs) -> anyhow::Result<ExitCode> {
    let (place, json) = (args.store.resolve()?, args.json);
    let mut done = match online::ask(&place.meta, &Ask::Status, &mut say_progress).await? {
        Some(done) => done,
        None => {
            let (mode, meta, wishes) = (&place.mode, &place.meta, &place.wishes);
            match metadata_at_rest(disk, mode, meta, wishes, Runtime::real()).await {
                Ok(at_rest) => {
                    let cluster = at_rest.record.as_ref().map(|record| record.id.clone());
                    let (place, cluster) = (at_rest.store.place(meta), cluster.unwrap_or_default());
                    let done = of(&*at_rest.kv(), &place, &cluster, false).await;
                    let closed = at_rest.close().await;
                    let done = done?;
                    closed?;
                    done
                }
                Err(error) => json!({ "available": false, "error": format!("{error:#}") }),
            }
        }
    };
    // What is on the drives is told also when the store cannot be opened.
    let (places, error) = match metadata_found(disk, &place.mode, &place.meta) {
        Ok(places) => (places, None),
        Err(error) => (Vec::new(), Some(format!("{error:#}"))),
    };
    done["found"] = json!(places);
    let aside = metadata_set_aside(disk, &place.mode).unwrap_or_default();
    done["set_aside"] = json!(aside.iter().map(set_aside).collect::<Vec<_>>());
    if let (Some(error), true) = (error, done["error"].is_null()) {
        done["error"] = json!(error);
    }
    show(json, &done, || text(&done))?;
    Ok(if done["available"] == true { ExitCode::SUCCESS } else { ExitCode::from(NO_ANSWER) })
}

/// Of a store that is open, in this place.
pub(super) async fn of(
    kv: &dyn Kv,
    place: &str,
    cluster: &str,
    is_running: bool,
) -> anyhow::Result<Value> {
    let status = kv.status().await?;
    let (revision, error) = match kv.revision().await {
        Ok(revision) => (Some(revision.0), None),
        Err(error) => (None, Some(error.to_string())),
    };
    let orphans = match kv.get(&hold::switch_key()).await {
        Ok(Some(found)) => {
            let switch = Switch::decode(&found.value);
            if switch.is_ok_and(|switch| switch.orphans == Orphans::On) { "on" } else { "off" }
        }
        Ok(None) => "on",
        Err(_) => "unknown",
    };
    Ok(json!({
        "running": is_running,
        "cluster": cluster,
        "engine": status.engine,
        "path": place,
        "available": revision.is_some(),
        "error": error,
        "revision": revision,
        "replicas": status.replicas,
        "disk_bytes": status.disk_bytes,
        "orphan_collection": orphans,
        "members": status.members.iter().map(member).collect::<Vec<_>>(),
    }))
}

fn member(status: &MemberStatus) -> Value {
    json!({
        "id": status.id,
        "drive": status.drive.to_string(),
        "state": word(status.state),
        "applied": status.applied,
        "lag": status.lag,
        "disk_bytes": status.disk_bytes,
        "trouble": status.trouble,
    })
}

fn set_aside(aside: &SetAside) -> Value {
    json!({
        "path": aside.dir,
        "bytes": aside.bytes,
        "since_ms": aside.since.map(|since| since.0),
    })
}

/// A replica's state in a word.
pub(crate) fn word(state: MemberState) -> &'static str {
    match state {
        MemberState::Leader => "leader",
        MemberState::Follower => "follower",
        MemberState::Learner => "learner",
        MemberState::Candidate => "candidate",
        MemberState::Down => "down",
    }
}

fn text(done: &Value) -> String {
    let mut out = String::new();
    // Writing to a String does not fail.
    let _ = write_text(&mut out, done);
    out
}

fn write_text(out: &mut String, done: &Value) -> std::fmt::Result {
    let field = |name: &str| done[name].as_str().unwrap_or("unknown").to_owned();
    let number = |value: &Value| value.as_u64().map_or_else(|| "?".to_owned(), |n| n.to_string());
    if let Some(error) = done["error"].as_str() {
        writeln!(out, "The metadata does not answer: {error}")?;
    }
    if done["available"] == true {
        let is_running = if done["running"] == true { "running" } else { "stopped" };
        writeln!(out, "Cluster:   {} ({is_running})", field("cluster"))?;
        let (replicas, bytes) = (number(&done["replicas"]), number(&done["disk_bytes"]));
        writeln!(out, "Engine:    {}, {replicas} replicas, {bytes} bytes", field("engine"))?;
        writeln!(out, "Place:     {}", field("path"))?;
        writeln!(out, "Revision:  {}", number(&done["revision"]))?;
        if done["orphan_collection"] == "off" {
            writeln!(out, "Orphans:   kept until `undercroft meta reconcile` was agreed to")?;
        }
    }
    for member in done["members"].as_array().into_iter().flatten() {
        let word = |name: &str| member[name].as_str().unwrap_or("unknown").to_owned();
        let (applied, lag) = (number(&member["applied"]), number(&member["lag"]));
        let bytes = number(&member["disk_bytes"]);
        let why = member["trouble"].as_str().map(|why| format!(" ({why})")).unwrap_or_default();
        writeln!(
            out,
            "Replica:   drive {}: {}, applied {applied}, lacks {lag}, {bytes} bytes{why}",
            word("drive"),
            word("state"),
        )?;
    }
    for place in done["found"].as_array().into_iter().flatten() {
        writeln!(out, "Found:     {}", place.as_str().unwrap_or_default())?;
    }
    for aside in done["set_aside"].as_array().into_iter().flatten() {
        let (path, bytes) = (aside["path"].as_str().unwrap_or_default(), number(&aside["bytes"]));
        writeln!(
            out,
            "Set aside: a lost replica, {bytes} bytes, in {path}; it is removed after some days"
        )?;
    }
    Ok(())
}
