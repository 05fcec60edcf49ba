//! Rotations of the keyring, and the check of the operator's saved copy.

use control::keyring_copy::KeyringCheck;

use super::Services;

pub(super) fn register(services: &mut Services<'_>) {
    services.workers.extend(services.control.keyring.workers());
    services.add_check(KeyringCheck::new(services.control));
}
