//! Two sites. The second is the standby of the first (`standby`), or its replication target (`replication`).
//!
//! Each has its own weather, and so has the `line` between them. The operator believes `site status`, `replicate list` and
//! exit codes. Once they say that a copy is whole, it destroys the other one (`disasters`). The `clients` know what must
//! have survived.

mod clients;
mod disasters;
mod keyring;
mod line;
mod replication;
mod standby;

use std::cell::Cell;
use std::net::{Ipv4Addr, SocketAddrV4};
use std::rc::Rc;
use std::time::Duration;

use futures::FutureExt as _;
use futures::future::{join_all, select};
use sim_linux::Dice;

use self::clients::PairClients;
use self::line::SiteLine;
use crate::key_plan::KeyPlan;
use crate::plan::ClusterPlan;
use crate::site::{Server, Site, SiteName, Stage, StopKind};
use crate::weather::Weather;
use crate::{Checked, Finding};

/// Once the faults have ended, each step of the operator succeeds within this time.
const STEP_TIME: Duration = Duration::from_secs(240);
/// A site without faults serves what it has within this time. That covers a start and an election.
const AUDIT_TIME: Duration = Duration::from_secs(60);
/// Sites talk without TLS only on loopback, so each has a tunnel at a port from this one on.
const FIRST_TUNNEL_PORT: u16 = 9100;
/// On each machine: the key of root, which is the same at both sites.
const KEY_FILE: &str = "/etc/root.key";
const BACKUP_BUCKET: &str = "backups";

/// What the second site is to the first.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Relation {
    Standby,
    Target,
    /// It also takes the first site's scheduled backups.
    TargetWithBackups,
}

/// One site with its faults.
struct Side {
    site: Rc<Site>,
    weather: Weather,
    /// Set from a recovery's first step until its last.
    is_recovering: Cell<bool>,
}

pub(crate) struct Pair {
    relation: Relation,
    sides: [Side; 2],
    line: SiteLine,
    clients: PairClients,
    dice: Dice,
}

impl Side {
    fn new(stage: &Stage, name: SiteName, plan: ClusterPlan, dice: &Dice) -> Self {
        let site = Site::new(stage.clone(), name, plan, dice.split());
        let weather = Weather::new(site.clone(), dice);
        Self { site, weather, is_recovering: Cell::new(false) }
    }

    /// Its address for the other site, which leads to its first machine.
    fn url(&self) -> String {
        format!("http://{}", tunnel_to(self.site.name))
    }

    fn first(&self) -> Rc<Server> {
        self.site.servers()[0].clone()
    }

    fn runs_former_release(&self) -> bool {
        self.first().runs_former_release()
    }

    /// Runs a command on any machine, and returns all that it has said.
    async fn run(&self, line: &str) -> Result<String, String> {
        self.run_on(&self.site.running_server(), line).await
    }

    async fn run_on(&self, server: &Server, line: &str) -> Result<String, String> {
        let result = server.run(&self.site, line).await;
        let said = format!("{}\n{}", result.errors, result.output);
        if result.is_success {
            self.site.timeline.step(format_args!("{server}$ {line}"));
            self.site.timeline.detail(&said);
            return Ok(said);
        }
        self.site.timeline.detail(format_args!("{server}$ {line} fails: {said}"));
        Err(said)
    }

    async fn ask(&self, path: &str) -> serde_json::Value {
        self.site.running_server().ask(&self.site, path).await
    }

    async fn is_healthy(&self) -> Result<(), String> {
        let health = self.ask("/health").await;
        match health["status"] == "healthy" {
            true => Ok(()),
            false => {
                Err(format!("{} is {}: {}", self.first(), health["status"], health["problems"]))
            }
        }
    }

    /// Follows the advice of health, once the faults that cause it have ended.
    async fn restart_if_advised(&self) {
        if self.weather.is_calm() {
            let health = self.ask("/health").await;
            self.site.restart_after_failed_writes(&health).await;
            self.site.follow_key_advice(&health).await;
        }
    }
}

fn tunnel_to(site: SiteName) -> SocketAddrV4 {
    SocketAddrV4::new(Ipv4Addr::LOCALHOST, FIRST_TUNNEL_PORT + u16::from(site.network))
}

impl Pair {
    pub(crate) fn new(
        stage: &Stage,
        draw_keys: impl Fn(&ClusterPlan) -> KeyPlan,
        dice: Dice,
    ) -> Self {
        let names = [SiteName { letter: 'a', network: 1 }, SiteName { letter: 'b', network: 2 }];
        let relations = [Relation::Target, Relation::TargetWithBackups];
        let relation = if dice.happens(0.65) { Relation::Standby } else { dice.one_of(&relations) };
        let sides = names.map(|name| {
            let mut plan = ClusterPlan::draw_site(&dice);
            plan.keys = draw_keys(&plan);
            plan.settings.push("--allow-outbound=127.0.0.1".to_owned());
            if relation == Relation::TargetWithBackups && name == names[0] {
                plan.settings.extend([
                    format!("--backup-to=http://{}/{BACKUP_BUCKET}", tunnel_to(names[1])),
                    format!("--backup-key-file={KEY_FILE}"),
                    "--backup-every=30s".to_owned(),
                ]);
            }
            Side::new(stage, name, plan, &dice)
        });
        let sites = [sides[0].site.clone(), sides[1].site.clone()];
        let line = SiteLine::new(sites.clone(), dice.split());
        let clients = PairClients::new(sites[0].clone(), dice.split());
        Self { relation, sides, line, clients, dice }
    }

