//! The roles of a pair of sites, and the changes that the primary sends.

use control::site::SiteCheck;
use standby::SiteWorker;

use super::Services;

pub(super) fn register(services: &mut Services<'_>) {
    let site = &services.control.site;
    services.add_check(SiteCheck(site.clone()));
    services.add_worker(SiteWorker::new(site.clone()));
}
