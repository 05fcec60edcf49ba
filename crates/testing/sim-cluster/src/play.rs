//! One run: a cluster forms, suffers faults under load, and must then recover.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;
use std::{fmt, io};

use futures::channel::mpsc;
use futures::future::{join_all, select};
use futures::{FutureExt as _, StreamExt as _};
use serde::{Deserialize, Serialize};
use sim_linux::{Dice, World};

use crate::cli::ProgramFiles;
use crate::clients::{ClientState, Clients, LARGE_BYTES, Served};
use crate::http::{Request, Slowness};
use crate::key_plan::{KeyPlan, SharesChoice};
use crate::operator::Operator;
use crate::pair::Pair;
use crate::plan::ClusterPlan;
use crate::site::{CommandOutput, Server, Site, SiteName, Stage, has_problem};
use crate::timeline::Timeline;
use crate::weather::{Weather, listed};
use crate::{Checked, Finding, plan, service};

/// After the faults, the cluster is healthy within this time.
const HEALING_TIME: Duration = Duration::from_secs(240);
const HEALTH_PAUSE: Duration = Duration::from_secs(2);
/// The time after which the operator gives up on a drive with flipped bits.
const ROT_PATIENCE: Duration = Duration::from_secs(30);
/// After the deletion of all objects, their space returns within this time.
const COLLECTION_TIME: Duration = Duration::from_secs(120);

/// What a run prints while it goes on.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum PrintLevel {
    Nothing,
    Timeline,
    Logs,
}

/// What a seed plays.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Story {
    /// One cluster.
    Cluster,
    /// Two sites.
    Pair,
}

/// A command of the person who examines a seed.
#[derive(Clone)]
pub(crate) struct TimedCommand {
    pub(crate) at: Duration,
    pub(crate) line: String,
}

#[derive(Serialize, Deserialize)]
pub(crate) struct RunOutcome {
    seed: u64,
    plan: String,
    pub(crate) finding: Option<Finding>,
    /// The last steps.
    pub(crate) timeline: Vec<String>,
    pub(crate) rare_paths: BTreeMap<String, u64>,
    pub(crate) seconds: u64,
    system_calls: u64,
    /// Equal in two runs only if they were the same.
    fingerprint: String,
}

pub(crate) fn run(
    seed: u64,
    story: Story,
    shares: SharesChoice,
    programs: ProgramFiles,
    commands: Vec<TimedCommand>,
    detail: PrintLevel,
) -> io::Result<RunOutcome> {
    let dice = Dice::new(seed);
    World::run(dice.split(), plan::draw_scheduling(&dice), async move |world: World| {
        let (sender, mut findings) = mpsc::unbounded();
        let timeline = Rc::new(Timeline::new(world.clone(), detail));
        let stage =
            Stage { world: world.clone(), timeline: timeline.clone(), programs, findings: sender };
        let cast = Cast::new(story, shares, stage, seed, dice);
        let sites = cast.sites();
        let finding = futures::select_biased! {
            finding = findings.next() => finding,
            verdict = cast.play().boxed_local().fuse() => verdict.err(),
            never = run_in_time(&sites, &commands).boxed_local().fuse() => never,
        };
        let seconds = world.now().as_secs();
        if finding.is_some() && detail >= PrintLevel::Timeline {
            for site in &sites {
                print_status(site, story).await;
            }
        }
        RunOutcome {
            seed,
            plan: Vec::from_iter(sites.iter().map(|site| site.plan.to_string())).join("; "),
            finding,
            timeline: timeline.last_steps(),
            rare_paths: timeline.counts(),
            seconds,
            system_calls: world.calls(),
            fingerprint: format!("{:016x}", world.fingerprint()),
        }
    })
}

/// The sites of a run.
enum Cast {
    Cluster(Rc<Site>),
    Pair(Box<Pair>),
}

