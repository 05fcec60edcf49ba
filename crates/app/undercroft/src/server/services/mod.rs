//! The services that stand on the engines. A service is one file here and one line in [`SERVICES`].

mod backups;
mod clock;
mod datasets;
mod feeds;
mod identities;
mod job_runner;
mod keyring;
mod patterns;
mod quotas;
mod recount;
mod reports;
mod site;
mod space;
mod tenants;
mod upkeep;
mod usage;

use std::sync::Arc;

use control::Control;
use control::health::{HealthCheck, ServerHealth};
use control::resting::{PrimaryCheck, PrimaryWorker};
use front::{RateLimits, TenantTraffic};
use jobs::JobKind;
use runtime::Worker;
use tenancy::metering::RequestMeter;

use super::Start;
use crate::config::ServerConfig;

#[rustfmt::skip]
const SERVICES: &[fn(&mut Services<'_>)] = &[
    upkeep::register,
    usage::register,
    quotas::register,
    keyring::register,
    backups::register,
    recount::register,
    space::register,
    clock::register,
    identities::register,
    patterns::register,
    reports::register,
    feeds::register,
    datasets::register,
    tenants::register,
    site::register,
];

/// The handles that a service may use, and the place where it adds its workers and health checks.
struct Services<'a> {
    config: &'a ServerConfig,
    start: &'a Start<'a>,
    control: &'a Control,
    health: &'a ServerHealth,
    workers: Vec<Box<dyn Worker>>,
    job_kinds: Vec<Arc<dyn JobKind>>,
    meters: Vec<Arc<dyn RequestMeter>>,
    /// The limits that all listeners of this machine enforce.
    rate_limits: RateLimits,
}

impl Services<'_> {
    /// One machine of the cluster runs `worker`, unless it [is local](Worker::is_local).
    fn add_worker(&mut self, worker: impl Worker) {
        self.workers.push(Box::new(worker));
    }

    /// As [`Self::add_worker`], for a worker that changes or announces tenants' data, and so rests on a standby.
    fn add_primary_worker(&mut self, worker: impl Worker) {
        let clock = self.control.runtime.clock.clone();
        self.add_worker(PrimaryWorker::new(worker, self.control.gate.clone(), clock));
    }

    /// As [`Self::add_check`], for the check of such a worker.
    fn add_primary_check(&self, check: impl HealthCheck) {
        self.add_check(PrimaryCheck { check, gate: self.control.gate.clone() });
    }

    /// Lets this machine run the jobs of `kind`.
    fn add_job_kind(&mut self, kind: impl JobKind) {
        self.job_kinds.push(Arc::new(kind));
    }

    /// Reports each request on this machine to `meter`.
    fn add_meter(&mut self, meter: Arc<dyn RequestMeter>) {
        self.meters.push(meter);
    }

    /// See [`ServerHealth::add_check`].
    fn add_check(&self, check: impl HealthCheck) {
        self.health.add_check(check);
    }
}

/// Registers all services, and returns their workers, meters and limits.
pub(super) fn register(
    config: &ServerConfig,
    start: &Start<'_>,
    control: &Control,
    health: &ServerHealth,
) -> (Vec<Box<dyn Worker>>, TenantTraffic) {
    let mut services = Services {
        config,
        start,
        control,
        health,
        workers: Vec::new(),
        job_kinds: Vec::new(),
        meters: Vec::new(),
        rate_limits: RateLimits::default(),
    };
    SERVICES.iter().for_each(|register| register(&mut services));
    job_runner::register(&mut services);
    let traffic = TenantTraffic::new(services.meters, services.rate_limits);
    (services.workers, traffic.with_tap(control.node_status.requests.clone()))
}
