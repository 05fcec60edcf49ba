//! Repair, scrub, collection and lifecycle of objects, and the removal of ephemeral gateways and unused sessions.

use control::Control;
use control::health::repair_waits::RepairCheck;
use control::health::{HorizonCheck, LifecycleCheck, ScrubCheck};
use host::metadata::{AbandonedSessions, EndedSessions};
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
    services.add_worker(abandoned_sessions(services.control));
    if let Some(member) = &services.control.membership {
        let node = member.node.clone();
        let patience = services.config.repair_after;
        services.add_worker(DepartedGateways::new(node, member.records.clone(), patience));
    }
}

fn abandoned_sessions(control: &Control) -> AbandonedSessions {
    let engine = control.engine.clone();
    let session = engine.session();
    let horizon_age = move || engine.metrics_snapshot().horizon_age;
    let store = control.store.switch.clone();
    AbandonedSessions::new(
        store,
        control.runtime.clock.clone(),
        control.owner,
        session,
        horizon_age,
    )
}
