//! One machine: its settings, its server, and the commands that run on it.

use std::cell::{Cell, RefCell};
use std::fmt;
use std::net::{Ipv4Addr, SocketAddrV4};
use std::rc::Rc;
use std::time::Duration;

use futures::channel::oneshot;
use serde_json::Value;
use sim_linux::{DiskId, DiskImage, GuestCommand, MachineId, ProcessExit, ProcessId};

use super::{Drive, Site, SiteName, UNLOCK_FILE};
use crate::Finding;
use crate::http::{ACCESS_KEY, Request, Response, SECRET_KEY};
use crate::plan::FORMER_FORMAT;

const ADMIN_TOKEN: &str = "a-token-that-opens-only-simulated-clusters";
const JOIN_SECRET: &str = "a-secret-that-joins-only-simulated-clusters";
const META: &str = "/var/lib/undercroft";
const S3_PORT: u16 = 9000;
const ADMIN_PORT: u16 = 9001;
const NODE_PORT: u16 = 7400;
/// The pause of the service manager before it starts a server that has ended by itself.
const RESTART_PAUSE: Duration = Duration::from_secs(3);
/// The operator interrupts a command after this time.
const COMMAND_PATIENCE: Duration = Duration::from_secs(60);
/// Lines of the log that no fault explains: a safeguard has caught a mistake of the product.
const BROKEN_INVARIANTS: [&str; 3] = [
    "garbage that the blob's record names",
    "garbage records cannot be read",
    "messages cannot be read and were skipped",
];
/// The same, unless the site has had a disaster.
const LOST_OBJECTS: &str = "these objects are lost";
/// A server logs the second, and often goes on.
const PANICS: [&str; 2] = ["panicked", "a fault of ours (panic)"];

pub(crate) struct Server {
    index: usize,
    site: SiteName,
    pub(crate) machine: MachineId,
    pub(crate) root: DiskId,
    /// The root disk before the first start.
    installation: DiskImage,
    /// An earlier state of the root disk, of the same moment as those of the drives.
    pub(crate) root_snapshot: RefCell<Option<DiskImage>>,
    /// Whether the machine may have held a majority of the metadata replicas at its snapshot.
    pub(crate) may_snapshot_lead_alone: Cell<bool>,
    /// The last words of its last server, if that has ended with an error.
    refusal: RefCell<Option<String>>,
    /// Set when its start waits for the metadata, and knows no machine that could give it.
    pub(crate) is_stranded: Cell<bool>,
    /// Whether its last start has said that it waits for the metadata, and has not got it since.
    pub(crate) is_waiting: Cell<bool>,
    /// The `node accept-key` that its last start has asked for.
    pub(crate) asked_admission: RefCell<Option<String>>,
    /// Whether one of its disks has returned to a snapshot.
    pub(crate) had_rollback: Cell<bool>,
    /// Set when a start opens the keyring from shares.
    pub(crate) has_unlocked: Cell<bool>,
    /// How often the operator has replaced its `--join-secret`.
    join_secrets: Cell<u32>,
    /// Senders that are dropped when the server logs `cluster open`.
    start_watchers: RefCell<Vec<oneshot::Sender<()>>>,
    /// The value of `--peer`.
    pub(crate) introduced_peer: RefCell<Option<String>>,
    /// The id in the log of its last start.
    node_id: RefCell<Option<String>>,
    /// The id that it had before a start came up under another one.
    pub(crate) former_node_id: RefCell<Option<String>>,
    pub(crate) zone: Option<usize>,
    pub(crate) is_gateway: bool,
    runs_former_release: Cell<bool>,
    is_in_service: Cell<bool>,
    drives: RefCell<Vec<Rc<Drive>>>,
    slots: Cell<usize>,
    process: Cell<Option<ProcessId>>,
    /// The server runs while this is empty.
    outages: RefCell<Vec<StopKind>>,
}

/// A way to stop a server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum StopKind {
    Terminate,
    Kill,
    PowerCut,
}

