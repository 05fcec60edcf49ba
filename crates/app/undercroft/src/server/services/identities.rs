//! The record of each access key's last use.

use super::Services;

pub(super) fn register(services: &mut Services<'_>) {
    services.workers.push(services.control.iam.key_use_worker());
}
