//! `engine.json` in the metadata directory: which store the records are in. A start writes it before anything depends
//! on it, and replaces it in one step. The drives have copies of it ([`crate::home`]).

use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, bail};
use kv_raft::HistoryId;
use runtime::disk::Disk;
use serde::{Deserialize, Serialize};

use crate::home::HomeWitness;
pub use crate::home::MARKER;
pub use crate::small_file::read_file;
pub(crate) use crate::small_file::write_file;
use crate::small_file::write_mounted;

const VERSION: u32 = 1;

/// What the marker says.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Marker {
    /// The cluster's id; empty before it has one.
    pub cluster: String,
    /// Where its records are.
    pub engine: Engine,
}

/// Why a marker did not take the place of another one.
#[derive(Debug, thiserror::Error)]
pub enum NotMarked {
    /// The former one is there, durably.
    #[error("{0:#}")]
    Undone(anyhow::Error),
    /// Either may be there after a power cut.
    #[error(
        "nobody can say which metadata store the next start would use: {0:#}. Remove nothing; look after the disk of the \
         metadata directory, and do the same again"
    )]
    Undecided(anyhow::Error),
}

/// Where records are.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Engine {
    /// In the single store beside the marker.
    Single {
        /// They are being moved to replicas; what those hold counts for nothing until the marker says otherwise.
        moves: bool,
    },
    /// In replicas on the drives, of this history: those of another one are of before a restore, and do not count.
    Replicas(HistoryId),
    /// A restore is under way: nothing may start before it has come to its end.
    BeginningAgain,
    /// In somebody else's store: its URL without a password.
    Outside(String),
}

#[derive(Serialize, Deserialize)]
struct Stored {
    v: u32,
    engine: String,
    cluster: String,
    #[serde(default, skip_serializing_if = "is_false")]
    moving_to_replicas: bool,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    url: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    history: Option<String>,
}

#[allow(clippy::trivially_copy_pass_by_ref, reason = "serde asks for it")]
fn is_false(value: &bool) -> bool {
    !value
}

impl Marker {
    /// Of a cluster whose records are there.
    pub fn new(cluster: &str, engine: Engine) -> Self {
        Self { cluster: cluster.to_owned(), engine }
    }

    /// Reads it from the metadata directory, if it is there.
    ///
    /// # Errors
    /// When it cannot be read or understood.
    pub fn read(disk: &dyn Disk, meta: &Path) -> anyhow::Result<Option<Self>> {
        let path = meta.join(MARKER);
        let Some(bytes) = read_file(disk, &path)? else { return Ok(None) };
        Self::parse(&bytes).map(Some).with_context(|| {
            format!(
                "{} does not tell where the metadata is. Nothing was changed. If it is damaged, and the drives have \
                 replicas of the metadata, remove it and start again",
                path.display()
            )
        })
    }

    /// The marker that counts when the metadata directory may be new or stale. A copy of one that names the single
    /// store does not: that store was lost with its directory.
    pub(crate) fn current(
        disk: &dyn Disk,
        meta: &Path,
        drives: &[PathBuf],
    ) -> anyhow::Result<Option<Self>> {
        let own = Self::read(disk, meta)?;
        let copied = crate::home::read_public(disk, meta, drives, MARKER)?;
        let copied = copied.and_then(|text| Self::parse(text.as_bytes()).ok());
        Ok(copied.filter(|marker| !matches!(marker.engine, Engine::Single { .. })).or(own))
    }

    fn parse(bytes: &[u8]) -> anyhow::Result<Self> {
        let stored: Stored = serde_json::from_slice(bytes).context("it does not parse")?;
        if stored.v != VERSION {
            bail!("it has version {}, and this program knows only {VERSION}", stored.v);
        }
        let history = stored.history.map(|history| history.parse::<HistoryId>());
        let history = history.transpose().map_err(anyhow::Error::msg)?;
        let engine = match (stored.engine.as_str(), stored.url, history) {
            ("single", None, None) => Engine::Single { moves: stored.moving_to_replicas },
            ("replicas", None, Some(history)) => Engine::Replicas(history),
            ("beginning-again", None, None) => Engine::BeginningAgain,
            ("outside", Some(url), None) => Engine::Outside(url),
            (engine, ..) => bail!("it names the engine {engine:?}"),
        };
        Ok(Self { cluster: stored.cluster, engine })
    }