impl Cast {
    fn new(story: Story, shares: SharesChoice, stage: Stage, seed: u64, dice: Dice) -> Self {
        let key_dice = KeyPlan::dice(seed);
        let draw_keys = |plan: &ClusterPlan| KeyPlan::draw(shares, &plan.drives, &key_dice);
        match story {
            Story::Cluster => {
                let name = SiteName { letter: 'm', network: 0 };
                let mut plan = ClusterPlan::draw(seed, &dice);
                plan.keys = draw_keys(&plan);
                Self::Cluster(Site::new(stage, name, plan, dice))
            }
            Story::Pair => Self::Pair(Box::new(Pair::new(&stage, draw_keys, dice))),
        }
    }

    fn sites(&self) -> Vec<Rc<Site>> {
        match self {
            Self::Cluster(site) => vec![site.clone()],
            Self::Pair(pair) => pair.sites(),
        }
    }

    async fn play(&self) -> Checked {
        match self {
            Self::Cluster(site) => play(site).await,
            Self::Pair(pair) => pair.play().await,
        }
    }
}

/// Shows what the operator would see at the failure.
async fn print_status(site: &Site, story: Story) {
    for server in site.servers() {
        let health = server.ask(site, "/health").await;
        println!("{server} is {}: {} {}", health["status"], health["problems"], health["notes"]);
    }
    let server = site.running_server();
    let lines = match story {
        Story::Cluster => ["status", "drive list", "meta status", "key shares status"],
        Story::Pair => ["site status", "site kept", "replicate list", "key shares status"],
    };
    for line in lines {
        print_command(site, &server, line).await;
    }
}

async fn print_command(site: &Site, server: &Server, line: &str) {
    let CommandOutput { output, errors, .. } = server.run(site, line).await;
    println!("{server}$ {line}\n{output}{errors}");
}

/// Never returns.
async fn run_in_time<T>(sites: &[Rc<Site>], commands: &[TimedCommand]) -> T {
    let run = async |command: &TimedCommand| {
        sites[0].sleep(command.at).await;
        for site in sites {
            join_all(site.servers().iter().map(|it| print_command(site, it, &command.line))).await;
        }
    };
    join_all(commands.iter().map(run)).await;
    std::future::pending().await
}

async fn play(site: &Rc<Site>) -> Checked {
    // Each party draws its decisions apart, so a seed keeps most of its story when the product's timing changes.
    let dice = site.dice.split();
    let clients = Clients::new(site.clone());
    let weather = Weather::new(site.clone(), &dice);
    let operator = Operator::new(site, &weather, &clients, dice.split());
    form(site, &clients, &operator).await?;
    operator.prepare_keys().await?;

    let worker_dice = dice.split();
    let story = suffer_and_recover(site, &clients, &weather, &operator, dice);
    let story =
        async { futures::try_join!(story, weather.hold_worker(worker_dice).map(Ok)).map(drop) };
    let watch = operator.watch_stranded_machines();
    select(story.boxed_local(), watch.boxed_local()).await.factor_first().0
}

async fn suffer_and_recover(
    site: &Rc<Site>,
    clients: &Clients,
    weather: &Weather,
    operator: &Operator<'_>,
    dice: Dice,
) -> Checked {
    let winds = join_all(
        (0..dice.one_of(&[1, 1, 2, 3]))
            .map(|_| weather.blow(async || clients.rush().await, dice.split())),
    );
    let storm = async {
        site.sleep(site.plan.stormy_time).await;
        site.timeline.step("no more faults begin");
        weather.end();
    };
    let faults = async {
        futures::join!(winds, storm, weather.ambush());
        Ok(())
    };
    let operations = async {
        let is_damage_known = || operator.rotten_drive().is_none();
        let balancer = service::watch_readiness(site, clients, weather, is_damage_known);
        futures::try_join!(faults, balancer, operator.work())?;
        clients.set_state(ClientState::Ended).await;
        Ok(())
    };
    futures::try_join!(operations, clients.work())?;
    clients.ledger.check()?;

    operator.upgrade_for_shares().await?;
    heal(site, operator).await?;
    if operator.try_calm_key_job().await? {
        heal(site, operator).await?;
    }
    operator.conclude_keys().await?;
    // The daily scan would otherwise never meet what the faults have left.
    run_worker(site, "lifecycle").await;
    site.sleep(Duration::from_secs(1)).await;
    let ends_with_loss = dice.happens(0.3) || weather.holds_sweep();
    if ends_with_loss {
        operator.lose_tolerated_drives().await;
    }
    let audit = async || clients.audit(&site.any_server()).await;
    within(site, "acknowledged data can be read", Duration::from_secs(20), audit).await?;
    if ends_with_loss { Ok(()) } else { collect(site, clients, operator).await }
}

