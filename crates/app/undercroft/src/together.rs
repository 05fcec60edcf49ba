//! `serve --config FILE` without `--node`: all machines of the file in one process, each as it would be by itself. Those that
//! do not belong to the cluster yet join it. To try a cluster, and to develop against one.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, bail};
use api_admin::MetricsHandle;
use control::topology::tokens::CreateToken;
use control::transport::client;
use host::node::{FACTS, become_node};
use membership::nodes::Role;
use otlp::Exporter;
use runtime::disk::{Disk, RealDisk};
use runtime::{Clock as _, RealClock};
use systemd::ServiceNotifier;
use tokio::task::JoinSet;

use crate::config::{Machine, Purpose, ServeArgs, ServerConfig};
use crate::server;

/// How often it is asked whether the first machine serves already.
const LOOK: Duration = Duration::from_millis(100);

/// Serves until a signal asks to end. `traces` sends what is told of requests, whichever machine they come to.
///
/// # Errors
/// When the file is not usable, or one of the machines cannot start or ends.
pub(crate) async fn run(
    args: ServeArgs,
    mut traces: Option<Exporter>,
    service: ServiceNotifier,
) -> anyhow::Result<()> {
    let machines = args.machine.machines()?;
    let has_role = |machine: &Machine, role| {
        machine.reach.as_ref().is_some_and(|reach| reach.roles.contains(&role))
    };
    // Clients and operators have one address, and one gateway is behind it.
    let front = machines.iter().position(|machine| has_role(machine, Role::Gateway)).unwrap_or(0);
    let metrics = MetricsHandle::install(env!("CARGO_PKG_VERSION"))?;
    let count = machines.len();
    let node_ports: Vec<_> = machines
        .iter()
        .filter_map(|machine| Some(machine.reach.as_ref()?.listen().port()))
        .collect();
    let mut configs = Vec::with_capacity(count);
    for (at, machine) in machines.into_iter().enumerate() {
        let mut config = ServerConfig::of(machine, args.accept_empty.clone(), args.server.clone())?;
        if at != front {
            (config.s3_listen, config.tables_listen, config.admin_listen) = (None, None, None);
        }
        config.share_process(count);
        config.peers.clone_from(&args.peer);
        config.node_ports.clone_from(&node_ports);
        config.metrics = Some(metrics.clone());
        configs.push(config);
    }
    service.expect_servers(configs.len());
    let disk: Arc<dyn Disk> = Arc::new(RealDisk);
    let is_member = |config: &ServerConfig| {
        let drives = config.home_paths().map(|paths| paths.drives).unwrap_or_default();
        matches!(host::home::read_public(&*disk, &config.meta, &drives, FACTS), Ok(Some(_)))
    };
    let (mut members, mut others): (Vec<_>, Vec<_>) = configs.into_iter().partition(is_member);
    if members.is_empty() {
        // Whoever keeps data can be the first.
        let first = others.iter().position(ServerConfig::has_drives);
        let mut first = others.remove(first.context("no machine of the file has drives")?);
        first.purpose = Purpose::Serve;
        members.push(first);
    }
    let known = members.first().map(|first| first.meta.clone()).unwrap_or_default();
    let mut running = JoinSet::new();
    for member in members {
        running.spawn(server::run(member, traces.take(), service.clone()));
    }
    for other in others {
        tokio::select! {
            joined = join(&disk, &known, &other) => joined?,
            ended = running.join_next() => return told(ended),
        }
        running.spawn(server::run(other, None, service.clone()));
    }
    // All hear the same signals; whoever ends by itself takes the others along.
    let mut served = told(running.join_next().await);
    while served.is_ok() && !running.is_empty() {
        served = told(running.join_next().await);
    }
    served
}

type Ended = Option<Result<anyhow::Result<()>, tokio::task::JoinError>>;

fn told(ended: Ended) -> anyhow::Result<()> {
    ended.context("no machine is running")?.context("a machine failed")?
}

/// Lets a machine join the cluster of the one whose metadata directory is `known`, once that serves.
async fn join(disk: &Arc<dyn Disk>, known: &Path, new: &ServerConfig) -> anyhow::Result<()> {
    let (Some(reach), clock) = (&new.reach, RealClock::new()) else { bail!("it has no address") };
    let token = loop {
        let request = CreateToken { valid_s: 60, label: String::new() };
        match client::call(known, &request, &|_| {}).await? {
            Some(made) => break made.token.parse()?,
            None => clock.sleep(LOOK).await,
        }
    };
    become_node(disk, &new.meta, &token, reach, new.named.id, None).await.map(drop)
}
