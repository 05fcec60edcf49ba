//! The backups of the metadata, their holds, the saved copy of the keyring, and its shares.

use control::backups::{GetBackups, StartBackup};
use control::encryption::shares::{GetShares, SharesStatus};
use control::metadata::{ListHolds, RemoveHold};
use serde_json::{Value, json};

use super::fleet::FleetView;
use super::paging::ListPage;
use crate::reply::{Outcome, Reply};
use crate::visit::Visit;

pub(super) async fn show(visit: &Visit) -> Outcome {
    let (fleet, setup) = tokio::try_join!(FleetView::ask(visit), visit.operate(GetBackups))?;
    let holds = match fleet.status.health.metadata.available {
        true => Some(ListPage::asked(visit, visit.operate(ListHolds).await?.holds)?),
        false => None,
    };
    let shares = match fleet.status.health.metadata.available {
        true => Some(shares_view(&visit.operate(GetShares).await?)),
        false => None,
    };
    Reply::page(
        "cluster/backups.html",
        json!({
            "backups": fleet.status.health.backups,
            "schedule": setup.schedule,
            "schedules": setup.schedules,
            "next_in_s": setup.schedules.iter().map(|schedule| schedule.next_in_s).min(),
            "is_keyring_saved": setup.is_keyring_saved,
            "shares": shares,
            "holds": holds,
            "this": fleet.machine(fleet.this),
        }),
    )
}

pub(super) async fn start(visit: &Visit) -> Outcome {
    visit.operate(StartBackup).await?;
    Ok(Reply::Back)
}

pub(super) async fn remove_hold(visit: &Visit) -> Outcome {
    visit.operate(RemoveHold { id: visit.form.required("id")?.to_owned() }).await?;
    Ok(Reply::Back)
}

/// Names the holders as `undercroft key shares status` does.
fn shares_view(status: &SharesStatus) -> Value {
    let holders = status.holders.iter();
    let holders: Vec<_> = holders
        .map(|info| json!({ "name": info.holder.to_string(), "has_share": info.has_share }))
        .collect();
    json!({
        "state": status.state,
        "opened_by": status.opened_by,
        "warning": status.warning,
        "obstacle": status.obstacle,
        "holders": holders,
    })
}