    pub(crate) fn text(&self) -> String {
        let (engine, moves, url, history) = match &self.engine {
            Engine::Single { moves } => ("single", *moves, None, None),
            Engine::Replicas(history) => ("replicas", false, None, Some(history.to_string())),
            Engine::BeginningAgain => ("beginning-again", false, None, None),
            Engine::Outside(url) => ("outside", false, Some(url.clone()), None),
        };
        let stored = Stored {
            v: VERSION,
            engine: engine.to_owned(),
            cluster: self.cluster.clone(),
            moving_to_replicas: moves,
            url,
            history,
        };
        // A structure of numbers and texts always has a JSON form.
        serde_json::to_string_pretty(&stored).unwrap_or_default() + "\n"
    }

    /// Writes it into a new metadata directory, which is made if need be.
    ///
    /// # Errors
    /// When the disk fails.
    pub fn write(&self, disk: &dyn Disk, meta: &Path) -> anyhow::Result<()> {
        self.write_in_place(disk, meta, &HomeWitness::default())
    }

    /// Writes it into the directory that `witness` was found in: afterwards there is the old one, or this one. A marker
    /// in the mount point of a disk that has gone would count for nothing at the next start.
    ///
    /// # Errors
    /// When the disk fails, or has gone.
    pub(crate) fn write_in_place(
        &self,
        disk: &dyn Disk,
        meta: &Path,
        witness: &HomeWitness,
    ) -> anyhow::Result<()> {
        let path = meta.join(MARKER);
        let is_mounted = || witness.check(disk).is_ok();
        let write = || write_mounted(disk, &path, self.text().as_bytes(), &is_mounted);
        let written = runtime::off_the_runtime(write);
        // Also after a success, because the last sync may have reached only the mount point.
        let written = witness.check(disk).and_then(|()| Ok(written?));
        written.with_context(|| format!("cannot write {}", path.display()))
    }

    /// Writes it in the place of `former`. A name that was changed and could not be made durable may be the old one after
    /// a power cut, and what is written until then would be lost with the new store: so when that fails, the former
    /// marker is put back before the caller goes on with the former store.
    ///
    /// # Errors
    /// [`NotMarked`].
    pub fn replace(
        &self,
        disk: &dyn Disk,
        meta: &Path,
        witness: &HomeWitness,
        former: Option<&Self>,
    ) -> Result<(), NotMarked> {
        witness.check(disk).map_err(NotMarked::Undone)?;
        let Err(error) = self.write_in_place(disk, meta, witness) else { return Ok(()) };
        let undone = match former {
            Some(former) => former.write_in_place(disk, meta, witness),
            None => remove(disk, meta).and_then(|()| witness.check(disk)),
        };
        Err(match undone {
            Ok(()) => NotMarked::Undone(error),
            Err(undo) => NotMarked::Undecided(error.context(format!("{undo:#}"))),
        })
    }
}

