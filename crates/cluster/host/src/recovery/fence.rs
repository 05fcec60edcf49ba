//! Holds a start back while a restore is pending, and ends a server whose metadata a restore has replaced.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use anyhow::bail;
use runtime::disk::Disk;
use runtime::{Clock, off_the_runtime};
use tokio::task::JoinSet;
use types::NodeId;

use super::exchange::{Standing, Standings};
use super::rules;
use crate::cluster::{Opener, Remake, note_dirs, on_thread};
use crate::home::MachineFiles;
use crate::metadata::restore_note::{RestoreNote, RestoreStage, SharedStore};
use crate::metadata::{Engine, Marker};
use crate::node::Node;

/// How long a start waits for news from its peers. Later news cost a restart.
const FIRST_CALLS: Duration = Duration::from_secs(1);
const REMINDER: Duration = Duration::from_secs(10);
const DISK_PATIENCE: Duration = Duration::from_secs(5);
const OVERRULED: &str = "the restore that ran on this machine has no effect, because the cluster follows another one. To \
                         restore its backup, wait until this machine serves, stop all machines, and run `undercroft \
                         meta restore FILE` again";

/// A restore has replaced the metadata that this process uses. The process must start again.
#[derive(Debug, thiserror::Error)]
#[error(
    "the cluster's metadata was restored on machine {0}: this machine starts again to follow it"
)]
pub struct Superseded(NodeId);

/// This machine's part in the restores of its cluster.
pub struct RestoreFence {
    node: Arc<Node>,
    disk: Arc<dyn Disk>,
    clock: Arc<dyn Clock>,
    /// The directories that had a copy of the note at the start.
    dirs: Vec<PathBuf>,
    /// Keeps the note of a running server on its drives, also on those that join later.
    files: MachineFiles,
    note: Option<RestoreNote>,
    /// The store that the marker names.
    store: Option<SharedStore>,
    standings: Arc<Standings>,
    _exchange: JoinSet<()>,
}

impl RestoreFence {
    /// Returns when `opener` may open the metadata; `None` for a machine that is no node.
    ///
    /// # Errors
    /// When a disk fails, or the start names the database of before a restore.
    #[runtime::boxed]
    pub async fn pass(opener: &Opener<'_>) -> anyhow::Result<Option<Self>> {
        let Some(node) = opener.node.clone() else { return Ok(None) };
        let mut fence = off_the_runtime(|| Self::open(opener, node))?;
        let mut called = fence.standings.has_called.subscribe();
        runtime::timeout(&*fence.clock, FIRST_CALLS, runtime::until(&mut called, |it| *it)).await;
        let (mut news, mut remind_at) = (fence.standings.peers.subscribe(), Duration::ZERO);
        let mut locked = None;
        while let Some(reason) = off_the_runtime(|| fence.advance(opener, &mut locked))? {
            if fence.clock.monotonic() >= remind_at {
                remind_at = fence.clock.monotonic() + REMINDER;
                tracing::warn!("{reason}");
            }
            runtime::timeout(&*fence.clock, REMINDER, news.changed()).await;
        }
        if let Some(note) = &fence.note {
            fence.node.follow_restore(note.restore.clone());
        }
        Ok(Some(fence))
    }

    /// Answers the peers until a restore replaces the metadata in use.
    pub async fn superseded(mut self) -> Superseded {
        let mut news = self.standings.peers.subscribe();
        loop {
            if let Some(mut note) = self.newer_note() {
                if note.stage != RestoreStage::Applied {
                    let origin = note.restore.origin;
                    self.store_news(note).await;
                    return Superseded(origin);
                }
                note.count_change();
                self.publish(note);
            }
            // `self` keeps the sender alive.
            let _ = news.changed().await;
        }
    }

    /// Writes a note with which this process ends. If that fails, the peers repeat the news at the next start.
    async fn store_news(&self, mut note: RestoreNote) {
        self.files.carry_restore_note(None);
        let mut dirs = self.files.directories();
        if dirs.is_empty() {
            dirs.clone_from(&self.dirs);
        }
        // The home comes first, because a drive may hang.
        dirs.sort_by_key(|dir| *dir != self.files.paths().home);
        let disk = self.disk.clone();
        let written = on_thread("restore-note", move || {
            dirs.retain(|dir| disk.exists(dir).unwrap_or(false));
            note.write(&*disk, &dirs)
        });
        runtime::timeout(&*self.clock, DISK_PATIENCE, written).await;
    }

