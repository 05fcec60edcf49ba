//! Takes away what health or `ok-to-stop` permits, and checks that the rest serves.
//!
//! What was taken then returns, returns in an earlier state, or is lost and replaced as docs/operate/replace.md describes.

use std::rc::Rc;
use std::time::Duration;

use serde_json::Value;

use super::{Operator, Removal};
use crate::Checked;
use crate::http::Request;
use crate::service::{self, ServiceDemand};
use crate::site::{Drive, Outage, Server, StopKind};
use crate::weather::listed;

/// Health must know of a fault that has lasted this long.
const NOTICE_TIME: Duration = Duration::from_secs(5);
/// How long the operator repeats a question whose answer is no.
const ASKING_TIME: Duration = Duration::from_secs(24);
const ASKING_PAUSE: Duration = Duration::from_secs(3);
const ABSENCE_MAX: Duration = Duration::from_secs(8);

enum PermittedLoss {
    Drives(Vec<Rc<Drive>>),
    Machines(Vec<(Rc<Server>, Outage)>),
    /// After `ok-to-stop`.
    Stopped(Rc<Server>, Outage),
    /// It still runs, and may try to take part.
    Banned(Rc<Server>),
    /// Bits have flipped on a drive that stays in use.
    Bits(Rc<Drive>),
}

