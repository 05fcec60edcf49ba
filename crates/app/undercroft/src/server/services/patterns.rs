//! The most read objects and the idle prefixes.

use super::Services;

pub(super) fn register(services: &mut Services<'_>) {
    let control = services.control;
    services.add_meter(control.patterns.meter());
    services.add_worker(control.patterns.worker(control.jobs.clone()));
    services.add_job_kind(control.patterns.clone());
}
