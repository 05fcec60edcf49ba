//! The comparison of this machine's clock with those of its peers.

use super::Services;

pub(super) fn register(services: &mut Services<'_>) {
    services.add_worker(services.control.clock.clone());
}
