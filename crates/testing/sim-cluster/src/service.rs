//! The promises about service: a ready machine serves, and a permitted loss stops no request.
//!
//! Both hold once the cluster has had [`RECOVERY_TIME`] to react, so the faults must not change meanwhile.

use std::rc::Rc;
use std::time::Duration;

use futures::future::try_join_all;
use serde_json::Value;

use crate::clients::{Clients, Served};
use crate::http::{Request, Slowness};
use crate::site::{Server, Site};
use crate::weather::{Weather, listed};
use crate::{Checked, Finding};

/// The time for an election, for the detection of dead peers, and for the requests that were under way.
const RECOVERY_TIME: Duration = Duration::from_secs(40);
/// Health must know of a fault that has lasted this long.
pub(crate) const NOTICE_TIME: Duration = Duration::from_secs(5);
const PAUSE: Duration = Duration::from_secs(1);

/// The machines that must serve all requests.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum ServiceDemand {
    /// Only those that say that they are ready.
    Ready,
    /// At least one.
    Any,
    /// All that run.
    All,
}

/// What one machine has said and done.
struct MachineProbe {
    server: Rc<Server>,
    /// Whether it said so before and after the requests.
    is_ready: bool,
    takes_writes: bool,
    /// Why a write of an item has failed, if the machine is ready and does not call the cluster unhealthy.
    unreported_failure: Served,
    metadata_read: Served,
    object_reads: Served,
    writes: Served,
}

impl MachineProbe {
    async fn of(
        site: &Site,
        clients: &Clients,
        server: Rc<Server>,
        keys: &[String],
        demand: ServiceDemand,
    ) -> Checked<Option<Self>> {
        let readiness = async || {
            let response = server
                .admin(site, Request::new("GET", "/readyz"))
                .await
                .filter(|it| it.status == 200);
            // The answer of 0.4 promises less.
            let response = response.filter(|_| !server.runs_former_program(site));
            response.map(|it| it.json()["takes_writes"] == true)
        };
        let before = readiness().await;
        if before.is_none() && demand == ServiceDemand::Ready {
            return Ok(None);
        }
        let reads =
            try_join_all(keys.iter().map(|key| clients.get(&server, key, Slowness::default())));
        let (metadata_read, reads, item_write, object_write) = futures::try_join!(
            clients.get_item(&server),
            reads,
            clients.put_item(&server),
            clients.put_sharded(&server)
        )?;
        let after = readiness().await;
        let is_ready = before.and(after).is_some();
        let mut unreported_failure = Ok(());
        if is_ready && item_write.is_err() {
            let health = server.ask(site, "/health").await;
            if matches!(health["status"].as_str(), Some("healthy" | "degraded")) {
                unreported_failure = item_write.clone();
            }
        }
        Ok(Some(Self {
            server,
            is_ready,
            unreported_failure,
            takes_writes: before == Some(true) && after == Some(true),
            metadata_read,
            object_reads: reads.into_iter().collect(),
            writes: item_write.and(object_write),
        }))
    }

    fn all(&self) -> Served {
        self.metadata_read.clone().and(self.object_reads.clone()).and(self.writes.clone())
    }

    /// An object that no machine can read is no reason to be unready.
    fn as_promised(&self, are_objects_readable: bool) -> Served {
        let promises = [
            (self.is_ready, &self.metadata_read),
            (self.is_ready && are_objects_readable, &self.object_reads),
            (self.takes_writes, &self.writes),
        ];
        promises.into_iter().filter(|(is_given, _)| *is_given).try_for_each(|(_, it)| it.clone())
    }
}

/// Acts as a load balancer until the faults end: whenever they have stood still for a while, it tries the ready machines.
pub(crate) async fn watch_readiness(
    site: &Site,
    clients: &Clients,
    weather: &Weather,
    is_damage_known: impl Fn() -> bool,
) -> Checked {
    let mut checked = None;
    while !weather.has_ended() {
        site.sleep(PAUSE).await;
        let changed_at = weather.changed_at();
        let is_due = checked != Some(changed_at) && site.world.now() >= changed_at + NOTICE_TIME;
        if is_due && !weather.is_calm() && weather.is_clear_cut() && is_damage_known() {
            checked = Some(changed_at);
            let _frozen = weather.freeze(NOTICE_TIME).await;
            let keys = clients.sample_of_objects();
            clients.if_working(check(site, clients, &keys, ServiceDemand::Ready)).await?;
        }
    }
    Ok(())
}

/// Sends requests to all running machines until they meet `demand`. It reads the objects of `keys`.
pub(crate) async fn check(
    site: &Site,
    clients: &Clients,
    keys: &[String],
    demand: ServiceDemand,
) -> Checked {
    let deadline = site.world.now() + RECOVERY_TIME;
    loop {
        let is_last = site.world.now() >= deadline;
        let running = site.servers().into_iter().filter(|server| server.is_running());
        let probes =
            try_join_all(running.map(|it| MachineProbe::of(site, clients, it, keys, demand)))
                .await?;
        let probes: Vec<MachineProbe> = probes.into_iter().flatten().collect();
        match judge(&probes, demand, are_objects_readable(site, &probes).await) {
            Err(_) if !is_last => {
                site.sleep(PAUSE.max((site.world.now() + RECOVERY_TIME - deadline) / 2)).await
            }
            verdict => return verdict,
        }
    }
}

/// Whether a machine has read from the drives what another one could not.
async fn are_objects_readable(site: &Site, probes: &[MachineProbe]) -> bool {
    if probes.iter().all(|probe| probe.object_reads.is_ok()) {
        return true;
    }
    for probe in probes.iter().filter(|probe| probe.object_reads.is_ok()) {
        // A machine that knows of unreadable objects, or cannot know, may have answered from its cache.
        let health = probe.server.ask(site, "/health").await;
        let has_cached_objects = health["object_cache"]["bytes"].as_u64().is_some_and(|it| it > 0);
        let is_in_doubt = has_cached_objects && is_count_held_up(&health);
        if health["unreadable_objects"] == 0 && !is_in_doubt {
            return true;
        }
    }
    false
}

/// Whether unreadable objects are still uncounted because the weather has paused the worker that counts them. A count
/// that is late for any other reason excuses nothing.
fn is_count_held_up(health: &Value) -> bool {
    let mentions = |list: &str, words: &str| {
        let lines = health[list].as_array().into_iter().flatten();
        lines.filter_map(Value::as_str).any(|line| line.contains(words))
    };
    mentions("problems", "redundancy is being counted")
        && mentions("notes", "worker shard-census is paused")
}

fn judge(probes: &[MachineProbe], demand: ServiceDemand, are_objects_readable: bool) -> Checked {
    let failures: Vec<String> = probes.iter().filter_map(|probe| probe.all().err()).collect();
    let is_met = match demand {
        ServiceDemand::Ready => true,
        ServiceDemand::Any => failures.len() < probes.len(),
        ServiceDemand::All => failures.is_empty() && !probes.is_empty(),
    };
    if !is_met {
        return Err(Finding::new("a permitted loss stops no request", listed(failures)));
    }
    probes.iter().try_for_each(|MachineProbe { server, unreported_failure, .. }| {
        unreported_failure.clone().map_err(|why| {
            let evidence = format!("{server} does not say `unhealthy`, but {why}");
            Finding::new("metadata that takes no write is unhealthy", evidence)
        })
    })?;
    probes.iter().try_for_each(|probe| {
        probe.as_promised(are_objects_readable).map_err(|why| {
            Finding::new("a ready machine serves", format!("{} is ready, but {why}", probe.server))
        })
    })
}
