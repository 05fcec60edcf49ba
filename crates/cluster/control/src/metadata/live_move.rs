//! Moving the metadata of a running server to an outside store.

use std::path::Path;
use std::time::Duration;

use host::home::HomeWitness;
use host::metadata::cluster_move::ClusterMove;
use host::metadata::{Engine, Foreign, Location, Marker, MetadataUrl, NotMarked, moved, outside};
use host::records::tell_moved;
use kv::Kv;
use kv::transfer::{Copied, Copy, CopyProgress, Phase, TransferError};
use runtime::Runtime;
use runtime::disk::Disk;
use serde::{Deserialize, Serialize};
use types::{Revision, limits};

use super::PROGRESS_INTERVAL;
use super::cluster_move::move_cluster;
use super::error::MetadataError;
use crate::SecretUrl;
use crate::handles::Control;
use crate::operation::{Operation, Progress, Refusal};

/// The longest time that a move blocks writes, and that a write waits for it.
pub const CHANGES_WAIT: Duration = Duration::from_secs(30);

const OWN_DIRECTORIES: &str = "the store's own directories";

/// Moves the metadata to an outside store while the server serves.
#[derive(Debug, Serialize, Deserialize)]
pub struct MoveMetadata {
    /// The current location; `None` for the store's own directories.
    pub from: Option<SecretUrl>,
    /// The new location, which must be empty.
    pub to: SecretUrl,
}

/// The moved metadata of a running server.
#[derive(Debug, Serialize, Deserialize)]
pub struct MovedLive {
    /// The cluster's id.
    pub cluster: String,
    /// The number of records.
    pub records: u64,
    /// The revision at the switch.
    pub revision: Revision,
    /// How long writes were blocked.
    pub changes_waited_ms: u64,
    /// Always empty: a live move renames nothing.
    pub put_aside: Vec<String>,
    /// The result in sentences.
    pub text: String,
}

impl Operation for MoveMetadata {
    const NAME: &'static str = "move";
    type Reply = MovedLive;
    type Error = MetadataError;

    async fn run(self, control: &Control, progress: &Progress) -> Result<Self::Reply, Self::Error> {
        let parse = |url: &SecretUrl| MetadataUrl::parse(&url.0);
        let (from, to) = (self.from.as_ref().map(parse).transpose()?, parse(&self.to)?);
        let Control { store, runtime, .. } = control;
        // The claim comes first, because a concurrent move would change the marker.
        let claim = store.switch.claim()?;
        check_home(control)?;
        let former = Marker::read(&*store.disk, &store.dir)?;
        check_source(former.as_ref(), from.as_ref())?;
        check_target(&*store.switch, &to).await?;
        if control.membership.is_some() && membership::version::used(&*store.switch).await? < 3 {
            return Err(MetadataError::NotFinalized);
        }
        progress(
            "the server moves the metadata; it goes on when this command is interrupted, and its log tells how it ends",
        );
        let opened = outside::open(&to, Some(&store.cluster), runtime.clone()).await?;
        let kv = opened.kv();
        let copy = Copy {
            from: claim,
            to: kv.clone(),
            runtime: runtime.clone(),
            fence_at_most: CHANGES_WAIT,
        };
        let next = Marker::new(&store.cluster, Engine::Outside(to.shown().to_owned()));
        if let Some(membership) = &control.membership {
            let record = former.and_then(|former| ClusterMove::new(&former.engine, &next.engine));
            let record = record.ok_or(MetadataError::SingleStore)?;
            let copied =
                move_cluster(control, membership, &copy, (&opened, &to), &record, progress).await;
            return copied
                .map(|copied| summary(&store.cluster, &copied, &to))
                .map_err(|error| not_moved(error, &to));
        }
        let commit = async {
            // Writes are blocked now, so no table can appear after this check.
            let checked = check_target(&*store.switch, &to).await.and(check_home(control));
            checked.map_err(|error| TransferError::Remember(Refusal::from(error).message))?;
            replace_marker(&*store.disk, &store.dir, former, next)
        };
        let copied = copy.run(commit, &mut copy_progress(runtime, progress)).await;
        match copied {
            Ok(copied) => {
                store.whereabouts.moved(Location::outside(to.shown()));
                opened.keep_up();
                mark_source_old(control, &copied, from.as_ref(), &to).await;
                Ok(summary(&store.cluster, &copied, &to))
            }
            Err(error) => {
                // The copy's error takes precedence over one of closing.
                let _ = kv.close(CHANGES_WAIT).await;
                Err(not_moved(error, &to))
            }
        }
    }
}

