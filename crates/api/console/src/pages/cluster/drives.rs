//! One drive, and the forms that change drives.

use std::path::PathBuf;

use control::topology::drives::{
    AddDrive, DisableDrive, DrainDrive, EnableDrive, RemoveDrive, ReplaceDrive, SetDriveTier,
};
use control::topology::losses::CountDriveLoss;
use serde_json::json;
use types::DriveId;

use super::fleet::FleetView;
use super::losses::LossCount;
use super::noted;
use crate::problem::Problem;
use crate::reply::{Link, Outcome, Reply};
use crate::visit::Visit;

pub(super) async fn show(visit: &Visit) -> Outcome {
    let fleet = FleetView::ask(visit).await?;
    let (drive, machine) = fleet.asked_drive(visit)?;
    let data = json!({ "verdict": fleet.verdict(), "status": fleet.status, "drive": drive, "machine": machine });
    Reply::page("cluster/drive.html", data)
}

pub(super) async fn show_replacement(visit: &Visit) -> Outcome {
    show_loss(visit, true).await
}

pub(super) async fn show_removal(visit: &Visit) -> Outcome {
    show_loss(visit, false).await
}

async fn show_loss(visit: &Visit, is_replacement: bool) -> Outcome {
    let fleet = FleetView::ask(visit).await?;
    let (drive, machine) = fleet.asked_drive(visit)?;
    let loss = match is_replacement && !machine.is_this {
        true => None,
        false => Some(LossCount::take(visit, CountDriveLoss { id: drive.info.id }).await),
    };
    Reply::page(
        "cluster/drive_loss.html",
        json!({
            "is_replacement": is_replacement,
            "verdict": fleet.verdict(),
            "drive": drive,
            "machine": machine,
            "console_address": machine.console_address(visit),
            "loss": loss,
        }),
    )
}

pub(super) async fn add(visit: &Visit) -> Outcome {
    let path = PathBuf::from(visit.form.required("path")?);
    if !path.is_absolute() {
        return Err(Problem::invalid("Give the whole path, such as /mnt/disk2.").at("path"));
    }
    let added = visit.operate(AddDrive { path, tier: visit.form.parsed("tier")? }).await;
    Ok(Reply::Go(page_of(added.map_err(|problem| problem.at("path"))?.id)))
}

pub(super) async fn enable(visit: &Visit) -> Outcome {
    visit.operate(EnableDrive { id: asked(visit)? }).await?;
    Ok(Reply::Back)
}

pub(super) async fn disable(visit: &Visit) -> Outcome {
    let changed = visit.operate(DisableDrive { id: asked(visit)? }).await?;
    noted("The drive is disabled", changed.note, page_of(changed.id))
}

pub(super) async fn drain(visit: &Visit) -> Outcome {
    visit.operate(DrainDrive { id: asked(visit)? }).await?;
    Ok(Reply::Back)
}

pub(super) async fn set_tier(visit: &Visit) -> Outcome {
    let tier = visit.form.parsed("tier")?;
    let tier = tier.ok_or_else(|| Problem::invalid("Choose a tier.").at("tier"))?;
    let changed = visit.operate(SetDriveTier { id: asked(visit)?, tier }).await?;
    noted("The tier was changed", changed.note, page_of(changed.id))
}

pub(super) async fn remove(visit: &Visit) -> Outcome {
    take_out(visit, RemoveDrive { id: asked(visit)?, forced: false }).await
}

pub(super) async fn abandon(visit: &Visit) -> Outcome {
    take_out(visit, RemoveDrive { id: given_up(visit).await?, forced: true }).await
}

pub(super) async fn replace(visit: &Visit) -> Outcome {
    let id = given_up(visit).await?;
    visit.operate(ReplaceDrive { id }).await?;
    Ok(Reply::Go(page_of(id)))
}

async fn take_out(visit: &Visit, removal: RemoveDrive) -> Outcome {
    let next =
        if removal.forced { Link::to(["cluster"]) } else { Link::to(["cluster", "machines"]) };
    noted("The drive was removed", visit.operate(removal).await?.note, next)
}

/// The drive of the path, if the operator has agreed to what its loss costs.
async fn given_up(visit: &Visit) -> Result<DriveId, Problem> {
    let id = asked(visit)?;
    LossCount::take(visit, CountDriveLoss { id }).await.require_consent(&visit.form)?;
    Ok(id)
}

fn asked(visit: &Visit) -> Result<DriveId, Problem> {
    visit.path.text("id").parse().map_err(|_| Problem::not_found("The cluster has no such drive."))
}

fn page_of(id: DriveId) -> Link {
    Link::to(["cluster", "drives", &id.to_string()])
}
