//! Counts the objects that `--accept-empty` gives up. A start cannot ask, so it logs the count.

use std::sync::Arc;
use std::time::Duration;

use control::words::counted;
use control::{Control, topology::losses};
use host::cluster::Cluster;
use host::places::Mode;
use tokio::task::JoinSet;

/// The longest delay of a start. In a large store the count continues while the server serves.
const PATIENCE: Duration = Duration::from_secs(5);
const WAY_BACK: &str = "If the former disks still work, stop the server and mount them again: their shards are intact.";

/// Dropping the result cancels an unfinished count.
pub(super) async fn count_loss(
    mode: &Mode,
    cluster: &Cluster,
    control: &Arc<Control>,
) -> JoinSet<()> {
    let (mut counting, drives) = (JoinSet::new(), cluster.recreated.clone());
    if drives.is_empty() || matches!(mode, Mode::Dev { .. }) {
        return counting;
    }
    let (clock, control) = (control.runtime.clock.clone(), control.clone());
    counting.spawn(async move {
        let outcome = match losses::count(&control, &drives).await {
            Ok(loss) if loss.lost_objects == 0 => loss.in_words(),
            Ok(loss) => format!("{} {WAY_BACK}", loss.in_words()),
            Err(error) => {
                format!("Counting the objects failed: {error}. Run `undercroft meta verify`.")
            }
        };
        let replaced = counted(drives.len(), "drive", "drives");
        tracing::warn!("--accept-empty replaces {replaced}. {outcome}");
    });
    if runtime::timeout(&*clock, PATIENCE, counting.join_next()).await.is_none() {
        tracing::warn!(
            "still counting the objects that --accept-empty gives up; the result follows in this log"
        );
    }
    counting
}
