//! The worker `abandoned-sessions`: ends the writer sessions of this machine that no process uses.
//!
//! A start ends those of the former process. But a request to open a session can outlive its sender, for example in
//! the queue of a Raft leader whose disk hangs, and take effect afterwards. A request to end one can be lost. Such a
//! session reports no reads, so it would hold back all collection until the next start.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use kv::transfer::Switch;
use kv::{Kv, KvError, SessionInfo};
use runtime::{Clock, Progress, Worker};
use types::SessionId;

use super::SessionOwner;

const INTERVAL: Duration = Duration::from_secs(10);
/// The short sessions of commands end well within this time.
const PATIENCE: Duration = Duration::from_secs(15);
/// Live sessions report every few seconds, so a younger horizon is no reason to list them.
const SUSPICIOUS_AGE: Duration = Duration::from_secs(10);

/// See the module.
pub struct AbandonedSessions {
    store: Arc<Switch>,
    clock: Arc<dyn Clock>,
    owner: SessionOwner,
    /// The session of this process's engine.
    own: SessionId,
    /// How long collection has been held back.
    horizon_age: Box<dyn Fn() -> Duration + Send + Sync>,
    /// The sessions that seemed abandoned at the last look, and since when on the monotonic clock.
    suspects: BTreeMap<SessionId, Duration>,
}

impl AbandonedSessions {
    /// For the process of `owner` that writes under the session `own`.
    pub fn new(
        store: Arc<Switch>,
        clock: Arc<dyn Clock>,
        owner: SessionOwner,
        own: SessionId,
        horizon_age: impl Fn() -> Duration + Send + Sync + 'static,
    ) -> Self {
        let horizon_age = Box::new(horizon_age);
        Self { store, clock, owner, own, horizon_age, suspects: BTreeMap::new() }
    }

    async fn find_suspects(&self) -> Result<Vec<SessionInfo>, KvError> {
        if (self.horizon_age)() < SUSPICIOUS_AGE {
            return Ok(Vec::new());
        }
        let mut open = self.store.sessions().await?;
        open.retain(|session| session.ended.is_none());
        // A process whose own session has ended may have a successor, whose sessions these are.
        if !open.iter().any(|session| session.id == self.own) {
            return Ok(Vec::new());
        }
        open.retain(|session| session.id != self.own && self.owner.may_end(session));
        Ok(open)
    }

    async fn end_abandoned(&mut self) -> Result<(), KvError> {
        let found = self.find_suspects().await?;
        self.suspects.retain(|id, _| found.iter().any(|session| session.id == *id));
        // A move of the metadata keeps a session open for long, and holds the claim all that time.
        if found.is_empty() || self.store.claim().is_err() {
            return Ok(());
        }
        let now = self.clock.monotonic();
        for session in found {
            let since = *self.suspects.entry(session.id).or_insert(now);
            if now < since + PATIENCE {
                continue;
            }
            self.store.end_session(session.id).await?;
            tracing::info!(writer = session.label, "an abandoned writer session was ended");
        }
        Ok(())
    }
}

#[async_trait::async_trait]
impl Worker for AbandonedSessions {
    fn name(&self) -> &'static str {
        "abandoned-sessions"
    }

    fn about(&self) -> &'static str {
        "Ends the writer sessions of this machine that no process uses, because collection waits for them."
    }

    fn is_local(&self) -> bool {
        true
    }

    async fn step(&mut self) -> Result<Progress, String> {
        self.end_abandoned().await.map_err(|error| error.to_string())?;
        Ok(Progress::Idle(INTERVAL))
    }
}

#[cfg(test)]
mod tests {
    use kv::memory::Memory;
    use runtime::SimClock;
    use types::{NodeId, UnixMillis};

    use super::*;

    const OWN: u64 = 1;
    const LATE: u64 = 2;
    const OF_A_PEER: u64 = 3;

    fn node(id: u64) -> SessionOwner {
        SessionOwner::Node(NodeId::new(id))
    }

    struct Bed {
        store: Arc<Switch>,
        clock: Arc<SimClock>,
        worker: AbandonedSessions,
    }

    impl Bed {
        async fn with_horizon_age(age: Duration) -> Self {
            let clock = Arc::new(SimClock::default());
            let store = Switch::new(Memory::new(), clock.clone(), Duration::MAX);
            let own = SessionId::new(OWN);
            let worker =
                AbandonedSessions::new(store.clone(), clock.clone(), node(7), own, move || age);
            let bed = Self { store, clock, worker };
            bed.open(OWN, &node(7).label("undercroft serve, process 1")).await;
            bed.open(LATE, &node(7).label("undercroft serve, process 1")).await;
            bed.open(OF_A_PEER, &node(8).label("undercroft serve, process 1")).await;
            bed
        }

        async fn open(&self, id: u64, label: &str) {
            let opened = self.store.open_session(SessionId::new(id), label, UnixMillis(0)).await;
            opened.expect("it opens");
        }

        /// Takes two steps at one time, as an operator may ask for. Returns the sessions that are open afterwards.
        async fn look(&mut self) -> Vec<u64> {
            self.clock.advance(PATIENCE);
            self.worker.step().await.expect("a step");
            self.worker.step().await.expect("a step");
            let sessions = self.store.sessions().await.expect("a list");
            let open = sessions.iter().filter(|session| session.ended.is_none());
            open.map(|session| session.id.get()).collect()
        }
    }

    #[tokio::test]
    async fn a_session_that_this_process_does_not_use_ends_after_a_while() {
        let mut bed = Bed::with_horizon_age(SUSPICIOUS_AGE).await;
        bed.open(4, "another program").await;
        assert_eq!(bed.look().await, [OWN, LATE, OF_A_PEER, 4]);
        bed.open(5, "copy of the metadata").await;
        assert_eq!(bed.look().await, [OWN, OF_A_PEER, 4, 5]);
        assert_eq!(bed.look().await, [OWN, OF_A_PEER, 4]);
    }

    #[tokio::test]
    async fn no_session_ends_while_collection_keeps_up() {
        let mut bed = Bed::with_horizon_age(Duration::from_secs(4)).await;
        bed.look().await;
        assert_eq!(bed.look().await, [OWN, LATE, OF_A_PEER]);
    }

    #[tokio::test]
    async fn no_session_ends_during_a_move_of_the_metadata() {
        let mut bed = Bed::with_horizon_age(SUSPICIOUS_AGE).await;
        let claim = bed.store.claim().expect("the only move");
        bed.look().await;
        assert_eq!(bed.look().await, [OWN, LATE, OF_A_PEER]);
        drop(claim);
        bed.look().await;
        assert_eq!(bed.look().await, [OWN, OF_A_PEER]);
    }

    #[tokio::test]
    async fn a_replaced_process_leaves_the_session_of_its_successor_alone() {
        let mut bed = Bed::with_horizon_age(SUSPICIOUS_AGE).await;
        bed.store.end_session(SessionId::new(OWN)).await.expect("it ends");
        bed.look().await;
        assert_eq!(bed.look().await, [LATE, OF_A_PEER]);
    }
}
