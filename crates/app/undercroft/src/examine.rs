//! `undercroft doctor`: its flags and its exit codes. The checks are in the crate `doctor`.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use clap::Args;
use clap::builder::Resettable;
use doctor::{ListenerPort, MachineSetup};
use net::NodeAddress;
use settings::{ResolvedSettings, ValueOrigin};

use crate::config::{DevArgs, ServeArgs, ServerConfig};
use crate::output::{self, WithText};
use crate::{process, web_console};

const EXIT_CODES: &str = "\
Exit codes:
  0  the checks found no fault
  1  errors: the server cannot start, refuses work or may lose data
  2  the command line is wrong
  3  warnings only

It changes nothing. A running server supplies its drives and settings; otherwise name them.";

/// `doctor`: the options of `serve` or `dev`.
#[derive(Debug, Args)]
#[command(after_help = EXIT_CODES, mut_arg("data", |data| data.required_unless_present(Resettable::Reset)))]
pub(crate) struct DoctorArgs {
    /// Print JSON.
    #[arg(long)]
    json: bool,
    /// Time to wait for a disk, the server or another machine.
    #[arg(long, value_name = "TIME", default_value = "10s", value_parser = crate::values::time)]
    timeout: Duration,
    /// Directory of `dev`, in place of --data.
    #[arg(long, value_name = "DIR", conflicts_with_all = ["data", "meta", "config"])]
    dir: Option<PathBuf>,
    /// Number of simulated machines, as for `dev`.
    #[arg(long, value_name = "N", requires = "dir", value_parser = clap::value_parser!(u16).range(1..=64))]
    nodes: Option<u16>,
    #[command(flatten)]
    pub(crate) serve: ServeArgs,
}

impl DoctorArgs {
    /// Examines the machine, prints the report and returns one of [`EXIT_CODES`].
    ///
    /// # Errors
    /// When the options name no store and not exactly one server runs, or the report cannot be printed.
    pub(crate) fn run(mut self, resolved: &ResolvedSettings) -> anyhow::Result<ExitCode> {
        if self.dir.is_none() && !self.serve.machine.is_named() {
            let server = commands::running::only_server()?;
            self.dir.clone_from(&server.dev_dir);
            self.serve.machine.choose(server);
        }
        let as_json = self.json;
        let limit = self.timeout;
        let named = self.serve.machine.data().to_vec();
        let given = resolved.values.iter().filter(|value| value.origin != ValueOrigin::Default);
        let given = BTreeSet::from_iter(given.map(|value| value.name.clone()));
        let resolve = move || self.machines(&given).map_err(|error| format!("{error:#}"));
        let report = process::single_thread()?.block_on(doctor::examine(resolve, named, limit));
        output::print(&WithText { reply: &report, text: report.to_string() }, as_json)?;
        Ok(report.exit_code().into())
    }

    fn machines(mut self, given: &BTreeSet<String>) -> anyhow::Result<Vec<MachineSetup>> {
        if let Some(dir) = self.dir {
            let dev =
                DevArgs { dir, nodes: self.nodes, lifecycle_day: None, server: self.serve.server };
            return Ok(vec![setup(ServerConfig::dev(dev)?, Vec::new(), given)?]);
        }
        self.serve.machine.enter_volumes();
        let peers = [self.serve.machine.node_urls()?, self.serve.join.clone()].concat();
        if !self.serve.machine.is_all() {
            return Ok(vec![setup(ServerConfig::serve(self.serve)?, peers, given)?]);
        }
        let ServeArgs { machine, server, .. } = self.serve;
        let all = machine.machines()?.into_iter();
        let configs = all.map(|one| ServerConfig::of(one, Vec::new(), server.clone()));
        configs.map(|config| setup(config?, peers.clone(), given)).collect()
    }
}

fn setup(
    config: ServerConfig,
    peers: Vec<NodeAddress>,
    given: &BTreeSet<String>,
) -> anyhow::Result<MachineSetup> {
    let port = |flag: &str, address, is_required, is_for_clients| ListenerPort {
        flag: flag.to_owned(),
        address,
        is_required,
        is_for_clients,
    };
    let ports = [
        config.s3_listen.map(|address| port("--s3-listen", address, true, true)),
        config
            .tables_listen
            .map(|wanted| port("--tables-listen", wanted.address, wanted.is_asked, true)),
        config.website.website_listen.map(|address| port("--website-listen", address, true, true)),
        web_console::own_address(&config)
            .map(|wanted| port("--console-listen", wanted.address, wanted.is_asked, true)),
        config.admin_listen.map(|address| port("--admin-listen", address, true, false)),
    ];
    let tls =
        config.tls.options(&config.meta, Default::default(), config.audit.outbound.proxies()?)?;
    let files = config.home_paths()?;
    let socket_dir = commands::running::socket_dir(Some(&config.meta), &files.drives);
    Ok(MachineSetup {
        socket_dir: socket_dir.unwrap_or_else(|| config.meta.clone()),
        files,
        mode: config.mode,
        meta: config.meta,
        stores: config.stores.clone(),
        budget_bytes: config.memory.total_bytes(),
        ports: ports.into_iter().flatten().collect(),
        reach: config.reach,
        peers,
        credentials: config.credentials,
        keyring: config.keyring,
        has_own_keyring: config.has_own_keyring,
        has_outside_metadata: config.wishes.url.is_some(),
        wishes: config.wishes,
        given: given.clone(),
        certificates: tls.map(|tls| tls.files).unwrap_or_default(),
    })
}
