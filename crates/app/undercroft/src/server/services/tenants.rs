//! The removal of what deleted tenants have left.

use super::Services;

pub(super) fn register(services: &mut Services<'_>) {
    let sweeper = services.control.tenants().sweeper();
    services.add_worker(sweeper);
}
