//! The list of all operations.

use crate::accounting::access::{GetTierAdvice, ListIdlePrefixes, ListTopObjects};
use crate::accounting::costs::{ExportCosts, GetCosts, ListPrices, RemovePrices, SetPrices};
use crate::accounting::reports::{AddReport, ListReports, RemoveReport, ShowReport};
use crate::accounting::{quotas, usage};
use crate::backups::{GetBackups, StartBackup};
use crate::buckets::{event_targets, functions, links, snapshots};
use crate::encryption::switch::{DisableEncryption, EnableEncryption, GetEncryption};
use crate::encryption::{exposed, kms, rewrite, rotations, sealing, shares};
use crate::health::traffic::GetTraffic;
use crate::identities::keys;
use crate::identities::operators::{AddOperator, ListOperators, RemoveOperator};
use crate::identities::{attachments, explain, groups, policies, providers, roles, users};
use crate::jobs::{CancelJob, ListJobs, ShowJob, StartJob};
use crate::keyring_copy::{ConfirmKeyringCopy, ExportKeyring, UnlockKeyring};
use crate::one_address::{DisableOneAddress, EnableOneAddress, GetOneAddress};
use crate::operation::Method::{Delete, Get, Post};
use crate::operation::{Entry, Request};
use crate::process::{clock, logs, machine};
use crate::setup::{ApplyRevocations, ApplySetup, ExportSecrets, ExportSetup};
use crate::topology::dedication::DedicateDrive;
use crate::topology::{authority, classes, drives, losses, nodes, tokens, upgrade};
use crate::trace::TraceRequests;
use crate::transport::backup_stream::{ClientLink, StreamArguments};
use crate::{metadata, site, status, tenants};

