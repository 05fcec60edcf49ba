//! The faults that destroy nothing, and so may strike in any number and at any time.

mod ambushes;
mod late_calls;

use std::cell::{Cell, RefCell};
use std::fmt;
use std::rc::Rc;
use std::time::Duration;

use sim_linux::{Dice, DiskFault, DiskId, NetworkLine};

use self::late_calls::LateCalls;
use crate::http::Request;
use crate::site::{Drive, Outage, Server, Site, StopKind};

const SECOND: Duration = Duration::from_secs(1);
/// How often a wait looks whether the weather may change again.
const LOOK: Duration = Duration::from_millis(200);
/// Outlasts all repetitions of a commit.
const LONG_FAULT: Duration = Duration::from_secs(65);
/// The time for which a sweep that was paused for a whole run outlasts the faults.
const SWEEP_DELAY: Duration = Duration::from_secs(12);
/// Workers whose pause stands for the hours that they take in a large store.
const SLOW_WORKERS: [&str; 5] = ["sweep", "sweep", "repair", "rebalance", "shard-census"];

/// From the first machine to the second.
type Route = [Rc<Server>; 2];

#[derive(Clone)]
enum ActiveFault {
    Stopped(Vec<Rc<Server>>, StopKind),
    Paused(Rc<Server>),
    WrongClock(Rc<Server>, i64),
    Lines(Vec<Route>, LineFault),
    Disk(Rc<Drive>, DiskId, DiskFault),
    /// Other files leave this many bytes on each of the named disks.
    Full(Vec<(String, DiskId)>, u64),
    Unplugged(Rc<Drive>),
    /// All machines lose power, and start again before these drives are mounted.
    LateMounts(Vec<Rc<Drive>>),
    PausedWorker(&'static str),
    LateCalls(LateCalls),
}

#[derive(Clone, Copy, Debug)]
pub(crate) enum LineFault {
    Cut,
    /// A firewall drops the connections that begin in this direction.
    DropsCalls,
    /// The MTU is wrong, so only small calls pass.
    DropsLargePackets,
    Loses(f64),
    Slow(Duration),
    BytesPerSecond(u64),
}

/// The number of kinds from which each run draws its own. A change gives every seed another story.
const KINDS: usize = 14;
/// A further kind, which `ClusterPlan::has_late_calls` enables.
const LATE_CALLS: usize = KINDS;

pub(crate) struct Weather {
    site: Rc<Site>,
    /// The kinds of this run. Few kinds meet each other more often than all would.
    kinds: Vec<usize>,
    active: RefCell<Vec<Rc<ActiveFault>>>,
    changed_at: Cell<Duration>,
    /// The number of [`FrozenWeather`] values.
    freezes: Cell<usize>,
    has_ended: Cell<bool>,
    /// Set while the sweep stays paused beyond the end of the faults.
    holds_sweep: Cell<bool>,
}

/// No fault begins or ends while this exists.
pub(crate) struct FrozenWeather<'a>(&'a Weather);

impl Weather {
    pub(crate) fn new(site: Rc<Site>, dice: &Dice) -> Self {
        let share = dice.one_of(&[0.0, 0.1, 0.2, 0.5, 1.0]);
        let mut kinds: Vec<usize> = (0..KINDS).filter(|_| dice.happens(share)).collect();
        kinds.push(dice.index(KINDS));
        if site.plan.has_late_calls {
            kinds.extend(vec![LATE_CALLS; kinds.len()]);
        }
        Self {
            site,
            kinds,
            active: RefCell::default(),
            changed_at: Cell::default(),
            freezes: Cell::new(0),
            has_ended: Cell::new(false),
            holds_sweep: Cell::new(false),
        }
    }

