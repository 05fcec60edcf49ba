//! The hardware, and the service manager that keeps `serve` running on it.

mod drive;
mod server;

use std::cell::{Cell, RefCell};
use std::net::Ipv4Addr;
use std::rc::Rc;
use std::time::Duration;

use futures::channel::mpsc::UnboundedSender;
use sim_linux::{Dice, MachineId, World};

pub(crate) use drive::Drive;
pub(crate) use server::{CommandOutput, Outage, Server, StopKind};

use crate::Finding;
use crate::cli::ProgramFiles;
use crate::plan::ClusterPlan;
use crate::timeline::Timeline;

/// What all parties of a run share.
pub(crate) struct Site {
    pub(crate) world: World,
    pub(crate) dice: Dice,
    pub(crate) plan: ClusterPlan,
    pub(crate) timeline: Timeline,
    /// The machine of the clients, which no fault reaches.
    pub(crate) office: MachineId,
    pub(crate) had_wrong_clock: Cell<bool>,
    /// Whether a disk has returned to a snapshot.
    pub(crate) had_rollback: Cell<bool>,
    programs: ProgramFiles,
    /// All that have ever existed.
    servers: RefCell<Vec<Rc<Server>>>,
    /// Ends the run from a task that has no caller.
    findings: UnboundedSender<Finding>,
}

impl Site {
    pub(crate) fn new(
        world: World,
        seed: u64,
        dice: Dice,
        timeline: Timeline,
        programs: ProgramFiles,
        findings: UnboundedSender<Finding>,
    ) -> Rc<Self> {
        let plan = ClusterPlan::draw(seed, &dice);
        let office =
            world.add_machine(Ipv4Addr::new(10, 0, 1, 1), 1, world.add_disk(plan.draw_disk(&dice)));
        let had_wrong_clock = Cell::new(false);
        let servers = RefCell::default();
        Rc::new(Self {
            world,
            dice,
            plan,
            timeline,
            office,
            had_wrong_clock,
            had_rollback: Cell::new(false),
            programs,
            servers,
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
