//! Workers and health checks that rest while this site is not the primary of its pair.

use std::sync::Arc;
use std::time::Duration;

use runtime::{Clock, Gauge, Progress, Worker};
use tenancy::Gate;

use crate::health::{Findings, HealthCheck};

/// A worker learns of another role within this time. Safety rests on the guards of its batches, not on this.
const ROLE_LIFE: Duration = Duration::from_secs(1);

/// A worker that takes steps only on a primary or an unpaired cluster.
pub struct PrimaryWorker<W> {
    worker: W,
    gate: Gate,
    clock: Arc<dyn Clock>,
    /// The monotonic time until which it works without reading the role again.
    works_until: Duration,
}

impl<W: Worker> PrimaryWorker<W> {
    /// `gate` knows the role.
    pub fn new(worker: W, gate: Gate, clock: Arc<dyn Clock>) -> Self {
        Self { worker, gate, clock, works_until: Duration::ZERO }
    }
}

#[async_trait::async_trait]
impl<W: Worker> Worker for PrimaryWorker<W> {
    fn name(&self) -> &'static str {
        self.worker.name()
    }

    fn about(&self) -> &'static str {
        self.worker.about()
    }

    fn is_local(&self) -> bool {
        self.worker.is_local()
    }

    async fn step(&mut self) -> Result<Progress, String> {
        let now = self.clock.monotonic();
        if now >= self.works_until {
            let refusal = self.gate.site_refusal().await.map_err(|error| error.to_string())?;
            if refusal.is_some() {
                return Ok(Progress::Idle(ROLE_LIFE));
            }
            self.works_until = now + ROLE_LIFE;
        }
        self.worker.step().await
    }

    fn round_asked(&mut self) {
        self.worker.round_asked();
    }

    fn gauge(&self) -> Gauge {
        self.worker.gauge()
    }
}

/// The check of work that rests on a standby. There it finds no problem, because no operator could mend one.
pub struct PrimaryCheck<C> {
    /// The check of a primary.
    pub check: C,
    /// Knows the role.
    pub gate: Gate,
}

#[async_trait::async_trait]
impl<C: HealthCheck> HealthCheck for PrimaryCheck<C> {
    async fn findings(&self) -> Option<Findings> {
        let found = self.check.findings().await?;
        let is_quiet = found.problems.is_empty()
            && found.notes.is_empty()
            && found.gauges.iter().all(|(_, value)| *value == 0);
        if is_quiet || self.gate.site_refusal().await.ok()?.is_none() {
            return Some(found);
        }
        // A gauge that is left out keeps its last value, and with it its alert.
        let gauges = found.gauges.into_iter().map(|(name, _)| (name, 0)).collect();
        Some(Findings { gauges, ..Findings::default() })
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use std::sync::atomic::{AtomicU64, Ordering};

    use kv::memory::Memory;
    use kv::{Batch, Kv, commit_known};
    use runtime::SimClock;
    use serde_json::json;
    use types::{BatchId, ClusterId, SessionId, UnixMillis};

    use super::*;

    const SESSION: SessionId = SessionId::new(1);

    pub(crate) struct TestSite {
        kv: Arc<dyn Kv>,
        pub(crate) gate: Gate,
        sequence: AtomicU64,
    }

    impl TestSite {
        pub(crate) async fn new() -> Self {
            let kv: Arc<dyn Kv> = Memory::new();
            kv.open_session(SESSION, "test", UnixMillis(0)).await.expect("a session");
            Self { gate: Gate::new(kv.clone()), kv, sequence: AtomicU64::new(1) }
        }

        pub(crate) async fn set_role(&self, role: &str) {
            let record = json!({
                "v": 1, "pair": "01", "other_url": "https://a.example", "other_cluster": ClusterId::new(1),
                "sealed_secret": "", "epoch": 1, "copy": 1, "keep_deleted_seconds": 1, "role": role,
            });
            let mut batch = Batch::default();
            batch.put(tenancy::site::key().expect("a key"), record.to_string());
            let sequence = self.sequence.fetch_add(1, Ordering::Relaxed);
            let id = BatchId { session: SESSION, sequence };
            commit_known(&*self.kv, id, batch).await.expect("a commit");
        }
    }

    struct Busy;

    #[async_trait::async_trait]
    impl Worker for Busy {
        fn name(&self) -> &'static str {
            "busy"
        }

        fn about(&self) -> &'static str {
            "Always has more to do."
        }

        async fn step(&mut self) -> Result<Progress, String> {
            Ok(Progress::More)
        }
    }

    #[async_trait::async_trait]
    impl HealthCheck for Busy {
        async fn findings(&self) -> Option<Findings> {
            let problems = vec!["it is behind".to_owned()];
            Some(Findings { problems, gauges: vec![("behind", 7)], ..Findings::default() })
        }
    }

    #[tokio::test]
    async fn a_worker_and_its_check_rest_in_every_role_but_that_of_the_primary() {
        let site = TestSite::new().await;
        let clock = Arc::new(SimClock::default());
        let mut worker = PrimaryWorker::new(Busy, site.gate.clone(), clock.clone());
        let check = PrimaryCheck { check: Busy, gate: site.gate.clone() };
        assert_eq!(worker.step().await, Ok(Progress::More));
        for role in ["handing_over", "standby", "taking_over", "primary", "replaced"] {
            site.set_role(role).await;
            clock.advance(ROLE_LIFE);
            let works = role == "primary";
            assert_eq!(worker.step().await == Ok(Progress::More), works, "{role}");
            let found = check.findings().await.expect("findings");
            assert_eq!(found.problems.len(), usize::from(works), "{role}");
            assert_eq!(found.gauges, [("behind", if works { 7 } else { 0 })]);
        }
    }
}