    fn open(opener: &Opener<'_>, node: Arc<Node>) -> anyhow::Result<Self> {
        let (disk, clock) = (opener.disk.clone(), opener.runtime.clock.clone());
        let dirs = note_dirs(&disk, opener.mode, opener.meta, &node.cluster().unwrap_or_default())?;
        let marker = Marker::current(&*disk, opener.meta, &opener.files.paths().drives)?;
        let store = marker.as_ref().and_then(|it| SharedStore::of(&it.engine));
        let mut note = node.id().map_or(Ok(None), |id| RestoreNote::newest(&*disk, &dirs, id))?;
        if note.as_ref().zip(marker).is_some_and(|(note, it)| rules::is_overtaken(note, &it.engine))
        {
            bail!(
                "an older release replaced this machine's metadata while a restore was pending, and that restore would \
                 discard it. Nothing was changed. Stop all machines and restore here with this release: \
                 `undercroft meta restore --force-from DRIVE` keeps the present replica, and `undercroft meta restore \
                 FILE` replaces it with a backup"
            );
        }
        if let Some(note) = note.as_mut().filter(|note| note.stage == RestoreStage::Applied) {
            let here = RestoreNote::read(&*disk, opener.meta).ok().flatten();
            if here.is_none_or(|here| {
                (here.restore.id(), here.stage) != (note.restore.id(), note.stage)
            }) {
                // The metadata directory has missed the restore, so its marker is stale.
                note.stage = RestoreStage::Fenced;
            } else if let Some(store) = &store {
                // The records may have moved to another engine since.
                note.restore.store = store.clone();
            }
        }
        let standings = Arc::new(Standings::default());
        standings.own.send_replace(Standing {
            note: note.clone(),
            machines: node.machines(),
            trust: node.remembered_trust(),
        });
        node.answer_restores(standings.clone());
        let mut exchange = JoinSet::new();
        exchange.spawn(standings.clone().spread(node.clone(), clock.clone()));
        let files = opener.files.clone();
        Ok(Self { node, disk, clock, dirs, files, note, store, standings, _exchange: exchange })
    }

    /// The note that follows from the peers' standings, if it differs from the current one.
    fn newer_note(&self) -> Option<RestoreNote> {
        let (own, mut note) = (self.node.id()?, self.note.clone());
        for (peer, standing) in self.standings.peers.borrow().iter() {
            let Some(RestoreNote { restore: theirs, .. }) = &standing.note else { continue };
            match &mut note {
                Some(ours) if !rules::supersedes((*peer, theirs), (own, &ours.restore)) => {}
                Some(ours) if ours.restore.id() == theirs.id() => ours.restore = theirs.clone(),
                _ => {
                    let mut next = RestoreNote::after(note.as_ref(), own, theirs.clone());
                    // A machine that joined after the restore.
                    if theirs.is_active && self.store.as_ref() == Some(&theirs.store) {
                        next.stage = RestoreStage::Applied;
                    }
                    note = Some(next);
                }
            }
        }
        note.filter(|note| Some(note) != self.note.as_ref())
    }

