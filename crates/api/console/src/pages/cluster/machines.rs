//! The machines with their drives, and the forms that change a machine.

use control::topology::losses::{CountNodeLoss, OkToStop};
use control::topology::nodes::{BanNode, DisableNode, DrainNode, EnableNode, RemoveNode};
use serde_json::json;
use types::NodeId;

use super::fleet::FleetView;
use super::losses::LossCount;
use super::noted;
use super::paging::ListPage;
use crate::problem::Problem;
use crate::reply::{Link, Outcome, Reply};
use crate::visit::Visit;

pub(super) async fn list(visit: &Visit) -> Outcome {
    let fleet = FleetView::ask(visit).await?;
    let machines = ListPage::asked(visit, fleet.machines())?;
    let data = json!({ "machines": machines, "this": fleet.machine(fleet.this), "verdict": fleet.verdict() });
    Reply::page("cluster/machines.html", data)
}

pub(super) async fn show(visit: &Visit) -> Outcome {
    let fleet = FleetView::ask(visit).await?;
    let (id, machine) = fleet.asked_machine(visit)?;
    // A count keeps that question waiting for seconds, and without the metadata no machine may stop.
    let health = &fleet.status.health;
    let stop = match health.metadata.available && !health.is_counting() {
        true => visit.operate(OkToStop { id: Some(id) }).await.ok(),
        false => None,
    };
    Reply::page(
        "cluster/machine.html",
        json!({
            "verdict": fleet.verdict(),
            "status": fleet.status,
            "machine": machine,
            "console_address": machine.console_address(visit),
            "stop": stop,
        }),
    )
}

pub(super) async fn show_ban(visit: &Visit) -> Outcome {
    show_loss(visit, true).await
}

pub(super) async fn show_removal(visit: &Visit) -> Outcome {
    show_loss(visit, false).await
}

async fn show_loss(visit: &Visit, is_ban: bool) -> Outcome {
    let fleet = FleetView::ask(visit).await?;
    let (id, machine) = fleet.asked_machine(visit)?;
    let loss = LossCount::take(visit, CountNodeLoss { id }).await;
    let data =
        json!({ "is_ban": is_ban, "verdict": fleet.verdict(), "machine": machine, "loss": loss });
    Reply::page("cluster/machine_loss.html", data)
}

pub(super) async fn enable(visit: &Visit) -> Outcome {
    visit.operate(EnableNode { id: asked(visit)? }).await?;
    Ok(Reply::Back)
}

pub(super) async fn disable(visit: &Visit) -> Outcome {
    let changed = visit.operate(DisableNode { id: asked(visit)? }).await?;
    noted("The machine is disabled", changed.note, visit.here.clone())
}

pub(super) async fn drain(visit: &Visit) -> Outcome {
    visit.operate(DrainNode { id: asked(visit)? }).await?;
    Ok(Reply::Back)
}

pub(super) async fn remove(visit: &Visit) -> Outcome {
    visit.operate(RemoveNode { id: asked(visit)?, forced: false }).await?;
    Ok(Reply::Go(Link::to(["cluster", "machines"])))
}

pub(super) async fn abandon(visit: &Visit) -> Outcome {
    visit.operate(RemoveNode { id: given_up(visit).await?, forced: true }).await?;
    Ok(Reply::Go(Link::to(["cluster"])))
}

pub(super) async fn ban(visit: &Visit) -> Outcome {
    let id = given_up(visit).await?;
    let changed = visit.operate(BanNode { id }).await?;
    let next = Link::to(["cluster", "machines", &id.to_string()]);
    noted("The machine is banned", changed.note, next)
}

/// The machine of the path, if the operator has agreed to what its loss costs.
async fn given_up(visit: &Visit) -> Result<NodeId, Problem> {
    let id = asked(visit)?;
    LossCount::take(visit, CountNodeLoss { id }).await.require_consent(&visit.form)?;
    Ok(id)
}

fn asked(visit: &Visit) -> Result<NodeId, Problem> {
    let id = visit.path.text("id").parse();
    id.map_err(|_| Problem::not_found("The cluster has no such machine."))
}
