//! An operator who knows only what the product says, follows the manual, and does at once whatever is permitted.

mod growth;
mod introductions;
mod keyring;
mod locks;
mod losses;
mod replacements;
mod restores;
mod snapshots;
mod thefts;
mod upgrades;

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::time::Duration;

use serde_json::{Value, json};
use sim_linux::Dice;

use crate::clients::Clients;
use crate::http::Request;
use crate::site::{CommandOutput, Drive, Server, Site, has_problem};
use crate::weather::Weather;
use crate::{Checked, Finding};

/// Once the faults have ended, each step of the operator succeeds within this time.
const STEP_TIME: Duration = Duration::from_secs(180);

#[derive(Clone, Copy, PartialEq, Eq)]
enum OperatorJob {
    AddDrive,
    RetireDrives,
    AddMachine,
    RetireMachine,
    BackUpOrRestore,
    TakeSnapshots,
    TryLoss,
}

/// The jobs from which a run draws its own. A job that stands twice is twice as common.
const JOBS: [OperatorJob; 8] = [
    OperatorJob::AddDrive,
    OperatorJob::RetireDrives,
    OperatorJob::RetireDrives,
    OperatorJob::AddMachine,
    OperatorJob::RetireMachine,
    OperatorJob::BackUpOrRestore,
    OperatorJob::BackUpOrRestore,
    OperatorJob::TakeSnapshots,
];

pub(crate) struct Operator<'a> {
    site: &'a Rc<Site>,
    weather: &'a Weather,
    clients: &'a Clients,
    /// For the decisions of the present job.
    dice: Dice,
    backup: RefCell<Option<restores::SavedBackup>>,
    /// A drive with damage that the product cannot know of yet. No other loss is safe then, whatever health says.
    rotten: RefCell<Option<Rc<Drive>>>,
    /// Drives that have left the cluster, and are still plugged in.
    removed: RefCell<Vec<Rc<Drive>>>,
    machine_removed_at: Cell<Option<Duration>>,
    is_finalized: Cell<bool>,
    /// Set once `key rewrite` may have begun.
    has_rewritten: Cell<bool>,
    stolen: RefCell<Vec<thefts::StolenMachine>>,
}

impl<'a> Operator<'a> {
    pub(crate) fn new(
        site: &'a Rc<Site>,
        weather: &'a Weather,
        clients: &'a Clients,
        dice: Dice,
    ) -> Self {
        let is_finalized = Cell::new(!site.plan.starts_on_former_release);
        Self {
            site,
            weather,
            clients,
            dice,
            backup: RefCell::default(),
            rotten: RefCell::default(),
            removed: RefCell::default(),
            machine_removed_at: Cell::default(),
            is_finalized,
            has_rewritten: Cell::new(false),
            stolen: RefCell::default(),
        }
    }

    pub(crate) fn has_finalized(&self) -> bool {
        self.is_finalized.get()
    }

    /// Does one job after the other, until the faults have ended.
    pub(crate) async fn work(&self) -> Checked {
        let dice = self.dice.split();
        // The replicas of the metadata spread in the first seconds.
        self.site.sleep(Duration::from_secs(dice.one_of(&[0, 5]))).await;
        let servers = self.site.servers().into_iter();
        self.snapshot(servers.filter(|it| it.root_snapshot.borrow().is_none()).collect()).await;
        // As with the faults, each run has only some kinds of job.
        let mut jobs: Vec<OperatorJob> = JOBS.into_iter().filter(|_| dice.happens(0.4)).collect();
        jobs.extend(vec![OperatorJob::TryLoss; 1 + jobs.len() / 2]);
        let spanning_chance = dice.one_of(&[0.2, 0.8]);
        while !self.weather.has_ended() {
            self.tend_keys().await?;
            self.dice.replace(dice.split());
            match dice.one_of(&jobs) {
                _ if !self.is_finalized.get() && self.dice.happens(0.6) => self.upgrade().await?,
                // A restore waits for all clients.
                job if job != OperatorJob::BackUpOrRestore
                    && self.dice.happens(spanning_chance) =>
                {
                    self.clients.upload_around(self.carry_out(job)).await?;
                }
                job => self.carry_out(job).await?,
            }
            if !self.removed.borrow().is_empty() && self.dice.happens(0.4) {
                // The server lets go of a removed drive by itself, if its disk stays long enough.
                self.site.sleep(Duration::from_secs(10)).await;
            }
            self.discard_removed_drives();
            self.site.sleep(dice.up_to(Duration::from_secs(4))).await;
        }
        Ok(())
    }

    async fn carry_out(&self, job: OperatorJob) -> Checked {
        // These jobs would otherwise go on to wait for a machine that was replaced meanwhile.
        let picks_machine = matches!(
            job,
            OperatorJob::AddDrive | OperatorJob::RetireDrives | OperatorJob::RetireMachine
        );
        if picks_machine && self.has_rotten_machine() {
            self.replace_rotten_drive().await?;
        }
        match job {
            OperatorJob::AddDrive => self.add_drive().await?,
            OperatorJob::RetireDrives => self.retire_drives().await?,
            OperatorJob::AddMachine => self.add_machine().await?,
            OperatorJob::RetireMachine => self.retire_machine().await?,
            OperatorJob::BackUpOrRestore => self.back_up_or_restore().await?,
            OperatorJob::TakeSnapshots => {
                // The image of a drive that was just added would lack the identity of its machine.
                self.site.sleep(Duration::from_secs(2)).await;
                self.take_snapshots().await;
            }
            OperatorJob::TryLoss => self.try_losses().await?,
        }
        Ok(())
    }