/// Every operation. A line here gives it a message on the control socket and, with a route, a path in the admin API and in the OpenAPI document.
pub static OPERATIONS: &[Entry] = &[
    Entry::routed::<status::GetStatus>(Get, "/v1/status"),
    Entry::routed::<GetTraffic>(Get, "/v1/traffic"),
    Entry::routed::<TraceRequests>(Post, "/v1/trace"),
    Entry::routed::<GetOneAddress>(Get, "/v1/one-address"),
    Entry::routed::<EnableOneAddress>(Post, "/v1/one-address/enable"),
    Entry::routed::<DisableOneAddress>(Post, "/v1/one-address/disable"),
    Entry::routed::<GetBackups>(Get, "/v1/backups"),
    Entry::routed::<StartBackup>(Post, "/v1/backups"),
    Entry::routed::<nodes::ListNodes>(Get, "/v1/nodes"),
    Entry::routed::<nodes::ShowNode>(Get, "/v1/nodes/{id}"),
    Entry::routed::<losses::OkToStop>(Get, "/v1/nodes/{id}/ok-to-stop"),
    Entry::routed::<losses::CountNodeLoss>(Get, "/v1/nodes/{id}/loss"),
    Entry::routed::<nodes::EnableNode>(Post, "/v1/nodes/{id}/enable"),
    Entry::routed::<nodes::DrainNode>(Post, "/v1/nodes/{id}/drain"),
    Entry::routed::<nodes::DisableNode>(Post, "/v1/nodes/{id}/disable"),
    Entry::routed::<nodes::BanNode>(Post, "/v1/nodes/{id}/ban"),
    Entry::routed::<nodes::RemoveNode>(Post, "/v1/nodes/{id}/remove"),
    Entry::routed::<authority::AcceptNodeKey>(Post, "/v1/nodes/{id}/accept-key"),
    Entry::routed::<authority::GetAuthority>(Get, "/v1/authority"),
    Entry::routed::<authority::RotateAuthority>(Post, "/v1/authority/rotate"),
    Entry::routed::<drives::ListDrives>(Get, "/v1/drives"),
    Entry::routed::<drives::AddDrive>(Post, "/v1/drives"),
    Entry::routed::<losses::CountDriveLoss>(Get, "/v1/drives/{id}/loss"),
    Entry::routed::<drives::EnableDrive>(Post, "/v1/drives/{id}/enable"),
    Entry::routed::<drives::DrainDrive>(Post, "/v1/drives/{id}/drain"),
    Entry::routed::<drives::DisableDrive>(Post, "/v1/drives/{id}/disable"),
    Entry::routed::<drives::SetDriveTier>(Post, "/v1/drives/{id}/tier"),
    Entry::routed::<DedicateDrive>(Post, "/v1/drives/{id}/dedicate"),
    Entry::routed::<drives::RemoveDrive>(Post, "/v1/drives/{id}/remove"),
    Entry::routed::<drives::ReplaceDrive>(Post, "/v1/drives/{id}/replace"),
    Entry::routed::<tokens::ListTokens>(Get, "/v1/tokens"),
    Entry::routed::<tokens::CreateToken>(Post, "/v1/tokens"),
    Entry::routed::<tokens::RevokeToken>(Delete, "/v1/tokens/{id}"),
    Entry::routed::<classes::ListClasses>(Get, "/v1/classes"),
    Entry::routed::<classes::SetClass>(Post, "/v1/classes/{id}"),
    Entry::routed::<classes::RemoveClass>(Delete, "/v1/classes/{id}"),
    Entry::routed::<classes::SetBucketClass>(Post, "/v1/buckets/{id}/class"),
    Entry::routed::<tenants::ListTenants>(Get, "/v1/tenants"),
    Entry::routed::<tenants::ShowTenant>(Get, "/v1/tenants/{id}"),
    Entry::routed::<tenants::CreateTenant>(Post, "/v1/tenants/{id}"),
    Entry::routed::<tenants::SetTenant>(Post, "/v1/tenants/{id}/settings"),
    Entry::routed::<tenants::RemoveTenant>(Delete, "/v1/tenants/{id}"),
    Entry::routed::<usage::GetUsage>(Get, "/v1/usage"),
    Entry::routed::<ListTopObjects>(Get, "/v1/access/top"),
    Entry::routed::<ListIdlePrefixes>(Get, "/v1/access/idle"),
    Entry::routed::<GetTierAdvice>(Get, "/v1/access/advice"),
    Entry::routed::<quotas::ListQuotas>(Get, "/v1/quotas"),
    Entry::routed::<quotas::SetBucketQuota>(Post, "/v1/buckets/{id}/quota"),
    Entry::routed::<quotas::RemoveBucketQuota>(Delete, "/v1/buckets/{id}/quota"),
    Entry::routed::<quotas::SetTenantQuota>(Post, "/v1/tenants/{id}/quota"),
    Entry::routed::<quotas::RemoveTenantQuota>(Delete, "/v1/tenants/{id}/quota"),
    Entry::routed::<GetCosts>(Get, "/v1/costs"),
    Entry::routed::<ExportCosts>(Get, "/v1/costs/focus"),
    Entry::routed::<ListPrices>(Get, "/v1/prices"),
    Entry::routed::<SetPrices>(Post, "/v1/prices"),
    Entry::routed::<RemovePrices>(Delete, "/v1/prices/{id}"),
    Entry::routed::<keys::ListKeys>(Get, "/v1/keys"),
    Entry::routed::<keys::CreateKey>(Post, "/v1/keys"),
    Entry::routed::<keys::ImportKey>(Post, "/v1/keys/{id}"),
    Entry::routed::<keys::DisableKey>(Post, "/v1/keys/{id}/disable"),
    Entry::routed::<keys::EnableKey>(Post, "/v1/keys/{id}/enable"),
    Entry::routed::<keys::RemoveKey>(Delete, "/v1/keys/{id}"),
    Entry::routed::<users::ListUsers>(Get, "/v1/users"),
    Entry::routed::<users::ShowUser>(Get, "/v1/users/{id}"),
    Entry::routed::<users::CreateUser>(Post, "/v1/users/{id}"),
    Entry::routed::<users::RemoveUser>(Delete, "/v1/users/{id}"),
    Entry::routed::<keys::CreateUserKey>(Post, "/v1/users/{id}/keys"),
    Entry::routed::<users::SetPassword>(Post, "/v1/users/{id}/password"),
    Entry::routed::<users::RemovePassword>(Delete, "/v1/users/{id}/password"),
    Entry::routed::<ListOperators>(Get, "/v1/operators"),
    Entry::routed::<AddOperator>(Post, "/v1/operators"),
    Entry::routed::<RemoveOperator>(Post, "/v1/operators/remove"),
    Entry::routed::<groups::ListGroups>(Get, "/v1/groups"),
    Entry::routed::<groups::ShowGroup>(Get, "/v1/groups/{id}"),
    Entry::routed::<groups::CreateGroup>(Post, "/v1/groups/{id}"),
    Entry::routed::<groups::RemoveGroup>(Delete, "/v1/groups/{id}"),
    Entry::routed::<groups::AddMember>(Post, "/v1/groups/{id}/add"),
    Entry::routed::<groups::RemoveMember>(Post, "/v1/groups/{id}/remove"),
    Entry::routed::<roles::ListRoles>(Get, "/v1/roles"),
    Entry::routed::<roles::ShowRole>(Get, "/v1/roles/{id}"),
    Entry::routed::<roles::CreateRole>(Post, "/v1/roles/{id}"),
    Entry::routed::<roles::UpdateRole>(Post, "/v1/roles/{id}/update"),
    Entry::routed::<roles::RemoveRole>(Delete, "/v1/roles/{id}"),
    Entry::routed::<policies::ListPolicies>(Get, "/v1/policies"),
    Entry::routed::<policies::ShowPolicy>(Get, "/v1/policies/{id}"),
    Entry::routed::<policies::CreatePolicy>(Post, "/v1/policies/{id}"),
    Entry::routed::<policies::UpdatePolicy>(Post, "/v1/policies/{id}/update"),
    Entry::routed::<policies::RemovePolicy>(Delete, "/v1/policies/{id}"),
    Entry::routed::<attachments::AttachPolicy>(Post, "/v1/policies/{id}/attach"),
    Entry::routed::<attachments::DetachPolicy>(Post, "/v1/policies/{id}/detach"),
    Entry::routed::<attachments::PutInlinePolicy>(Post, "/v1/inline-policies/{id}"),
    Entry::routed::<attachments::RemoveInlinePolicy>(Delete, "/v1/inline-policies/{id}"),
    Entry::routed::<providers::ListProviders>(Get, "/v1/providers"),
    Entry::routed::<providers::CreateProvider>(Post, "/v1/providers"),
    Entry::routed::<providers::RemoveProvider>(Delete, "/v1/providers/{id}"),
    Entry::routed::<explain::ExplainRequest>(Post, "/v1/explain"),
    Entry::routed::<kms::ListKmsKeys>(Get, "/v1/kms/keys"),
    Entry::routed::<kms::CreateKmsKey>(Post, "/v1/kms/keys/{id}"),
    Entry::routed::<kms::DisableKmsKey>(Post, "/v1/kms/keys/{id}/disable"),
    Entry::routed::<kms::EnableKmsKey>(Post, "/v1/kms/keys/{id}/enable"),
    Entry::routed::<kms::RewrapBucketKeys>(Post, "/v1/kms/rewrap"),
    Entry::routed::<rotations::ListRotations>(Get, "/v1/rotations"),
    Entry::routed::<rotations::Rotate>(Post, "/v1/rotations"),
    Entry::routed::<exposed::ListExposed>(Get, "/v1/exposed-secrets"),
    Entry::routed::<rewrite::GetRewrite>(Get, "/v1/rewrite"),
    Entry::routed::<rewrite::StartRewrite>(Post, "/v1/rewrite"),
    Entry::routed::<shares::GetShares>(Get, "/v1/key-shares"),
    Entry::routed::<shares::EnableShares>(Post, "/v1/key-shares/enable"),
    Entry::routed::<shares::DisableShares>(Post, "/v1/key-shares/disable"),
    Entry::routed::<ListReports>(Get, "/v1/reports"),
    Entry::routed::<ShowReport>(Get, "/v1/reports/{id}"),
    Entry::routed::<AddReport>(Post, "/v1/reports/{id}"),
    Entry::routed::<RemoveReport>(Delete, "/v1/reports/{id}"),
    Entry::routed::<event_targets::ListEventTargets>(Get, "/v1/event-targets"),
    Entry::routed::<event_targets::AddEventTarget>(Post, "/v1/event-targets/{id}"),
    Entry::routed::<event_targets::RemoveEventTarget>(Delete, "/v1/event-targets/{id}"),
    Entry::routed::<event_targets::ReplayEvents>(Post, "/v1/event-targets/{id}/replay"),
    Entry::routed::<links::ListLinks>(Get, "/v1/replication"),
    Entry::routed::<links::AddLink>(Post, "/v1/replication/{id}"),
    Entry::routed::<links::RemoveLink>(Delete, "/v1/replication/{id}"),
    Entry::routed::<links::ResyncLink>(Post, "/v1/replication/{id}/resync"),
    Entry::routed::<links::FetchLink>(Post, "/v1/replication/{id}/fetch"),
    Entry::routed::<links::VerifyLink>(Get, "/v1/replication/{id}/verify"),
    Entry::routed::<snapshots::ListSnapshots>(Get, "/v1/buckets/{id}/snapshots"),
    Entry::routed::<snapshots::CreateSnapshot>(Post, "/v1/buckets/{id}/snapshots"),
    Entry::routed::<snapshots::RemoveSnapshot>(Post, "/v1/buckets/{id}/snapshots/remove"),
    Entry::routed::<snapshots::ForkBucket>(Post, "/v1/buckets/{id}/fork"),
    Entry::routed::<functions::ListFunctions>(Get, "/v1/functions"),
    Entry::routed::<functions::AddFunction>(Post, "/v1/functions/{id}"),
    Entry::routed::<functions::RemoveFunction>(Delete, "/v1/functions/{id}"),
    Entry::routed::<clock::GetClock>(Get, "/v1/clock"),
    Entry::routed::<clock::ConfirmClock>(Post, "/v1/clock/confirm"),
    Entry::routed::<upgrade::GetUpgrade>(Get, "/v1/upgrade"),
    Entry::routed::<upgrade::FinalizeUpgrade>(Post, "/v1/upgrade/finalize"),
    Entry::routed::<ListJobs>(Get, "/v1/jobs"),
    Entry::routed::<ShowJob>(Get, "/v1/jobs/{id}"),
    Entry::routed::<CancelJob>(Post, "/v1/jobs/{id}/cancel"),
    Entry::routed::<StartJob>(Post, "/v1/jobs/{id}/start"),
    Entry::routed::<GetEncryption>(Get, "/v1/encryption"),
    Entry::routed::<EnableEncryption>(Post, "/v1/encryption/enable"),
    Entry::routed::<DisableEncryption>(Post, "/v1/encryption/disable"),
    Entry::routed::<sealing::GetSealing>(Get, "/v1/sealing"),
    Entry::routed::<sealing::StartSealing>(Post, "/v1/sealing"),
    Entry::routed::<logs::GetLogLevel>(Get, "/v1/log/level"),
    Entry::routed::<logs::SetLogLevel>(Post, "/v1/log/level"),
    Entry::routed::<site::GetSiteStatus>(Get, "/v1/site"),
    Entry::routed::<site::ListKept>(Get, "/v1/site/kept"),
    Entry::local::<site::AddSite>(),
    Entry::local::<site::ChangeSite>(),
    Entry::local::<site::ReplaceSiteSecret>(),
    Entry::local::<site::SwitchOver>(),
    Entry::local::<site::PromoteSite>(),
    Entry::local::<site::RejoinSite>(),
    Entry::local::<site::RemoveSite>(),
    Entry::local::<site::RecoverKept>(),
    Entry::local::<site::DiscardKept>(),
    Entry::local::<machine::DescribeMachine>(),
    Entry::local::<machine::ExportAccessKey>(),
    Entry::local::<machine::ExportMachineSecret>(),
    Entry::local::<ApplySetup>(),
    Entry::local::<ApplyRevocations>(),
    Entry::local::<ExportSetup>(),
    Entry::local::<ExportSecrets>(),
    Entry::local::<nodes::VetStolenNode>(),
    Entry::local::<ExportKeyring>(),
    Entry::local::<ConfirmKeyringCopy>(),
    Entry::local::<UnlockKeyring>(),
    Entry::local::<metadata::GetMetadataStatus>(),
    Entry::local::<metadata::Backup>(),
    Entry::local::<metadata::Verify>(),
    Entry::local::<metadata::ListHolds>(),
    Entry::local::<metadata::RemoveHold>(),
    Entry::local::<metadata::MoveMetadata>(),
    Entry::local::<metadata::KeepOrphans>(),
    Entry::local::<metadata::FindOrphans>(),
    Entry::local::<metadata::ReleaseOrphans>(),
    Entry::local::<metadata::GetRecovery>(),
    Entry::local::<metadata::SearchDrives>(),
    Entry::local::<metadata::ListMissing>(),
    Entry::local::<metadata::ExamineTableBackups>(),
];

