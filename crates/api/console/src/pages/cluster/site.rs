//! This site's place in a pair: its role, what a failover would lose, and what was set aside.
//!
//! The page changes nothing. A change of roles asks questions about both sites, so it is left to the commands.

use control::site::{GetSiteStatus, ListKept};
use serde_json::json;

use super::paging::ListPage;
use crate::reply::{Outcome, Reply};
use crate::visit::Visit;

pub(super) async fn show(visit: &Visit) -> Outcome {
    let (status, list) = tokio::try_join!(visit.operate(GetSiteStatus), visit.operate(ListKept))?;
    let kept = ListPage::asked(visit, list.kept)?;
    Reply::page("cluster/site.html", json!({ "pair": status.pair, "kept": kept }))
}
