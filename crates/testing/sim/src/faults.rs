//! What goes wrong, and what operators do meanwhile: one thing after the other, each for a while.

use std::io::ErrorKind;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use kv::Kv as _;
use runtime::disk::{Call, Fault};
use types::DriveId;

use crate::Weakness;
use crate::cluster::Cluster;
use crate::gateway::Gateway;
use crate::machine::Machine;
use crate::records::Trouble;

/// Between two faults it is quiet for up to so long.
const QUIET_MAX: Duration = Duration::from_secs(8);
/// A fault lasts up to so long.
const LASTS_MAX: Duration = Duration::from_secs(12);
/// Calls on a disk within which power fails.
const CALLS_MAX: u64 = 60;
/// The number of the fault that loses the replies to commits.
const LOST_REPLIES: u64 = 8;

/// Disturbs a cluster for ever.
pub(crate) async fn run(cluster: Arc<Cluster>) {
    loop {
        cluster.env.dawdle(QUIET_MAX).await;
        one(&cluster).await;
    }
}

async fn one(cluster: &Arc<Cluster>) {
    let (env, dice) = (&cluster.env, &cluster.env.dice);
    let machine = &cluster.machines[dice.below(cluster.machines.len() as u64) as usize];
    let gateway = &cluster.gateways[dice.below(cluster.gateways.len() as u64) as usize];
    let drives: Vec<DriveId> = cluster.layout().drives.iter().map(|drive| drive.id).collect();
    let drive = dice.pick(&drives).expect("there are drives");
    // Only a lost reply makes a gateway repeat a batch, so the search for that weakness plays no other fault.
    let is_searching = cluster.weakness == Weakness::RepeatedBatches;
    match if is_searching { LOST_REPLIES } else { dice.below(16) } {
        0 | 1 => cut(cluster, machine, gateway).await,
        2 | 3 => {
            machine.crash();
            env.dawdle(LASTS_MAX).await;
            machine.start();
        }
        4 => {
            machine.fail_after(dice.below(CALLS_MAX));
            env.dawdle(LASTS_MAX).await;
            machine.crash();
            machine.start();
        }
        5 | 6 => restart(cluster, gateway).await,
        7 => trouble(cluster, gateway, Trouble { is_cut: true, loses: 0 }).await,
        LOST_REPLIES => trouble(cluster, gateway, Trouble { is_cut: false, loses: 300 }).await,
        9 => disturb(cluster, machine).await,
        10 => _ = cluster.destroy(drive, |machine| machine.replace(drive)).await,
        11 => _ = cluster.destroy(drive, |machine| machine.rot(drive)).await,
        12 if dice.happens(500) => cluster.add_drive().await,
        12 => cluster.drain_drive().await,
        13 => {
            gateway.clock.set_ahead_ms(dice.below(200_000_000) as i64 - 100_000_000);
            env.note(format_args!("the clock of gateway {} jumps", gateway.id));
        }
        14 => pass_duty(cluster, gateway).await,
        _ => end_session(cluster, gateway).await,
    }
}

/// Nothing passes between a machine and a gateway, or all gateways, one way or both.
async fn cut(cluster: &Cluster, machine: &Machine, gateway: &Gateway) {
    let dice = &cluster.env.dice;
    let (from_all, ways) = (dice.happens(400), dice.below(3));
    let set = |is_cut| {
        let others = cluster.gateways.iter().filter(|other| from_all || other.id == gateway.id);
        for other in others {
            if ways != 0 {
                cluster.network.set_cut(machine.id, other.id, is_cut);
            }
            if ways != 1 {
                cluster.network.set_cut(other.id, machine.id, is_cut);
            }
        }
    };
    cluster.env.note(format_args!(
        "machine {} is cut off from gateway {}{}, in {} ways",
        machine.id,
        gateway.id,
        if from_all { " and all others" } else { "" },
        if ways == 2 { 2 } else { 1 }
    ));
    set(true);
    cluster.env.dawdle(LASTS_MAX).await;
    set(false);
}

async fn restart(cluster: &Cluster, gateway: &Gateway) {
    gateway.crash();
    cluster.env.dawdle(LASTS_MAX).await;
    if gateway.engine().is_none() {
        cluster.start(gateway, true).await;
    }
}

async fn trouble(cluster: &Cluster, gateway: &Gateway, trouble: Trouble) {
    let Trouble { is_cut, loses } = trouble;
    let id = gateway.id;
    cluster.env.note(format_args!("the way of gateway {id} to the records: {is_cut}, {loses}"));
    gateway.wire.set(trouble);
    cluster.env.dawdle(LASTS_MAX).await;
    gateway.wire.set(Trouble::default());
}

/// Calls on the disks of a machine fail, once or for a while. A drive that became suspect is well again after a restart.
async fn disturb(cluster: &Cluster, machine: &Machine) {
    let dice = &cluster.env.dice;
    let (call, error) = match dice.below(4) {
        0 => (Some(Call::Write), ErrorKind::StorageFull),
        1 => (Some(Call::Write), ErrorKind::Other),
        2 => (Some(Call::Sync), ErrorKind::Other),
        _ => (None, ErrorKind::Other),
    };
    let fault = Fault { call, after: dice.below(CALLS_MAX), error, forever: dice.happens(500) };
    cluster.env.note(format_args!("disks of machine {}: {fault:?}", machine.id));
    machine.disturb(fault);
    cluster.env.dawdle(LASTS_MAX).await;
    machine.heal();
    cluster.env.dawdle(LASTS_MAX).await;
    machine.crash();
    machine.start();
}

/// Another gateway works for all; for a while the former one does, too.
async fn pass_duty(cluster: &Cluster, to: &Gateway) {
    cluster.env.note(format_args!("gateway {} is on duty", to.id));
    to.on_duty.store(true, Ordering::Relaxed);
    cluster.env.dawdle(LASTS_MAX).await;
    for other in cluster.gateways.iter().filter(|other| other.id != to.id) {
        other.on_duty.store(false, Ordering::Relaxed);
    }
}

/// Somebody is sure that a gateway is dead, and ends its session; it is not, and hears of it by and by.
async fn end_session(cluster: &Cluster, gateway: &Gateway) {
    if let Some(session) = gateway.session() {
        cluster.env.note(format_args!("session {session} of gateway {} is ended", gateway.id));
        cluster.store.end_session(session).await.expect("ended");
        cluster.env.dawdle(LASTS_MAX).await;
        restart(cluster, gateway).await;
    }
}
