//! The operations that a site refuses while it is not the primary of its pair.
//!
//! Every change is refused unless [`ON_EVERY_SITE`] names it, so a new operation cannot alter a standby by oversight.

use serde_json::Value;
use tenancy::Gate;

use crate::operation::{Operation as _, Refusal};
use crate::setup::ApplySetup;
use crate::trail::is_change;

/// The changes to what each site has for itself. They wait for no read of `/site`, so they also work while it is unreadable.
const ON_EVERY_SITE: &[&str] = &[
    // Machines, drives and their classes
    "enable_node",
    "drain_node",
    "disable_node",
    "ban_node",
    "remove_node",
    "vet_stolen_node",
    "accept_node_key",
    "rotate_authority",
    "add_drive",
    "enable_drive",
    "drain_drive",
    "disable_drive",
    "set_drive_tier",
    "dedicate_drive",
    "remove_drive",
    "replace_drive",
    "create_token",
    "revoke_token",
    "set_class",
    "remove_class",
    // The server
    "enable_one_address",
    "disable_one_address",
    "confirm_clock",
    "finalize_upgrade",
    "set_log_level",
    "cancel_job",
    "start_job",
    // Its snapshots
    "remove_snapshot",
    // Its keys
    "enable_encryption",
    "disable_encryption",
    "start_sealing",
    "rewrap_bucket_keys",
    "rotate",
    "start_rewrite",
    "export_access_key",
    "export_secrets",
    "export_keyring",
    "confirm_keyring_copy",
    "unlock_keyring",
    "export_machine_secret",
    "enable_key_shares",
    "disable_key_shares",
    // Its metadata
    "start_backup",
    "backup",
    "remove_hold",
    "move",
    "keep_orphans",
    "release_orphans",
    "get_recovery",
    "search_drives",
    "list_missing",
    "examine_table_backups",
    // The pair. These operations check the role themselves.
    "add_site",
    "change_site",
    "replace_site_secret",
    "switch_over",
    "promote_site",
    "rejoin_site",
    "remove_site",
    "recover_kept",
    "discard_kept",
];

/// Refuses an operation that only a primary may run, unless this site is one or is unpaired.
pub(crate) async fn admit(gate: &Gate, operation: &str, arguments: &Value) -> Result<(), Refusal> {
    let is_dry_run = operation == ApplySetup::NAME && arguments["dry_run"] == true;
    if !needs_primary(operation) || is_dry_run {
        return Ok(());
    }
    match gate.site_refusal().await {
        Ok(None) => Ok(()),
        Ok(Some(refusal)) => Err(Refusal { kind: refusal.kind(), message: refusal.to_string() }),
        Err(error) => Err(Refusal { kind: error.kind(), message: error.to_string() }),
    }
}

fn needs_primary(operation: &str) -> bool {
    is_change(operation) && !ON_EVERY_SITE.contains(&operation)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use serde_json::json;
    use types::ErrorKind;

    use super::*;
    use crate::OPERATIONS;
    use crate::resting::tests::TestSite;

    /// The operations that change what follows to a standby, or that announce or send a tenant's data.
    const REFUSED: &str = "create_tenant set_tenant remove_tenant set_tenant_quota remove_tenant_quota \
        create_key import_key disable_key enable_key remove_key create_user remove_user create_user_key \
        set_password remove_password add_operator remove_operator create_group remove_group add_member remove_member \
        create_role update_role remove_role create_policy update_policy remove_policy attach_policy detach_policy \
        put_inline_policy remove_inline_policy create_provider remove_provider \
        create_kms_key disable_kms_key enable_kms_key set_prices remove_prices add_report remove_report \
        set_bucket_class set_bucket_quota remove_bucket_quota create_snapshot fork_bucket \
        add_event_target remove_event_target replay_events add_function remove_function \
        add_replication remove_replication resync_replication fetch_replicas apply_setup apply_revocations";

    #[tokio::test]
    async fn a_standby_refuses_exactly_the_changes_to_what_follows() {
        let site = TestSite::new().await;
        for entry in OPERATIONS {
            assert_eq!(admit(&site.gate, entry.name, &Value::Null).await, Ok(()));
        }
        site.set_role("standby").await;
        let mut refused = BTreeSet::new();
        for entry in OPERATIONS {
            if let Err(refusal) = admit(&site.gate, entry.name, &Value::Null).await {
                assert_eq!(refusal.kind, ErrorKind::Denied);
                assert!(refusal.message.contains("https://a.example"), "{refusal}");
                refused.insert(entry.name);
            }
        }
        assert_eq!(refused, REFUSED.split_whitespace().collect());
        assert_eq!(admit(&site.gate, "apply_setup", &json!({ "dry_run": true })).await, Ok(()));
    }

    #[test]
    fn each_exception_is_an_operation() {
        for name in ON_EVERY_SITE {
            assert!(OPERATIONS.iter().any(|entry| entry.name == *name), "{name}");
        }
    }
}
