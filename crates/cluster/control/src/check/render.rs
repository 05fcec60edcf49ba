//! The outcome of a check in sentences. A running server sends this text with its reply to `meta verify`.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use types::units::ByteSize;

use super::document::{Document, DriveOutcome, Problem, Verdict};

/// Problems of one kind that are shown.
const SHOWN: usize = 20;

impl Document {
    /// The report for people, with a newline at its end.
    pub fn text(&self) -> String {
        let mut out = String::new();
        // Writing to a String does not fail.
        let _ = write(self, &mut out);
        out
    }
}

fn write(document: &Document, out: &mut String) -> std::fmt::Result {
    for drive in &document.drives {
        let id = drive.id.as_deref().unwrap_or("?");
        write!(out, "Drive {id} ({}): ", drive.path)?;
        match drive.state {
            DriveOutcome::Checked => {
                let (shards, segments, files) = (drive.shards, drive.segments, drive.files);
                writeln!(
                    out,
                    "{shards} shards in {segments} segments and {files} files, {} read",
                    ByteSize(drive.bytes)
                )
            }
            DriveOutcome::Listed => writeln!(out, "listed"),
            DriveOutcome::Missing => writeln!(out, "missing"),
            DriveOutcome::Unusable => writeln!(out, "unusable"),
        }?;
    }
    let counts = document.counts();
    if document.error.is_none() {
        writeln!(
            out,
            "Metadata ({}): {} buckets, {} objects ({}), {} blobs, {} uploads in progress",
            document.metadata,
            counts.buckets,
            counts.objects,
            ByteSize(counts.object_bytes),
            counts.blobs,
            counts.uploads
        )?;
        if counts.noncurrent_versions + counts.delete_markers > 0 {
            let (versions, markers) = (counts.noncurrent_versions, counts.delete_markers);
            let bytes = ByteSize(counts.noncurrent_bytes);
            writeln!(out, "Versions: {versions} noncurrent ({bytes}), {markers} delete markers")?;
        }
        if counts.tables > 0 {
            let (tables, items) = (counts.tables, counts.items);
            writeln!(
                out,
                "Tables: {tables}, with {items} items ({})",
                ByteSize(counts.item_bytes)
            )?;
        }
        writeln!(
            out,
            "Pending work: {} deletions, {} repairs, {} unreferenced shards ({}). Collection keeps {} of those \
             shards, because an object or a newer backup may need them.",
            counts.garbage,
            counts.repair_tasks,
            counts.orphan_shards,
            ByteSize(counts.bytes_unnamed),
            counts.kept_orphan_shards
        )?;
    }
    problems(document, out)?;
    conclusion(document, out)
}

/// Grouped by kind and remedy, the worst first.
fn problems(document: &Document, out: &mut String) -> std::fmt::Result {
    type Group<'a> = (std::cmp::Reverse<u8>, &'a str, &'a str);
    let mut groups: BTreeMap<Group<'_>, Vec<&Problem>> = BTreeMap::new();
    for problem in document.problems.iter() {
        let group = (std::cmp::Reverse(problem.rank), &*problem.kind, problem.remedy.as_str());
        groups.entry(group).or_default().push(problem);
    }
    for ((_, kind, remedy), group) in groups {
        let severity = group.first().map_or("", |problem| &*problem.severity);
        writeln!(out, "\n{severity}: {kind}, {} in all. {remedy}", group.len())?;
        for problem in group.iter().take(SHOWN) {
            one(problem, out)?;
        }
        if group.len() > SHOWN {
            writeln!(out, "  and {} more; --json lists them", group.len() - SHOWN)?;
        }
    }
    if document.left_out() > 0 {
        writeln!(out, "\n{} further problems were not kept.", document.left_out())?;
    }
    Ok(())
}

fn one(problem: &Problem, out: &mut String) -> std::fmt::Result {
    write!(out, "  ")?;
    if let Some(object) = problem.object.as_ref().or(problem.table.as_ref()) {
        let version = problem.version.as_ref().map(|id| format!(" (version {id})"));
        write!(out, "{}{}: ", printable(object), version.unwrap_or_default())?;
    }
    write!(out, "{}", printable(&problem.message))?;
    for lost in &problem.lost {
        match lost.part {
            Some(part) => write!(out, " Part {part}, bytes {} to {}.", lost.from, lost.to)?,
            None => write!(out, " Bytes {} to {}.", lost.from, lost.to)?,
        }
    }
    if let Some(path) = &problem.path {
        write!(out, " ({})", printable(path))?;
    }
    writeln!(out)
}

fn conclusion(document: &Document, out: &mut String) -> std::fmt::Result {
    let counts = document.counts();
    let no_keyring = tables::check::ProblemKind::KeyringMissing.name();
    match document.status {
        Verdict::Lost if document.problems.iter().any(|problem| problem.kind == no_keyring) => {
            writeln!(
                out,
                "\nEncrypted data or secrets cannot be read: no keyring that was found opens them. They are lost \
                 unless you bring the keyring back. See above, also for other damage."
            )
        }
        Verdict::Clean => writeln!(out, "\nClean: everything verifies."),
        Verdict::Damaged => writeln!(
            out,
            "\nDamaged, and nothing is lost: all objects can be read. {} of {} blobs have fewer shards than they \
             should.",
            counts.degraded_blobs, counts.blobs
        ),
        Verdict::Lost => writeln!(
            out,
            "\nData is lost or records are wrong: see above. {} of {} objects have lost bytes.",
            counts.lost_objects,
            counts.objects + counts.noncurrent_versions
        ),
        Verdict::Unchecked => {
            let error = document.error.as_deref().unwrap_or("the check did not end");
            writeln!(out, "\nNot checked: {error}.")
        }
    }
}

/// Control characters would let a key's name write over the report.
fn printable(text: &str) -> String {
    text.chars()
        .flat_map(|c| if c.is_control() { c.escape_default().collect() } else { vec![c] })
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_write_nothing_over_the_report() {
        assert_eq!(printable("a\u{1b}[2Jé\n"), "a\\u{1b}[2Jé\\n");
    }
}
