//! One life of a cluster: safety while things go wrong, and then, once nothing does, that all comes right.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use runtime::{Progress, Worker};

use crate::checks::{clean, kept, records, redundant, spare};
use crate::clients::Client;
use crate::cluster::Cluster;
use crate::env::Env;
use crate::records::Trouble;
use crate::snapshots::SnapshotClient;
use crate::{Plan, Weakness, faults};

const CLIENTS: usize = 4;
const REQUESTS: u64 = 14;
/// How often it is looked whether all is well.
const LOOK: Duration = Duration::from_secs(4);
/// After this time nothing is on its way any more.
const CALM: Duration = Duration::from_secs(60);
/// Rounds of all workers, an hour apart, in which everything must have come right.
const ROUNDS_MAX: usize = 12;
/// Rounds while a body is read: enough for everything to be collected that may be.
const ROUNDS_SLOW: usize = 3;
/// Steps of one worker in one round.
const STEPS_MAX: usize = 1000;
/// Workers that change something, in an order that comes to an end soon.
const ALL: [&str; 8] =
    ["oldest-read", "repair-filer", "sweep", "scrub", "repair", "rebalance", "collect", "compact"];

/// Plays it. What is wrong is told to `env`.
pub(crate) async fn play(env: Arc<Env>, plan: Plan) {
    let cluster = Cluster::new(env.clone(), &plan).await;
    for gateway in &cluster.gateways {
        cluster.start(gateway, true).await;
    }
    cluster.gateways[0].on_duty.store(true, Ordering::Relaxed);
    let client = Client::new(cluster.clone());
    client.create_bucket().await;
    cluster.network.set_again(env.dice.below(3) * 30);
    let mut clients: Vec<_> =
        (0..CLIENTS).map(|_| env.spawn(client.clone().run(REQUESTS))).collect();
    let snapshots = plan.has_snapshots.then(|| SnapshotClient::new(client.clone()));
    clients.extend(snapshots.clone().map(|it| env.spawn(it.run(2 * REQUESTS))));
    let mut others = vec![env.spawn(watch(cluster.clone()))];
    others.extend((0..2).map(|_| env.spawn(faults::run(cluster.clone()))));
    for client in clients {
        // A panic in it has been told.
        let _ = client.await;
    }
    others.iter().for_each(|task| task.abort());
    if env.failure().is_none() {
        come_right(&cluster, &client, snapshots).await;
    }
}

/// Looks again and again whether all is well, and lets drives leave.
async fn watch(cluster: Arc<Cluster>) {
    loop {
        cluster.env.time.sleep(LOOK).await;
        look(&cluster).await;
        cluster.release_drives().await;
    }
}

/// Checks what holds at every moment.
async fn look(cluster: &Cluster) {
    // So that everything is looked at in one moment.
    tokio::task::unconstrained(async {
        note(cluster, "kept", kept::check(cluster).await);
        note(cluster, "records", records::check(cluster));
    })
    .await;
}

fn note(cluster: &Cluster, check: &'static str, result: Result<(), String>) {
    if let Err(wrong) = result {
        cluster.env.fail(check, wrong);
    }
}

/// Ends all faults, starts everything anew, and lets the background do all that there is to do.
async fn come_right(cluster: &Arc<Cluster>, client: &Client, snapshots: Option<SnapshotClient>) {
    let env = &cluster.env;
    env.note(format_args!("all faults end"));
    cluster.network.heal();
    for gateway in &cluster.gateways {
        gateway.crash();
        gateway.wire.set(Trouble::default());
        gateway.clock.set_ahead_ms(0);
    }
    env.time.sleep(CALM).await;
    for machine in &cluster.machines {
        machine.crash();
        machine.start();
    }
    look(cluster).await;
    for gateway in &cluster.gateways {
        cluster.start(gateway, false).await;
    }
    let first = &cluster.gateways[0];
    note(cluster, "readable", client.read_all(first).await);
    if env.failure().is_some() {
        return;
    }
    client.abort_uploads(first).await;
    let mut background = Background::of(cluster);
    let last = cluster.gateways.last().unwrap_or(first);
    let slow = client.read_slowly(last, background.rounds(ROUNDS_SLOW)).await;
    note(cluster, "readable", slow);
    if let Some(snapshots) = snapshots {
        note(cluster, "readable", snapshots.end(first).await);
    }
    note(cluster, "comes right", settle(cluster, &mut background).await);
    look(cluster).await;
    note(cluster, "readable", client.read_all(first).await);
    for (key, events) in cluster.history.keys() {
        note(cluster, "linear", registers::check(key, &events));
    }
    if env.failure().is_none() {
        note(cluster, "spare", spare::check(cluster).await);
    }
}

/// Lets the background work until everything is as it is to be.
async fn settle(cluster: &Arc<Cluster>, background: &mut Background) -> Result<(), String> {
    let mut round = 0;
    loop {
        background.rounds(1).await?;
        let wrong = match redundant::check(cluster).await {
            Ok(()) => clean::check(cluster).await,
            wrong => wrong,
        };
        round += 1;
        match wrong {
            Err(wrong) if round >= ROUNDS_MAX => return Err(wrong),
            Err(wrong) => cluster.env.note(format_args!("round {round}: {wrong}")),
            Ok(()) => return Ok(()),
        }
    }
}

/// The workers of all gateways, which run and do nothing by themselves. The first one works for all.
struct Background {
    cluster: Arc<Cluster>,
    workers: Vec<Vec<Box<dyn Worker>>>,
}

impl Background {
    fn of(cluster: &Arc<Cluster>) -> Self {
        let engines = cluster.gateways.iter().map(|gateway| gateway.engine().expect("it runs"));
        Self { cluster: cluster.clone(), workers: engines.map(|e| e.workers()).collect() }
    }

    /// Has each do what there is to do, so many times, an hour apart.
    async fn rounds(&mut self, count: usize) -> Result<(), String> {
        for _ in 0..count {
            for (at, workers) in self.workers.iter_mut().enumerate() {
                let names = if at == 0 { &ALL[..] } else { &ALL[..1] };
                for name in names.iter().filter(|name| !is_idle(self.cluster.weakness, name)) {
                    let worker = workers.iter_mut().find(|worker| worker.name() == *name);
                    work(&mut **worker.ok_or_else(|| format!("there is no worker {name}"))?)
                        .await?;
                }
            }
            self.cluster.release_drives().await;
            self.cluster.env.time.sleep(Duration::from_secs(3600)).await;
        }
        Ok(())
    }
}

/// Whether a cluster with this weakness lacks this worker.
fn is_idle(weakness: Weakness, name: &str) -> bool {
    match weakness {
        Weakness::NoRepair => name == "repair",
        Weakness::NoScrub => name == "scrub",
        _ => false,
    }
}

async fn work(worker: &mut dyn Worker) -> Result<(), String> {
    worker.round_asked();
    for _ in 0..STEPS_MAX {
        let stepped = worker.step().await;
        if let Progress::Idle(_) = stepped.map_err(|e| format!("{}: {e}", worker.name()))? {
            return Ok(());
        }
    }
    Err(format!("{} does not come to an end", worker.name()))
}