/// Keeps a server stopped until it is passed to [`Server::end_outage`].
#[must_use]
pub(crate) struct Outage(StopKind);

pub(crate) struct CommandOutput {
    pub(crate) is_success: bool,
    pub(crate) output: String,
    pub(crate) errors: String,
}

fn address(site: SiteName, index: usize) -> Ipv4Addr {
    Ipv4Addr::new(10, site.network, 0, index as u8 + 1)
}

fn unlock_secret(site: SiteName, index: usize) -> String {
    format!("a-secret-that-unlocks-only-the-simulated-machine-{}", address(site, index))
}

impl Site {
    /// A machine with `drives` empty disks, which is not in service yet.
    pub(crate) fn add_server(&self, drives: usize, runs_former_release: bool) -> Rc<Server> {
        let world = &self.world;
        let index = self.servers.borrow().len();
        let root = world.add_disk(self.plan.draw_disk(&self.dice));
        let machine = world.add_machine(address(self.name, index), self.plan.cores, root);
        world.write_file(machine, "/proc/meminfo", b"MemTotal: 4000000 kB\n");
        world.write_file(machine, "/proc/sys/vm/overcommit_memory", b"0\n");
        for directory in ["/backups/", "/run/", "/tmp/"] {
            world.write_file(machine, directory, b"");
        }
        world.write_file(machine, UNLOCK_FILE, unlock_secret(self.name, index).as_bytes());
        let installation = world.copy(root);
        for other in self.servers.borrow().iter() {
            world.set_line(machine, other.machine, self.plan.line);
            world.set_line(other.machine, machine, self.plan.line);
        }
        let server = Rc::new(Server {
            index,
            site: self.name,
            machine,
            root,
            installation,
            root_snapshot: RefCell::default(),
            may_snapshot_lead_alone: Cell::new(true),
            refusal: RefCell::default(),
            is_stranded: Cell::new(false),
            is_waiting: Cell::new(false),
            asked_admission: RefCell::default(),
            had_rollback: Cell::new(false),
            has_unlocked: Cell::new(false),
            join_secrets: Cell::new(0),
            start_watchers: RefCell::default(),
            introduced_peer: RefCell::default(),
            node_id: RefCell::default(),
            former_node_id: RefCell::default(),
            zone: index.checked_rem(self.plan.zones),
            is_gateway: drives == 0,
            runs_former_release: Cell::new(false),
            is_in_service: Cell::new(false),
            drives: RefCell::default(),
            slots: Cell::new(0),
            process: Cell::new(None),
            outages: RefCell::default(),
        });
        self.servers.borrow_mut().push(server.clone());
        server.install(self, runs_former_release);
        for _ in 0..drives {
            server.add_drive(self);
        }
        server
    }
}

/// Hardware and settings.
impl Server {
    pub(crate) fn is_in_service(&self) -> bool {
        self.is_in_service.get()
    }

    pub(crate) fn runs_former_release(&self) -> bool {
        self.runs_former_release.get()
    }

    /// Whether that release is its real program, and not this one with `--speaks`.
    pub(crate) fn runs_former_program(&self, site: &Site) -> bool {
        self.runs_former_release() && site.programs.former.is_some()
    }

    /// Chooses the release of later processes.
    pub(crate) fn install(&self, site: &Site, is_former: bool) {
        let former = site.programs.former.as_ref().filter(|_| is_former);
        site.world.install_program(self.machine, former.unwrap_or(&site.programs.program));
        self.runs_former_release.set(is_former);
    }

    /// Makes the root disk of a stopped machine as new.
    pub(crate) fn reinstall(&self, site: &Site) {
        site.world.restore_disk(self.root, self.installation.clone());
        self.install(site, self.runs_former_release());
    }

    pub(crate) fn drives(&self) -> Vec<Rc<Drive>> {
        self.drives.borrow().clone()
    }