    /// Starts one fault after the other, until [`Self::end`]. Several of these may run at once.
    /// `rush` makes the clients busy before each.
    pub(crate) async fn blow(&self, rush: impl AsyncFn(), dice: Dice) {
        let site = &self.site;
        loop {
            let dice = dice.split();
            self.wait(dice.up_to(6 * SECOND)).await;
            if self.has_ended.get() {
                return;
            }
            let Some(fault) = self.draw(&dice).filter(|fault| !self.overlaps(fault)) else {
                continue;
            };
            let fault = Rc::new(fault);
            self.register(&fault);
            rush().await;
            if let ActiveFault::Stopped(servers, StopKind::PowerCut) = &*fault {
                site.world.timeout(SECOND / 10, self.next_sync(servers)).await;
            }
            self.play_out(&fault, fault.draw_duration(&dice)).await;
        }
    }

    /// From here on a trial waits for `fault`.
    fn register(&self, fault: &Rc<ActiveFault>) {
        self.active.borrow_mut().push(fault.clone());
        self.changed_at.set(self.site.world.now());
    }

    /// Begins and ends a registered fault.
    async fn play_out(&self, fault: &Rc<ActiveFault>, duration: Duration) {
        let site = &self.site;
        site.timeline.step(format_args!("begins: {fault}"));
        let outages = self.begin(fault).await;
        self.wait(duration).await;
        site.timeline.step(format_args!("ends: {fault}"));
        self.active.borrow_mut().retain(|other| !Rc::ptr_eq(other, fault));
        self.changed_at.set(site.world.now());
        self.undo(fault, outages).await;
    }

    /// Returns within a sync of one of `servers`, where a power cut can tear a write.
    async fn next_sync(&self, servers: &[Rc<Server>]) {
        while !servers.iter().any(|server| self.site.world.is_syncing(server.machine)) {
            self.site.sleep_up_to(SECOND / 5000).await;
        }
    }

    /// In some runs, keeps one worker paused until [`Self::end`], also across restarts. Then it resumes all workers, also
    /// on machines that did not answer when their fault ended.
    pub(crate) async fn hold_worker(&self, dice: Dice) {
        let site = &self.site;
        let held = dice.pick(SLOW_WORKERS).filter(|_| dice.happens(0.5));
        // The cluster becomes healthy first, or nothing would ever be permitted.
        site.sleep(dice.up_to(20 * SECOND)).await;
        if let Some(name) = held {
            site.timeline.step(format_args!("the worker {name} is paused until the faults end"));
        }
        while !(self.has_ended() && self.is_calm()) {
            if let Some(name) = held {
                self.steer(name, "pause").await;
            }
            site.sleep(2 * SECOND).await;
        }
        for worker in SLOW_WORKERS.into_iter().filter(|name| *name != "sweep") {
            self.steer(worker, "resume").await;
        }
        // In a large store, the operator asks health long before a sweep has ended.
        if held == Some("sweep") {
            self.holds_sweep.set(true);
            site.sleep(SWEEP_DELAY).await;
            self.holds_sweep.set(false);
        }
        self.steer("sweep", "resume").await;
    }

    /// Resumes the workers of machines that did not answer when their fault ended.
    pub(crate) async fn resume_workers(&self) {
        for worker in SLOW_WORKERS {
            self.steer(worker, "resume").await;
        }
    }

    pub(crate) fn holds_sweep(&self) -> bool {
        self.holds_sweep.get()
    }

    /// All faults end as soon as the weather is not frozen.
    pub(crate) fn end(&self) {
        self.has_ended.set(true);
    }

    pub(crate) fn has_ended(&self) -> bool {
        self.has_ended.get()
    }

    async fn wait(&self, time: Duration) {
        let until = self.site.world.now() + time;
        while self.freezes.get() > 0 || (self.site.world.now() < until && !self.has_ended()) {
            self.site.sleep_up_to(LOOK).await;
        }
    }

