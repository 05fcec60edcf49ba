//! `undercroft doctor`: examines a machine on which a server runs or is to run, and says what is wrong and what to do.
//!
//! Each module covers one subject in two halves: it gathers facts, and a pure function judges them. Gathering writes nothing. Every call that
//! may hang runs on a thread of its own under a time limit, and a missing answer is a finding.
//!
//! Not here: verifying stored data (`control::check`), and judging a cluster's health (`control::health`), whose problems the report repeats.

mod certificates;
mod clock;
mod directories;
mod file_systems;
mod hard_disks;
mod keyring;
mod limits;
mod metadata;
mod peers;
mod ports;
mod private_files;
mod probe;
mod processor;
mod report;
mod running_setup;
mod server;
mod single_store;

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::time::Duration;

use front::tls::PemFiles;
use futures::future::join_all;
use host::home::HomePaths;
use host::metadata::Wishes;
use host::node::Reach;
use host::places::Mode;
use net::NodeAddress;
use shards::StoreOptions;

pub use ports::ListenerPort;
use probe::TimeLimit;
use report::MachineFindings;
pub use report::{DoctorFinding, DoctorReport, FindingLevel, FindingTopic};
use server::ServerFacts;

const STOPPED_GAP: &str =
    "any drive or setting that this command does not name, because the server is stopped";
const UNDESCRIBED_GAP: &str = "any drive or setting that this command does not name, because the server is older than \
     0.5, does not answer, or sees other paths, as in a container";

/// The parts of a server's configuration that the doctor examines.
#[derive(Clone, Debug)]
pub struct MachineSetup {
    /// The drives.
    pub mode: Mode,
    /// The metadata directory.
    pub meta: PathBuf,
    /// The directory with the control socket of the running server, else the metadata directory.
    pub socket_dir: PathBuf,
    /// The places of the machine's own files.
    pub files: HomePaths,
    /// The room that stays free on each drive.
    pub stores: StoreOptions,
    /// The server's memory budget.
    pub budget_bytes: u64,
    /// The listeners for clients and operators.
    pub ports: Vec<ListenerPort>,
    /// The address for other nodes, if the configuration names one.
    pub reach: Option<Reach>,
    /// The nodes that the configuration names.
    pub peers: Vec<NodeAddress>,
    /// The file of access keys.
    pub credentials: PathBuf,
    /// The keyring's file.
    pub keyring: PathBuf,
    /// Whether the operator named that file, so that a start ignores the copies on the drives.
    pub has_own_keyring: bool,
    /// The settings of the metadata store.
    pub wishes: Wishes,
    /// The operator's TLS certificates.
    pub certificates: Vec<PemFiles>,
    /// Whether a database holds the metadata.
    pub has_outside_metadata: bool,
    /// The names of the settings that are no defaults. A running server supplies the others.
    pub given: BTreeSet<String>,
}

/// Examines the machines that `resolve` returns, and waits at most `limit` for each answer.
///
/// Resolving looks into the drives, so it may hang or fail. The doctor then reports that and examines the directories in `named`.
pub async fn examine(
    resolve: impl FnOnce() -> Result<Vec<MachineSetup>, String> + Send + 'static,
    named: Vec<PathBuf>,
    limit: Duration,
) -> DoctorReport {
    let limit = TimeLimit(limit);
    let unresolved = match limit.blocking(resolve).await {
        Some(Ok(machines)) => {
            let local: Vec<_> = machines.iter().filter_map(|setup| setup.reach.as_ref()).collect();
            let findings = join_all(
                machines.iter().map(|setup| examine_machine(setup.clone(), &local, limit)),
            );
            return DoctorReport::new(findings.await);
        }
        Some(Err(error)) => FindingTopic::Settings.error(error, "correct that, and run this again"),
        None => FindingTopic::Settings.error(
            "a disk hangs, so the metadata directory cannot be found and most checks are left out",
            "repair the disk, or name the metadata directory with --meta",
        ),
    };
    let directories = directories::gather(named, None, limit).await;
    let mut findings = directories::judge(&directories, false, &StoreOptions::default());
    findings.push(unresolved);
    DoctorReport::new(vec![findings.into()])
}

