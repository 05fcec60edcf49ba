//! The first page of an operator.

use control::health::traffic::GetTraffic;
use control::space::RawSpace;
use serde_json::json;

use super::charts;
use super::fleet::FleetView;
use super::paging::ListPage;
use crate::reply::{Outcome, Reply};
use crate::visit::Visit;

pub(super) async fn show(visit: &Visit) -> Outcome {
    let (fleet, traffic) = (FleetView::ask(visit).await?, visit.operate(GetTraffic).await?);
    let space = fleet.status.space.as_ref();
    Reply::page(
        "cluster/overview.html",
        json!({
            "verdict": fleet.verdict(),
            "status": fleet.status,
            "space_parts": space.map(RawSpace::parts),
            "forecast": space.map(RawSpace::forecast_in_words),
            "charts": charts::of_traffic(&traffic),
            "this": fleet.machine(fleet.this),
            "machines": ListPage::asked(visit, fleet.machines())?,
        }),
    )
}