/// The one request that is not in [`OPERATIONS`], because it needs the connection of its client.
pub(crate) fn streamed_backup(arguments: StreamArguments, client: ClientLink) -> Box<dyn Request> {
    Box::new(metadata::StreamRequest { arguments, client })
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use serde_json::{Value, json};
    use types::{DriveId, JoinTokenId, NodeId, SessionId};

    use super::*;
    use crate::operation::Operation;
    use crate::transport::protocol::{decode, encode};

    /// Holds requests against the messages that older releases send and expect.
    #[derive(Default)]
    struct Golden {
        covered: BTreeSet<&'static str>,
    }

    impl Golden {
        fn message<O: Operation>(&mut self, request: O, message: Value) {
            let arguments = serde_json::to_value(&request).expect("JSON");
            assert_eq!(encode(O::NAME, arguments), message);
            let (name, arguments) = decode(message).expect("a known message");
            let entry = OPERATIONS.iter().find(|entry| entry.name == name).expect("listed");
            let parsed = entry.parse(&arguments).expect("valid arguments");
            assert_eq!(format!("{parsed:?}"), format!("{request:?}"));
            self.covered.insert(O::NAME);
        }

        fn fleet<O: Operation>(&mut self, request: O, name: &str, arguments: Value) {
            self.message(request, json!({ "do": "fleet", name: arguments }));
        }

        fn nodes_and_drives(&mut self) {
            let hex = "000000000000000a";
            let order = |order: Value| json!({ "id": hex, "order": order });
            let remove = |forced| order(json!({ "remove": { "forced": forced } }));
            let id = NodeId::new(10);
            self.fleet(status::GetStatus, "status", Value::Null);
            self.fleet(nodes::ListNodes, "nodes", Value::Null);
            self.fleet(nodes::ShowNode { id }, "show_node", json!({ "id": hex }));
            self.fleet(nodes::EnableNode { id }, "node", order("enable".into()));
            self.fleet(nodes::DrainNode { id }, "node", order("drain".into()));
            self.fleet(nodes::DisableNode { id }, "node", order("disable".into()));
            self.fleet(nodes::BanNode { id }, "node", order("ban".into()));
            self.fleet(nodes::RemoveNode { id, forced: true }, "node", remove(true));
            self.fleet(losses::OkToStop { id: None }, "ok_to_stop", json!({ "id": null }));
            self.fleet(losses::CountNodeLoss { id }, "node_loss", json!({ "id": hex }));
            let id = DriveId::new(10);
            self.fleet(losses::CountDriveLoss { id }, "drive_loss", json!({ "id": hex }));
            self.fleet(drives::ListDrives, "drives", Value::Null);
            self.fleet(
                drives::AddDrive { path: "/a".into(), tier: None },
                "add_drive",
                json!({ "path": "/a" }),
            );
            self.fleet(drives::EnableDrive { id }, "drive", order("enable".into()));
            self.fleet(drives::DrainDrive { id }, "drive", order("drain".into()));
            self.fleet(drives::DisableDrive { id }, "drive", order("disable".into()));
            let request = drives::SetDriveTier { id, tier: placement::DriveTier::Cold };
            self.fleet(request, "set_drive_tier", json!({ "id": hex, "tier": "cold" }));
            let request = DedicateDrive { id, undo: false };
            self.fleet(request, "dedicate_drive", json!({ "id": hex, "undo": false }));
            self.fleet(drives::RemoveDrive { id, forced: false }, "drive", remove(false));
            self.fleet(drives::ReplaceDrive { id }, "replace_drive", json!({ "id": hex }));
            let (id, label) = (JoinTokenId::new(10), "x".to_owned());
            self.fleet(tokens::ListTokens, "tokens", Value::Null);
            let arguments = json!({ "valid_s": 5, "label": "x" });
            self.fleet(tokens::CreateToken { valid_s: 5, label }, "create_token", arguments);
            self.fleet(tokens::RevokeToken { id }, "revoke_token", json!({ "id": hex }));
            self.fleet(clock::GetClock, "clock", json!({ "is_right": false }));
            self.fleet(clock::ConfirmClock, "clock", json!({ "is_right": true }));
            self.fleet(upgrade::GetUpgrade, "upgrade", Value::Null);
            self.fleet(upgrade::FinalizeUpgrade, "finalize_upgrade", Value::Null);
            self.fleet(ListJobs, "jobs", Value::Null);
            self.fleet(GetTraffic, "traffic", Value::Null);
            self.fleet(GetBackups, "backups", Value::Null);
            self.fleet(StartBackup, "start_backup", Value::Null);
            self.fleet(sealing::GetSealing, "sealing", Value::Null);
            self.fleet(sealing::StartSealing, "start_sealing", Value::Null);
            self.fleet(logs::GetLogLevel, "get_log_level", Value::Null);
            let request = logs::SetLogLevel { filter: "x".to_owned() };
            self.fleet(request, "set_log_level", json!({ "filter": "x" }));
        }

        fn classes_and_tenants(&mut self) {
            let (x, y) = (|| "x".to_owned(), || "y".to_owned());
            self.fleet(classes::ListClasses, "classes", Value::Null);
            let arguments = json!({ "name": "x", "geometry": "y" });
            self.fleet(
                classes::SetClass { name: x(), geometry: y(), tier: None },
                "set_class",
                arguments,
            );
            self.fleet(classes::RemoveClass { name: x() }, "remove_class", json!({ "name": "x" }));
            let request = classes::SetBucketClass { bucket: x(), class: y() };
            self.fleet(request, "set_bucket_class", json!({ "bucket": "x", "class": "y" }));
            let tenant = || json!({ "tenant": "x" });
            self.fleet(ListOperators, "operators", Value::Null);
            self.fleet(tenants::ListTenants, "tenants", Value::Null);
            self.fleet(tenants::ShowTenant { tenant: x() }, "show_tenant", tenant());
            self.fleet(
                tenants::CreateTenant { tenant: x(), email: None },
                "create_tenant",
                tenant(),
            );
            self.fleet(tenants::RemoveTenant { tenant: x() }, "remove_tenant", tenant());
            self.fleet(keys::ListKeys { tenant: None }, "keys", json!({ "tenant": null }));
            let arguments = json!({ "tenant": "x", "label": "y" });
            self.fleet(keys::CreateKey { tenant: Some(x()), label: y() }, "create_key", arguments);
            let switch = |is_disabled| json!({ "id": "x", "is_disabled": is_disabled });
            self.fleet(keys::DisableKey { id: x() }, "switch_key", switch(true));
            self.fleet(keys::EnableKey { id: x() }, "switch_key", switch(false));
            self.fleet(keys::RemoveKey { id: x() }, "remove_key", json!({ "id": "x" }));
            self.fleet(rotations::ListRotations, "rotations", Value::Null);
            for (tenant, all_tenants, keyring, whose) in [
                (Some(x()), false, false, tenant()),
                (None, true, false, "all_tenants".into()),
                (None, false, true, "keyring".into()),
            ] {
                let request = rotations::Rotate { tenant, all_tenants, keyring, all: false };
                self.fleet(request, "rotate", json!({ "whose": whose }));
            }
            let request =
                rotations::Rotate { tenant: None, all_tenants: false, keyring: false, all: true };
            self.fleet(request, "rotate", json!({ "whose": "all" }));
            self.fleet(exposed::ListExposed, "exposed_secrets", Value::Null);
            self.fleet(rewrite::GetRewrite, "rewrite", Value::Null);
            self.fleet(rewrite::StartRewrite, "start_rewrite", Value::Null);
        }

        /// Their messages have had one form from the start, so the names and the required arguments describe them.
        fn identities(&mut self) {
            for (names, required) in [
                ("users groups roles policies providers usage", json!({})),
                (
                    "show_user create_user remove_user show_group create_group remove_group show_role create_role update_role \
                     remove_role show_policy remove_policy attach_policy detach_policy remove_inline_policy remove_provider",
                    json!({ "name": "x" }),
                ),
                ("access_top access_idle access_advice", json!({})),
                ("trace one_address enable_one_address disable_one_address", json!({})),
                ("site_status change_site switch_over promote_site", json!({})),
                ("rejoin_site remove_site list_kept", json!({})),
                ("add_site", json!({ "to": "x", "access_key": "a", "secret_key": "b" })),
                ("replace_site_secret", json!({ "secret": "x" })),
                ("recover_kept discard_kept", json!({ "id": "x" })),
                ("export_setup export_secrets describe_machine export_access_key", json!({})),
                (
                    "apply_setup",
                    json!({ "setup": { "file": {}, "lines": { "name": "x", "lines": {} } } }),
                ),
                (
                    "apply_revocations",
                    json!({ "part": { "file": {}, "lines": { "name": "x", "lines": {} } } }),
                ),
                ("import_key", json!({ "id": "x", "secret": "y" })),
                ("add_member remove_member", json!({ "name": "x", "user": "y" })),
                (
                    "create_policy update_policy put_inline_policy",
                    json!({ "name": "x", "document": "y" }),
                ),
                ("reports event_targets replication_links functions", json!({})),
                ("add_event_target", json!({ "name": "x", "to": "y" })),
                ("remove_event_target remove_function", json!({ "name": "x" })),
                ("add_function", json!({ "name": "x", "to": "y", "s3_url": "z" })),
                ("snapshots create_snapshot", json!({ "bucket": "x" })),
                ("remove_snapshot", json!({ "bucket": "x", "snapshot": "y" })),
                ("fork_bucket", json!({ "bucket": "x", "fork": "y" })),
                ("replay_events", json!({ "name": "x", "since": "1h" })),
                (
                    "add_replication",
                    json!({ "bucket": "x", "url": "y", "access_key_id": "a", "secret_access_key": "b" }),
                ),
                (
                    "remove_replication resync_replication verify_replication fetch_replicas",
                    json!({ "bucket": "x" }),
                ),
                ("show_report remove_report", json!({ "name": "x" })),
                ("add_report", json!({ "name": "x", "sink": "y" })),
                ("show_job cancel_job start_job", json!({ "id": "x" })),
                ("quotas set_tenant_quota remove_tenant_quota", json!({ "tenant": "x" })),
                ("set_bucket_quota remove_bucket_quota", json!({ "bucket": "x" })),
                ("costs export_costs prices set_prices", json!({})),
                ("remove_prices", json!({ "since": "2026-06-16" })),
                ("set_password remove_password", json!({ "name": "x" })),
                ("add_operator remove_operator", json!({ "kind": "root" })),
                ("create_user_key", json!({ "user": "x" })),
                ("create_provider", json!({ "url": "x", "client_ids": ["y"] })),
                ("explain", json!({ "caller": "x", "action": "y", "resource": "z" })),
                ("export_keyring", json!({ "file": "x" })),
                ("confirm_keyring_copy", json!({ "file": "x", "text": "y" })),
                ("unlock_keyring", json!({ "text": "y" })),
                ("export_machine_secret", json!({ "name": "admin_token" })),
                ("accept_node_key", json!({ "id": "000000000000000a", "key": "ab".repeat(32) })),
                ("vet_stolen_node", json!({ "id": "000000000000000a" })),
                ("set_tenant", json!({ "tenant": "x" })),
            ] {
                for name in names.split(' ') {
                    let message = json!({ "do": "fleet", name: required });
                    assert_eq!(encode(name, required.clone()), message);
                    assert_eq!(decode(message), Some((name.to_owned(), required.clone())));
                    let entry = OPERATIONS.iter().find(|entry| entry.name == name).expect(name);
                    entry.parse(&required).expect(name);
                    self.covered.insert(name);
                }
            }
        }

        fn kms(&mut self) {
            self.fleet(GetEncryption, "encryption", Value::Null);
            self.fleet(shares::GetShares, "key_shares", Value::Null);
            self.fleet(shares::EnableShares, "enable_key_shares", Value::Null);
            self.fleet(shares::DisableShares, "disable_key_shares", Value::Null);
            self.fleet(authority::GetAuthority, "authority", Value::Null);
            self.fleet(authority::RotateAuthority, "rotate_authority", Value::Null);
            self.fleet(EnableEncryption, "enable_encryption", Value::Null);
            self.fleet(DisableEncryption, "disable_encryption", Value::Null);
            let (x, key) = (|| "x".to_owned(), || json!({ "name": "x", "tenant": null }));
            self.fleet(
                kms::ListKmsKeys { tenant: Some(x()) },
                "kms_keys",
                json!({ "tenant": "x" }),
            );
            self.fleet(kms::CreateKmsKey { name: x(), tenant: None }, "create_kms_key", key());
            self.fleet(kms::DisableKmsKey { name: x(), tenant: None }, "disable_kms_key", key());
            self.fleet(kms::EnableKmsKey { name: x(), tenant: None }, "enable_kms_key", key());
            self.fleet(kms::RewrapBucketKeys, "rewrap_bucket_keys", Value::Null);
        }

        fn metadata(&mut self) {
            let x = || "x".to_owned();
            self.message(metadata::GetMetadataStatus, json!({ "do": "status" }));
            let message = json!({ "do": "backup", "file": "x", "retain_s": 5 });
            self.message(metadata::Backup { file: "x".into(), retain_s: 5 }, message);
            self.message(metadata::Verify, json!({ "do": "verify" }));
            self.message(metadata::ListHolds, json!({ "do": "holds" }));
            let message = json!({ "do": "remove_hold", "id": "x" });
            self.message(metadata::RemoveHold { id: x() }, message);
            let request = metadata::MoveMetadata { from: None, to: crate::SecretUrl(x()) };
            self.message(request, json!({ "do": "move", "from": null, "to": "x" }));
            let message = json!({ "do": "keep_orphans", "reason": "x" });
            self.message(metadata::KeepOrphans { reason: x() }, message);
            self.message(metadata::FindOrphans, json!({ "do": "reconcile", "settle": null }));
            let request = metadata::ReleaseOrphans { sessions: [SessionId::new(10)].into() };
            self.message(request, json!({ "do": "reconcile", "settle": ["000000000000000a"] }));
            self.fleet(metadata::GetRecovery, "get_recovery", Value::Null);
            self.fleet(metadata::SearchDrives, "search_drives", Value::Null);
            let request = metadata::ListMissing { from: Some(x()) };
            self.fleet(request, "list_missing", json!({ "from": "x" }));
            self.fleet(metadata::ExamineTableBackups, "examine_table_backups", Value::Null);
        }
    }

    #[test]
    fn every_operation_keeps_its_message_on_the_control_socket() {
        let mut golden = Golden::default();
        golden.nodes_and_drives();
        golden.classes_and_tenants();
        golden.identities();
        golden.kms();
        golden.metadata();
        assert_eq!(golden.covered, OPERATIONS.iter().map(|entry| entry.name).collect());
        assert_eq!(golden.covered.len(), OPERATIONS.len(), "two operations share a name");
    }
}
