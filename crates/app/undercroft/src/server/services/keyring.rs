//! Rotations and shares of the keyring, and the checks of the operator's saved copy and of the machines' keys.

use control::encryption::shares::SharesCheck;
use control::keyring_copy::KeyringCheck;
use control::topology::authority::MemberKeysCheck;

use super::Services;

pub(super) fn register(services: &mut Services<'_>) {
    services.workers.extend(services.control.keyring.workers());
    services.add_check(KeyringCheck::new(services.control));
    services.add_check(SharesCheck::new(services.control));
    if let Some(check) = MemberKeysCheck::new(services.control) {
        services.add_check(check);
    }
}
