//! What `recover` tells the operator.

use std::fmt::{self, Write as _};
use std::path::Path;

use control::StorePlace;
use control::metadata::{
    DrillReport, Founded, LaterVersions, OtherSiteOfPair, Recovered, RecoveryNote, RecoveryStatus,
    RootKeys,
};
use control::words::counted;

use crate::output::{Render, printable};
use crate::store::StoreArgs;

/// Always printed, because nothing in a backup tells whether a target was added after it.
const LATER_TARGETS: &str =
    "A backup knows only the replication targets that existed when it was made.";

const DELETED_SINCE: &str = "A version that a client deleted after the backup is among them, and hides the older versions of \
                             its key. The cluster stays unhealthy until you delete such versions again.";

/// The result of the first half, and the steps up to the second.
pub(super) fn founded(founded: &Founded, store: &StoreArgs, keyring: Option<&Path>) -> String {
    let mut lines = vec![format!(
        "Restored {} records of cluster {}, and compared them with the backup.",
        founded.records, founded.cluster
    )];
    lines.push(match founded.root_keys {
        RootKeys::Restored => "Root's access keys are the same as before.".to_owned(),
        RootKeys::Missing => "The backup lacks root's access keys. Give them in the settings, or the first start makes \
                              and prints a new one. All other keys are the same as before."
            .to_owned(),
    });
    lines.extend(founded.put_aside.iter().map(|dir| format!("Files of a former machine: {dir}")));
    lines.extend(keyring.map(|file| {
        format!(
            "The server keeps its keyring in {}, and rewrites that file. If that is your saved copy, copy it elsewhere, \
             and give the server the new path.",
            file.display()
        )
    }));
    lines.push(next_steps(store, keyring));
    lines.join("\n") + "\n"
}

pub(super) fn already_founded(place: &StorePlace, store: &StoreArgs) -> String {
    format!(
        "This machine has been recovered from this backup already, so nothing was changed. If that run had --keyring, \
         the server needs it too. To begin again, and lose what was written since, delete {}.\n{}",
        RecoveryNote::path(place).display(),
        next_steps(store, None)
    )
}

fn next_steps(store: &StoreArgs, keyring: Option<&Path>) -> String {
    let keyring = keyring.map(|file| format!(" --keyring {}", file.display())).unwrap_or_default();
    let start = match store.node() {
        Some(_) => format!(
            "Run `undercroft init{keyring}` and then `serve`, each with this --config and --node."
        ),
        None => format!(
            "Start this machine: `undercroft serve{keyring}`, with the same drives. Add --node-url if others will join."
        ),
    };
    format!(
        "Next:\n  1. {start}\n  2. Join and start the other machines, with empty or old drives: `undercroft token create`, \
         then `undercroft join`.\n  3. Run `undercroft recover` again, without the backup. It brings the objects back."
    )
}

/// What the operator agrees to before the second half.
pub(super) fn before_finishing(status: &RecoveryStatus, later: LaterVersions) -> String {
    let mut lines = vec![format!(
        "The cluster has {} with {}.",
        counted(status.machines, "machine", "machines"),
        counted(status.drives, "drive", "drives")
    )];
    if status.awaits_machines {
        lines.push(
            "If more machines or old drives are at hand, decline and add them first: objects are now spread over these \
             drives."
                .to_owned(),
        );
    }
    lines.push(
        "Unfinished multipart uploads that lack a part on these drives are aborted. A drive that turns up later does not \
         bring them back."
            .to_owned(),
    );
    if !status.targets.is_empty() {
        lines.push("It sends data to these targets:".to_owned());
        lines.extend(status.targets.iter().map(|target| format!("  {target}")));
    }
    if later != LaterVersions::Leave {
        lines.push(
            "Versions that replication targets got after the backup come back too. --no-fetch leaves them out."
                .to_owned(),
        );
    }
    lines.join("\n")
}

fn versions(count: impl fmt::Display) -> String {
    counted(count, "version", "versions")
}

