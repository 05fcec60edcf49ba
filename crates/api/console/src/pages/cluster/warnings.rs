//! The last warnings and errors in the log of this machine.

use serde_json::json;

use crate::reply::{Outcome, Reply};
use crate::visit::Visit;

pub(super) async fn show(visit: &Visit) -> Outcome {
    let search = visit.query.text("search").trim();
    let wanted = search.to_lowercase();
    let mut warnings = logging::recent_warnings();
    warnings.retain(|it| it.text.to_lowercase().contains(&wanted));
    let entries = warnings.iter().map(|it| {
        json!({ "text": it.text, "is_error": it.is_error, "count": it.count, "last_at_ms": it.last_at_ms })
    });
    let data = json!({
        "search": search,
        "entries": Vec::from_iter(entries),
        "entries_max": logging::WARNINGS_MAX,
    });
    Reply::page("cluster/warnings.html", data)
}
