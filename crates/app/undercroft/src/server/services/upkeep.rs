//! Repair, scrub, collection and lifecycle of objects, and the removal of ephemeral gateways and ended sessions.

use control::health::repair_waits::RepairCheck;
use control::health::{HorizonCheck, LifecycleCheck, ScrubCheck};
use host::metadata::EndedSessions;
use host::node::DepartedGateways;

use super::Services;

pub(super) fn register(services: &mut Services<'_>) {
    let (engine, start) = (&services.control.engine, services.start);
    services.workers.extend(engine.workers());
    services.add_check(RepairCheck::new(engine.clone(), start.node));
    services.add_check(HorizonCheck(engine.clone()));
    services.add_check(ScrubCheck(engine.clone()));
    services.add_check(LifecycleCheck::new(engine.clone(), start.runtime.clock.clone()));
    let sessions = EndedSessions::new(services.control.kv.clone(), services.control.writer.clone());
    services.add_worker(sessions);
    if let Some(member) = &services.control.membership {
        let node = member.node.clone();
        let patience = services.config.repair_after;
        services.add_worker(DepartedGateways::new(node, member.records.clone(), patience));
    }
}
