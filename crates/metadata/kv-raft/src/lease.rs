//! The leader's lease: the heartbeats that renew it, and the watch that tells health when it has lapsed.
//!
//! openraft takes a write only if a majority has answered a message that is younger than the lease. That protects no data,
//! and no read relies on it: it keeps a leader that is cut off from collecting entries. A follower refuses other
//! candidates for as long after each message, and after its own start.
//!
//! The library's `heartbeat_interval` is both the pause between heartbeats and the timeout of each, which `network.rs`
//! enforces, and cannot change while it runs. So it gets the timeout that the slowest line needs, and [`send_heartbeats`] sets
//! the pace. The time in which followers miss a leader does not depend on the line.

use std::sync::Arc;
use std::time::Duration;

use openraft::Instant as _;
use openraft::async_runtime::watch::WatchReceiver as _;
use openraft::type_config::TypeConfigExt as _;
use parking_lot::Mutex;

use super::options::RaftOptions;
use super::replica::Library;
use super::shared::Shared;
use super::transport::{Ask, ReadIndex, Told};
use super::types::TypeConfig;

/// How often a process checks the lease while it holds.
const CHECK_EVERY: Duration = Duration::from_secs(1);

/// The longest round trip that keeps the lease. A follower gets one heartbeat at a time, so two must fit into the lease.
pub(super) fn heartbeat_timeout(options: &RaftOptions) -> Duration {
    (options.heartbeat * 4).min(options.election * 4 / 5)
}

/// The length of the lease, which is also the library's longest election timeout. A follower campaigns when both have
/// passed; the deduction leaves time for the votes within four times `options.election`.
pub(super) fn term(options: &RaftOptions) -> Duration {
    options.election * 2 - heartbeat_timeout(options) / 8
}

/// Whether this replica leads and takes writes.
pub(super) fn is_held(library: &Library, term: Duration) -> bool {
    let metrics = library.metrics();
    let metrics = metrics.borrow_watched();
    let is_alone = metrics.membership_config.voter_ids().eq([metrics.id]);
    let is_renewed = metrics.last_quorum_acked.is_some_and(|at| at.elapsed() < term);
    metrics.state.is_leader() && (is_alone || is_renewed)
}

/// Sends heartbeats whenever the replica leads, until it stops. It uses the library's clock, as the elections do.
pub(super) async fn send_heartbeats(library: Library, interval: Duration) {
    let mut changes = library.server_metrics();
    loop {
        let leads = changes.borrow_watched().state.is_leader();
        let is_running = if leads {
            TypeConfig::sleep(interval).await;
            library.trigger().heartbeat().await.is_ok()
        } else {
            changes.changed().await.is_ok()
        };
        if !is_running {
            return;
        }
    }
}

/// The time, on the monotonic clock, since which this process has found no leader with a lease.
#[derive(Default)]
pub(super) struct Lapse(Mutex<Option<Duration>>);

impl Lapse {
    pub(super) fn end(&self) {
        *self.0.lock() = None;
    }
}

/// Checks the lease until the store closes. Only a process with peers needs that: alone, it sees all replicas.
pub(super) async fn watch(shared: Arc<Shared>) {
    let options = &shared.setup.options;
    if options.peers.is_none() {
        return;
    }
    let clock = &shared.setup.runtime.clock;
    let checks = async {
        loop {
            if shared.within(options.deadline / 4, shared.finds_lease()).await == Some(true) {
                shared.lapse.end();
                clock.sleep(CHECK_EVERY).await;
            } else {
                shared.lapse.0.lock().get_or_insert(clock.monotonic());
                clock.sleep(options.heartbeat).await;
            }
        }
    };
    let mut closed = shared.closed.subscribe();
    tokio::select! {
        () = checks => {}
        _ = runtime::until(&mut closed, |closed| *closed) => {}
    }
}

impl Shared {
    /// Whether the lapse has outlasted a failover. With the defaults, this holds before the first write reaches its deadline.
    pub(super) fn refuses_writes(&self) -> bool {
        let now = self.setup.runtime.clock.monotonic();
        self.lapse.0.lock().is_some_and(|since| now >= since + self.setup.options.deadline / 2)
    }

    pub(super) async fn finds_lease(&self) -> bool {
        let replicas = self.open_replicas();
        let voter = replicas.iter().find(|replica| self.is_voter(replica.id));
        // A learner checks too, because a gateway may ask its process for the status.
        let learner = replicas.iter().find(|replica| self.is_learner(replica.id));
        let Some(member) = voter.or(learner) else { return true };
        let Some(leader) = self.leader.borrow().clone() else { return false };
        if let Some(replica) = self.replica(leader.id) {
            return is_held(&replica.library, term(&self.setup.options));
        }
        let to = (leader.id, &leader.node);
        tokio::select! {
            told = self.setup.transport.ask(Some(member.id), to, Ask::ReadIndex) => {
                matches!(told, Ok(Told::ReadIndex(ReadIndex::At(_))))
            }
            () = self.replaced(&leader) => false,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_defaults_bear_800_ms_and_miss_a_leader_within_four_seconds() {
        let options = RaftOptions::new("c", Vec::new(), 3);
        let timeout = heartbeat_timeout(&options);
        assert_eq!(timeout, Duration::from_millis(800));
        assert!(2 * timeout + options.heartbeat < term(&options));
        assert!(2 * term(&options) < Duration::from_secs(4));
    }
}