async fn run_worker(site: &Site, name: &str) {
    for server in site.servers() {
        server.admin(site, Request::new("POST", format!("/workers/{name}/run"))).await;
    }
}

/// Repeats `attempt` until it succeeds, which it must within `limit`.
async fn within(
    site: &Site,
    check: &str,
    limit: Duration,
    mut attempt: impl AsyncFnMut() -> Checked<Served>,
) -> Checked {
    let began = site.world.now();
    while let Err(why) = attempt().await? {
        let waited = site.world.now() - began;
        if waited > limit {
            return Err(Finding::new(check, format!("after {limit:?}: {why}")));
        }
        site.sleep((waited / 8).max(Duration::from_millis(500))).await;
    }
    Ok(())
}

async fn form(site: &Rc<Site>, clients: &Clients, operator: &Operator<'_>) -> Checked {
    const CHECK: &str = "a cluster forms";
    const FORMING_TIME: Duration = Duration::from_secs(60);

    site.timeline.step(&site.plan);
    for drives in &site.plan.drives {
        site.add_server(*drives, site.plan.starts_on_former_release).put_into_service(site);
    }
    if site.dice.happens(0.3) {
        site.world.timeout(FORMING_TIME, operator.snapshot_founder()).await;
    }
    let all_are_ready = async || {
        let mut verdict = Ok(());
        for server in site.servers() {
            match server.is_ready(site).await {
                true => check_formed(site, &server).await?,
                false => verdict = Err(format!("{server} is not ready")),
            }
        }
        Ok(verdict)
    };
    within(site, CHECK, FORMING_TIME, all_are_ready).await?;
    if let Some([data, parity]) = site.plan.geometry {
        let line = format!("class set STANDARD {data}+{parity}");
        let choose = async || {
            let result = site.any_server().run(site, &line).await;
            Ok(if result.is_success { Ok(()) } else { Err(result.errors) })
        };
        within(site, CHECK, FORMING_TIME, choose).await?;
    }
    let first = &site.servers()[0];
    within(site, CHECK, FORMING_TIME, async || clients.prepare(first).await).await
}

/// A new cluster's `server` has said that it is ready.
async fn check_formed(site: &Site, server: &Server) -> Checked {
    const CHECK: &str = "a new cluster is ready only once it has formed";

    if site.plan.transport.is_none() || server.runs_former_program(site) {
        return Ok(());
    }
    let health = server.ask(site, "/health").await;
    let machines = health["nodes"].as_array().map_or(0, Vec::len);
    let lacks_voters = has_problem(&health, "metadata has ");
    // Health lists no gateways.
    let planned = site.plan.drives.iter().filter(|drives| **drives > 0).count();
    if machines != planned || lacks_voters {
        let evidence = format!("{server} has {machines} machines, and {}", health["problems"]);
        return Err(Finding::new(CHECK, evidence));
    }
    Ok(())
}

async fn heal(site: &Site, operator: &Operator<'_>) -> Checked {
    let began = site.world.now();
    let all_are_healthy = async || {
        for server in site.servers() {
            let health = server.ask(site, "/health").await;
            if health["status"] != "healthy" {
                operator.follow_advice(&health).await?;
                if site.world.now() > began + ROT_PATIENCE {
                    operator.replace_rotten_drive().await?;
                }
                // Each report asks all machines, which costs more real time than several idle seconds.
                site.sleep(HEALTH_PAUSE).await;
                return Ok(Err(format!(
                    "{server} is {}: {}",
                    health["status"], health["problems"]
                )));
            }
        }
        Ok(Ok(()))
    };
    within(site, "the cluster becomes healthy", HEALING_TIME, all_are_healthy).await?;
    site.timeline.step("all machines say healthy");
    Ok(())
}

