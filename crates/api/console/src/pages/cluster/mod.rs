//! The operators' pages: health, machines, drives, jobs, tenants, events, replication, the standby site, backups,
//! operators, the audit log and the server's log.
//!
//! The judgement and its reasons are those of `undercroft status`. The pages on health, machines and drives need only
//! that status, which also answers while the metadata does not.

mod audit;
mod backups;
mod charts;
mod drives;
mod events;
mod fleet;
mod jobs;
mod joining;
mod losses;
mod machines;
mod operators;
mod overview;
mod paging;
mod replication;
mod site;
mod subjects;
mod suspension;
mod tenants;
mod verdict;
mod warnings;

use serde_json::json;

use crate::files::embed;
use crate::reply::{Link, Outcome, Reply};
use crate::routes::Audience::Operators;
use crate::routes::{FormAction, MenuSection, Route};

/// A [`Route::page`] for operators, with its forms as `"Action" => handler, "notice";`.
macro_rules! page {
    ($path:literal, $name:literal, $show:path $(, $($action:literal => $act:path, $notice:literal;)+)?) => {
        Route::page($path, $name, Operators, |visit| Box::pin($show(visit)), &[
            $($(FormAction::new($action, $notice, |visit| Box::pin($act(visit))),)+)?
        ])
    };
}

pub(super) static SECTION: MenuSection = MenuSection {
    name: "cluster",
    routes: &[
        page!("/cluster", "Cluster", overview::show),
        page!("/cluster/machines", "Machines", machines::list,
            "AddDrive" => drives::add,
                "The drive was added. Add its directory to this machine's --data, or it is missing after the next start.";
        ),
        page!("/cluster/machines/{id}", "Machine", machines::show,
            "EnableMachine" => machines::enable, "The machine takes new data again.";
            "DisableMachine" => machines::disable, "The machine takes no new data, and keeps its data.";
            "DrainMachine" => machines::drain, "The machine's data now moves to the others.";
            "RemoveMachine" => machines::remove, "The machine was removed. You may stop it.";
        ),
        page!("/cluster/machines/{id}/ban", "MachineBan", machines::show_ban,
            "BanMachine" => machines::ban, "The machine is shut out. Repair rebuilds its data on the others.";
        ),
        page!("/cluster/machines/{id}/remove", "MachineRemoval", machines::show_removal,
            "AbandonMachine" => machines::abandon, "The machine was removed. Repair rebuilds its data on the others.";
        ),
        page!("/cluster/join", "Joining", joining::show,
            "CreateJoinToken" => joining::create, "The token was created.";
            "RevokeJoinToken" => joining::revoke, "The token was revoked.";
        ),
        page!("/cluster/drives/{id}", "Drive", drives::show,
            "EnableDrive" => drives::enable, "The drive takes new data again.";
            "DisableDrive" => drives::disable, "The drive takes no new data, and keeps its data.";
            "DrainDrive" => drives::drain, "The drive's data now moves to the others.";
            "SetDriveTier" => drives::set_tier, "The tier was changed. Rebalancing moves the shards.";
            "RemoveDrive" => drives::remove, "The drive was removed. Take it out of its machine's --data.";
        ),
        page!("/cluster/drives/{id}/replace", "DriveReplacement", drives::show_replacement,
            "ReplaceDrive" => drives::replace,
                "The replacement is declared. Once the directory is empty, the server recreates the drive and repair refills it.";
        ),
        page!("/cluster/drives/{id}/remove", "DriveRemoval", drives::show_removal,
            "AbandonDrive" => drives::abandon,
                "The drive was removed, and repair rebuilds its data. Take it out of its machine's --data.";
        ),
        page!("/cluster/jobs", "Jobs", jobs::list,
            "CancelJob" => jobs::cancel, "The job was cancelled. Other jobs continue.";
            "StartJob" => jobs::start, "The job runs.";
        ),
        page!("/cluster/tenants", "Tenants", tenants::list,
            "CreateTenant" => tenants::create, "The tenant was created.";
        ),
        page!("/cluster/tenants/{tenant}", "Tenant", tenants::show,
            "SetTenantQuota" => tenants::set_quota, "The limits were saved.";
            "DisableTenant" => tenants::disable, "The tenant was disabled. Its data stays.";
            "EnableTenant" => tenants::enable, "The tenant was enabled.";
            "CreateTenantKey" => tenants::create_key, "The key was created.";
            "DeleteTenantKey" => tenants::delete_key, "The key was deleted.";
            "DeleteTenant" => tenants::delete, "The tenant was deleted.";
        ),
        page!("/cluster/events", "EventTargets", events::list,
            "AddEventTarget" => events::add, "The target was added.";
            "ReplayEvents" => events::replay, "The events are sent again.";
            "RemoveEventTarget" => events::remove, "The target was removed.";
        ),
        page!("/cluster/replication", "Replication", replication::list,
            "AddReplication" => replication::add, "The replication has begun.";
            "ChangeReplication" => replication::change, "The replication was changed.";
            "ResyncReplication" => replication::resync, "The resync has begun.";
            "FetchReplicas" => replication::fetch, "The fetch has begun.";
            "RemoveReplication" => replication::remove, "The replication has ended. The target keeps its replicas.";
        ),
        page!("/cluster/site", "Site", site::show),
        page!("/cluster/backups", "Backups", backups::show,
            "StartBackup" => backups::start, "The backup has begun.";
            "RemoveHold" => backups::remove_hold, "The hold has ended.";
        ),
        page!("/cluster/operators", "Operators", operators::list,
            "AddOperator" => operators::add, "The operator was added.";
            "RemoveOperator" => operators::remove, "The operator was removed.";
        ),
        page!("/cluster/audit", "AuditLog", audit::show),
        page!("/cluster/log", "ServerLog", warnings::show),
    ],
    files: embed![
        "assets/cluster.css",
        "templates/cluster/audit.html",
        "templates/cluster/backups.html",
        "templates/cluster/drive.html",
        "templates/cluster/drive_loss.html",
        "templates/cluster/events.html",
        "templates/cluster/frame.html",
        "templates/cluster/jobs.html",
        "templates/cluster/join.html",
        "templates/cluster/machine.html",
        "templates/cluster/machine_loss.html",
        "templates/cluster/machines.html",
        "templates/cluster/new_key.html",
        "templates/cluster/new_target.html",
        "templates/cluster/noted.html",
        "templates/cluster/operators.html",
        "templates/cluster/overview.html",
        "templates/cluster/parts.html",
        "templates/cluster/replication.html",
        "templates/cluster/site.html",
        "templates/cluster/tenant.html",
        "templates/cluster/tenants.html",
        "templates/cluster/warnings.html",
    ],
};

/// Ends a form whose operation may have a warning. A redirect could not carry its words.
fn noted(title: &str, note: Option<String>, next: Link) -> Outcome {
    let Some(note) = note else { return Ok(Reply::Go(next)) };
    Reply::page(
        "cluster/noted.html",
        json!({ "title": title, "note": note, "next": next.as_str() }),
    )
}