    /// Follows the newest restore as far as possible, and returns why the start must wait. Blocks.
    fn advance<'a>(
        &mut self,
        opener: &'a Opener<'_>,
        locked: &mut Option<Remake<'a>>,
    ) -> anyhow::Result<Option<String>> {
        let Some(mut note) = self.newer_note().or_else(|| self.note.clone()) else {
            return Ok(None);
        };
        let (cluster, origin) = (self.node.cluster().unwrap_or_default(), note.restore.origin);
        // A machine that waits keeps its drives locked, so that no command changes the note meanwhile.
        let remake = &*match locked {
            Some(remake) => remake,
            None => locked.insert(Remake::lock_drives(&opener.disk, opener.mode, opener.meta)?),
        };
        // A home that had gone before the drives were locked would take the marker in its mount point.
        if note.stage != RestoreStage::Applied {
            opener.files.witness().check(&*self.disk)?;
        }
        if note.stage == RestoreStage::Notified {
            tracing::warn!(
                "the metadata was restored on machine {origin}: this machine gives up its own"
            );
            if self.note.as_ref().is_some_and(RestoreNote::waits_here) {
                tracing::warn!("{OVERRULED}");
            }
            remake.add_former(&mut note.former, &opener.runtime);
            note.write(&*self.disk, &self.dirs)?;
            // This marker also stops an older release.
            remake.mark(&cluster, Engine::BeginningAgain)?;
            (note.stage, self.store) = (RestoreStage::Fenced, None);
        }
        let reason = match note.restore.is_active {
            true => None,
            false if origin == note.node => self.activate(&mut note),
            false => Some(format!(
                "the restore waits for machine {origin}, on which it ran: start that machine, or see its log"
            )),
        };
        if note.stage == RestoreStage::Fenced {
            self.node.add_machines(&note.restore);
        }
        if Some(&note) != self.note.as_ref() {
            note.write(&*self.disk, &self.dirs)?;
        }
        if reason.is_none() {
            self.apply(&mut note, remake, opener)?;
        }
        self.publish(note);
        Ok(reason)
    }

    /// Makes this machine's restore active, or returns why it waits.
    fn activate(&self, note: &mut RestoreNote) -> Option<String> {
        let (peers, restore) = (self.standings.peers.borrow(), &mut note.restore);
        let mut fenced = BTreeMap::from([(note.node, &note.former)]);
        restore.trust.merge(&self.node.remembered_trust());
        for (peer, standing) in peers.iter() {
            restore.trust.merge(&standing.trust);
            for (id, url) in standing.machines.iter().filter(|(id, _)| !restore.lost.contains(id)) {
                restore.machines.entry(*id).or_insert_with(|| url.clone());
            }
            let follows = |it: &&RestoreNote| {
                it.restore.id() == restore.id() && it.stage == RestoreStage::Fenced
            };
            fenced.extend(standing.note.iter().filter(follows).map(|it| (*peer, &it.former)));
        }
        restore.authority = fenced.values().find_map(|former| former.authority.clone());
        let awaited = rules::awaited(restore, &fenced);
        restore.is_active = awaited.is_empty();
        let machines = restore.machines.iter().filter(|(id, _)| awaited.contains(id));
        let machines: Vec<_> = machines.map(|(id, url)| format!("{id} ({url})")).collect();
        (!restore.is_active).then(|| {
            format!(
                "the restore waits for machines that could still use the former metadata: {}. Start them with this \
                 release. If one is lost for good, stop this server, run `undercroft meta restore --lost ID` with its \
                 --data and --meta, and start it again",
                machines.join(", ")
            )
        })
    }

    /// Switches to the store of an active restore. Each start repeats it, for drives that were away.
    fn apply(
        &mut self,
        note: &mut RestoreNote,
        remake: &Remake<'_>,
        opener: &Opener<'_>,
    ) -> anyhow::Result<()> {
        let store = note.restore.store.clone();
        let given = opener.wishes.url.as_ref().map(|url| SharedStore::Url(url.shown().to_owned()));
        if let (SharedStore::Url(url), Some(given)) = (&store, given)
            && given != store
            && note.former.stores.contains(&given)
            && note.restore.machines.contains_key(&note.node)
        {
            bail!(
                "the metadata was restored into {url}, and --metadata names the former database: start with the new URL"
            );
        }
        let engine = store.engine()?;
        if note.stage == RestoreStage::Fenced {
            remake.mark(&self.node.cluster().unwrap_or_default(), engine.clone())?;
            (note.stage, self.store) = (RestoreStage::Applied, Some(store));
        }
        if let (Engine::Replicas(history), Some(_)) = (engine, &self.store) {
            remake.put_aside_other_histories(history, &opener.runtime);
        }
        if let Err(error) = note.write(&*self.disk, &self.dirs) {
            // The next start repeats this step, and full disks must not prevent a start.
            tracing::warn!("{error:#}");
        }
        Ok(())
    }

    fn publish(&mut self, note: RestoreNote) {
        self.files.carry_restore_note(Some(note.text()));
        if self.note.as_ref() != Some(&note) {
            self.standings.own.send_modify(|own| own.note = Some(note.clone()));
            self.note = Some(note);
        }
    }
}