/// The marker goes into the home, and from there to the drives.
fn check_home(control: &Control) -> Result<(), MetadataError> {
    control.drives.files().home_arrivals().map(drop).ok_or(MetadataError::NoHome)
}

/// Refuses a target whose transactions are too small for the tables in `records`, or that a rollback could not open.
pub(super) async fn check_target(records: &dyn Kv, to: &MetadataUrl) -> Result<(), MetadataError> {
    if to.engine() == Foreign::Mongo && membership::version::used(records).await? < 3 {
        return Err(MetadataError::NotFinalized);
    }
    let is_too_small = to.engine().batch_max_ops() < limits::KV_BATCH_MAX_OPS;
    if is_too_small && tables::schema::table::are_any(records).await? {
        return Err(MetadataError::TablesInEtcd);
    }
    Ok(())
}

/// Reports a copy's progress at each new phase, and once per [`PROGRESS_INTERVAL`] within a phase.
pub(super) fn copy_progress<'a>(
    runtime: &Runtime,
    progress: &'a Progress,
) -> impl FnMut(CopyProgress) + Send + use<'a> {
    let clock = runtime.clock.clone();
    let (mut reported, mut last_phase) = (clock.monotonic(), None);
    move |CopyProgress { phase, records, bytes, changes, lag, .. }| {
        let now = clock.monotonic();
        if last_phase == Some(phase) && now < reported + PROGRESS_INTERVAL {
            return;
        }
        (reported, last_phase) = (now, Some(phase));
        let doing = match phase {
            Phase::Reading => "copying",
            Phase::Following => "following changes",
            Phase::Fenced => "changes wait; taking over the last ones",
            Phase::Verifying => "changes wait; comparing",
        };
        progress(&format!(
            "{doing}: {records} records, {bytes} bytes, {changes} changes, {lag} revisions behind"
        ));
    }
}

fn check_source(marker: Option<&Marker>, named: Option<&MetadataUrl>) -> Result<(), MetadataError> {
    let actual = match marker.map(|marker| &marker.engine) {
        Some(Engine::Outside(url)) => url,
        _ => OWN_DIRECTORIES,
    };
    let named = named.map_or(OWN_DIRECTORIES, MetadataUrl::shown);
    if named == actual {
        return Ok(());
    }
    Err(MetadataError::WrongSource { named: named.to_owned(), actual: actual.to_owned() })
}

/// Records the move in the source too, so that a start without the marker does not use stale records.
async fn mark_source_old(
    control: &Control,
    copied: &Copied,
    from: Option<&MetadataUrl>,
    to: &MetadataUrl,
) {
    let store = &control.store;
    let Some(from) = from else {
        let mark = || moved::tell(&*store.disk, &store.local_dirs, &store.cluster, to.shown());
        runtime::off_the_runtime(mark).iter().for_each(|why| tracing::warn!("{why}"));
        return;
    };
    if let Err(error) = tell_moved(copied.old.clone(), control.runtime.clone(), to.shown()).await {
        let error = anyhow::Error::from(error);
        tracing::warn!("{} could not be marked as old: {error:#}", from.shown());
    }
}

fn summary(cluster: &str, copied: &Copied, to: &MetadataUrl) -> MovedLive {
    let records = copied.digest.count;
    let changes_waited_ms = u64::try_from(copied.fenced_for.as_millis()).unwrap_or(u64::MAX);
    let text = format!(
        "Moved {records} records while the store was in use, and compared them; changes waited for {changes_waited_ms} ms. \
         The store uses {} from now on, and each machine starts with --metadata and that URL. The former place is \
         marked as old and otherwise unchanged; you can remove it after the next start.\n",
        to.shown()
    );
    let (cluster, revision) = (cluster.to_owned(), copied.revision);
    MovedLive { cluster, records, revision, changes_waited_ms, put_aside: Vec::new(), text }
}

