//! The hardware, and the service manager that keeps `serve` running on it.

mod drive;
mod keys;
mod restarts;
mod safe;
mod server;

use std::cell::{Cell, RefCell};
use std::net::Ipv4Addr;
use std::rc::Rc;
use std::time::Duration;

use futures::channel::mpsc::UnboundedSender;
use sim_linux::{Dice, MachineId, World};

pub(crate) use drive::Drive;
pub(crate) use keys::{SHARES_FILE, SharesOutcome, SiteKeys, UNLOCK_FILE};
pub(crate) use restarts::{has_note, has_problem};
pub(crate) use server::{CommandOutput, Outage, Server, StopKind};

use crate::Finding;
use crate::cli::ProgramFiles;
use crate::plan::ClusterPlan;
use crate::timeline::Timeline;

/// What all sites of a run share.
#[derive(Clone)]
pub(crate) struct Stage {
    pub(crate) world: World,
    pub(crate) timeline: Rc<Timeline>,
    pub(crate) programs: ProgramFiles,
    /// Ends the run from a task that has no caller.
    pub(crate) findings: UnboundedSender<Finding>,
}

/// Tells the machines of two sites apart.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) struct SiteName {
    /// Begins the name of each machine.
    pub(crate) letter: char,
    /// The second byte of each address.
    pub(crate) network: u8,
}

/// What all parties at one site share.
pub(crate) struct Site {
    pub(crate) world: World,
    pub(crate) name: SiteName,
    pub(crate) dice: Dice,
    pub(crate) plan: ClusterPlan,
    pub(crate) keys: SiteKeys,
    pub(crate) timeline: Rc<Timeline>,
    /// The machine of the clients, which no fault reaches.
    pub(crate) office: MachineId,
    pub(crate) had_wrong_clock: Cell<bool>,
    /// Whether a disk has returned to a snapshot.
    pub(crate) had_rollback: Cell<bool>,
    /// Whether more drives were destroyed than the parity covers.
    pub(crate) had_disaster: Cell<bool>,
    programs: ProgramFiles,
    /// All that have ever existed.
    servers: RefCell<Vec<Rc<Server>>>,
    findings: UnboundedSender<Finding>,
}

impl Site {
    pub(crate) fn new(stage: Stage, name: SiteName, plan: ClusterPlan, dice: Dice) -> Rc<Self> {
        let Stage { world, timeline, programs, findings } = stage;
        let disk = world.add_disk(plan.draw_disk(&dice));
        let office = world.add_machine(Ipv4Addr::new(10, name.network, 1, 1), 1, disk);
        Rc::new(Self {
            world,
            name,
            dice,
            keys: SiteKeys::new(&plan.keys),
            plan,
            timeline,
            office,
            had_wrong_clock: Cell::new(false),
            had_rollback: Cell::new(false),
            had_disaster: Cell::new(false),
            programs,
            servers: RefCell::default(),
            findings,
        })
    }

    /// The machines that the operator has put into service, and has not given up.
    pub(crate) fn servers(&self) -> Vec<Rc<Server>> {
        self.servers.borrow().iter().filter(|server| server.is_in_service()).cloned().collect()
    }

    pub(crate) fn any_server(&self) -> Rc<Server> {
        self.dice.pick(self.servers()).expect("the operator keeps a machine")
    }

    /// A machine whose server runs, if there is one.
    pub(crate) fn running_server(&self) -> Rc<Server> {
        let running = self.servers().into_iter().filter(|server| server.is_running());
        self.dice.pick(running).unwrap_or_else(|| self.any_server())
    }

    pub(crate) fn drives(&self) -> Vec<Rc<Drive>> {
        self.servers().iter().flat_map(|server| server.drives()).collect()
    }

    pub(crate) fn owner(&self, drive: &Drive) -> Rc<Server> {
        self.servers.borrow()[drive.server].clone()
    }

    pub(crate) async fn sleep(&self, time: Duration) {
        self.world.sleep(time).await;
    }

    pub(crate) async fn sleep_up_to(&self, most: Duration) {
        self.sleep(self.dice.up_to(most)).await;
    }

    pub(crate) fn report(&self, finding: Finding) {
        // The run may have ended.
        let _ = self.findings.unbounded_send(finding);
    }
}
