//! Chooses the newest backup of a directory or of a bucket's folder.

use std::collections::BTreeSet;
use std::io;
use std::io::ErrorKind::{NotADirectory, NotFound};
use std::path::Path;

use anyhow::{Context as _, anyhow, bail, ensure};
use host::places::{BACKUPS, META_INSIDE};
use kv::transfer::{PART_SUFFIX, read_header};
use runtime::disk::Disk;
use types::UnixMillis;

use super::bucket::BackupUrl;
use super::encrypted::{self, EncryptedHeader, HEADER_MAX_BYTES};
use super::name::{BackupForm, BackupName};
use super::source::FetchedBackup;

/// The newest backup of a place. Backups are named by their path or URL.
pub(super) struct Choice {
    pub(super) newest: String,
    cluster: String,
    next_older: Option<String>,
}

struct Candidate {
    location: String,
    cluster: String,
    made_at: UnixMillis,
}

/// `None` if `path` is no directory. Blocks.
pub(super) fn in_directory(disk: &dyn Disk, path: &Path) -> anyhow::Result<Option<Choice>> {
    let inside = [path.join(META_INSIDE).join(BACKUPS), path.join(BACKUPS)];
    let mut names = match backup_names(disk, path) {
        Err(error) if matches!(error.kind(), NotADirectory | NotFound) => return Ok(None),
        names => names.with_context(|| format!("cannot read {}", path.display()))?,
    };
    let mut dir = path;
    for other in &inside {
        if names.is_empty() && disk.exists(other).unwrap_or(false) {
            names = backup_names(disk, other)
                .with_context(|| format!("cannot read {}", other.display()))?;
            dir = other;
        }
    }
    let location = |name: &str| dir.join(name).display().to_string();
    let scheduled = names.iter().filter_map(|name| BackupName::parse(name)).collect();
    let mut candidates = of_schedules(scheduled, location);
    for name in names.iter().filter(|name| BackupName::parse(name).is_none()) {
        candidates.push(of_header(disk, &dir.join(name)).context(
            "a backup has no readable date, so the newest one is unknown: name the file that you want",
        )?);
    }
    Choice::among(candidates, &path.display().to_string()).map(Some)
}

/// Takes only encrypted backups, because nothing else proves who wrote an object.
pub(super) fn in_bucket(url: &BackupUrl, mut names: Vec<BackupName>) -> anyhow::Result<Choice> {
    if let Some(last) = names.last()
        && names.iter().all(|name| name.form == BackupForm::Plain)
    {
        bail!(
            "{url} has only unencrypted backups: name the one that you trust, such as {url}/{last}"
        );
    }
    names.retain(|name| name.form == BackupForm::Encrypted);
    Choice::among(of_schedules(names, |name| format!("{url}/{name}")), &url.to_string())
}

/// The first bytes of a file, enough for the header of an encrypted backup. Blocks.
pub(super) fn beginning(disk: &dyn Disk, path: &Path) -> io::Result<Vec<u8>> {
    let file = disk.open(path, false)?;
    file.read_vec(file.len()?.min(HEADER_MAX_BYTES as u64) as usize, 0, true)
}

fn backup_names(disk: &dyn Disk, dir: &Path) -> io::Result<Vec<String>> {
    let files = disk.list(dir)?.into_iter().filter(|entry| !entry.is_dir);
    let is_backup = |name: &String| {
        BackupForm::of_name(name).is_some()
            || (!name.ends_with(PART_SUFFIX) && begins_as_backup(disk, &dir.join(name)))
    };
    Ok(files.map(|entry| entry.name).filter(is_backup).collect())
}

/// `meta backup` takes any name, and to pass over its file would restore an older one.
fn begins_as_backup(disk: &dyn Disk, path: &Path) -> bool {
    // A pipe has no length, and opening it would wait for a writer.
    disk.stamp(path).is_ok_and(|file| file.len > 0) && of_header(disk, path).is_ok()
}

/// The numbers order these, so a backup never counts as older than its predecessor, whatever the clock said.
fn of_schedules(mut names: Vec<BackupName>, location: impl Fn(&str) -> String) -> Vec<Candidate> {
    names.sort();
    let mut made_at = UnixMillis(0);
    let mut candidates = Vec::new();
    for name in names {
        made_at = made_at.max(name.made_at);
        let location = location(name.as_str());
        candidates.push(Candidate { location, cluster: name.cluster, made_at });
    }
    candidates
}

fn of_header(disk: &dyn Disk, path: &Path) -> anyhow::Result<Candidate> {
    let location = path.display().to_string();
    let bytes = beginning(disk, path).with_context(|| format!("cannot read {location}"))?;
    if !encrypted::is_encrypted(&bytes) {
        let header = read_header(disk, path)?;
        return Ok(Candidate { location, cluster: header.cluster, made_at: header.made_at });
    }
    let header = EncryptedHeader::parse(&bytes);
    let header = header.with_context(|| format!("{location} cannot be used"))?;
    let header = header.with_context(|| format!("{location} is cut off"))?;
    Ok(Candidate { location, cluster: header.cluster, made_at: header.made_at })
}

impl Choice {
    fn among(mut candidates: Vec<Candidate>, place: &str) -> anyhow::Result<Self> {
        // The sort is stable, so it keeps the order of a schedule.
        candidates.sort_by_key(|candidate| candidate.made_at);
        let mut clusters = BTreeSet::new();
        let newest_of_each = candidates.iter().rev().filter(|it| clusters.insert(&it.cluster));
        let newest_of_each = Vec::from_iter(newest_of_each.map(|it| it.location.as_str()));
        ensure!(
            newest_of_each.len() <= 1,
            "{place} has backups of several clusters: name the one that you want. The newest of each are {}",
            newest_of_each.join(", ")
        );
        let newest = candidates.pop().with_context(|| {
            format!(
                "{place} has no backup. The default backups lie on only one of a machine's drives"
            )
        })?;
        let next_older = candidates.pop().map(|candidate| candidate.location);
        Ok(Self { newest: newest.location, cluster: newest.cluster, next_older })
    }

    /// Never falls back to an older backup, which would lose more than the operator expects.
    pub(super) fn judge(
        &self,
        fetched: anyhow::Result<FetchedBackup>,
    ) -> anyhow::Result<FetchedBackup> {
        let error = match fetched {
            Ok(backup) if backup.summary.header.cluster == self.cluster => return Ok(backup),
            Ok(backup) => anyhow!(
                "{} is a backup of the cluster {}, not of the one in its name",
                self.newest,
                backup.summary.header.cluster
            ),
            Err(error) => error,
        };
        match &self.next_older {
            Some(older) => bail!("{error:#}. The next older backup is {older}"),
            None => Err(error),
        }
    }
}
