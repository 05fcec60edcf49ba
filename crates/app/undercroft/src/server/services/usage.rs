//! The count of requests, and the history of usage.

use super::Services;

pub(super) fn register(services: &mut Services<'_>) {
    let usage = services.control.usage.clone();
    services.workers.extend(usage.workers());
    services.add_meter(usage.meter());
    services.add_check(usage);
}