    /// The directories in which it may keep metadata and keys.
    pub(crate) fn meta_dirs(&self) -> Vec<String> {
        let on_drives = self.drives().into_iter().map(|drive| format!("{drive}/meta"));
        on_drives.chain([META.to_owned()]).collect()
    }

    pub(crate) fn install_unlock_file(&self, site: &Site) {
        let secret = unlock_secret(self.site, self.index);
        site.world.write_file(self.machine, UNLOCK_FILE, secret.as_bytes());
    }

    /// Takes effect at its next start.
    pub(crate) fn renew_join_secret(&self) {
        self.join_secrets.update(|count| count + 1);
    }

    /// Mounts an empty disk, and adds it to `--data`.
    pub(crate) fn add_drive(&self, site: &Site) -> Rc<Drive> {
        self.slots.set(self.slots.get() + 1);
        let path = format!("/mnt/{self}d{}", self.slots.get());
        let drive = Rc::new(Drive::new(site, self.index, path));
        self.drives.borrow_mut().push(drive.clone());
        drive.plug_in(site);
        drive
    }

    /// Pulls a disk for good, and takes it out of `--data`.
    pub(crate) fn discard_drive(&self, site: &Site, drive: &Drive) {
        drive.unplug(site);
        self.drives.borrow_mut().retain(|other| other.path != drive.path);
    }

    /// By these files the product tells a disk that has failed to mount from an empty one.
    pub(super) fn write_mount_tables(&self, site: &Site) {
        let mut listed = String::new();
        let mut mounted = "1 0 8:0 / / rw - ext4 /dev/root rw\n".to_owned();
        for (number, drive) in (2..).zip(self.drives()) {
            listed += &format!("/dev/disk{number} {drive} ext4 defaults,nofail 0 2\n");
            if drive.is_plugged_in() {
                mounted +=
                    &format!("{number} 1 8:{number} / {drive} rw - ext4 /dev/disk{number} rw\n");
            }
        }
        site.world.write_file(self.machine, "/etc/fstab", listed.as_bytes());
        site.world.write_file(self.machine, "/proc/self/mountinfo", mounted.as_bytes());
    }

    pub(crate) fn s3_address(&self) -> SocketAddrV4 {
        SocketAddrV4::new(address(self.site, self.index), S3_PORT)
    }

    pub(crate) fn node_url(&self, site: &Site) -> Option<String> {
        node_url(site, self.index)
    }

    /// The settings of the machine, which the server and the commands share.
    fn command(&self, site: &Site, arguments: Vec<String>) -> GuestCommand {
        let paths: Vec<String> = self.drives().iter().map(|drive| drive.path.clone()).collect();
        let variables = [
            ("XDG_RUNTIME_DIR", Some("/run".to_owned())),
            // Page faults would take most of the real time.
            ("_RJEM_MALLOC_CONF", Some("dirty_decay_ms:-1,narenas:1".to_owned())),
            ("UNDERCROFT_DATA", (!self.is_gateway).then(|| paths.join(","))),
            (
                "UNDERCROFT_META",
                (site.plan.has_own_meta || self.is_gateway).then(|| META.to_owned()),
            ),
            ("UNDERCROFT_NODE_URL", self.node_url(site)),
            ("UNDERCROFT_ZONE", self.zone.map(|zone| format!("zone-{zone}"))),
            ("UNDERCROFT_ROLE", self.is_gateway.then(|| "gateway".to_owned())),
            ("UNDERCROFT_ACCESS_KEY_ID", Some(ACCESS_KEY.to_owned())),
            ("UNDERCROFT_SECRET_ACCESS_KEY", Some(SECRET_KEY.to_owned())),
            ("UNDERCROFT_ADMIN_TOKEN", Some(ADMIN_TOKEN.to_owned())),
        ];
        let set = variables.into_iter().filter_map(|(name, value)| Some((name.to_owned(), value?)));
        GuestCommand {
            arguments,
            environment: set.chain(site.programs.environment.clone()).collect(),
        }
    }