fn not_moved(error: TransferError, to: &MetadataUrl) -> MetadataError {
    let to = to.shown();
    let outcome = match error {
        TransferError::Undecided(_) => format!(
            "it is not certain whether the metadata has moved to {to}. Remove nothing, neither there nor where it was: \
             both hold all of it. Start the server again, with --metadata and that URL; when that is refused, as before"
        ),
        _ => format!(
            "the metadata was not moved: it is where it was, and in use. Remove what is in {to} before you try again"
        ),
    };
    MetadataError::from(error).leaving(outcome)
}

/// Makes the switch durable. If it is unknown which marker is on the disk, writes stay blocked until a restart, so that both stores hold every acknowledged write.
fn replace_marker(
    disk: &dyn Disk,
    meta: &Path,
    former: Option<Marker>,
    next: Marker,
) -> Result<(), TransferError> {
    next.replace(disk, meta, &HomeWitness::of_marked(meta), former.as_ref()).map_err(|error| match error {
        NotMarked::Undone(error) => TransferError::Remember(format!("{error:#}")),
        NotMarked::Undecided(error) => {
            tracing::error!(
                "which metadata store a start would use is not certain: nothing is changed until this process is \
                 started again: {error:#}"
            );
            TransferError::Undecided(format!("{error:#}"))
        }
    })
}

#[cfg(test)]
mod tests {
    use std::io::ErrorKind;

    use runtime::disk::{Call, Fault, SimDisk};

    use super::*;

    #[test]
    fn a_failed_switch_is_undone_or_reported_as_undecided() {
        let meta = Path::new("/m");
        let (old, new) = (Engine::Single { moves: false }, Engine::Outside("etcd://a".to_owned()));
        for (forever, call) in [(false, Call::SyncDir), (true, Call::SyncDir), (false, Call::Sync)]
        {
            let disk = SimDisk::new(1 << 20, 1);
            let (former, next) = (Marker::new("c", old.clone()), Marker::new("c", new.clone()));
            former.write(&disk, meta).expect("written");
            let error = ErrorKind::Other;
            disk.inject(Fault { call: Some(call), after: 0, error, forever });
            let refused =
                replace_marker(&disk, meta, Some(former), next).expect_err("the disk fails");
            let is_undecided = matches!(refused, TransferError::Undecided(_));
            assert_eq!(is_undecided, forever, "{call:?}: {refused}");
            disk.heal();
            disk.crash(3);
            let found = Marker::read(&disk, meta).expect("reads").expect("is there");
            assert!(found.engine == old || (forever && found.engine == new));
        }
        let disk = SimDisk::new(1 << 20, 1);
        let former = Marker::new("c", old);
        let next = Marker::new("c", new.clone());
        let refused = replace_marker(&disk, meta, None, next.clone());
        assert!(matches!(refused, Err(TransferError::Remember(_))), "the directory has gone");
        former.write(&disk, meta).expect("written");
        replace_marker(&disk, meta, Some(former), next).expect("remembers");
        let found = Marker::read(&disk, meta).expect("reads").expect("is there");
        assert_eq!(found.engine, new);
    }

    #[test]
    fn an_undecided_move_asks_to_remove_nothing() {
        let to = MetadataUrl::parse("etcd://a:2379/x").expect("a URL");
        let text = |error| Refusal::from(not_moved(error, &to)).message;
        let undecided = text(TransferError::Undecided("EIO".to_owned()));
        assert!(
            undecided.contains("Remove nothing") && !undecided.contains("where it was, and in use")
        );
        let slow = text(TransferError::TooSlow("comparing"));
        assert!(slow.contains("Remove what is in etcd://a:2379/x"), "{slow}");
    }

    #[test]
    fn passwords_stay_out_of_logs() {
        let private = SecretUrl("postgres://me:hunter2@db/x".to_owned());
        assert!(!format!("{private:?}").contains("hunter2"));
        let sent = serde_json::to_string(&private).expect("is text");
        assert_eq!(sent, "\"postgres://me:hunter2@db/x\"");
    }
}