    pub(crate) fn sites(&self) -> Vec<Rc<Site>> {
        self.sides.iter().map(|side| side.site.clone()).collect()
    }

    pub(crate) async fn play(&self) -> Checked {
        self.form().await?;
        let storms = self.sides.iter().map(async |Side { site, weather, .. }| {
            let wind = weather.blow(async || {}, site.dice.split());
            let storm = async {
                site.world.timeout(site.plan.stormy_time, self.line.ended()).await;
                weather.end();
            };
            futures::join!(wind, storm, weather.ambush());
            weather.resume_workers().await;
        });
        let faults = async {
            futures::join!(join_all(storms), self.line.blow());
            Ok(())
        };
        let jobs = async {
            match self.relation {
                Relation::Standby => self.operate_standby().await?,
                Relation::Target | Relation::TargetWithBackups => {
                    self.operate_replication().await?
                }
            }
            self.conclude_keys().await
        };
        let story = async { futures::try_join!(faults, jobs).map(drop) };
        select(story.boxed_local(), self.clients.work().boxed_local()).await.factor_first().0
    }

    async fn form(&self) -> Checked {
        self.step(format_args!("{:?}, {}", self.relation, self.line));
        for side in &self.sides {
            let site = &side.site;
            site.timeline.step(format_args!("site {}: {}", site.name.letter, site.plan));
            for drives in &site.plan.drives {
                let server = site.add_server(*drives, site.plan.starts_on_former_release);
                disasters::install_key(site, &server);
                server.put_into_service(site);
            }
            site.world.add_tunnel(tunnel_to(site.name), side.first().s3_address());
        }
        self.line.connect();
        for side in &self.sides {
            let is_ready = async || {
                for server in side.site.servers() {
                    if !server.is_ready(&side.site).await {
                        return Err(format!("{server} is not ready"));
                    }
                }
                Ok(())
            };
            self.within("a cluster forms", AUDIT_TIME, is_ready).await?;
        }
        Ok(())
    }

    fn step(&self, text: impl std::fmt::Display) {
        self.sides[0].site.timeline.step(text);
    }

    /// A step that the search counts among the rare paths.
    fn count(&self, name: &str) {
        self.step(name);
        self.sides[0].site.timeline.count(name);
    }

    fn now(&self) -> Duration {
        self.sides[0].site.world.now()
    }

    async fn sleep(&self, time: Duration) {
        self.sides[0].site.sleep(time).await;
    }

    fn has_calmed(&self) -> bool {
        let is_over = |side: &Side| side.weather.has_ended() && side.weather.is_calm();
        self.sides.iter().all(is_over) && self.line.is_over()
    }

    /// Repeats `attempt` until it succeeds, which it must within `limit`.
    async fn within<T>(
        &self,
        check: &str,
        limit: Duration,
        mut attempt: impl AsyncFnMut() -> Result<T, String>,
    ) -> Checked<T> {
        let began = self.now();
        loop {
            match attempt().await {
                Ok(value) => return Ok(value),
                Err(why) if self.now() > began + limit => {
                    return Err(Finding::new(check, format!("after {limit:?}: {why}")));
                }
                Err(_) => self.pause_since(began).await,
            }
        }
    }

    /// Repeats `attempt` until it succeeds, which it must soon after the faults have ended.
    async fn until<T>(
        &self,
        goal: &str,
        mut attempt: impl AsyncFnMut() -> Result<T, String>,
    ) -> Checked<T> {
        let began = self.now();
        let mut deadline = None;
        loop {
            let why = match attempt().await {
                Ok(value) => return Ok(value),
                Err(why) => why,
            };
            if self.has_calmed() && self.now() > *deadline.get_or_insert(self.now() + STEP_TIME) {
                let evidence =
                    format!("{STEP_TIME:?} after the faults, still waiting {goal}: {why}");
                return Err(Finding::new("the sites recover", evidence));
            }
            if self.now() > began + Duration::from_secs(5) {
                for side in &self.sides {
                    side.restart_if_advised().await;
                }
            }
            self.pause_since(began).await;
        }
    }

    async fn pause_since(&self, began: Duration) {
        let pause = (self.now() - began) / 5;
        self.sleep(pause.clamp(Duration::from_millis(500), Duration::from_secs(5))).await;
    }

    /// Repeats a command until it succeeds.
    async fn insist(&self, side: &Side, line: &str) -> Checked<String> {
        self.until(&format!("for `{line}`"), async || side.run(line).await).await
    }

    /// Demands that a site serves by itself all that the clients must find. They must be paused.
    async fn audit(&self, side: &Side, check: &str) -> Checked {
        let _cut = self.line.cut();
        let _frozen = side.weather.freeze_when_calm().await;
        let read = async || {
            side.restart_if_advised().await;
            self.clients.audit(&side.site).await
        };
        self.within(check, AUDIT_TIME, read).await?
    }

    /// Upgrades all machines of a site that runs the former release, and finalizes.
    async fn upgrade(&self, side: &Side) -> Checked {
        let site = &side.site;
        if !side.runs_former_release() {
            return Ok(());
        }
        for server in site.servers() {
            let outage = server.stop(site, StopKind::Terminate);
            server.stopped(site).await;
            server.install(site, false);
            server.end_outage(site, outage);
            self.sleep(self.dice.up_to(Duration::from_secs(3))).await;
        }
        self.insist(side, "upgrade finalize").await?;
        self.count("a site is upgraded");
        Ok(())
    }
}
