//! `undercroft meta copy` of a store that is running: its metadata moves to PostgreSQL or etcd under it, and nobody has
//! to stop. Not here: how it is copied and exchanged, which is in `kv::transfer`.

use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use anyhow::bail;
use host::metadata::MetadataUrl;
use host::metadata::{Engine, Location, Marker, NotMarked, Whereabouts, moved, outside};
use host::records::tell_moved;
use kv::transfer::{Copied, Copy, CopyProgress, Phase, Switch, TransferError};
use runtime::Runtime;
use runtime::disk::Disk;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

/// How long changes of clients wait for a move before they are told to come again, and how long it may keep them.
pub(crate) const CHANGES_WAIT: Duration = Duration::from_secs(30);

/// A URL with what nobody may read in a log.
#[derive(Clone, Serialize, Deserialize)]
#[serde(transparent)]
pub(super) struct Private(pub(super) String);

impl fmt::Debug for Private {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("(not shown)")
    }
}

/// A move of a running store.
pub(super) struct Moving<'a> {
    /// In front of its metadata.
    pub(super) front: &'a Arc<Switch>,
    /// Where the metadata is said to be.
    pub(super) whereabouts: &'a Whereabouts,
    /// The cluster's id.
    pub(super) cluster: &'a str,
    /// The metadata directory.
    pub(super) meta: &'a Path,
    /// Directories of local stores, whether they are there or not.
    pub(super) local: &'a [PathBuf],
    /// The disk that it is on.
    pub(super) disk: &'a dyn Disk,
    /// Clock and entropy.
    pub(super) runtime: &'a Runtime,
}

impl Moving<'_> {
    /// Moves from where a person believes that it is (`None`: the directories) to another place.
    ///
    /// # Errors
    /// The metadata is where it was, and in use, unless the error says otherwise.
    pub(super) async fn run(
        &self,
        from: Option<&MetadataUrl>,
        to: &MetadataUrl,
        mut say: impl FnMut(String) + Send,
    ) -> anyhow::Result<Value> {
        // Before anything is looked at: another move would change what is seen.
        let claim = self.front.claim()?;
        let former = Marker::read(self.disk, self.meta)?;
        let is_at = match former.as_ref().map(|marker| &marker.engine) {
            Some(Engine::Outside(url)) => Some(url.as_str()),
            _ => None,
        };
        if is_at != from.map(MetadataUrl::shown) {
            bail!(
                "the metadata is not in {}, but in {}. Nothing was changed",
                from.map_or("the store's own directories", MetadataUrl::shown),
                is_at.unwrap_or("the store's own directories"),
            );
        }
        crate::tables::check_move(&**self.front, to).await?;
        say("the server moves the metadata; it goes on when this command is interrupted, and its log tells how it ends"
            .to_owned());
        let opened = outside::open(to, Some(self.cluster), self.runtime.clone()).await?;
        let kv = opened.kv();
        let copy = Copy {
            from: claim,
            to: kv.clone(),
            runtime: self.runtime.clone(),
            fence_at_most: CHANGES_WAIT,
        };
        let next = Marker::new(self.cluster, Engine::Outside(to.shown().to_owned()));
        let remember = async {
            // Nothing changes any more: no table can have been made since this was looked at last.
            crate::tables::check_move(&**self.front, to)
                .await
                .map_err(|error| TransferError::Remember(format!("{error:#}")))?;
            remember(self.disk, self.meta, former, next)
        };
        let copied = copy.run(remember, &mut telling(self.runtime, say)).await;
        match copied {
            Ok(copied) => {
                self.whereabouts.moved(Location::outside(to.shown()));
                opened.keep_up();
                self.tell_old(&copied, from, to).await;
                Ok(self.done(&copied, to))
            }
            Err(error) => {
                // Best effort: what failed above is what a person must hear of.
                let _ = kv.close(CHANGES_WAIT).await;
                Err(not_moved(error, to))
            }
        }
    }

    /// The marker is in one place only: whoever loses it is not to start on records that are old.
    async fn tell_old(&self, copied: &Copied, from: Option<&MetadataUrl>, to: &MetadataUrl) {
        let untold = match from {
            None => runtime::off_the_runtime(|| {
                moved::tell(self.disk, self.local, self.cluster, to.shown())
            }),
            Some(from) => {
                let (old, runtime) = (copied.old.clone(), self.runtime.clone());
                let told = tell_moved(old, runtime, to.shown()).await;
                let why =
                    |error| format!("{} could not be told that it is old: {error:#}", from.shown());
                told.err().map(why).into_iter().collect()
            }
        };
        untold.iter().for_each(|why| tracing::warn!("{why}"));
    }

    fn done(&self, copied: &Copied, to: &MetadataUrl) -> Value {
        json!({
            "cluster": self.cluster,
            "records": copied.digest.count,
            "revision": copied.revision.0,
            "changes_waited_ms": u64::try_from(copied.fenced_for.as_millis()).unwrap_or(u64::MAX),
            "put_aside": [],
            "text": format!(
                "Moved {} records while the store was in use, and compared them; changes waited for {} ms. The store \
                 uses {} from now on, and starts with --metadata and that URL. The former place was told that it is \
                 old, is else as it was, and can be removed once the store was started again.\n",
                copied.digest.count,
                copied.fenced_for.as_millis(),
                to.shown()
            ),
        })
    }
}

