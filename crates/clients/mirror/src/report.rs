//! The report of a run: both sides in figures, and every difference by its cause.

use std::collections::BTreeMap;
use std::fmt;

use serde::Serialize;
use types::units::ByteSize;

use crate::fault::{FaultKind, MirrorFault};
use crate::stores::ListedVersion;

/// The names that a report keeps for one cause; it counts the rest.
const NAMES_MAX: usize = 100_000;
const NAMES_SHOWN: usize = 10;
/// Servers put keys and request ids into their messages. Beyond this many causes, the message goes with the name.
const CAUSES_MAX: usize = 200;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Severity {
    /// A call has failed.
    Failed,
    /// The sides differ.
    Differs,
    /// The sides differed when the pass began.
    Changed,
    /// No run can carry it over.
    #[serde(rename = "not_carried_over")]
    Left,
    Note,
}

#[derive(Debug, Serialize)]
struct FindingGroup {
    kind: Severity,
    cause: String,
    count: u64,
    names: Vec<String>,
}

#[derive(Default)]
pub(crate) struct Findings {
    groups: BTreeMap<(Severity, String), FindingGroup>,
    /// Set when a side has stopped answering.
    pub(crate) has_stopped: bool,
    /// Set for a running MinIO, which may serve keys that no listing shows.
    pub(crate) may_miss_keys: bool,
}

/// One bucket on both sides, as the last pass has listed it.
#[derive(Debug, Default, Serialize)]
pub(crate) struct BucketTally {
    pub(crate) name: String,
    pub(crate) source_versions: u64,
    pub(crate) source_bytes: u64,
    pub(crate) target_versions: u64,
    pub(crate) target_bytes: u64,
}

#[derive(Clone, Copy, Debug, Default, Serialize)]
pub(crate) struct RunTotals {
    pub(crate) passes: u64,
    pub(crate) copied_versions: u64,
    pub(crate) copied_bytes: u64,
    pub(crate) removed_versions: u64,
    pub(crate) seconds: u64,
}

/// The result of a run.
#[derive(Debug, Serialize)]
pub struct MirrorReport {
    /// 0: both sides are equal. 1: they differ, or a call has failed. 3: they are equal, but for what cannot be carried over.
    pub exit_code: u8,
    is_dry_run: bool,
    has_compared_bytes: bool,
    #[serde(skip)]
    may_miss_keys: bool,
    #[serde(flatten)]
    totals: RunTotals,
    buckets: Vec<BucketTally>,
    identities: BTreeMap<&'static str, usize>,
    findings: Vec<FindingGroup>,
}

/// Keys are their owners' text, and must not steer a terminal.
pub(crate) fn printable(text: &str) -> String {
    text.chars()
        .map(|it| if it.is_control() { it.escape_default().to_string() } else { it.to_string() })
        .collect()
}

impl BucketTally {
    pub(crate) fn add(&mut self, from: &[ListedVersion], to: &[ListedVersion]) {
        self.source_versions += from.len() as u64;
        self.target_versions += to.len() as u64;
        self.source_bytes += from.iter().map(|it| it.size).sum::<u64>();
        self.target_bytes += to.iter().map(|it| it.size).sum::<u64>();
    }
}

impl Findings {
    fn group(&mut self, kind: Severity, cause: &str) -> &mut FindingGroup {
        let new = || FindingGroup { kind, cause: cause.to_owned(), count: 0, names: Vec::new() };
        self.groups.entry((kind, cause.to_owned())).or_insert_with(new)
    }

    /// An empty `name` stands for the whole run.
    pub(crate) fn add(&mut self, kind: Severity, cause: &str, name: &str) {
        let is_rare =
            self.groups.len() >= CAUSES_MAX && !self.groups.contains_key(&(kind, cause.to_owned()));
        let group = self.group(kind, if is_rare { "further causes" } else { cause });
        let room = if kind == Severity::Changed { NAMES_SHOWN } else { NAMES_MAX };
        // A copy that is repeated makes its remarks again.
        if group.names.last().is_some_and(|last| last == name) {
            return;
        }
        group.count += 1;
        if group.names.len() < room && !name.is_empty() {
            group.names.push(if is_rare { format!("{name}: {cause}") } else { name.to_owned() });
        }
    }

    pub(crate) fn add_once(&mut self, kind: Severity, cause: &str) {
        self.group(kind, cause).count = 1;
    }

    /// Records a failure that has ended the work on a bucket.
    pub(crate) fn stop(&mut self, fault: &MirrorFault, bucket: &str) {
        self.has_stopped |= fault.kind == FaultKind::Passing;
        self.add(fault.severity(), &fault.message, bucket);
    }

    pub(crate) fn append(&mut self, other: Self) {
        self.has_stopped |= other.has_stopped;
        for FindingGroup { kind, cause, count, names } in other.groups.into_values() {
            let group = self.group(kind, &cause);
            group.count += count;
            group.names.extend(names.into_iter().take(NAMES_MAX - group.names.len()));
        }
    }

