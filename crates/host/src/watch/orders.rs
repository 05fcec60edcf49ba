//! Drives that operators want while the server runs: new ones, and lost ones made anew. Written by whoever asks, read by the
//! watch, which opens them.

use std::collections::HashSet;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use anyhow::{Context as _, bail};
use placement::{Drive, DriveRole};
use types::{DriveId, NodeId};

use super::Watched;
use crate::cluster::{Cluster, Found, Maker, Place, Places, look_at, on_thread};
use crate::metadata::Keeper;

/// See the module. Cheap to clone.
#[derive(Clone)]
pub struct DriveOrders {
    maker: Maker,
    places: Arc<Places>,
    keeper: Option<Arc<Keeper>>,
    asked: Arc<Mutex<Asked>>,
}

#[derive(Default)]
struct Asked {
    /// Drives of this machine.
    own: HashSet<DriveId>,
    /// Those that may be made anew in their empty places.
    refill: HashSet<DriveId>,
    /// Those that the watch does not know yet.
    new: Vec<Watched>,
}

impl DriveOrders {
    /// For the drives of `cluster` that are this machine's.
    pub(super) fn new(cluster: &Cluster, own: impl Iterator<Item = DriveId>) -> Self {
        let asked = Asked { own: own.collect(), ..Asked::default() };
        Self {
            maker: cluster.maker.clone(),
            places: cluster.places.clone(),
            keeper: cluster.keeper.clone(),
            asked: Arc::new(Mutex::new(asked)),
        }
    }

    /// Makes the directory at `path` a drive of this `node`. The layout does not have it yet.
    ///
    /// # Errors
    /// When there is something in it, or the disk fails.
    pub async fn make(&self, path: &Path, node: NodeId) -> anyhow::Result<Drive> {
        let (maker, path) = (self.maker.clone(), path.to_owned());
        let made = on_thread("drive-make", move || make(&maker, &path, node));
        made.await.context("the system gives no threads")?
    }

    /// A drive that was made, and that the layout has, comes into service within seconds.
    pub fn admit(&self, id: DriveId, node: NodeId, path: PathBuf) {
        self.places.set(id, Place { path: Some(path.clone()), trouble: None });
        let mut asked = self.asked();
        if asked.own.insert(id) {
            asked.new.push(Watched::new(id, node, path));
        }
    }

    /// Lets a lost drive be made anew once its place is empty; whether it is one of this machine.
    pub fn refill(&self, drive: DriveId) -> bool {
        let mut asked = self.asked();
        if !asked.own.contains(&drive) {
            return false;
        }
        asked.refill.insert(drive);
        if let Some(keeper) = &self.keeper {
            keeper.replace(drive);
        }
        true
    }

    /// Whether that was asked for.
    pub(super) fn may_refill(&self, drive: DriveId) -> bool {
        self.asked().refill.contains(&drive)
    }

    /// It is in service.
    pub(super) fn is_done(&self, drive: DriveId) {
        self.asked().refill.remove(&drive);
    }

    /// Those that came since this was asked last.
    pub(super) fn take_new(&self) -> Vec<Watched> {
        std::mem::take(&mut self.asked().new)
    }

    fn asked(&self) -> MutexGuard<'_, Asked> {
        self.asked.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn make(maker: &Maker, path: &Path, node: NodeId) -> anyhow::Result<Drive> {
    let shown = path.display();
    let id = match look_at(maker.disk(), path) {
        Found::Empty => {
            let id = DriveId::new(maker.runtime().entropy.nonzero_u64());
            maker.make(path, id, node)?.drive
        }
        // A crash, or somebody else, came between this and the layout.
        Found::Drive(identity) if identity.cluster == maker.cluster() && identity.node == node => {
            identity.drive
        }
        Found::Drive(_) => bail!("{shown} is a drive of another machine or cluster"),
        Found::Other(entry) => {
            bail!("{shown} is not empty (there is {entry:?}): nothing was changed")
        }
        Found::Unreadable(why) => bail!("{shown} cannot be used: {why}"),
    };
    let space = maker.disk().space(path).with_context(|| format!("cannot measure {shown}"))?;
    Ok(Drive {
        id,
        node,
        zone: String::new(),
        tier: String::new(),
        capacity_bytes: space.total,
        state: DriveRole::Active,
        path_hint: path.display().to_string(),
    })
}