impl Operator<'_> {
    /// Asks whether something may be lost, and takes it. Returns `None` if the answer is no.
    async fn take(
        &self,
        ask: impl AsyncFn() -> Option<PermittedLoss>,
    ) -> Checked<Option<PermittedLoss>> {
        let _frozen = self.weather.freeze(NOTICE_TIME).await;
        if !self.weather.is_clear_cut() || self.rotten.borrow().is_some() {
            return Ok(None);
        }
        // An answer is most likely wrong just when it turns to yes.
        let patience = if self.weather.is_calm() { ASKING_TIME } else { ASKING_TIME / 4 };
        let deadline = self.site.world.now() + patience;
        let mut loss = ask().await;
        while loss.is_none() && self.site.world.now() < deadline && !self.weather.has_ended() {
            let is_final = self.is_healthy().await;
            self.site.sleep_up_to(ASKING_PAUSE).await;
            loss = ask().await;
            if is_final {
                break;
            }
        }
        let demand = match loss {
            None => ServiceDemand::Ready,
            Some(_) if self.weather.is_calm() => ServiceDemand::All,
            Some(_) => ServiceDemand::Any,
        };
        if loss.is_some() {
            self.site.timeline.count(match demand {
                ServiceDemand::All => "a loss is permitted",
                _ => "a loss is permitted during a fault",
            });
        }
        service::check(self.site, self.clients, demand).await?;
        Ok(loss)
    }

    async fn is_healthy(&self) -> bool {
        self.site.running_server().ask(self.site, "/health").await["status"] == "healthy"
    }

    async fn stop_if_permitted(&self, server: &Rc<Server>) -> Option<PermittedLoss> {
        if !self.run(server, "node ok-to-stop").await.is_success {
            return None;
        }
        let outage = server.stop(self.site, StopKind::Terminate);
        server.stopped(self.site).await;
        Some(PermittedLoss::Stopped(server.clone(), outage))
    }

    async fn take_what_health_permits(&self) -> Option<PermittedLoss> {
        let site = self.site;
        let asked = site.running_server();
        let health = asked.ask(site, "/health").await;
        let kinds = if site.plan.zones > 0 {
            &["drives", "machines", "zones"][..]
        } else {
            &["drives", "machines"]
        };
        let count_of = |kind: &str| health[format!("{kind}_may_be_lost_now")].as_u64().unwrap_or(0);
        let kind = *self.dice.pick(kinds.iter().filter(|kind| count_of(kind) > 0))?;
        let count = count_of(kind);
        let permit = format!("{asked} says that {count} {kind} may be lost");
        if kind == "drives" && self.dice.happens(0.12) {
            let drive = self.dice.pick(site.drives())?;
            site.timeline.step(format_args!("{permit}: {drive} rots"));
            self.rot(&drive);
            return Some(PermittedLoss::Bits(drive));
        }
        if kind == "machines" && self.weather.is_calm() && self.dice.happens(0.2) {
            site.timeline.step(format_args!("{permit}: one is stolen"));
            return self.ban(&asked).await;
        }
        if kind == "drives" {
            let drives = self.some_of(site.drives(), count);
            site.timeline.step(format_args!("{permit}: unplugging {}", listed(&drives)));
            drives.iter().for_each(|drive| drive.unplug(site));
            return Some(PermittedLoss::Drives(drives));
        }
        let mut servers = site.servers();
        if kind == "zones" {
            let zones = self.some_of((0..site.plan.zones).collect(), count);
            servers.retain(|server| server.zone.is_some_and(|zone| zones.contains(&zone)));
        } else {
            servers = self.some_of(servers, count);
        }
        site.timeline.step(format_args!("{permit}: switching off {}", listed(&servers)));
        let stop = |server: Rc<Server>| (server.clone(), server.stop(site, StopKind::PowerCut));
        Some(PermittedLoss::Machines(servers.into_iter().map(stop).collect()))
    }

    /// Bans a running machine other than `asked`.
    async fn ban(&self, asked: &Rc<Server>) -> Option<PermittedLoss> {
        let mut others = self.machines_with_drives();
        others.retain(|server| !Rc::ptr_eq(server, asked));
        let server = self.dice.pick(others)?;
        let entry = self.entry(asked, &server.drives()[0]).await.ok()??;
        let line = format!("node ban {}", entry["node"].as_str()?);
        server.take_out_of_service();
        if let Err(finding) = self.insist(Some(asked), &line).await {
            self.site.report(finding);
        }
        self.site.timeline.count("a running machine is banned");
        Some(PermittedLoss::Banned(server))
    }

    fn some_of<T>(&self, mut items: Vec<T>, count: u64) -> Vec<T> {
        while items.len() as u64 > count {
            items.remove(self.dice.index(items.len()));
        }
        items
    }

    pub(super) async fn try_loss(&self) -> Checked {
        let site = self.site;
        let loss = match self.dice.happens(0.3) {
            true => {
                let running = || site.servers().into_iter().filter(|server| server.is_running());
                self.take(async || self.stop_if_permitted(&self.dice.pick(running())?).await)
                    .await?
            }
            false => self.take(async || self.take_what_health_permits().await).await?,
        };
        site.sleep(self.dice.up_to(ABSENCE_MAX)).await;
        match loss {
            None => {}
            Some(PermittedLoss::Stopped(server, outage)) => {
                if self.has_snapshots(&server) && self.dice.happens(0.4) {
                    self.roll_back_machine(&server, outage).await;
                } else {
                    self.snapshot_stopped(&server);
                    site.timeline.step(format_args!("{server} gets a snapshot, and starts"));
                    server.end_outage(site, outage);
                }
            }
            Some(PermittedLoss::Banned(server)) => self.replace_machine(&server).await?,
            Some(PermittedLoss::Bits(drive)) => {
                site.timeline.count("a drive rots while it serves");
                site.owner(&drive).admin(site, Request::new("POST", "/workers/scrub/run")).await;
            }
            Some(PermittedLoss::Drives(drives)) => {
                // The fate of one drive may be that of its machine.
                for drive in drives.into_iter().filter(|it| site.owner(it).is_in_service()) {
                    self.settle_drive(drive).await?;
                }
            }
            Some(PermittedLoss::Machines(servers)) => {
                for (server, outage) in servers {
                    self.settle_machine(server, outage).await?;
                }
            }
        }
        Ok(())
    }

    /// Decides the fate of an unplugged drive.
    async fn settle_drive(&self, drive: Rc<Drive>) -> Checked {
        let site = self.site;
        let server = site.owner(&drive);
        let snapshot = drive.snapshot.borrow().clone();
        let mut scrubs = false;
        let fate = match (self.dice.index(8), snapshot) {
            (0 | 1, _) => return self.replace_drive(&drive).await,
            (2, _) if server.drives().len() > 1 && site.drives().len() > self.drives_min() => {
                let id = self.look_up(&drive, "id").await?;
                self.remove(Removal::Drive(&id), true).await?;
                server.discard_drive(site, &drive);
                return Ok(());
            }
            (3 | 4, Some(snapshot)) => {
                site.world.restore_disk(drive.disk(), snapshot);
                "a drive returns in an earlier state"
            }
            (5, _) => {
                self.rot(&drive);
                scrubs = self.dice.happens(0.5);
                "a drive returns with flipped bits"
            }
            _ => "a drive returns",
        };
        site.timeline.step(format_args!("{fate}: {drive}"));
        site.timeline.count(fate);
        drive.plug_in(site);
        if scrubs {
            // The server needs a moment to find the drive.
            site.sleep(NOTICE_TIME).await;
            server.admin(site, Request::new("POST", "/workers/scrub/run")).await;
        }
        Ok(())
    }

    fn rot(&self, drive: &Rc<Drive>) {
        let site = self.site;
        for _ in 0..self.dice.within(1..=4) {
            // Most files are the metadata's, and most bytes are shards.
            let spares_metadata = self.dice.happens(0.6);
            let mut files = site.world.files(drive.disk());
            files.retain(|it| {
                it.allocated_bytes > 0 && !(spares_metadata && it.path.starts_with("/meta"))
            });
            let Some(file) = self.dice.pick(files) else {
                break;
            };
            let offset = site.world.rot(drive.disk(), &file.path).unwrap_or_default();
            site.timeline.step(format_args!("a bit flips at {offset} of {drive}{}", file.path));
        }
        self.rotten.replace(Some(drive.clone()));
    }

    /// Puts an empty disk in place of an unplugged one.
    async fn replace_drive(&self, drive: &Rc<Drive>) -> Checked {
        let site = self.site;
        let server = site.owner(drive);
        site.timeline.step(format_args!("{drive} gets an empty disk"));
        site.timeline.count("a drive is replaced");
        drive.exchange(site);
        drive.is_accepted_empty.set(true);
        drive.plug_in(site);
        let goal = format!("for the replacement of {drive}");
        let has_identity = self.until(&goal, async || {
            if site.world.read_file(server.machine, &format!("{drive}/drive.json")).is_some() {
                drive.is_accepted_empty.set(false);
                return Ok(true);
            }
            if server.refusal().is_some_and(|why| why.contains("no lost drive was there")) {
                return Ok(false);
            }
            let entry = self.entry(&server, drive).await?.ok_or("it is not listed")?;
            let id = entry["id"].as_str().unwrap_or_default();
            Err(self.run(&server, &format!("drive replace {id}")).await.errors)
        });
        if has_identity.await? { Ok(()) } else { Box::pin(self.replace_machine(&server)).await }
    }

    async fn replace_machine(&self, server: &Server) -> Checked {
        let site = self.site;
        let drives = server.drives();
        site.timeline.step(format_args!("{server} is destroyed"));
        site.timeline.count("a machine is replaced");
        server.scrap(site);
        let id = self.look_up(&drives[0], "node").await?;
        self.join(drives.len()).await?;
        self.remove(Removal::Machine(&id, None), true).await
    }

    /// Decides the fate of a machine that is off.
    async fn settle_machine(&self, server: Rc<Server>, outage: Outage) -> Checked {
        let site = self.site;
        match self.dice.index(4) {
            0 if !server.is_gateway => return self.replace_machine(&server).await,
            1 | 2 if self.has_snapshots(&server) => {
                self.roll_back_machine(&server, outage).await;
                return Ok(());
            }
            _ => {}
        }
        site.timeline.step(format_args!("a machine returns: {server}"));
        site.timeline.count("a machine returns");
        server.end_outage(site, outage);
        Ok(())
    }

    /// Upgrades one machine, rolls one back, or finalizes.
    pub(super) async fn upgrade(&self) -> Checked {
        let site = self.site;
        let rolls_back = self.dice.happens(0.15);
        let mut servers = site.servers();
        servers.retain(|server| server.runs_former_release() != rolls_back);
        let Some(server) = self.dice.pick(servers) else {
            if !rolls_back {
                self.insist(None, "upgrade finalize").await?;
                self.is_finalized.set(true);
                site.timeline.count("an upgrade is finalized");
            }
            return Ok(());
        };
        // Clients of a cluster that tolerates no stop wait during the restart.
        let outage = if site.plan.drives.iter().filter(|drives| **drives > 0).count() < 3 {
            server.stop(site, StopKind::Terminate)
        } else {
            match self.take(async || self.stop_if_permitted(&server).await).await? {
                Some(PermittedLoss::Stopped(_, outage)) => outage,
                _ => return Ok(()),
            }
        };
        server.stopped(site).await;
        let step = if rolls_back { "a machine is rolled back" } else { "a machine is upgraded" };
        site.timeline.step(format_args!("{step}: {server}"));
        site.timeline.count(step);
        server.install(site, rolls_back);
        server.end_outage(site, outage);
        Ok(())
    }

    /// A drive that has failed a write takes none until its server restarts.
    pub(crate) async fn restart_suspect_drives(&self, health: &Value) {
        let site = self.site;
        let is_suspect = |drive: &Rc<Drive>| {
            let nodes = health["nodes"].as_array().into_iter().flatten();
            let mut entries = nodes.filter_map(|node| node["drives"].as_array()).flatten();
            entries.any(|entry| entry["path"] == *drive.path && entry["state"] == "suspect")
        };
        for server in site.servers() {
            if server.drives().iter().any(is_suspect) {
                site.timeline.step(format_args!("{server} has a suspect drive, and restarts"));
                let outage = server.stop(site, StopKind::Terminate);
                server.stopped(site).await;
                server.end_outage(site, outage);
            }
        }
    }

    /// Replaces the drive with flipped bits, if there is one.
    pub(crate) async fn replace_rotten_drive(&self) -> Checked {
        let rotten = self
            .rotten
            .take()
            .filter(|it| self.site.drives().iter().any(|other| Rc::ptr_eq(it, other)));
        let Some(drive) = rotten else { return Ok(()) };
        drive.unplug(self.site);
        self.replace_drive(&drive).await
    }
}