/// Removes the marker, if there is one.
///
/// # Errors
/// When the disk fails.
pub(crate) fn remove(disk: &dyn Disk, meta: &Path) -> anyhow::Result<()> {
    let path = meta.join(MARKER);
    let removed = match disk.remove(&path) {
        Err(error) if error.kind() != ErrorKind::NotFound => Err(error),
        _ => disk.sync_dir(meta),
    };
    removed.with_context(|| format!("cannot remove {}", path.display()))
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use runtime::disk::{Interposed, RealDisk, SimDisk, Unmounter};

    use super::*;

    fn history() -> HistoryId {
        "00000000000000ab".parse().expect("is one")
    }

    #[test]
    fn the_stored_form_is_golden() {
        let outside = "postgres://me@db:5432/undercroft";
        for (engine, text) in [
            (
                Engine::Single { moves: true },
                "{\n  \"v\": 1,\n  \"engine\": \"single\",\n  \"cluster\": \"c1\",\n  \"moving_to_replicas\": true\n}\n",
            ),
            (
                Engine::Single { moves: false },
                "{\n  \"v\": 1,\n  \"engine\": \"single\",\n  \"cluster\": \"c1\"\n}\n",
            ),
            (
                Engine::Replicas(history()),
                "{\n  \"v\": 1,\n  \"engine\": \"replicas\",\n  \"cluster\": \"c1\",\n  \"history\": \"00000000000000ab\"\n}\n",
            ),
            (
                Engine::BeginningAgain,
                "{\n  \"v\": 1,\n  \"engine\": \"beginning-again\",\n  \"cluster\": \"c1\"\n}\n",
            ),
            (
                Engine::Outside(outside.to_owned()),
                "{\n  \"v\": 1,\n  \"engine\": \"outside\",\n  \"cluster\": \"c1\",\n  \"url\": \"postgres://me@db:5432/undercroft\"\n}\n",
            ),
        ] {
            let marker = Marker::new("c1", engine);
            assert_eq!(marker.text(), text);
            assert_eq!(Marker::parse(text.as_bytes()).expect("parses"), marker);
        }
    }

    #[test]
    fn what_is_not_understood_is_refused() {
        for text in [
            "",
            "{}",
            r#"{"v":2,"engine":"replicas","cluster":"c","history":"00000000000000ab"}"#,
            r#"{"v":1,"engine":"replicas","cluster":"c"}"#,
            r#"{"v":1,"engine":"replicas","cluster":"c","history":"ab"}"#,
            r#"{"v":1,"engine":"single","cluster":"c","history":"00000000000000ab"}"#,
            r#"{"v":1,"engine":"lsm","cluster":"c"}"#,
            r#"{"v":1,"engine":"outside","cluster":"c"}"#,
            r#"{"v":1,"engine":"replicas","cluster":"c","history":"00000000000000ab","url":"etcd://a"}"#,
        ] {
            assert!(Marker::parse(text.as_bytes()).is_err(), "{text}");
        }
    }

    #[test]
    fn a_replacement_fails_if_the_home_vanishes_at_any_call() {
        let old = Marker::new("c", Engine::Single { moves: true });
        let new = Marker::new("c", Engine::Replicas(history()));
        for calls in 0..1000 {
            let root = soak::scratch();
            let home = root.path().join("home");
            old.write(&RealDisk, &home).expect("written");
            let witness = HomeWitness::find(&RealDisk, &home);
            let unmounter = Arc::new(Unmounter::new(&home));
            unmounter.unmount_after(calls);
            let disk = Interposed::new(RealDisk, unmounter.clone());
            let replaced = new.replace(&*disk, &home, &witness, Some(&old));
            if !unmounter.has_unmounted() {
                assert!(replaced.is_ok() && calls > 5, "{replaced:?} after {calls}");
                return;
            }
            let error = replaced.expect_err("the home has gone");
            assert_eq!(matches!(error, NotMarked::Undone(_)), calls == 0, "{error} after {calls}");
            assert_eq!(RealDisk.list(&home).expect("listed").len(), 0, "call {calls}");
        }
        panic!("the calls do not end");
    }

    #[test]
    fn a_power_cut_leaves_the_old_one_or_the_new_one() {
        let (old, new) = (Engine::Single { moves: true }, Engine::Replicas(history()));
        let meta = Path::new("/m/meta");
        for calls in 0.. {
            let disk = SimDisk::new(1 << 20, 1);
            Marker::new("c", old.clone()).write(&disk, meta).expect("written");
            let fault = runtime::disk::Fault {
                call: None,
                after: calls,
                error: ErrorKind::Other,
                forever: true,
            };
            disk.inject(fault);
            let is_done = Marker::new("c", new.clone()).write(&disk, meta).is_ok();
            disk.heal();
            disk.crash(calls);
            let found = Marker::read(&disk, meta).expect("reads").expect("is there").engine;
            assert!(found == new || (!is_done && found == old), "{found:?} after {calls}");
            Marker::new("c", old.clone()).write(&disk, meta).expect("again");
            if is_done {
                return;
            }
        }
    }
}
