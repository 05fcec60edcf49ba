//! The delivery of reports.

use control::accounting::reports::ReportCheck;
use reports::ReportWorker;

use super::Services;

pub(super) fn register(services: &mut Services<'_>) {
    let reports = services.control.reports();
    services.add_primary_check(ReportCheck(reports.clone()));
    services.add_primary_worker(ReportWorker::new(reports));
}
