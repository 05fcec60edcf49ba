//! The outcome of a check: one document, for programs as it is, for people rendered.

use std::borrow::Cow;

use object_check::{Counts, Severity};
use serde::{Deserialize, Serialize};
use shards::check::DriveCounts;
use shards::{Identity, OpenError};
use types::DriveId;

/// Version of the document. Fields may be added without a change of it.
const VERSION: u32 = 1;

/// Problems that are kept in memory and listed: so many that lose something, and so many others.
const PROBLEMS_MAX: usize = 100_000;

/// The exit code of a check that did not reach its end.
pub const NOT_CHECKED: u8 = 3;

/// The result of a check.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Document {
    v: u32,
    pub(super) status: Verdict,
    /// Why the check could not be made, or not to its end.
    pub(super) error: Option<String>,
    /// The metadata directory.
    pub(super) metadata: String,
    pub(super) drives: Vec<Drive>,
    pub(super) problems: Problems,
    /// Problems that were found and are not listed.
    problems_left_out: u64,
    counts: Total,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Verdict {
    Clean,
    /// Every object is still readable.
    Damaged,
    /// Data is lost, or records are wrong.
    Lost,
    #[default]
    Unchecked,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum DriveOutcome {
    /// Its files were read.
    Checked,
    /// A running server listed its shards.
    Listed,
    #[default]
    Missing,
    Unusable,
}

/// A drive.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct Drive {
    pub(super) id: Option<String>,
    pub(super) path: String,
    pub(super) state: DriveOutcome,
    pub(super) segments: u64,
    pub(super) unsealed_segments: u64,
    pub(super) files: u64,
    pub(super) temporary_files: u64,
    /// Live copies, damaged ones included.
    pub(super) shards: u64,
    /// Bytes of files read.
    pub(super) bytes: u64,
}

/// A problem.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Problem {
    pub(super) kind: Cow<'static, str>,
    /// `note`, `damaged`, `record` or `lost`.
    pub(super) severity: Cow<'static, str>,
    pub(super) drive: Option<String>,
    pub(super) path: Option<String>,
    /// `bucket/key`; no bucket's name has a slash.
    pub(super) object: Option<String>,
    /// The version id of `object`, in a bucket with versioning.
    pub(super) version: Option<String>,
    /// `account/name`
    pub(super) table: Option<String>,
    pub(super) blob: Option<String>,
    pub(super) margin: Option<i64>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(super) lost: Vec<Lost>,
    pub(super) message: String,
    pub(super) remedy: String,
    #[serde(skip)]
    pub(super) rank: u8,
}

/// Bytes that cannot be read: from the first, up to but without the last.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Lost {
    pub(super) part: Option<u16>,
    pub(super) from: u64,
    pub(super) to: u64,
}

/// The problems that are listed, and how many are not.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(transparent)]
pub(super) struct Problems {
    listed: Vec<Problem>,
    /// How many of `listed` are bad, and how many are not.
    #[serde(skip)]
    counts: [usize; 2],
    #[serde(skip)]
    left_out: u64,
    #[serde(skip)]
    worst: u8,
}

impl Problems {
    pub(super) fn push(&mut self, problem: Problem) {
        self.worst = self.worst.max(problem.rank);
        let [bad, others] = &mut self.counts;
        let count = if problem.rank > 1 { bad } else { others };
        if *count < PROBLEMS_MAX {
            *count += 1;
            self.listed.push(problem);
        } else {
            self.left_out += 1;
        }
    }

    pub(super) fn iter(&self) -> std::slice::Iter<'_, Problem> {
        self.listed.iter()
    }
}

/// What there is, in all.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Total {
    pub(super) buckets: u64,
    pub(super) objects: u64,
    pub(super) object_bytes: u64,
    pub(super) noncurrent_versions: u64,
    pub(super) noncurrent_bytes: u64,
    pub(super) delete_markers: u64,
    pub(super) lost_objects: u64,
    pub(super) blobs: u64,
    pub(super) degraded_blobs: u64,
    pub(super) uploads: u64,
    pub(super) parts: u64,
    pub(super) shards: u64,
    pub(super) orphan_shards: u64,
    pub(super) kept_orphan_shards: u64,
    pub(super) garbage_shards: u64,
    pub(super) torn_shards: u64,
    pub(super) garbage: u64,
    pub(super) repair_tasks: u64,
    pub(super) holds: u64,
    pub(super) bytes_named: u64,
    pub(super) bytes_unnamed: u64,
    pub(super) tables: u64,
    pub(super) items: u64,
    pub(super) item_bytes: u64,
}

impl Drive {
    pub(super) fn checked(id: DriveId, path: String, counts: DriveCounts, live: u64) -> Self {
        Self {
            id: Some(id.to_string()),
            path,
            state: DriveOutcome::Checked,
            segments: counts.segments,
            unsealed_segments: counts.unsealed,
            files: counts.files,
            temporary_files: counts.temporary,
            shards: live,
            bytes: counts.bytes,
        }
    }

    /// One that told what it has, of a store that is running: its files were not read.
    pub(super) fn listed(id: DriveId, path: String) -> Self {
        Self { id: Some(id.to_string()), path, state: DriveOutcome::Listed, ..Self::default() }
    }

    pub(super) fn missing(id: DriveId, path: String) -> Self {
        Self { id: Some(id.to_string()), path, state: DriveOutcome::Missing, ..Self::default() }
    }
}