    fn serve_arguments(&self, site: &Site) -> Vec<String> {
        let mut arguments = vec![
            "serve".to_owned(),
            format!("--s3-listen=0.0.0.0:{S3_PORT}"),
            format!("--admin-listen=0.0.0.0:{ADMIN_PORT}"),
            "--console-listen=off".to_owned(),
            "--access-log=off".to_owned(),
            // Some rare paths are logged only at this level.
            "--log-level=info,kv_raft::network=debug,kv_raft::shared=debug,net::grpc=debug"
                .to_owned(),
        ];
        arguments.extend(site.plan.settings.iter().cloned());
        if let Some(interval) = site.plan.backup_interval.filter(|_| !self.is_gateway) {
            arguments
                .extend(["--backup-on-drives".to_owned(), format!("--backup-every={interval}")]);
        }
        if site.keys.has_unlock_file.get() && !self.is_gateway && !self.runs_former_program(site) {
            arguments.push(format!("--unlock-file={UNLOCK_FILE}"));
        }
        // The manual says to give the flag once: a later start refuses it.
        let is_empty = |drive: &Rc<Drive>| {
            let identity = site.world.read_file(self.machine, &format!("{drive}/drive.json"));
            drive.is_accepted_empty.get() && drive.is_plugged_in() && identity.is_none()
        };
        let empty = self.drives().into_iter().filter(is_empty);
        arguments.extend(empty.map(|drive| format!("--accept-empty={drive}")));
        if self.runs_former_release() {
            arguments.push(format!("--speaks={FORMER_FORMAT}"));
        } else if site.plan.has_small_limits {
            arguments.push("--small-limits".to_owned());
        }
        // A machine that may have lost its identity refuses `--peer`.
        let is_member =
            site.plan.has_own_meta || self.is_gateway || !self.drives().iter().all(is_empty);
        if is_member && !self.runs_former_program(site) {
            arguments.extend(self.introduced_peer.borrow().iter().map(|it| format!("--peer={it}")));
        }
        // The first machines form the cluster by themselves. Later ones run `join`.
        let founders = 0..site.plan.drives.len();
        if founders.contains(&self.index) && site.plan.transport.is_some() {
            let urls: Vec<String> = founders.filter_map(|index| node_url(site, index)).collect();
            arguments.push(format!("--join={}", urls.join(",")));
            arguments.push(format!("--join-secret={JOIN_SECRET}-{}", self.join_secrets.get()));
        }
        arguments
    }
}

fn node_url(site: &Site, index: usize) -> Option<String> {
    site.plan
        .transport
        .map(|scheme| format!("{scheme}://{}:{NODE_PORT}", address(site.name, index)))
}

/// The service manager.
impl Server {
    pub(crate) fn put_into_service(self: &Rc<Self>, site: &Rc<Site>) {
        self.is_in_service.set(true);
        self.start(site);
    }

    /// Clients, faults and the operator ignore the machine from now on, but it keeps running.
    pub(crate) fn take_out_of_service(&self) {
        self.is_in_service.set(false);
    }

    /// Switches the machine off for good.
    pub(crate) fn scrap(&self, site: &Site) {
        self.take_out_of_service();
        let _never_ends = self.stop(site, StopKind::PowerCut);
    }

    pub(crate) fn is_running(&self) -> bool {
        self.process.get().is_some() && self.outages.borrow().is_empty()
    }

    /// The error with which the server has ended, while it waits for its next start.
    pub(crate) fn refusal(&self) -> Option<String> {
        self.refusal.borrow().clone().filter(|_| self.process.get().is_none())
    }

    pub(crate) fn has_power(&self) -> bool {
        !self.outages.borrow().contains(&StopKind::PowerCut)
    }

    pub(crate) fn signal(&self, site: &Site, signal: i32) {
        self.process.get().into_iter().for_each(|process| site.world.signal(process, signal));
    }