/// Says how far a copy is, once a second, and whenever it does something else.
pub(super) fn telling(
    runtime: &Runtime,
    mut say: impl FnMut(String) + Send,
) -> impl FnMut(CopyProgress) + Send {
    let clock = runtime.clock.clone();
    let (mut said, mut phase) = (clock.monotonic(), None);
    move |progress| {
        let now = clock.monotonic();
        if phase == Some(progress.phase) && now < said + Duration::from_secs(1) {
            return;
        }
        (said, phase) = (now, Some(progress.phase));
        let doing = match progress.phase {
            Phase::Reading => "copying",
            Phase::Following => "following changes",
            Phase::Fenced => "changes wait; taking over the last ones",
            Phase::Verifying => "changes wait; comparing",
        };
        let CopyProgress { records, bytes, changes, lag, .. } = progress;
        say(format!(
            "{doing}: {records} records, {bytes} bytes, {changes} changes, {lag} revisions behind"
        ));
    }
}

/// What a person is told, and what to do.
fn not_moved(error: TransferError, to: &MetadataUrl) -> anyhow::Error {
    let (is_undecided, to) = (matches!(error, TransferError::Undecided(_)), to.shown());
    anyhow::Error::from(error).context(match is_undecided {
        true => format!(
            "it is not certain whether the metadata has moved to {to}. Remove nothing, neither there nor where it was: \
             both hold all of it. Start the server again, with --metadata and that URL; when that is refused, as before"
        ),
        false => format!(
            "the metadata was not moved: it is where it was, and in use. Remove what is in {to} before you try again"
        ),
    })
}

/// Makes durable that the new place counts. When nobody can say which marker is on the disk, no change may be made any
/// more until the process is started again: then either place holds all that was acknowledged.
fn remember(
    disk: &dyn Disk,
    meta: &Path,
    former: Option<Marker>,
    next: Marker,
) -> Result<(), TransferError> {
    next.replace(disk, meta, former.as_ref()).map_err(|error| match error {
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
    fn what_counts_is_certain_or_nothing_goes_on() {
        let meta = Path::new("/m");
        let (old, new) = (Engine::Single { moves: false }, Engine::Outside("etcd://a".to_owned()));
        for (forever, call) in [(false, Call::SyncDir), (true, Call::SyncDir), (false, Call::Sync)]
        {
            let disk = SimDisk::new(1 << 20, 1);
            let (former, next) = (Marker::new("c", old.clone()), Marker::new("c", new.clone()));
            former.write(&disk, meta).expect("written");
            let error = ErrorKind::Other;
            disk.inject(Fault { call: Some(call), after: 0, error, forever });
            let refused = remember(&disk, meta, Some(former), next).expect_err("the disk fails");
            let is_undecided = matches!(refused, TransferError::Undecided(_));
            assert_eq!(is_undecided, forever, "{call:?}: {refused}");
            disk.heal();
            disk.crash(3);
            let found = Marker::read(&disk, meta).expect("reads").expect("is there");
            assert!(found.engine == old || (forever && found.engine == new));
        }
        let disk = SimDisk::new(1 << 20, 1);
        remember(&disk, meta, None, Marker::new("c", new.clone())).expect("remembers");
        let found = Marker::read(&disk, meta).expect("reads").expect("is there");
        assert_eq!(found.engine, new);
    }

    #[test]
    fn nothing_is_to_be_removed_when_nobody_knows_what_counts() {
        let to = MetadataUrl::parse("etcd://a:2379/x").expect("a URL");
        let text = |error| format!("{:#}", not_moved(error, &to));
        let undecided = text(TransferError::Undecided("EIO".to_owned()));
        assert!(
            undecided.contains("Remove nothing") && !undecided.contains("where it was, and in use")
        );
        let slow = text(TransferError::TooSlow("comparing"));
        assert!(slow.contains("Remove what is in etcd://a:2379/x"), "{slow}");
    }

    #[test]
    fn passwords_stay_out_of_logs() {
        let private = Private("postgres://me:hunter2@db/x".to_owned());
        assert!(!format!("{private:?}").contains("hunter2"));
        let sent = serde_json::to_string(&private).expect("is text");
        assert_eq!(sent, "\"postgres://me:hunter2@db/x\"");
    }
}
