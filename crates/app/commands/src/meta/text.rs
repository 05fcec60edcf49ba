//! The replies of `undercroft meta` for people.

use std::fmt::{self, Write as _};
use std::path::Path;

use control::health::MetadataShard;
use control::metadata::{
    BackupSummary, CopySummary, ForcedReplica, HoldInfo, HoldList, LostMachines, MetadataSurvey,
    OrphanCollection, OrphanReport, OrphansKept, RemovedHold, Restored, SetAsideReplica,
    StoreDetails,
};
use types::units::TimeSpan;

use crate::output::{Render, cell};

/// The text for a backup in `file`.
pub(super) fn backup(file: &Path, summary: &BackupSummary) -> String {
    let BackupSummary { records, revision, bytes, hold, retain_s, .. } = summary;
    let (file, revision) = (file.display(), revision.0);
    let hold = hold.as_ref().map(|hold| {
        let time = TimeSpan::from_secs(*retain_s);
        format!("Deleted objects are kept for {time}, and free no space until then (hold {hold}; see undercroft meta holds).\n")
    });
    format!(
        "{file}: {records} records as of revision {revision}, {bytes} bytes, verified.\n{}\
         The keyring is not in the backup, and no object can be read without it: keep a copy of it elsewhere (undercroft key save FILE).\n",
        hold.unwrap_or_default()
    )
}

impl Render for MetadataSurvey {
    fn render(&self, out: &mut String) -> fmt::Result {
        if let Some(error) = &self.status.error {
            writeln!(out, "The metadata does not answer: {error}")?;
        }
        if let Some(store) = &self.status.store {
            if self.status.available {
                store_lines(store, out)?;
            }
            for MetadataShard { name, slices, has_control, records, disk_bytes, trouble } in
                &store.shards
            {
                let slices = Vec::from_iter(slices.iter().map(usize::to_string)).join(" ");
                let slices = if slices.is_empty() {
                    "no slices".to_owned()
                } else {
                    format!("slices {slices}")
                };
                let control = if *has_control { " and the control records" } else { "" };
                let why = trouble
                    .as_ref()
                    .map(|why| format!("; it does not answer: {why}"))
                    .unwrap_or_default();
                writeln!(
                    out,
                    "Shard:     {name}: {slices}{control}, {records} records, {disk_bytes} bytes{why}"
                )?;
            }
            for member in &store.members {
                let (drive, state) = (&member.drive, cell(&member.state));
                let [applied, lag, bytes] =
                    [member.applied, member.lag, member.disk_bytes].map(number);
                let why =
                    member.trouble.as_ref().map(|why| format!(" ({why})")).unwrap_or_default();
                writeln!(
                    out,
                    "Replica:   drive {drive}: {state}, applied {applied}, {lag} behind, {bytes} bytes{why}"
                )?;
            }
        }
        self.found.iter().try_for_each(|found| writeln!(out, "Found:     {found}"))?;
        self.set_aside.iter().try_for_each(|SetAsideReplica { path, bytes, .. }| {
            writeln!(
                out,
                "Set aside: a lost replica, {bytes} bytes, in {path}; it is removed after some days"
            )
        })
    }
}

fn store_lines(store: &StoreDetails, out: &mut String) -> fmt::Result {
    let StoreDetails { cluster, engine, replicas, disk_bytes, path, .. } = store;
    writeln!(out, "Cluster:   {cluster} ({})", if store.running { "running" } else { "stopped" })?;
    writeln!(out, "Engine:    {engine}, {replicas} replicas, {disk_bytes} bytes")?;
    writeln!(out, "Place:     {path}")?;
    writeln!(out, "Revision:  {}", number(store.revision.map(|revision| revision.0)))?;
    if store.orphan_collection == OrphanCollection::Off {
        writeln!(
            out,
            "Orphans:   unreferenced shards stay until you run `undercroft meta reconcile`"
        )?;
    }
    Ok(())
}