/// The word for a severity, and how bad it is: 0 is fine.
pub(super) fn severity(severity: Severity) -> (Cow<'static, str>, u8) {
    let (word, rank) = match severity {
        Severity::Note => ("note", 0),
        Severity::Damaged => ("damaged", 1),
        Severity::Record => ("record", 2),
        Severity::Lost => ("lost", 2),
    };
    (word.into(), rank)
}

impl Document {
    /// Counts of the records and of the copies on the drives.
    pub(super) fn count(&mut self, counts: &Counts) {
        self.counts = Total {
            buckets: counts.buckets,
            objects: counts.objects,
            object_bytes: counts.object_bytes,
            noncurrent_versions: counts.noncurrent,
            noncurrent_bytes: counts.noncurrent_bytes,
            delete_markers: counts.markers,
            lost_objects: counts.lost_objects,
            blobs: counts.blobs,
            degraded_blobs: counts.degraded_blobs,
            uploads: counts.uploads,
            parts: counts.parts,
            shards: counts.shards,
            orphan_shards: counts.orphan_shards,
            kept_orphan_shards: counts.kept_orphan_shards,
            garbage_shards: counts.garbage_shards,
            garbage: counts.garbage,
            repair_tasks: counts.repair_tasks,
            holds: counts.holds,
            bytes_named: counts.bytes_named,
            bytes_unnamed: counts.bytes_unnamed,
            ..self.counts
        };
    }

    /// Counts of the records of tables.
    pub(super) fn count_tables(&mut self, counts: &tables::check::Counts) {
        let tables::check::Counts { tables, items, item_bytes } = *counts;
        self.counts = Total { tables, items, item_bytes, ..self.counts };
    }

    /// So many shards were torn when they were written.
    pub(super) fn torn(&mut self, shards: u64) {
        self.counts.torn_shards += shards;
    }

    /// What there is.
    pub(super) fn counts(&self) -> &Total {
        &self.counts
    }

    /// Problems that are not listed.
    pub(super) fn left_out(&self) -> u64 {
        self.problems_left_out
    }

    /// A place where a drive may be and none can be checked; `id` is that of the drive that was last there.
    pub(super) fn unusable(&mut self, id: Option<DriveId>, path: &str, error: &OpenError) {
        let is_absent = matches!(error, OpenError::NotFormatted { .. });
        let (state, remedy) = match error {
            OpenError::NotFormatted { .. } => {
                (DriveOutcome::Missing, "Mount it, or name the directory where the drive is.")
            }
            OpenError::Newer { .. } => {
                (DriveOutcome::Unusable, "Check with the newer version that wrote it.")
            }
            OpenError::Damaged { .. } => (
                DriveOutcome::Unusable,
                "Put drive.json back from a copy of it; or start the store without this drive.",
            ),
            _ => (DriveOutcome::Unusable, "See to the disk, and check again."),
        };
        let id = id.map(|id| id.to_string());
        let drive = Drive { id: id.clone(), path: path.to_owned(), state, ..Drive::default() };
        self.drives.push(drive);
        // Of a drive that is known and not there, the records are asked what they miss.
        if !is_absent || id.is_none() {
            self.drive_problem("drive_unusable", id, path, format!("{error}."), remedy);
        }
    }

    /// A drive of another cluster.
    pub(super) fn foreign(&mut self, identity: &Identity, path: &str) {
        let message = format!("It is a drive of another cluster, {}.", identity.cluster);
        let remedy = "Leave it out, and name the directory of the drive that belongs here.";
        let id = Some(identity.drive.to_string());
        self.drive_problem("drive_foreign", id, path, message, remedy);
    }

    /// A drive that was there already, under another path.
    pub(super) fn twice(&mut self, identity: &Identity, path: &str) {
        let id = identity.drive.to_string();
        let message = format!("It says that it is drive {id}, as another directory does.");
        let remedy = "One is a copy of the other: leave out the one that is not in use.";
        self.drive_problem("drive_twice", Some(id), path, message, remedy);
    }

    fn drive_problem(
        &mut self,
        kind: &'static str,
        drive: Option<String>,
        path: &str,
        message: String,
        remedy: &str,
    ) {
        let (severity, rank) = severity(Severity::Damaged);
        self.problems.push(Problem {
            kind: kind.into(),
            severity,
            drive,
            path: Some(path.to_owned()),
            object: None,
            version: None,
            table: None,
            blob: None,
            margin: None,
            lost: Vec::new(),
            message,
            remedy: remedy.to_owned(),
            rank,
        });
    }

    /// Sets the verdict; `error` ended the check early.
    pub(super) fn concluded(self, error: Option<anyhow::Error>) -> Self {
        let status = match (&error, self.problems.worst) {
            (Some(_), _) => Verdict::Unchecked,
            (None, 0) => Verdict::Clean,
            (None, 1) => Verdict::Damaged,
            (None, _) => Verdict::Lost,
        };
        let error = error.map(|error| format!("{error:#}"));
        Self { v: VERSION, status, error, problems_left_out: self.problems.left_out, ..self }
    }

    /// The document of a check that could not start.
    pub fn unchecked(error: anyhow::Error) -> Self {
        Self::default().concluded(Some(error))
    }

    /// 0: clean. 1: damaged, but every object is readable. 2: data is lost or records are wrong. 3: [`NOT_CHECKED`].
    pub fn exit_code(&self) -> u8 {
        match self.status {
            Verdict::Clean => 0,
            Verdict::Damaged => 1,
            Verdict::Lost => 2,
            Verdict::Unchecked => NOT_CHECKED,
        }
    }
}
