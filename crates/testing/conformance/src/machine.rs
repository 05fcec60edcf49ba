//! Machines of a cluster: each a process with a folder of its own, on loopback or on a host of a [`Network`].

use std::time::{Duration, Instant};

use serde_json::Value;
use servers::free_port;

use crate::meta::run_undercroft;
use crate::{Launch, MetaOutput, Network, Scratch, Server};

/// How long anything may take that a cluster does by itself.
const LIMIT: Duration = Duration::from_secs(180);
/// Bounds of the pause between two polls. Each starts a process, so they become rarer as a wait goes on.
const POLL_PAUSE_MIN: Duration = Duration::from_millis(300);
const POLL_PAUSE_MAX: Duration = Duration::from_secs(1);

/// Where a machine is.
#[derive(Clone, Copy, Debug)]
pub enum Place<'a> {
    /// On loopback, with the others.
    Here,
    /// On this host.
    Host(&'a Network, usize),
}

impl Place<'_> {
    fn wrapper(self) -> Vec<String> {
        match self {
            Place::Here => Vec::new(),
            Place::Host(network, host) => network.wrapper(host),
        }
    }

    /// Where other machines reach it: on loopback, a free port.
    ///
    /// # Panics
    /// When there is none.
    pub fn url(self) -> String {
        match self {
            Place::Host(network, host) => format!("grpc://{}:7400", network.address(host)),
            Place::Here => format!("grpc://127.0.0.1:{}", free_port()),
        }
    }

    fn launch(self, home: &Scratch, drives: &[&str]) -> Launch {
        let mut launch = Launch::serve(home, drives);
        launch.wrapper = self.wrapper();
        match self {
            Place::Here => launch,
            Place::Host(network, host) => launch.listening(&network.front(host)),
        }
    }
}

/// A machine: a folder with its drive `drive`, and with `meta`, where it keeps what it knows of the cluster.
#[derive(Debug)]
pub struct Machine {
    /// Its folder.
    pub home: Scratch,
    /// How it is started.
    pub launch: Launch,
    wrapper: Vec<String>,
}

impl Machine {
    /// The first of a cluster.
    pub fn first(place: Place<'_>) -> Self {
        let home = Scratch::new();
        let launch = place.launch(&home, &["drive"]).arg("--node-url").arg(place.url());
        Self { home, launch, wrapper: place.wrapper() }
    }

    /// One with a drive that joins this one's cluster.
    ///
    /// # Panics
    /// When it may not.
    pub fn invite(&self, place: Place<'_>) -> Self {
        self.invite_as(place, &["drive"], &[])
    }

    /// One without drives that joins it, and serves clients alone.
    ///
    /// # Panics
    /// When it may not.
    pub fn invite_gateway(&self, place: Place<'_>) -> Self {
        self.invite_as(place, &[], &["--role", "gateway"])
    }

    fn invite_as(&self, place: Place<'_>, drives: &[&str], more: &[&str]) -> Self {
        let token = self.ask(&["token", "create"]);
        let token = token["token"].as_str().expect("a token").to_owned();
        let (home, url) = (Scratch::new(), place.url());
        let mut args = vec!["join", "--meta", "meta", "--node-url", &url, "--token", &token];
        drives.iter().for_each(|drive| args.extend(["--data", drive]));
        args.extend(more);
        let wrapper = place.wrapper();
        run_undercroft(&wrapper, &home, &args).succeeded();
        // A token is used up.
        run_undercroft(&wrapper, &Scratch::new(), &args).refused("can be used only once");
        let launch = place.launch(&home, drives);
        Self { home, launch, wrapper }
    }

    /// With a drive of this size, in memory, which is gone with the process. `None` where the system does not let us.
    #[must_use]
    pub fn with_a_drive_of(mut self, mib: u64) -> Option<Self> {
        self.launch = self.launch.on_small_disks(&self.home, &["drive"], mib)?;
        Some(self)
    }

    /// Starts it.
    ///
    /// # Panics
    /// When it does not start.
    pub fn start(&self) -> Server {
        match self.launch.start() {
            Ok(server) => server,
            Err(refused) => panic!("no start, {}:\n{}", refused.status, refused.said),
        }
    }

    /// Asks its running server.
    ///
    /// # Panics
    /// When it refuses.
    pub fn ask(&self, args: &[&str]) -> Value {
        self.try_ask(args).json()
    }

    /// Asks its running server, which may refuse.
    pub fn try_ask(&self, args: &[&str]) -> MetaOutput {
        run_undercroft(&self.wrapper, &self.home, &[args, &["--meta", "meta", "--json"]].concat())
    }

    /// Has its running server verify all records, and expects that each is of a known kind and decodes. What it says of
    /// copies is of no matter: clients may be writing.
    ///
    /// # Panics
    /// When one is not.
    pub fn assert_records_decode(&self) {
        let verified = self.try_ask(&["meta", "verify"]);
        let report: Value = serde_json::from_str(&verified.stdout).expect("a report");
        let problems = report["problems"].as_array().expect("a list of problems");
        let kind = |problem: &&Value| problem["kind"].as_str().unwrap_or_default().to_owned();
        let wrong: Vec<_> = problems.iter().filter(|it| kind(it).starts_with("record_")).collect();
        assert!(report["error"].is_null() && wrong.is_empty(), "{verified:?}");
    }

    /// Waits until what it answers is as it should be.
    ///
    /// # Panics
    /// When it is not in three minutes.
    pub fn await_answer(&self, args: &[&str], is_fine: impl Fn(&Value) -> bool) -> Value {
        let begin = Instant::now();
        loop {
            let answer = self.ask(args);
            if is_fine(&answer) {
                return answer;
            }
            assert!(begin.elapsed() < LIMIT, "{args:?} is still answered with {answer:#}");
            std::thread::sleep((begin.elapsed() / 2).clamp(POLL_PAUSE_MIN, POLL_PAUSE_MAX));
        }
    }

    /// Waits until so many replicas of the metadata vote, and so many drives serve.
    ///
    /// # Panics
    /// As [`Self::await_answer`].
    pub fn await_settled(&self, replicas: usize, drives: usize) {
        let votes = |member: &Value| {
            ["leader", "follower"].contains(&member["state"].as_str().unwrap_or(""))
        };
        let count = |answer: &Value, key: &str, is: &dyn Fn(&Value) -> bool| {
            let all = if key.is_empty() { answer } else { &answer[key] };
            all.as_array().map_or(0, |all| all.iter().filter(|one| is(one)).count())
        };
        self.await_answer(&["meta", "status"], |answer| {
            count(answer, "members", &votes) == replicas
        });
        let is_up = |drive: &Value| drive["state"] == "up";
        self.await_answer(&["drive", "list"], |answer| count(answer, "", &is_up) == drives);
    }

    /// Its id, which its folder tells.
    ///
    /// # Panics
    /// When it was never started.
    pub fn node(&self) -> String {
        let facts = std::fs::read(self.home.path().join("meta/node.json")).expect("it is a node");
        let facts: Value = serde_json::from_slice(&facts).expect("its facts are JSON");
        facts["node"].as_str().expect("an id").to_owned()
    }
}
