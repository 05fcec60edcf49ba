//! The wait of a start for the metadata. After a power cut, machines and their disks come back one by one.

use std::path::PathBuf;
use std::time::Duration;

use anyhow::Context as _;
use kv::{Kv, KvError};

use super::store::with_replica;
use super::{Opener, survey};
use crate::metadata::{Marker, Survey};
use crate::node::Node;

/// The pause between two probes of the metadata.
const ASK_AGAIN: Duration = Duration::from_secs(1);

const WAITING: &str = "the metadata does not answer yet; waiting for other machines. Start them, and mount missing \
     drives. If this machine knows none on which the cluster runs now, start it with --peer ID=URL of one, as \
     `undercroft node list` shows it there: see docs/operate/health.md";

/// The machine's metadata has changed during the wait. Only a new start gives it all checks.
#[derive(Debug, thiserror::Error)]
pub enum StartOutdated {
    /// The majority may need a replica that was not there when the start began.
    #[error("{} has come online with a metadata replica, so the start begins again", .0.display())]
    ReplicaAppeared(PathBuf),
    /// A machine without a replica holds no lock while it waits, so a restore may run beside it.
    #[error("a command has replaced this machine's metadata, so the start begins again")]
    MetadataReplaced,
    /// It has shown while the start waited for shares.
    #[error("this machine has started on an old copy of its drives, so the start begins again")]
    OldCopy,
}

impl Opener<'_> {
    /// Waits for a majority of the replicas. `opened` are the drives whose replicas this start has found.
    pub(super) async fn wait_for(
        &self,
        node: &Node,
        kv: &dyn Kv,
        opened: &[PathBuf],
    ) -> anyhow::Result<()> {
        let mut refusals = 0;
        let first_marker = self.present_marker();
        loop {
            let probe = kv.revision().await;
            // Also after a success: the start would overwrite the restore's marker, and serve the former records.
            if first_marker
                .as_ref()
                .zip(self.present_marker())
                .is_some_and(|(first, now)| *first != now)
            {
                return Err(StartOutdated::MetadataReplaced.into());
            }
            let why = match probe {
                Ok(_) => return Ok(()),
                Err(KvError::Unavailable(why)) => why,
                Err(error) => return Err(error).context("the metadata cannot be read"),
            };
            if let Some(drive) = runtime::off_the_runtime(|| self.further_replica(opened)) {
                return Err(StartOutdated::ReplicaAppeared(drive).into());
            }
            let why = self.check_admitted(&mut refusals).await?.unwrap_or(why);
            let peers = node.machines().into_iter().filter(|(id, _)| Some(*id) != node.id());
            let known = Vec::from_iter(peers.map(|(id, url)| format!("{id}={url}"))).join(", ");
            tracing::warn!(why, any_answers = node.hears_anybody(), known, "{WAITING}");
            node.catch_up_with_peers().await;
            self.runtime.clock.sleep(ASK_AGAIN).await;
        }
    }

    /// `None` also if it cannot be read; the start reads it again before it serves, and fails then.
    fn present_marker(&self) -> Option<Marker> {
        runtime::off_the_runtime(|| Marker::read(&*self.disk, self.meta)).ok()?
    }

    /// A drive with a replica that is not among `opened`. What cannot be read now is looked at again next time.
    fn further_replica(&self, opened: &[PathBuf]) -> Option<PathBuf> {
        let seen = survey::look(&self.disk, survey::slots(&*self.disk, self.mode, None).ok()?);
        let at: Vec<_> = seen.iter().map(|it| (it.slot.path.as_path(), it.identity())).collect();
        let survey = Survey::new(&self.disk, self.meta, &at).ok()?;
        let mut drives = with_replica(&survey, &seen).map(|it| it.slot.path.clone());
        drives.find(|drive| !opened.contains(drive))
    }
}
