//! The uses and the growth of the raw space.

use control::space::SpaceWorker;

use super::Services;

pub(super) fn register(services: &mut Services<'_>) {
    services.add_worker(SpaceWorker::new(services.control));
}
