//! Runs the jobs of the kinds that the other services have added.

use control::jobs::JobCheck;
use jobs::JobRunner;

use super::Services;

pub(super) fn register(services: &mut Services<'_>) {
    let (control, kinds) = (services.control, std::mem::take(&mut services.job_kinds));
    let throttle = control.engine.throttle().clone();
    services.add_worker(JobRunner::new(control.jobs.clone(), throttle, kinds));
    services
        .add_check(JobCheck { jobs: control.jobs.clone(), clock: control.runtime.clock.clone() });
}
