//! What a start prints.

use std::io::Write as _;

use commands::running::LocalServer;
use control::health::{CensusWorker, RedundancyReport};
use control::process::machine::MachineDescription;
use control::words::drive_tolerance;
use erasure::Geometry;
use host::cluster::Cluster;
use host::keyring::Secrets;
use host::metadata::Store;
use host::places::Mode;
use host::secrets::{KeyOrigin, Keys};
use objects::Engine;
use systemd::ServiceNotifier;

use crate::banner::{Banner, LocalCaller};
use crate::config::ServerConfig;
use crate::listeners::Listeners;

/// What `undercroft init` says at its end.
pub(super) fn made(cluster: &Cluster) -> String {
    format!(
        "Created cluster {} on this machine. Start it with `undercroft serve` and the same options. Then \
         `undercroft token create` lets the others join.\n",
        cluster.record.id
    )
}

/// How new objects are cut that ask for nothing else: by the storage class STANDARD, or as the file says that it is to be.
async fn geometry_of_new(config: &ServerConfig, engine: &Engine) -> Geometry {
    let classes = engine.storage_classes().await.unwrap_or_default();
    let is_open = classes.iter().any(|class| class.follows_drives);
    let drives = engine.layout().room(|_| true);
    let of_file = config.geometry.filter(|asked| is_open && asked.total() <= drives);
    of_file.unwrap_or_else(|| engine.standard_geometry())
}

/// The banner's facts about the data.
pub(super) struct DataFacts {
    geometry: Geometry,
    /// `None` in a large store, and with other machines, which this one cannot ask yet.
    counted: Option<RedundancyReport>,
}

pub(super) async fn data_facts(
    config: &ServerConfig,
    cluster: &Cluster,
    engine: &Engine,
    census: &mut CensusWorker,
) -> DataFacts {
    let counted = if cluster.has_others() { None } else { census.count_at_start().await };
    DataFacts { geometry: geometry_of_new(config, engine).await, counted }
}

/// What a start has found out before it serves.
pub(super) struct StartFacts<'a> {
    pub(super) data: DataFacts,
    pub(super) is_one_address: Option<bool>,
    pub(super) machine: &'a MachineDescription,
}

pub(super) fn banner(
    config: &ServerConfig,
    cluster: &Cluster,
    keys: &Keys,
    listeners: &Listeners,
    secrets: &Secrets,
    StartFacts { data, is_one_address, machine }: StartFacts<'_>,
) -> String {
    let DataFacts { geometry, counted } = data;
    let server = LocalServer {
        meta: machine.meta.clone(),
        drives: machine.drives.clone(),
        dev_dir: machine.dev_dir.clone(),
    };
    let caller = runtime::off_the_runtime(|| LocalCaller::find(server.store_flag()));
    let is_dev = matches!(config.mode, Mode::Dev { .. });
    let bears = cluster.metadata_bears();
    let (metadata, metadata_warning) = metadata_line(config, cluster, &caller);
    let metadata_bears = bears;
    let banner = Banner {
        tables: listeners.tables_address(),
        is_one_address,
        keyring: &config.keyring,
        has_shares: secrets.files.shares().is_sealed(),
        is_keyring_missing: secrets.keychain.keyring().is_none(),
        s3: listeners.s3_address(),
        website: listeners.website_address(),
        admin: listeners.admin_address(),
        console: listeners.console_address(),
        console_url: config.console.console_url.as_ref(),
        tls: listeners.tls.as_ref(),
        region: &config.region,
        metadata,
        metadata_warning,
        metadata_bears,
        own_credentials: config.has_own_credentials.then_some(&machine.credentials),
        is_root_operator: is_dev,
        caller,
        key: &keys.first,
        ignored_keys: keys.credentials.ignored_keys(),
        origin: keys.origin,
        show_secret: is_dev && keys.origin != KeyOrigin::Environment,
        geometry: geometry.to_string(),
        drives: cluster.layout.drives.len(),
        missing: cluster.missing(),
        refilled: cluster.refilling(),
        data_bears: counted
            .as_ref()
            .filter(|data| data.unverified.is_empty())
            .map(|data| geometry.parity().min(data.tolerance().drives as usize)),
        shared_device: cluster.maker.devices().current().most_shared(),
        unreadable_objects: counted.map_or(0, |data| data.unreadable_objects),
        has_others: cluster.has_others(),
        notes: cluster.notes.iter().chain(&cluster.shared_disks).cloned().collect(),
    };
    banner.text()
}

/// Where metadata is, and what to know about that.
fn metadata_line(
    config: &ServerConfig,
    cluster: &Cluster,
    caller: &LocalCaller,
) -> (String, Option<String>) {
    let meta = config.meta.display();
    match (&cluster.store, &cluster.keeper) {
        (Store::Outside(_, url), _) => (url.clone(), None),
        (Store::Replicas(_), _) if cluster.has_others() => {
            ("replicated on the machines' drives".to_owned(), None)
        }
        (Store::Replicas(_), Some(keeper)) => {
            let (wanted, bears) = (keeper.wanted(), cluster.metadata_bears().unwrap_or(0));
            if wanted == 1 {
                return ("one replica on a drive".to_owned(), Some(ONE_REPLICA.to_owned()));
            }
            let tolerance = drive_tolerance(bears, bears != wanted / 2);
            (format!("{wanted} replicas on drives; {tolerance}"), None)
        }
        _ => {
            let warning = format!(
                "metadata has one replica. If {meta} is lost, so is every object,\nwhatever the redundancy of the data. \
                 Keep it on your safest disk and back it up with `{}`.",
                caller.command("meta backup FILE")
            );
            (format!("{meta}, one replica (see below)"), Some(warning))
        }
    }
}

const ONE_REPLICA: &str =
    "metadata has one replica: if its drive is lost, so is every object. See --metadata-replicas.";

/// Tells systemd and the operator that the listeners serve.
pub(super) fn announce(config: &ServerConfig, service: &ServiceNotifier, banner: &str) {
    // Only one machine of a process has a banner.
    if config.shares_process {
        tracing::info!(meta = %config.meta.display(), "a machine of this process serves");
    }
    service.status("Serving");
    service.ready();
    say(banner);
}

/// A closed standard output is no reason not to serve.
pub(super) fn say(text: &str) {
    // On a terminal, the log lines of the start come first.
    runtime::off_the_runtime(logging::flush);
    let mut out = std::io::stdout().lock();
    let _ = out.write_all(text.as_bytes()).and_then(|()| out.flush());
}
