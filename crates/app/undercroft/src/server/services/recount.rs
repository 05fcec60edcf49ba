//! The recount of the buckets that were made before format 3.

use usage::RecountJob;

use super::Services;

pub(super) fn register(services: &mut Services<'_>) {
    let control = services.control;
    let clock = control.runtime.clock.clone();
    services.add_job_kind(RecountJob::new(control.engine.clone(), control.kv.clone(), clock));
}