    /// Returns when the present faults have lasted for `age`.
    pub(crate) async fn freeze(&self, age: Duration) -> FrozenWeather<'_> {
        self.freezes.set(self.freezes.get() + 1);
        self.site.sleep((self.changed_at.get() + age).saturating_sub(self.site.world.now())).await;
        FrozenWeather(self)
    }

    /// Waits for a moment without faults.
    pub(crate) async fn freeze_when_calm(&self) -> FrozenWeather<'_> {
        while !self.is_calm() {
            self.site.sleep(LOOK).await;
        }
        self.freeze(Duration::ZERO).await
    }

    /// The time at which a fault last began or ended.
    pub(crate) fn changed_at(&self) -> Duration {
        self.changed_at.get()
    }

    pub(crate) fn is_calm(&self) -> bool {
        self.active.borrow().is_empty()
    }

    /// Whether each part either works or does not. With parts that work at times, no answer of health is right or wrong.
    pub(crate) fn is_clear_cut(&self) -> bool {
        self.active.borrow().iter().all(|fault| match **fault {
            ActiveFault::Lines(_, fault) => matches!(
                fault,
                LineFault::Cut | LineFault::DropsCalls | LineFault::DropsLargePackets
            ),
            ActiveFault::Disk(_, _, fault) => {
                matches!(fault, DiskFault::Hangs | DiskFault::Frozen | DiskFault::ReadsFail(1.0))
            }
            ActiveFault::LateCalls(_) => false,
            _ => true,
        })
    }

    fn draw(&self, dice: &Dice) -> Option<ActiveFault> {
        let site = &self.site;
        let server = dice.pick(site.servers())?;
        let drive = dice.pick(site.drives())?;
        let on_disk = |fault| ActiveFault::Disk(drive.clone(), drive.disk(), fault);
        let chance = dice.one_of(&[0.02, 0.3, 1.0]);
        Some(match dice.one_of(&self.kinds) {
            0 => ActiveFault::Stopped(
                vec![server],
                dice.one_of(&[StopKind::Kill, StopKind::Kill, StopKind::Terminate]),
            ),
            1 => ActiveFault::Stopped(vec![server], StopKind::PowerCut),
            2 => ActiveFault::Stopped(site.servers(), StopKind::PowerCut),
            3 => ActiveFault::Paused(server),
            4 => {
                let error = dice.scale(SECOND..=400 * 86_400 * SECOND).as_millis() as i64;
                ActiveFault::WrongClock(server, dice.one_of(&[error, -error]))
            }
            // A single server has no lines, and few power cuts hit the journal of its database.
            5..=8 if site.plan.transport.is_none() => {
                ActiveFault::Stopped(vec![server], StopKind::PowerCut)
            }
            5 => ActiveFault::Lines(self.draw_routes(server, dice)?, LineFault::Cut),
            6 => {
                let faults = [LineFault::Cut, LineFault::DropsLargePackets];
                ActiveFault::Lines(self.draw_routes(server, dice)?, dice.one_of(&faults))
            }
            7 => ActiveFault::Lines(self.draw_routes(server, dice)?, LineFault::DropsCalls),
            8 => {
                let faults = [
                    LineFault::Loses(dice.one_of(&[0.02, 0.2])),
                    LineFault::Slow(dice.scale(SECOND / 50..=SECOND)),
                    LineFault::BytesPerSecond(dice.one_of(&[30_000, 300_000])),
                ];
                ActiveFault::Lines(self.draw_routes(server, dice)?, dice.one_of(&faults))
            }
            9 => {
                let slow = DiskFault::Slow(dice.scale(SECOND / 10..=3 * SECOND));
                on_disk(dice.one_of(&[
                    DiskFault::Hangs,
                    DiskFault::Frozen,
                    DiskFault::SyncsHang,
                    slow,
                ]))
            }
            10 => on_disk(dice.one_of(&[
                DiskFault::ReadsFail,
                DiskFault::WritesFail,
                DiskFault::SyncsFail,
            ])(chance)),
            11 => ActiveFault::Full(self.draw_disks(dice), dice.one_of(&[0, 40 << 20, 200 << 20])),
            12 if dice.happens(0.3) => {
                let mut late = site.drives();
                late.retain(|other| Rc::ptr_eq(other, &drive) || dice.happens(0.5));
                ActiveFault::LateMounts(late)
            }
            12 => ActiveFault::Unplugged(drive),
            LATE_CALLS => ActiveFault::LateCalls(LateCalls::draw(site, server, dice)),
            _ => ActiveFault::PausedWorker(dice.one_of(&SLOW_WORKERS)),
        })
    }

    /// At least one of the drives and the root disks.
    fn draw_disks(&self, dice: &Dice) -> Vec<(String, DiskId)> {
        let drives = self.site.drives().into_iter().map(|it| (it.path.clone(), it.disk()));
        let roots = self.site.servers().into_iter().map(|it| (format!("{it}:/"), it.root));
        let mut disks: Vec<(String, DiskId)> = drives.chain(roots).collect();
        let first = disks.remove(dice.index(disks.len()));
        let share = dice.one_of(&[0.2, 0.6]);
        disks.retain(|_| dice.happens(share));
        disks.push(first);
        disks
    }

    /// The lines between `server` and one or all other machines, in one direction or both.
    fn draw_routes(&self, server: Rc<Server>, dice: &Dice) -> Option<Vec<Route>> {
        let mut others = self.site.servers();
        others.retain(|other| !Rc::ptr_eq(other, &server));
        let one = dice.pick(others.clone())?;
        let others = if dice.happens(0.5) { vec![one] } else { others };
        let out = others.iter().map(|other| [server.clone(), other.clone()]);
        let back = others.iter().map(|other| [other.clone(), server.clone()]);
        Some(match dice.index(4) {
            0 => out.collect(),
            1 => back.collect(),
            _ => out.chain(back).collect(),
        })
    }

    /// Whether the end of one fault would end the other.
    fn overlaps(&self, new: &ActiveFault) -> bool {
        self.active.borrow().iter().any(|old| match (&**old, new) {
            (ActiveFault::Paused(old), ActiveFault::Paused(new))
            | (ActiveFault::WrongClock(old, _), ActiveFault::WrongClock(new, _)) => {
                Rc::ptr_eq(old, new)
            }
            (ActiveFault::Disk(_, old, _), ActiveFault::Disk(_, new, _)) => old == new,
            (ActiveFault::Full(..), ActiveFault::Full(..)) => true,
            _ => false,
        })
    }

    async fn begin(&self, fault: &ActiveFault) -> Vec<Outage> {
        let site = &self.site;
        match fault {
            ActiveFault::Stopped(servers, how) => {
                return servers.iter().map(|server| server.stop(site, *how)).collect();
            }
            ActiveFault::Paused(server) => server.signal(site, libc::SIGSTOP),
            ActiveFault::WrongClock(server, ahead_ms) => {
                site.had_wrong_clock.set(true);
                site.world.set_clock(server.machine, *ahead_ms);
            }
            ActiveFault::Lines(routes, _) => self.set_lines(routes),
            ActiveFault::Disk(_, disk, fault) => site.world.set_fault(*disk, Some(*fault)),
            ActiveFault::Full(disks, free) => {
                disks.iter().for_each(|(_, disk)| site.world.fill(*disk, Some(*free)))
            }
            ActiveFault::Unplugged(drive) => drive.unplug(site),
            ActiveFault::LateMounts(drives) => {
                let servers = site.servers();
                let outages: Vec<_> =
                    servers.iter().map(|it| it.stop(site, StopKind::PowerCut)).collect();
                drives.iter().for_each(|drive| drive.unplug(site));
                servers.iter().zip(outages).for_each(|(server, it)| server.end_outage(site, it));
            }
            ActiveFault::PausedWorker(name) => self.steer(name, "pause").await,
            ActiveFault::LateCalls(calls) => self.send_late(calls).await,
        }
        Vec::new()
    }

    async fn undo(&self, fault: &ActiveFault, outages: Vec<Outage>) {
        let site = &self.site;
        match fault {
            ActiveFault::Stopped(servers, _) => {
                servers.iter().zip(outages).for_each(|(server, it)| server.end_outage(site, it));
            }
            ActiveFault::Paused(server) => server.signal(site, libc::SIGCONT),
            ActiveFault::WrongClock(server, _) => site.world.set_clock(server.machine, 0),
            ActiveFault::Lines(routes, _) => self.set_lines(routes),
            ActiveFault::Disk(_, disk, _) => site.world.set_fault(*disk, None),
            ActiveFault::Full(disks, _) => {
                disks.iter().for_each(|(_, disk)| site.world.fill(*disk, None))
            }
            ActiveFault::Unplugged(drive) => drive.plug_in(site),
            ActiveFault::LateMounts(drives) => {
                drives.iter().for_each(|it| it.plug_in(site));
                // A start of the former release that waits for the metadata does not look at its disks again.
                for server in site.servers().iter().filter(|it| it.runs_former_program(site)) {
                    server.end_outage(site, server.stop(site, StopKind::PowerCut));
                }
            }
            ActiveFault::PausedWorker(name) => self.steer(name, "resume").await,
            ActiveFault::LateCalls(_) => {}
        }
    }

    /// Gives each of `routes` all its active faults.
    fn set_lines(&self, routes: &[Route]) {
        for route @ [from, to] in routes {
            self.site.world.set_line(from.machine, to.machine, self.line(route));
        }
    }

    /// The line with all its active faults.
    fn line(&self, [from, to]: &Route) -> NetworkLine {
        let is_it = |[a, b]: &Route| a.machine == from.machine && b.machine == to.machine;
        let mut line = self.site.plan.line;
        for fault in self.active.borrow().iter() {
            if let ActiveFault::Lines(routes, fault) = &**fault
                && routes.iter().any(is_it)
            {
                line = fault.applied_to(line);
            }
        }
        line
    }

    async fn steer(&self, worker: &str, order: &str) {
        let path = format!("/workers/{worker}/{order}");
        let servers = self.site.servers();
        futures::future::join_all(
            servers.iter().map(|it| it.admin(&self.site, Request::new("POST", &path))),
        )
        .await;
    }
}