    pub(crate) fn has(&self, kind: Severity) -> bool {
        self.groups.values().any(|it| it.kind == kind)
    }

    /// One cause of this kind, with an example.
    pub(crate) fn first(&self, kind: Severity) -> Option<String> {
        let FindingGroup { cause, count, names, .. } =
            self.groups.values().find(|it| it.kind == kind)?;
        Some(match names.iter().min() {
            None => cause.clone(),
            Some(name) if *count == 1 => format!("{cause} ({name})"),
            Some(name) => format!("{cause} ({name} and {} more)", count - 1),
        })
    }
}

impl MirrorReport {
    pub(crate) fn new(
        buckets: Vec<BucketTally>,
        identities: BTreeMap<&'static str, usize>,
        findings: Findings,
        totals: RunTotals,
        (is_dry_run, has_compared_bytes): (bool, bool),
    ) -> Self {
        let may_miss_keys = findings.may_miss_keys;
        let mut findings = Vec::from_iter(findings.groups.into_values());
        for group in &mut findings {
            // A watch repeats its remarks, and a listing that is out of order repeats keys.
            let named = group.names.len();
            group.names.sort();
            group.names.dedup();
            group.count -= (named - group.names.len()) as u64;
        }
        let exit_code = match findings.first().map(|it| it.kind) {
            None | Some(Severity::Note) => 0,
            Some(Severity::Left) => 3,
            Some(_) => 1,
        };
        Self {
            exit_code,
            is_dry_run,
            has_compared_bytes,
            may_miss_keys,
            totals,
            buckets,
            identities,
            findings,
        }
    }

    fn verdict(&self) -> &'static str {
        match self.findings.first().map(|it| it.kind) {
            Some(Severity::Failed) if self.is_dry_run => {
                "The comparison is incomplete. Nothing was changed."
            }
            Some(Severity::Failed) => {
                "The copy is incomplete. All that was copied stays: mend the failures, and run this again."
            }
            Some(Severity::Differs) if self.is_dry_run => "The sides differ. Nothing was changed.",
            Some(Severity::Differs) => "The sides differ.",
            Some(Severity::Changed) => {
                "The source is still being written. Stop its writers and run this again, or follow it with --watch."
            }
            Some(Severity::Left) => "The sides are equal, except for what was not carried over.",
            _ if self.has_compared_bytes && self.may_miss_keys => {
                "The sides are equal, byte for byte, in the keys that MinIO lists."
            }
            _ if self.has_compared_bytes => "The sides are equal, byte for byte.",
            _ => {
                "The sides are equal by their listings and metadata. --verify also compares the bytes."
            }
        }
    }
}

impl fmt::Display for MirrorReport {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let width = self.buckets.iter().map(|it| it.name.len()).max().unwrap_or(0).max(6);
        writeln!(
            out,
            "{:width$}  {:>15}  {:>11}  {:>15}  {:>11}",
            "BUCKET", "SOURCE VERSIONS", "SIZE", "TARGET VERSIONS", "SIZE"
        )?;
        for it in &self.buckets {
            let [ours, theirs] =
                [it.source_bytes, it.target_bytes].map(|bytes| ByteSize(bytes).to_string());
            writeln!(
                out,
                "{:width$}  {:>15}  {ours:>11}  {:>15}  {theirs:>11}",
                printable(&it.name),
                it.source_versions,
                it.target_versions
            )?;
        }
        if !self.identities.is_empty() {
            let counts = Vec::from_iter(
                self.identities.iter().rev().map(|(kind, count)| format!("{count} {kind}")),
            );
            writeln!(out, "\nIdentities of the source: {}.", counts.join(", "))?;
        }
        let mut last = None;
        for FindingGroup { kind, cause, count, names } in &self.findings {
            if last.replace(*kind) != Some(*kind) {
                let heading =
                    ["Failed", "Different", "Still changing", "Not carried over", "Notes"]
                        [*kind as usize];
                writeln!(out, "\n{heading}:")?;
            }
            writeln!(
                out,
                "  {}{}",
                printable(cause),
                if names.is_empty() { String::new() } else { format!(" ({count}):") }
            )?;
            names
                .iter()
                .take(NAMES_SHOWN)
                .try_for_each(|name| writeln!(out, "    {}", printable(name)))?;
            if names.len() > NAMES_SHOWN {
                writeln!(out, "    and {} more, which --json lists", count - NAMES_SHOWN as u64)?;
            }
        }
        let RunTotals { copied_versions, copied_bytes, removed_versions, seconds, .. } =
            self.totals;
        writeln!(out)?;
        if !self.is_dry_run {
            writeln!(
                out,
                "Copied {copied_versions} versions ({}) and removed {removed_versions} in {seconds} s.",
                ByteSize(copied_bytes)
            )?;
        }
        writeln!(out, "{}", self.verdict())
    }
}
