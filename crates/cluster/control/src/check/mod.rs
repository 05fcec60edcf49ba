//! Verifies a store, and reports what is damaged, what that means and what repairs it.
//!
//! The check changes nothing, except that opening the metadata replays its journal. This module combines `shards::check` (files) with `object_check` and `tables::check` (records)
//! into one [`Document`].

mod document;
mod drives;
mod identities;
mod rehearsal;
mod render;
mod tables;

pub use document::{Document, NOT_CHECKED};
pub use drives::DriveProgress;
pub use rehearsal::BackupContents;
pub(crate) use rehearsal::check_restored;

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::Context as _;
use host::cluster::{SNAPSHOT_LIFE, drive_dirs};
use host::places::Mode;
use keys::Keyring;
use kv::Kv;
use object_check::{Copies, ProblemKind};
use objects::Engine;
use placement::Layout;
use runtime::Runtime;
use runtime::disk::Disk;
use shards::OpenError;
use shards::check::DriveCheck;
use tenancy::Keychain;
use types::DriveId;

use crate::place::StorePlace;
use document::{Drive, DriveOutcome, Problem};

/// The file of the keys that seal the tables of a stopped store.
#[derive(Clone, Copy, Debug)]
pub enum KeyringFile<'a> {
    /// The operator named this file, so it must exist.
    Named(&'a Path),
    /// A start would look here, and for copies on the drives.
    Default(&'a Path),
}

/// Checks every file and record of a stopped store, on the calling thread. An error that ends the check early is part of the document.
pub fn stopped(
    place: &StorePlace,
    keyring: KeyringFile<'_>,
    progress: &dyn Fn(DriveProgress<'_>),
) -> Document {
    let mut document = Document::default();
    let checked = check(place, keyring, progress, &mut document);
    document.concluded(checked.err())
}

/// The handles of a running store.
pub(crate) struct RunningStore {
    pub(crate) engine: Engine,
    pub(crate) kv: Arc<dyn Kv>,
    pub(crate) keychain: Keychain,
    pub(crate) runtime: Runtime,
    /// The metadata directory.
    pub(crate) metadata: String,
}

impl RunningStore {
    /// Checks its records against each other and against the shards that its drives list.
    ///
    /// # Errors
    /// When the records cannot be read to their end.
    pub(crate) async fn check(self) -> anyhow::Result<Document> {
        let (engine, layout) = (&self.engine, self.engine.layout());
        let mut document = Document::default();
        document.metadata = self.metadata;
        let mut report = |problem| document.problems.push(drives::of_record(problem));
        let audit = engine.audit(&mut report).await.context("the records could not be read")?;
        document.count(&audit.counts);
        for drive in &layout.drives {
            let hint = drive.path_hint.clone();
            let is_away = audit.away.contains(&drive.id);
            let listed = if is_away { Drive::missing } else { Drive::listed };
            document.drives.push(listed(drive.id, hint));
        }
        let reader = self.kv.snapshot_for(SNAPSHOT_LIFE).await?;
        // Not before: keys are in the keyring before anything in the records needs them.
        let keyrings: Vec<Keyring> =
            self.keychain.keyring().iter().map(|keyring| Keyring::clone(keyring)).collect();
        let checked = tables::check(&*reader, &keyrings, &self.runtime, &mut document).await;
        checked.context("the records of tables could not be read")?;
        let checked = identities::check(&*reader, &mut document).await;
        checked.context("the records of identities could not be read")?;
        Ok(document.concluded(None))
    }
}

fn check(
    place: &StorePlace,
    keyring: KeyringFile<'_>,
    progress: &dyn Fn(DriveProgress<'_>),
    document: &mut Document,
) -> anyhow::Result<()> {
    let StorePlace { mode, meta, disk, runtime, .. } = place;
    let executor = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .context("the system gives no timer")?;
    document.metadata = meta.display().to_string();
    // Lock the drives first, so that the check never opens the metadata of a running server.
    let found = Finder::new(disk, mode)?;
    let metadata = executor.block_on(place.open());
    let layout = metadata.as_ref().ok().and_then(|at_rest| at_rest.layout.clone());
    let found = found.with(disk, mode, layout.as_ref())?;
    let drives = found.drives.iter().map(|place| &*place.path);
    tables::check_shares(drives.clone(), document);
    let keyrings = tables::keyrings(keyring, drives)?;
    if found.drives.is_empty() && metadata.is_err() {
        return metadata.map(|_| ()).context("no drive was found either");
    }
    let mut copies = Copies::default();
    let cluster = metadata.as_ref().ok().and_then(|at| at.record.as_ref());
    let cluster = cluster.map(|record| record.id.clone());
    let records = metadata.as_ref().ok().map(|_| (cluster.as_deref(), layout.as_ref()));
    // No store starts before the end, not even without its metadata.
    let _locked = verify_drives(found, records, &mut copies, progress, document);
    let at_rest =
        metadata.context("only the drives were checked, and not what is on them for whom")?;
    executor
        .block_on(async {
            let kv = at_rest.kv();
            let reader = kv.snapshot_for(SNAPSHOT_LIFE).await?;
            let sessions = kv.sessions().await?;
            let mut report = |problem| document.problems.push(drives::of_record(problem));
            let counts =
                object_check::check(&*reader, &sessions, Some(&mut copies), &mut report).await?;
            document.count(&counts);
            tables::check(&*reader, &keyrings, runtime, document).await?;
            identities::check(&*reader, document).await?;
            drop(reader);
            at_rest.close().await
        })
        .context("the metadata could not be read to its end")?;
    document.tell_missing(layout.as_ref());
    Ok(())
}

/// What is at a place where a drive may be.
struct Place {
    path: PathBuf,
    hint: String,
    drive: Result<DriveCheck, OpenError>,
}

/// The drives that were found, locked.
struct Finder {
    drives: Vec<Place>,
}

impl Finder {
    /// Those that can be found without metadata.
    fn new(disk: &Arc<dyn Disk>, mode: &Mode) -> anyhow::Result<Self> {
        Self { drives: Vec::new() }.with(disk, mode, None)
    }

    /// And those that the layout knows of.
    fn with(
        mut self,
        disk: &Arc<dyn Disk>,
        mode: &Mode,
        layout: Option<&Layout>,
    ) -> anyhow::Result<Self> {
        for (path, hint) in drive_dirs(&**disk, mode, layout)? {
            if self.drives.iter().any(|place| place.path == path) {
                continue;
            }
            let drive = DriveCheck::open(disk.clone(), &path);
            if let Err(error @ OpenError::Locked { .. }) = drive {
                return Err(error).context(
                    "a store that is running cannot be checked: stop it, and check again. Nothing was changed",
                );
            }
            self.drives.push(Place { path, hint, drive });
        }
        Ok(self)
    }
}

impl Place {
    fn id(&self) -> Option<DriveId> {
        self.drive.as_ref().ok().map(|drive| drive.identity().drive)
    }
}

/// Verifies all drives; `records` is what the metadata says of them, if it can be read. They stay locked.
fn verify_drives(
    found: Finder,
    records: Option<(Option<&str>, Option<&Layout>)>,
    copies: &mut Copies,
    progress: &dyn Fn(DriveProgress<'_>),
    document: &mut Document,
) -> Vec<DriveCheck> {
    let (cluster, layout) = records.unwrap_or_default();
    let total = found.drives.len();
    let present: BTreeSet<DriveId> = found.drives.iter().filter_map(Place::id).collect();
    let mut seen = BTreeSet::new();
    let mut locked = Vec::new();
    for (number, place) in found.drives.into_iter().enumerate() {
        let shown = place.path.display().to_string();
        let check = match place.drive {
            Ok(check) => check,
            Err(error) => {
                let known = layout.iter().flat_map(|layout| &layout.drives);
                let mut known = known.filter(|drive| !present.contains(&drive.id));
                let last_here = known.find(|drive| drive.path_hint == place.hint);
                document.unusable(last_here.map(|drive| drive.id), &shown, &error);
                continue;
            }
        };
        let identity = check.identity().clone();
        if cluster.is_some_and(|cluster| cluster != identity.cluster) {
            document.foreign(&identity, &shown);
            continue;
        }
        if !seen.insert(identity.drive) {
            document.twice(&identity, &shown);
            continue;
        }
        copies.add_drive(identity.drive);
        let path = &place.path;
        let report = |bytes, is_done| {
            progress(DriveProgress { number: number + 1, total, path, bytes, is_done })
        };
        let mut observer = drives::Collector::new(
            identity.drive,
            &place.path,
            copies,
            document,
            &report,
            records.is_none(),
        );
        let counts = check.run(&mut observer);
        let live = observer.finish();
        document.drives.push(Drive::checked(identity.drive, shown, counts, live));
        locked.push(check);
    }
    locked
}

impl Document {
    /// Drives that the layout has and that were not looked at, if nothing else has told of them.
    fn tell_missing(&mut self, layout: Option<&Layout>) {
        let checked: BTreeSet<String> = self
            .drives
            .iter()
            .filter(|d| d.state == DriveOutcome::Checked)
            .filter_map(|d| d.id.clone())
            .collect();
        let told: BTreeSet<String> = self
            .problems
            .iter()
            .filter(|problem| problem.kind == ProblemKind::DriveMissing.name())
            .filter_map(|problem| problem.drive.clone())
            .collect();
        for drive in layout.iter().flat_map(|layout| &layout.drives) {
            let id = drive.id.to_string();
            if checked.contains(&id) {
                continue;
            }
            if !self.drives.iter().any(|known| known.id.as_ref() == Some(&id)) {
                self.drives.push(Drive::missing(drive.id, drive.path_hint.clone()));
            }
            if !told.contains(&id) {
                let message = format!(
                    "Drive {id} could not be looked at; it was last at {}. No record names a copy on it.",
                    drive.path_hint
                );
                let kind = ProblemKind::DriveMissing;
                let problem = object_check::Problem::new(kind, message);
                self.problems.push(Problem { drive: Some(id), ..drives::of_record(problem) });
            }
        }
    }
}
