//! Takes away what health or `ok-to-stop` permits, and checks that the rest serves.

use std::rc::Rc;
use std::time::Duration;

use super::Operator;
use super::snapshots::has_snapshots;
use crate::Checked;
use crate::http::Request;
use crate::service::{self, NOTICE_TIME, ServiceDemand};
use crate::site::{Drive, Outage, Server, StopKind};
use crate::weather::listed;

/// How long the operator repeats a question whose answer is no.
const ASKING_TIME: Duration = Duration::from_secs(24);
const ASKING_PAUSE: Duration = Duration::from_secs(3);
const ABSENCE_MAX: Duration = Duration::from_secs(8);

pub(super) enum PermittedLoss {
    Drives(Vec<Rc<Drive>>),
    Machines(Vec<(Rc<Server>, Outage)>),
    /// After `ok-to-stop`.
    Stopped(Rc<Server>, Outage),
    /// It still runs, and may try to take part.
    Banned(Rc<Server>),
    /// Bits have flipped on a drive that stays in use.
    Bits(Rc<Drive>),
    /// That drive is unplugged.
    RottenDrive(Rc<Drive>),
}

impl Operator<'_> {
    /// Asks whether something may be lost, and takes it. Returns `None` if the answer is no.
    pub(super) async fn take(
        &self,
        ask: impl AsyncFn() -> Option<PermittedLoss>,
    ) -> Checked<Option<PermittedLoss>> {
        let _frozen = self.weather.freeze(NOTICE_TIME).await;
        if !self.weather.is_clear_cut() {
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
        // A machine cannot know that one of the shards within its reach has rotted.
        let is_damage_hidden = loss.is_none() && self.rotten_drive().is_some();
        let keys = if is_damage_hidden { Vec::new() } else { self.clients.sample_of_objects() };
        service::check(self.site, self.clients, &keys, demand).await?;
        if let Some(loss) = &loss {
            self.check_shut_out(loss).await?;
            self.try_cold_start_after_loss().await?;
        }
        Ok(loss)
    }

    async fn is_healthy(&self) -> bool {
        self.site.running_server().ask(self.site, "/health").await["status"] == "healthy"
    }

    pub(super) async fn stop_if_permitted(&self, server: &Rc<Server>) -> Option<PermittedLoss> {
        if self.rotten_drive().is_some() || !self.run(server, "node ok-to-stop").await.is_success {
            return None;
        }
        let outage = server.stop(self.site, StopKind::Terminate);
        server.stopped(self.site).await;
        Some(PermittedLoss::Stopped(server.clone(), outage))
    }

    async fn take_what_health_permits(&self, asked: &Rc<Server>) -> Option<PermittedLoss> {
        let site = self.site;
        let health = asked.ask(site, "/health").await;
        let kinds = if site.plan.zones > 0 {
            &["drives", "machines", "zones"][..]
        } else {
            &["drives", "machines"]
        };
        let count_of = |kind: &str| health[format!("{kind}_may_be_lost_now")].as_u64().unwrap_or(0);
        if let Some(drive) = self.rotten_drive() {
            // Health knows of all damage on the other drives, so its answer holds for this one.
            (count_of("drives") > 0).then_some(())?;
            site.timeline
                .step(format_args!("{asked} says that a drive may be lost: unplugging {drive}"));
            drive.unplug(site);
            return Some(PermittedLoss::RottenDrive(drive));
        }
        let kind = *self.dice.pick(kinds.iter().filter(|kind| count_of(kind) > 0))?;
        let count = count_of(kind);
        let permit = format!("{asked} says that {count} {kind} may be lost");
        site.timeline.detail(format_args!("the health of {asked} is {health}"));
        if kind == "drives" && self.dice.happens(0.12) {
            let drive = self.dice.pick(site.drives())?;
            site.timeline.step(format_args!("{permit}: {drive} rots"));
            self.rot(&drive);
            return Some(PermittedLoss::Bits(drive));
        }
        if kind == "machines" && self.weather.is_calm() && self.dice.happens(0.2) {
            site.timeline.step(format_args!("{permit}: one is stolen"));
            return self.ban(asked).await;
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

    /// During a fault the machines may disagree, so it asks one after the other until one says yes.
    async fn ask_around(
        &self,
        ask: impl AsyncFn(&Rc<Server>) -> Option<PermittedLoss>,
    ) -> Option<PermittedLoss> {
        let mut servers = self.site.servers();
        servers.retain(|server| server.is_running());
        for _ in 0..servers.len().min(if self.weather.is_calm() { 1 } else { 3 }) {
            let server = servers.remove(self.dice.index(servers.len()));
            if let Some(loss) = ask(&server).await {
                return Some(loss);
            }
        }
        None
    }

    /// Unplugs as many drives as health permits, for good, so that the audit needs every shard that health counts on.
    pub(crate) async fn lose_tolerated_drives(&self) {
        let site = self.site;
        let health = site.any_server().ask(site, "/health").await;
        let count = health["drives_may_be_lost_now"].as_u64().unwrap_or(0);
        let drives = self.rotten_drive().map_or_else(|| site.drives(), |drive| vec![drive]);
        for drive in self.some_of(drives, count) {
            site.timeline.step(format_args!("{count} drives may be lost: unplugging {drive}"));
            drive.unplug(site);
        }
    }

    fn some_of<T>(&self, mut items: Vec<T>, count: u64) -> Vec<T> {
        while items.len() as u64 > count {
            items.remove(self.dice.index(items.len()));
        }
        items
    }

    /// Often takes one thing after the other, because the answer after a return is the hardest for the product.
    pub(super) async fn try_losses(&self) -> Checked {
        while self.try_loss().await? && !self.weather.has_ended() && self.dice.happens(0.6) {}
        Ok(())
    }

    /// Returns whether a loss was permitted.
    async fn try_loss(&self) -> Checked<bool> {
        let site = self.site;
        // The first snapshots are often older than the spread of the metadata.
        if self.dice.happens(0.5) {
            let early = site.servers().into_iter().filter(|it| it.may_snapshot_lead_alone.get());
            self.snapshot(early.collect()).await;
            site.sleep(ASKING_PAUSE).await;
        }
        let asks_to_stop = self.dice.happens(0.35);
        let ask = async |server: &Rc<Server>| match asks_to_stop {
            true => self.stop_if_permitted(server).await,
            false => self.take_what_health_permits(server).await,
        };
        let Some(loss) = self.take(async || self.ask_around(&ask).await).await? else {
            return Ok(false);
        };
        site.sleep(self.dice.up_to(ABSENCE_MAX)).await;
        self.settle(loss).await?;
        Ok(true)
    }

    /// Decides the fate of what was taken away.
    async fn settle(&self, loss: PermittedLoss) -> Checked {
        let site = self.site;
        match loss {
            PermittedLoss::Stopped(server, outage) => {
                if has_snapshots(&server) && self.dice.happens(0.4) {
                    self.roll_back_machine(&server, outage).await;
                } else {
                    self.snapshot_stopped(&server);
                    site.timeline.step(format_args!("{server} gets a snapshot, and starts"));
                    server.end_outage(site, outage);
                }
            }
            PermittedLoss::Banned(server) if self.dice.happens(0.5) => {
                let id = self.look_up(&server.drives()[0], "node").await?;
                self.insist(None, &format!("node enable {id}")).await?;
                site.timeline.count("a ban is lifted");
                server.put_into_service(site);
            }
            PermittedLoss::Banned(server) => {
                self.replace_machine(&server).await?;
                self.renew_join_secret().await;
            }
            PermittedLoss::RottenDrive(drive) => {
                self.rotten.take();
                self.replace_drive(&drive).await?;
            }
            PermittedLoss::Bits(drive) => {
                site.timeline.count("a drive rots while it serves");
                site.owner(&drive).admin(site, Request::new("POST", "/workers/scrub/run")).await;
            }
            PermittedLoss::Drives(drives) => self.settle_drives(drives).await?,
            PermittedLoss::Machines(servers) => {
                for (server, outage) in servers {
                    self.settle_machine(server, outage).await?;
                }
            }
        }
        Ok(())
    }
}
