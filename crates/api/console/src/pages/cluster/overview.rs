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
            "space_parts": space.map(shown_parts),
            "forecast": space.map(RawSpace::forecast_in_words),
            "charts": charts::of_traffic(&traffic),
            "this": fleet.machine(fleet.this),
            "machines": ListPage::asked(visit, fleet.machines())?,
        }),
    )
}

/// The parts of the space, with the metadata apart from the other files.
fn shown_parts(space: &RawSpace) -> Vec<(&'static str, u64)> {
    let divided = |part| match part {
        ("other", _) => vec![
            ("metadata", space.metadata_bytes.unwrap_or(0)),
            ("other", space.other_files_bytes()),
        ],
        part => vec![part],
    };
    space.parts().into_iter().flat_map(divided).collect()
}