    /// Does what the problems in a report of health ask for.
    pub(crate) async fn follow_advice(&self, health: &Value) -> Checked {
        self.site.restart_after_failed_writes(health).await;
        self.site.follow_key_advice(health).await;
        if has_problem(health, "Add a drive to keep the parity") {
            self.add_drive().await?;
        }
        Ok(())
    }

    async fn run(&self, server: &Server, line: &str) -> CommandOutput {
        let result = server.run(self.site, line).await;
        let words = line.split(" --token").next().unwrap_or(line);
        match result.is_success {
            true => self.site.timeline.step(format_args!("{server}$ {words}")),
            false => {
                self.site.timeline.detail(format_args!("{server}$ {words}: {}", result.errors))
            }
        }
        result
    }

    /// Repeats `attempt` until it succeeds, which it must soon after the faults have ended.
    pub(crate) async fn until<T>(
        &self,
        goal: &str,
        mut attempt: impl AsyncFnMut() -> Result<T, String>,
    ) -> Checked<T> {
        let world = &self.site.world;
        let began = world.now();
        let mut deadline = None;
        loop {
            let why = match attempt().await {
                Ok(value) => return Ok(value),
                Err(why) => why,
            };
            if self.weather.has_ended()
                && self.weather.is_calm()
                && world.now() > *deadline.get_or_insert(world.now() + STEP_TIME)
            {
                let evidence =
                    format!("{STEP_TIME:?} after the faults, still waiting {goal}: {why}");
                return Err(Finding::new("the cluster recovers", evidence));
            }
            if self.weather.has_ended() && world.now() > began + Duration::from_secs(5) {
                let health = self.site.running_server().ask(self.site, "/health").await;
                self.site.restart_after_failed_writes(&health).await;
            }
            let rotten = self.rotten_drive();
            // A drive that no longer opens can also hold up a drain, which needs its room.
            let is_overdue = deadline.is_some_and(|at| world.now() + STEP_TIME / 2 > at);
            if rotten.is_some_and(|it| is_overdue || self.site.owner(&it).refusal().is_some()) {
                Box::pin(self.replace_rotten_drive()).await?;
            }
            let pause = (world.now() - began) / 5;
            self.site.sleep(pause.clamp(Duration::from_secs(1), Duration::from_secs(5))).await;
        }
    }

    /// Repeats a command on `server`, or on any running one, until it succeeds.
    async fn insist(&self, server: Option<&Rc<Server>>, line: &str) -> Checked<String> {
        self.until(&format!("for `{line}`"), async || {
            let server = server.cloned().unwrap_or_else(|| self.site.running_server());
            self.output_of(&server, line).await
        })
        .await
    }

    /// The output of a command, or all that it said if it failed.
    async fn output_of(&self, server: &Server, line: &str) -> Result<String, String> {
        let result = self.run(server, line).await;
        if result.is_success { Ok(result.output) } else { Err(result.errors + &result.output) }
    }

    /// The entry of `drive list` on `server`, or `None` if the list lacks the drive.
    async fn entry(&self, server: &Server, drive: &Drive) -> Result<Option<Value>, String> {
        let list = server.ask(self.site, "/v1/drives").await;
        let entries = list.as_array().ok_or(format!("{server} lists no drives"))?;
        Ok(entries.iter().find(|entry| entry["path"] == *drive.path).cloned())
    }

    /// The `field` of a drive's entry in `drive list`.
    async fn look_up(&self, drive: &Drive, field: &str) -> Checked<String> {
        self.until(&format!("for {drive} in `drive list`"), async || {
            let entry = self.entry(&self.site.running_server(), drive).await?;
            Ok(entry.ok_or("it is not listed")?[field].as_str().unwrap_or_default().to_owned())
        })
        .await
    }

    /// Repeats the removal of a drive or a machine, through the admin API, which costs less real time than a command.
    async fn remove(&self, removal: Removal<'_>, is_forced: bool) -> Checked {
        let (path, leaving) = match removal {
            Removal::Drive(id) => (format!("/v1/drives/{id}/remove"), None),
            Removal::Machine(id, server) => (format!("/v1/nodes/{id}/remove"), server),
        };
        let request = Request::new("POST", &path).body(json!({"forced": is_forced}).to_string());
        self.until(&format!("for POST {path}"), async || {
            let mut others = self.site.servers();
            others.retain(|it| {
                it.is_running() && leaving.is_none_or(|leaving| !Rc::ptr_eq(it, leaving))
            });
            let server = self.site.dice.pick(others).ok_or("no machine runs")?;
            let response = server.admin(self.site, request.clone()).await.ok_or("no answer")?;
            // An earlier attempt may have succeeded without an answer.
            if !matches!(response.status, 200 | 404) {
                self.site.timeline.detail(format_args!("{server}: POST {path}: {response}"));
                return Err(response.to_string());
            }
            self.site.timeline.step(format_args!("{server}: POST {path}, forced: {is_forced}"));
            if matches!(removal, Removal::Machine(..)) {
                self.machine_removed_at.set(Some(self.site.world.now()));
            }
            Ok(())
        })
        .await
    }
}

/// By its id.
#[derive(Clone, Copy)]
enum Removal<'a> {
    Drive(&'a str),
    /// With its server, if that still runs.
    Machine(&'a str, Option<&'a Rc<Server>>),
}