    pub(crate) fn stop(&self, site: &Site, how: StopKind) -> Outage {
        self.outages.borrow_mut().push(how);
        match how {
            StopKind::Terminate => self.signal(site, libc::SIGTERM),
            StopKind::Kill => self.signal(site, libc::SIGKILL),
            StopKind::PowerCut => site.world.cut_power(self.machine),
        }
        Outage(how)
    }

    /// Waits for the end of a server that is stopping, and kills it after the time that systemd allows.
    pub(crate) async fn stopped(&self, site: &Site) {
        let Some(process) = self.process.get() else { return };
        site.world.timeout(Duration::from_secs(40), site.world.wait(process)).await;
        site.world.signal(process, libc::SIGKILL);
    }

    pub(crate) fn end_outage(self: &Rc<Self>, site: &Rc<Site>, Outage(how): Outage) {
        let at = self.outages.borrow().iter().position(|other| *other == how);
        self.outages.borrow_mut().remove(at.expect("each outage ends once"));
        if self.has_power() {
            site.world.restore_power(self.machine);
        }
        self.start(site);
    }

    /// Returns when a start has read the metadata and opened its drives. Its engines start next.
    pub(crate) async fn opens_cluster(&self) {
        let (sender, opened) = oneshot::channel();
        self.start_watchers.borrow_mut().push(sender);
        // Dropping the sender is the signal.
        let _ = opened.await;
    }

    fn start(self: &Rc<Self>, site: &Rc<Site>) {
        let is_alive = self.process.get().is_some_and(|it| site.world.exit(it).is_none());
        if is_alive || !self.outages.borrow().is_empty() {
            return;
        }
        // The root disk may have returned to a snapshot.
        self.write_mount_tables(site);
        let command = self.command(site, self.serve_arguments(site));
        let process = site.world.start(self.machine, command).expect("the program loads");
        self.process.set(Some(process));
        site.world.detach(self.clone().supervise(site.clone(), process));
    }

    async fn supervise(self: Rc<Self>, site: Rc<Site>, process: ProcessId) {
        let read = |line: &str| {
            site.timeline.logged(&self, line);
            site.keys.follow_log(&self, line);
        };
        let (exit, last_line) = self.follow(&site, process, read).await;
        if self.process.get() != Some(process) {
            return;
        }
        self.process.set(None);
        let has_failed = exit != ProcessExit::Signal(libc::SIGKILL) && exit != ProcessExit::Code(0);
        let former = self.refusal.replace(has_failed.then(|| last_line.clone()));
        if has_failed && former.as_ref() != Some(&last_line) {
            site.timeline.step(format_args!("{self} ends with {exit:?}: {last_line:.300}"));
        }
        site.sleep(RESTART_PAUSE).await;
        self.start(&site);
    }

    fn follow_start(&self, site: &Site, line: &str) {
        if let Some((_, fields)) = line.split_once("reached by other nodes node=") {
            let id = fields.split(' ').next().map(str::to_owned);
            let former = self.node_id.replace(id.clone());
            if former != id {
                self.former_node_id.replace(former);
            }
            self.is_waiting.set(false);
        } else if line.contains("cluster open") {
            self.is_waiting.set(false);
            self.start_watchers.borrow_mut().clear();
        } else if line.contains("start it with --peer") {
            self.is_waiting.set(true);
            self.is_stranded.set(!self.names_a_peer(site, line));
        } else if line.contains("the keyring is unlocked") {
            self.has_unlocked.set(true);
        } else if let Some((_, rest)) = line.split_once("`undercroft node accept-key ") {
            let command = rest.split_once('`').map(|(words, _)| format!("node accept-key {words}"));
            self.asked_admission.replace(command);
        }
    }