/// Deletes all objects, often during the download of one, and looks at the disks.
async fn collect(site: &Rc<Site>, clients: &Clients, operator: &Operator<'_>) -> Checked {
    const CHECK: &str = "the space of deleted objects returns";
    /// The heads of segments, and the records of deletions.
    const REST_BYTES_PER_DRIVE: u64 = 512 << 10;
    /// A hole frees only whole blocks, and a drive's open segment is not compacted.
    const REST_BYTES_PER_SHARD: u64 = 4096;

    let rest_bytes = REST_BYTES_PER_DRIVE + REST_BYTES_PER_SHARD * clients.object_writes();
    let shrinks_to = async |bytes: u64| {
        let is_small = async || {
            let drives = site.drives();
            let mut files = Vec::new();
            for drive in &drives {
                let all = site.world.files(drive.disk()).into_iter();
                let shards = all.filter(|file| !file.path.starts_with("/meta"));
                files.extend(shards.map(|it| (it.allocated_bytes, format!("{drive}{}", it.path))));
            }
            let used: u64 = files.iter().map(|(bytes, _)| bytes).sum();
            let most = bytes + rest_bytes * drives.len() as u64;
            if used <= most {
                return Ok(Ok(()));
            }
            files.sort_unstable();
            let largest = files.iter().rev().take(5).map(|(bytes, path)| format!("{path} {bytes}"));
            Ok(Err(format!("shards take {used} bytes, not {most}: {}", listed(largest))))
        };
        // A scrub that races with the collection of a blob may leave its stray shards to the next pass.
        let second_scrub = async {
            site.sleep(COLLECTION_TIME / 2).await;
            run_worker(site, "scrub").await;
            std::future::pending().await
        };
        let waiting = within(site, CHECK, COLLECTION_TIME, is_small);
        select(waiting.boxed_local(), second_scrub.boxed_local()).await.factor_first().0
    };
    let delete_all = async || {
        let attempt = async || clients.empty_bucket(&site.any_server()).await;
        within(site, CHECK, COLLECTION_TIME, attempt).await?;
        site.timeline.step("all objects are deleted");
        // Only a scrub finds the shards of writers that were killed, and it would come in two weeks.
        run_worker(site, "scrub").await;
        Ok(())
    };

    if site.had_rollback.get() {
        // The shards that a snapshot brought back stay while their writers run; see docs/reference/health.md.
        site.restart_all().await;
        heal(site, operator).await?;
    }
    operator.remove_holds().await?;
    // The former release cannot pin single objects.
    let Some(key) =
        clients.large_object().filter(|_| operator.has_finalized() && site.dice.happens(0.5))
    else {
        delete_all().await?;
        return shrinks_to(0).await;
    };
    let slowness = Slowness::new(2 * COLLECTION_TIME);
    let download = async {
        let served = clients.get(&site.any_server(), &key, slowness.clone()).await?;
        served.map_err(|why| Finding::new("a download outlasts the deletion of its object", why))
    };
    let deletion = async {
        site.sleep(Duration::from_secs(1)).await;
        delete_all().await?;
        // The widest geometry is 1+2, which a write chooses while only three drives have room.
        shrinks_to(3 * LARGE_BYTES).await?;
        slowness.end();
        Ok(())
    };
    site.timeline.step(format_args!("a slow download of {key} begins"));
    futures::try_join!(download, deletion)?;
    shrinks_to(0).await
}

impl fmt::Display for RunOutcome {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { seed, plan, seconds, system_calls, fingerprint, .. } = self;
        match &self.finding {
            Some(Finding { check, evidence }) => {
                write!(out, "seed {seed} ({plan}) breaks \"{check}\" at {seconds} s: {evidence}")
            }
            None => write!(
                out,
                "seed {seed} passes: {seconds} simulated seconds, {system_calls} system calls, fingerprint {fingerprint}"
            ),
        }
    }
}
