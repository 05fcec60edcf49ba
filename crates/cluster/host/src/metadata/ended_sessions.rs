//! The worker `ended-sessions`: keeps the list of writer sessions short, however often processes start.
//!
//! It [forgets](kv::forgotten) all ended sessions but the latest. That is safe at any time after their end, so it needs no clock.

use std::sync::Arc;
use std::time::Duration;

use kv::lease::BatchIds;
use kv::{Batch, Kv, KvError, SessionInfo};
use runtime::{Progress, Worker};

use super::cluster_move;

const INTERVAL: Duration = Duration::from_secs(60);
/// A process whose session has just been ended still learns that from its next commit.
const ENDED_KEPT: usize = 100;
/// A session may take 65,536 outcomes with it, and three operations of a transaction in etcd.
const FORGOTTEN_PER_BATCH: usize = 8;
const FORGOTTEN_PER_STEP: usize = 256;

/// See the module.
pub struct EndedSessions {
    kv: Arc<dyn Kv>,
    writer: BatchIds,
}

impl EndedSessions {
    /// For the sessions of `kv`.
    pub fn new(kv: Arc<dyn Kv>, writer: BatchIds) -> Self {
        Self { kv, writer }
    }

    async fn forget_some(&self) -> Result<Progress, KvError> {
        if !tenancy::formats::is_format_4(&*self.kv).await? {
            return Ok(Progress::Idle(INTERVAL));
        }
        // A machine that was away reads the outcome of a move from its session. Moves are rare.
        let is_move = |session: &SessionInfo| session.label.ends_with(cluster_move::PURPOSE);
        let mut ended = self.kv.sessions().await?;
        ended.retain(|session| session.ended.is_some() && !is_move(session));
        ended.sort_by_key(|session| session.ended);
        let excess = ended.len().saturating_sub(ENDED_KEPT);
        ended.truncate(excess.min(FORGOTTEN_PER_STEP));
        for sessions in ended.chunks(FORGOTTEN_PER_BATCH) {
            let mut batch = Batch::default();
            for session in sessions {
                batch.forget_session(session.id)?;
            }
            kv::commit_known(&*self.kv, (self.writer)(), batch).await?;
        }
        Ok(if excess > ended.len() { Progress::More } else { Progress::Idle(INTERVAL) })
    }
}

#[async_trait::async_trait]
impl Worker for EndedSessions {
    fn name(&self) -> &'static str {
        "ended-sessions"
    }

    fn about(&self) -> &'static str {
        "Replaces writer sessions that ended long ago by small records that prove their end."
    }

    async fn step(&mut self) -> Result<Progress, String> {
        self.forget_some().await.map_err(|error| error.to_string())
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicU64, Ordering};

    use kv::memory::Memory;
    use types::{BatchId, SessionId, UnixMillis};

    use super::*;

    const OWN: u64 = 1;
    const MOVE: u64 = 2;

    /// The sessions that are listed after 500 starts, whose ids fall, in a cluster of this format.
    async fn listed_in_format(format: u32) -> Vec<u64> {
        let kv = Memory::new();
        let open = async |id, label: &str| {
            let id = SessionId::new(id);
            kv.open_session(id, label, UnixMillis(0)).await.expect("opens");
            id
        };
        let session = open(OWN, "leader").await;
        kv.end_session(open(MOVE, "node 7: moves the metadata").await).await.expect("ends");
        for id in (1000..1500).rev() {
            kv.end_session(open(id, "gateway").await).await.expect("ends");
        }
        let next = AtomicU64::new(1);
        let writer: BatchIds =
            Arc::new(move || BatchId { session, sequence: next.fetch_add(1, Ordering::Relaxed) });
        let mut batch = Batch::default();
        membership::version::create(&mut batch, format, UnixMillis(0)).expect("encodes");
        kv.commit(writer(), batch).await.expect("commits");
        let mut worker = EndedSessions::new(kv.clone(), writer);
        while matches!(worker.step().await.expect("steps"), Progress::More) {}
        kv.sessions().await.expect("answers").iter().map(|session| session.id.get()).collect()
    }

    #[tokio::test]
    async fn only_the_latest_ended_sessions_stay_once_older_releases_are_locked_out() {
        assert_eq!(listed_in_format(3).await.len(), 502);
        let expected: Vec<u64> = [OWN, MOVE].into_iter().chain(1000..1100).collect();
        assert_eq!(listed_in_format(4).await, expected);
    }
}
