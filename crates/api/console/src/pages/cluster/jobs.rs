//! Jobs, the machines' shares of repair, and the workers of the machine that leads the upkeep.

use control::jobs::{CancelJob, ListJobs, StartJob};
use control::status::GetStatus;
use serde_json::json;

use super::paging::ListPage;
use crate::reply::{Outcome, Reply};
use crate::visit::Visit;

pub(super) async fn list(visit: &Visit) -> Outcome {
    let status = visit.operate(GetStatus).await?;
    let jobs = match status.health.metadata.available {
        true => Some(ListPage::asked(visit, visit.operate(ListJobs).await?)?),
        false => None,
    };
    let values = json!({ "jobs": jobs, "workers": status.work, "shares": status.shares });
    Reply::page("cluster/jobs.html", values)
}

pub(super) async fn cancel(visit: &Visit) -> Outcome {
    visit.operate(CancelJob { id: visit.form.required("id")?.to_owned() }).await?;
    Ok(Reply::Back)
}

pub(super) async fn start(visit: &Visit) -> Outcome {
    visit.operate(StartJob { id: visit.form.required("id")?.to_owned() }).await?;
    Ok(Reply::Back)
}