impl Drop for FrozenWeather<'_> {
    fn drop(&mut self) {
        self.0.freezes.set(self.0.freezes.get() - 1);
    }
}

impl ActiveFault {
    fn draw_duration(&self, dice: &Dice) -> Duration {
        if let Self::LateCalls(calls) = self {
            return calls.time_under_way();
        }
        let usual = dice.scale(SECOND / 2..=30 * SECOND);
        if dice.happens(0.04) { LONG_FAULT } else { usual }
    }
}

impl LineFault {
    pub(crate) fn applied_to(self, line: NetworkLine) -> NetworkLine {
        match self {
            Self::Cut => NetworkLine { loss: 1.0, ..line },
            Self::DropsCalls => NetworkLine { drops_calls: true, ..line },
            Self::DropsLargePackets => NetworkLine { drops_large_packets: true, ..line },
            Self::Loses(loss) => NetworkLine { loss: loss.max(line.loss), ..line },
            Self::Slow(latency) => NetworkLine { latency, ..line },
            Self::BytesPerSecond(bytes_per_second) => NetworkLine { bytes_per_second, ..line },
        }
    }
}

/// The items, separated by commas.
pub(crate) fn listed<T: fmt::Display>(items: impl IntoIterator<Item = T>) -> String {
    items.into_iter().map(|item| item.to_string()).collect::<Vec<_>>().join(", ")
}

impl fmt::Display for ActiveFault {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Stopped(servers, how) => write!(out, "{how:?} of {}", listed(servers)),
            Self::Paused(server) => write!(out, "SIGSTOP of {server}"),
            Self::WrongClock(server, ms) => {
                write!(out, "the clock of {server} is off by {:+} s", ms / 1000)
            }
            Self::Lines(routes, fault) => {
                write!(
                    out,
                    "{fault:.2?} on {}",
                    listed(routes.iter().map(|[a, b]| format!("{a}>{b}")))
                )
            }
            Self::Disk(drive, _, fault) => write!(out, "{fault:.2?} on {drive}"),
            Self::Full(disks, free) => {
                write!(
                    out,
                    "{} MiB free on {}",
                    free >> 20,
                    listed(disks.iter().map(|(name, _)| name))
                )
            }
            Self::Unplugged(drive) => write!(out, "{drive} is unplugged"),
            Self::LateMounts(drives) => {
                write!(out, "all machines restart before the mount of {}", listed(drives))
            }
            Self::PausedWorker(name) => write!(out, "the worker {name} is paused"),
            Self::LateCalls(calls) => calls.fmt(out),
        }
    }
}