fn number(number: Option<u64>) -> String {
    number.map_or_else(|| "?".to_owned(), |number| number.to_string())
}

impl Render for HoldList {
    fn render(&self, out: &mut String) -> fmt::Result {
        if self.holds.is_empty() {
            writeln!(out, "There are no holds: deleting an object frees its space.")?;
        }
        self.holds.iter().try_for_each(|hold| match hold {
            HoldInfo::Unreadable { id, unreadable } => {
                writeln!(out, "{id}  unreadable ({unreadable}), and so nothing is collected; remove it if it is not needed")
            }
            HoldInfo::Valid { id, reason, revision, left_s, .. } => {
                let left = match left_s {
                    0 => "expired".to_owned(),
                    seconds => format!("ends in {}", TimeSpan::from_secs(*seconds)),
                };
                writeln!(out, "{id}  revision {}, {left}: {reason}", revision.0)
            }
        })
    }
}

impl Render for RemovedHold {
    fn render(&self, out: &mut String) -> fmt::Result {
        writeln!(out, "Hold {} was removed.", self.removed)
    }
}

impl Render for OrphanReport {
    fn render(&self, out: &mut String) -> fmt::Result {
        out.write_str(&self.text)
    }
}

impl Render for OrphansKept {
    fn render(&self, out: &mut String) -> fmt::Result {
        out.write_str(
            "Unreferenced shards stay on the drives. Next: start the store, run `undercroft meta verify`, and then \
             `undercroft meta reconcile`.\n",
        )
    }
}

impl Render for Restored {
    fn render(&self, out: &mut String) -> fmt::Result {
        let (records, revision) = (self.records, self.revision.0);
        writeln!(
            out,
            "Restored {records} records as of revision {revision}, and compared them with the backup."
        )?;
        self.put_aside.iter().try_for_each(|path| writeln!(out, "Former metadata: {path}"))?;
        out.write_str(
            "Next: start every machine, give it your saved keyring if `undercroft status` asks for that, and run \
             `undercroft recover`, then `undercroft meta verify`. The shards of later writes stay until you run `undercroft meta reconcile`.\n",
        )
    }
}

impl Render for LostMachines {
    fn render(&self, out: &mut String) -> fmt::Result {
        writeln!(out, "Next: start this machine. Once it serves, take the lost machines out:")?;
        self.lost.iter().try_for_each(|id| writeln!(out, "  undercroft node remove {id} --forced"))
    }
}

impl Render for ForcedReplica {
    fn render(&self, out: &mut String) -> fmt::Result {
        writeln!(
            out,
            "Rebuilt the metadata from {}, at revision {}.",
            self.replica, self.revision
        )?;
        self.put_aside.iter().try_for_each(|path| writeln!(out, "Former metadata: {path}"))?;
        out.write_str(
            "Next: start every machine, which recreates the other replicas, and run `undercroft meta verify`. The \
             shards of writes that this replica lacks stay until you run `undercroft meta reconcile`.\n",
        )
    }
}

impl Render for CopySummary {
    fn render(&self, out: &mut String) -> fmt::Result {
        match self {
            Self::Live(moved) => out.write_str(&moved.text),
            Self::AtRest(copied) => writeln!(
                out,
                "Moved {} records and compared them. From now on the store starts with its metadata there. The former place \
                 is marked as old and otherwise unchanged; you can remove it once all is well. In a cluster, run this command on each \
                 other machine too.",
                copied.records
            ),
            Self::Followed { followed_to } => writeln!(
                out,
                "Another machine has moved the metadata to {followed_to}. This machine starts with it from now on."
            ),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unreadable_hold_is_named() {
        let hold = HoldInfo::Unreadable { id: "mine".to_owned(), unreadable: "v2".to_owned() };
        let mut text = String::new();
        HoldList { holds: vec![hold] }.render(&mut text).expect("written");
        assert!(text.starts_with("mine  unreadable (v2)"), "{text}");
    }
}