    /// Reads the standard error of a process to its end, and reports a crash. Returns the last line too.
    async fn follow(
        &self,
        site: &Site,
        process: ProcessId,
        mut read: impl FnMut(&str),
    ) -> (ProcessExit, String) {
        let crash = |evidence| site.report(Finding::new("no process crashes", evidence));
        let mut last_line = String::new();
        while let Some(line) = site.world.error_line(process).await {
            read(&line);
            if PANICS.iter().any(|sign| line.contains(sign)) {
                crash(format!("{self}: {line}"));
            }
            let is_loss = line.contains(LOST_OBJECTS) && !site.had_disaster.get();
            if is_loss || BROKEN_INVARIANTS.iter().any(|sign| line.contains(sign)) {
                site.report(Finding::new("no last safeguard is needed", format!("{self}: {line}")));
            }
            self.follow_start(site, &line);
            last_line = line;
        }
        let exit = site.world.wait(process).await;
        if !matches!(
            exit,
            ProcessExit::Code(_) | ProcessExit::Signal(libc::SIGKILL | libc::SIGTERM)
        ) {
            crash(format!("{self} ends with {exit:?} after: {last_line}"));
        }
        (exit, last_line)
    }
}

/// The operator's ways to a machine.
impl Server {
    /// The other machines in service that have power.
    pub(crate) fn peers(&self, site: &Site) -> Vec<Rc<Server>> {
        let mut peers = site.servers();
        peers.retain(|it| it.index != self.index && it.has_power());
        peers
    }

    /// The value of `--peer` that names this machine, once it has started.
    pub(crate) fn as_peer(&self, site: &Site) -> Option<String> {
        Some(format!("{}={}", self.node_id.borrow().as_ref()?, self.node_url(site)?))
    }

    /// Whether an entry of `node list` stands for this machine, and not for a former one at its address.
    pub(crate) fn is_node(&self, site: &Site, entry: &Value) -> bool {
        let has_url = self.node_url(site).as_deref() == entry["urls"][0].as_str();
        has_url && self.node_id.borrow().as_ref().is_none_or(|id| entry["id"] == **id)
    }

    /// Whether a line of the log has one of [`Self::peers`] that does not wait itself among the known machines.
    fn names_a_peer(&self, site: &Site, line: &str) -> bool {
        let (_, known) = line.rsplit_once("known=").expect("the line lists the known machines");
        let helpful = self.peers(site).into_iter().filter(|it| !it.is_waiting.get());
        helpful.filter_map(|it| it.node_url(site)).any(|url| known.contains(&url))
    }

    /// Runs `undercroft` with the words of `line`.
    pub(crate) async fn run(&self, site: &Site, line: &str) -> CommandOutput {
        if !self.has_power() {
            let errors = "the machine is off".to_owned();
            return CommandOutput { is_success: false, output: String::new(), errors };
        }
        let command = self.command(site, line.split(' ').map(str::to_owned).collect());
        let process = site.world.start(self.machine, command).expect("the program loads");
        let mut errors = String::new();
        let ended = self.follow(site, process, |line| errors.extend([line, " "]));
        let ended = site.world.timeout(COMMAND_PATIENCE, ended).await;
        site.world.signal(process, libc::SIGKILL);
        let is_success = matches!(ended, Some((ProcessExit::Code(0), _)));
        CommandOutput { is_success, output: site.world.take_output(process), errors }
    }

    pub(crate) async fn admin(&self, site: &Site, request: Request) -> Option<Response> {
        let request = request.header("authorization", format!("Bearer {ADMIN_TOKEN}"));
        let to = SocketAddrV4::new(address(self.site, self.index), ADMIN_PORT);
        request.send(&site.world, site.office, to).await.ok().filter(|response| response.is_whole)
    }

    pub(crate) async fn is_ready(&self, site: &Site) -> bool {
        self.admin(site, Request::new("GET", "/readyz")).await.is_some_and(|it| it.status == 200)
    }

    /// The reply of the admin API to a GET, whatever its status; null without one.
    pub(crate) async fn ask(&self, site: &Site, path: &str) -> Value {
        self.admin(site, Request::new("GET", path))
            .await
            .map(|response| response.json())
            .unwrap_or_default()
    }
}

impl fmt::Display for Server {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{}{}", self.site.letter, self.index + 1)
    }
}