/// `local` has the addresses of all machines in the same process.
async fn examine_machine(
    mut setup: MachineSetup,
    local: &[&Reach],
    limit: TimeLimit,
) -> MachineFindings {
    let (server, described) = tokio::join!(
        server::gather(&setup.socket_dir, limit),
        server::describe(&setup.socket_dir, limit),
    );
    if let Some(described) = &described {
        let named = match &setup.mode {
            Mode::Serve { data, .. } => data.as_slice(),
            Mode::Dev { .. } => &[],
        };
        let drives = running_setup::all_drives(named, &described.drives, limit).await;
        setup.complete(described, drives);
    }
    let setup = &setup;
    let (node, drives) = tokio::join!(
        peers::recorded(setup.files.clone(), limit),
        directories::drives_of(&setup.mode, limit),
    );
    let reach = setup.reach.as_ref().or(node.reach.as_ref());
    let (directories, private_files, clock, limits, ports, peers, certificates) = tokio::join!(
        directories::gather(drives.clone(), Some(&setup.meta), limit),
        private_files::gather(setup, &drives, limit),
        clock::gather(&setup.meta, limit),
        limits::gather(server.process(), limit),
        ports::gather(&setup.ports, reach, &server, limit),
        peers::gather(&setup.peers, local, &node, &server, limit),
        certificates::gather(&setup.certificates, limit),
    );
    let (keyring, refusal, media) = tokio::join!(
        keyring::gather(setup, &drives, limit),
        metadata::refusal(setup, &server, reach.is_some(), limit),
        hard_disks::gather(&drives, setup.stores.drive_kind, limit),
    );
    let is_dev = matches!(setup.mode, Mode::Dev { .. });
    let mut findings = server::judge(&server);
    findings.extend(single_store::examine(&setup.meta, &server, limit).await);
    findings.extend(directories::judge(&directories, is_dev, &setup.stores));
    if !is_dev {
        findings.extend(hard_disks::judge_reads(&media, setup.stores.drive_kind));
    }
    if !is_dev && !setup.has_outside_metadata {
        findings.extend(hard_disks::judge(&media, server.replicas()));
    }
    findings.extend(private_files::judge(&private_files));
    findings
        .extend(keyring.iter().flat_map(|facts| keyring::judge(facts, &server, !peers.is_empty())));
    findings.extend(refusal);
    findings.push(clock::judge(&clock, !peers.is_empty()));
    findings.extend(limits.iter().flat_map(|facts| limits::judge(facts, setup.budget_bytes)));
    findings.extend(processor::judge(runtime::processor::has_aes_instructions()));
    findings.extend(ports.iter().map(ports::judge));
    findings.extend(node.certificate.and_then(|own| peers::judge_certificate(own, clock.now)));
    findings.extend(node.damage);
    findings.extend(peers.iter().map(peers::judge));
    findings.extend(certificates.iter().map(|facts| certificates::judge(facts, clock.now)));
    // The directory of `dev` has all its drives, and a new store has only those that the command names.
    let may_have_more = !is_dev && directories::has_data(&directories);
    let of_server = match server {
        _ if described.is_some() => None,
        ServerFacts::Stopped => may_have_more.then_some(STOPPED_GAP),
        ServerFacts::Unknown(_) | ServerFacts::Running { .. } => Some(UNDESCRIBED_GAP),
    };
    let gaps = [
        of_server,
        keyring.is_none().then_some("the keyring, because a disk does not answer"),
        limits.is_none().then_some("the limits of files and memory, which were not read in time"),
        (!peers.is_empty()).then_some("the other machines; run `undercroft doctor` on each"),
    ];
    let not_examined = gaps.into_iter().flatten().map(str::to_owned).collect();
    MachineFindings { findings, not_examined }
}