impl Render for Recovered {
    fn render(&self, out: &mut String) -> fmt::Result {
        for line in &self.links {
            writeln!(out, "{}", printable(line))?;
        }
        for obstacle in &self.obstacles {
            writeln!(out, "Incomplete: {}", printable(obstacle))?;
        }
        if self.aborted_uploads > 0 {
            writeln!(
                out,
                "{} aborted because of lost parts. The clients must begin again.",
                counted(
                    self.aborted_uploads,
                    "unfinished multipart upload was",
                    "unfinished multipart uploads were"
                )
            )?;
        }
        match self.missing_versions {
            0 => writeln!(
                out,
                "No version lacks shards. Those on old drives have not been read yet: scrubbing does that now, and \
                 `undercroft status` reports any damage."
            )?,
            count => writeln!(
                out,
                "The bytes of {} are missing, {} in all. If you have another old drive, add it with \
                 `undercroft drive add`.",
                versions(count),
                self.missing_bytes
            )?,
        }
        if self.missing_versions > 0 {
            writeln!(out, "{DELETED_SINCE}")?;
            if let Some(other) = &self.other_site {
                writeln!(
                    out,
                    "The other site, {}, may have them, and sends them by itself. `undercroft site status` says why it has \
                     not.",
                    printable(&other.url)
                )?;
            }
        }
        writeln!(
            out,
            "{LATER_TARGETS} If you added one later, repeat its `undercroft replicate add` with the same address, and run \
             `undercroft recover` again to get its objects back."
        )?;
        if !self.is_complete() {
            writeln!(
                out,
                "The recovery is incomplete, and no version was deleted. Run `undercroft recover` again after each remedy. \
                 Go on only if you accept the loss."
            )?;
        }
        out.write_str(&last_steps(self.other_site.as_ref()))
    }
}

fn last_steps(other_site: Option<&OtherSiteOfPair>) -> String {
    const ACCESS: &str = "Repeat the changes of access since the backup: revoked keys, users and policies are valid again, \
                          and disabled KMS keys are enabled.";
    const CLIENTS: &str = "Let clients in, and follow `undercroft status` until it says healthy.";
    const RECONCILE: &str = "Once you expect no further old drive, run `undercroft meta reconcile`. Until then, no space is \
                             freed.";
    let of_pair = other_site.map(|other| match other.is_primary {
        true => format!(
            "This site is not the primary, so it refuses writes. Follow `undercroft site status` until it has caught up \
             with {}. If that site is lost too, run `undercroft site promote` here, and go on with step 2. Otherwise go on \
             with step 4.",
            printable(&other.url)
        ),
        false => format!(
            "The standby {} has newer data, and refuses this site. There, run `undercroft site promote` to go on with that \
             data, or `undercroft site rejoin` to accept this site's. If it is lost, run `undercroft site remove` here.",
            printable(&other.url)
        ),
    });
    let steps = of_pair.as_deref().into_iter().chain([ACCESS, CLIENTS, RECONCILE]);
    let lines = steps.enumerate().map(|(index, step)| format!("  {}. {step}\n", index + 1));
    format!("Next:\n{}", lines.collect::<String>())
}

impl Render for DrillReport {
    fn render(&self, out: &mut String) -> fmt::Result {
        let contents = &self.contents;
        writeln!(out, "A recovery of cluster {} from this backup would bring back:", self.cluster)?;
        writeln!(
            out,
            "  {} with {}",
            counted(contents.tables, "table", "tables"),
            counted(contents.items, "item", "items")
        )?;
        writeln!(
            out,
            "  {}, {} and {}, {} root's",
            counted(self.tenants, "tenant", "tenants"),
            counted(self.identities, "identity", "identities"),
            counted(self.access_keys, "access key", "access keys"),
            if self.has_root_keys { "and also" } else { "but not" }
        )?;
        writeln!(
            out,
            "  {} with the records of {}",
            counted(contents.buckets, "bucket", "buckets"),
            versions(contents.versions)
        )?;
        writeln!(out, "  the bytes of {} from the old drives", versions(self.from_old_drives))?;
        writeln!(out, "  the bytes of {} from replication targets", versions(self.from_targets))?;
        writeln!(
            out,
            "  {} from after the backup",
            counted(self.later_versions, "version or delete marker", "versions and delete markers")
        )?;
        if !self.targets.is_empty() {
            writeln!(out, "It would send data to these targets:")?;
            self.targets.iter().try_for_each(|target| writeln!(out, "  {target}"))?;
        }
        for problem in &contents.problems {
            writeln!(out, "Damaged: {}", printable(problem))?;
        }
        for obstacle in &self.obstacles {
            writeln!(out, "Unknown: {}", printable(obstacle))?;
        }
        match self.missing_versions {
            0 => writeln!(out, "No version of the backup would lack its bytes.")?,
            count => writeln!(
                out,
                "The bytes of {} were not found, {} in all.",
                versions(count),
                self.missing_bytes
            )?,
        }
        if self.is_sample {
            writeln!(
                out,
                "Only samples of the targets' bytes were read, so damage there may have gone unseen."
            )?;
        }
        if let Some(other) = &self.other_site {
            let role = if other.is_primary { "primary" } else { "standby" };
            writeln!(
                out,
                "This site was paired, and its {role} {} sends back the bytes that it has. This drill has not asked it: \
                 `undercroft site status` tells whether the standby can be read.",
                printable(&other.url)
            )?;
        }
        writeln!(
            out,
            "{LATER_TARGETS} If you added one later, this drill has not asked it. Make a new backup, or repeat its \
             `undercroft replicate add` during a recovery to get its objects back."
        )
    }
}
