//! Work that one node does for the whole cluster, such as repair: the node that has the lease does it. Two at once would do no
//! harm, as their commits are guarded, and would do everything twice.

use std::sync::{Arc, Mutex, PoisonError, Weak};
use std::time::Duration;

use kv::lease::{Held, Lease};
use runtime::{Clock, Gauge, Progress, Worker};
use tenancy::formats::is_format_3;

use super::Node;

/// How often a node that has not got the lease asks whether it has.
const LOOK: Duration = Duration::from_secs(1);

/// What a node knows of the lease.
#[derive(Clone)]
pub struct UpkeepLease {
    pub(super) clock: Arc<dyn Clock>,
    held: Arc<Mutex<Option<Held>>>,
}

impl UpkeepLease {
    /// It has it not.
    pub fn new(clock: Arc<dyn Clock>) -> Self {
        Self { clock, held: Arc::default() }
    }

    /// The scope of the scrub on this `node`.
    pub fn scrub_scope(&self, node: types::NodeId) -> objects::ScrubScope {
        let lease = self.clone();
        objects::ScrubScope { node, has_lease: Box::new(move || lease.is_ours()) }
    }

    /// Whether this node has it.
    pub(crate) fn is_ours(&self) -> bool {
        let held = self.held.lock().unwrap_or_else(PoisonError::into_inner);
        held.as_ref().is_some_and(|held| held.is_valid(self.clock.monotonic()))
    }
}

/// The same workers, of which those that are not local work only while this node has the `lease`; and one that tends it. A
/// node without role control gets no lease, and never has it.
pub fn shared(
    all: Vec<Box<dyn Worker>>,
    lease: Option<Lease>,
    duty: &UpkeepLease,
    node: Weak<Node>,
) -> Vec<Box<dyn Worker>> {
    let wrap = |worker: Box<dyn Worker>| -> Box<dyn Worker> {
        match worker.is_local() {
            true => worker,
            false => Box::new(Dutiful { worker, duty: duty.clone() }),
        }
    };
    let mut workers: Vec<Box<dyn Worker>> = all.into_iter().map(wrap).collect();
    if let Some(lease) = lease {
        workers.push(Box::new(Tending { lease, duty: duty.clone(), node }));
    }
    workers
}

struct Tending {
    lease: Lease,
    node: Weak<Node>,
    duty: UpkeepLease,
}

#[async_trait::async_trait]
impl Worker for Tending {
    fn name(&self) -> &'static str {
        "upkeep-lease"
    }

    fn about(&self) -> &'static str {
        "Agrees with the other nodes on who repairs and collects for all."
    }

    async fn step(&mut self) -> Result<Progress, String> {
        let Some(node) = self.node.upgrade() else { return Ok(Progress::Idle(LOOK)) };
        let may_rest = node.directory.addresses().is_empty()
            || is_format_3(self.lease.store()).await.map_err(|error| error.to_string())?;
        let held = self.lease.tend_quietly(may_rest, |holder| node.confirms_duty(holder)).await;
        let held = held.map_err(|error| error.to_string())?;
        let had = self.duty.is_ours();
        if held.is_some() && !had {
            tracing::info!("this node looks after the cluster's data from now on");
        }
        *self.duty.held.lock().unwrap_or_else(PoisonError::into_inner) = held;
        Ok(Progress::Idle(self.lease.pause()))
    }
}

struct Dutiful {
    worker: Box<dyn Worker>,
    duty: UpkeepLease,
}

#[async_trait::async_trait]
impl Worker for Dutiful {
    fn name(&self) -> &'static str {
        self.worker.name()
    }

    fn about(&self) -> &'static str {
        self.worker.about()
    }

    async fn step(&mut self) -> Result<Progress, String> {
        match self.duty.is_ours() {
            true => self.worker.step().await,
            false => Ok(Progress::Idle(LOOK)),
        }
    }

    fn round_asked(&mut self) {
        self.worker.round_asked();
    }

    fn gauge(&self) -> Gauge {
        self.worker.gauge()
    }
}

#[cfg(test)]
mod tests {
    use runtime::SimClock;

    use super::*;

    struct Counting {
        is_local: bool,
    }

    #[async_trait::async_trait]
    impl Worker for Counting {
        fn name(&self) -> &'static str {
            "counting"
        }

        fn about(&self) -> &'static str {
            "Has more to do after each step."
        }

        fn is_local(&self) -> bool {
            self.is_local
        }

        async fn step(&mut self) -> Result<Progress, String> {
            Ok(Progress::More)
        }
    }

    #[tokio::test]
    async fn without_the_lease_only_local_workers_work_whatever_they_are_called() {
        let all: [Box<dyn Worker>; 2] =
            [true, false].map(|is_local| Box::new(Counting { is_local }) as Box<dyn Worker>);
        let duty = UpkeepLease::new(Arc::new(SimClock::default()));
        let mut workers = shared(all.into(), None, &duty, Weak::new());
        assert_eq!(workers[0].step().await, Ok(Progress::More));
        assert_eq!(workers[1].step().await, Ok(Progress::Idle(LOOK)));
    }
}
