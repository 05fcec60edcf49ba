//! Clients that write while something happens to the server, and the comparison afterwards of what is there with what
//! was acknowledged: `clients/suites/faults/load.py`.

use std::collections::HashMap;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use serde_json::Value;

use crate::clients::{Client, Running};
use crate::scratch::{Scratch, hurry};
use crate::server::Server;

/// Longest time without one acknowledgement. A deadline of the server is much shorter.
const STALL: Duration = Duration::from_secs(120);
/// Clients keep their full pace this long after a wait for them, because the next step of a test is usually a fault.
const HURRY: Duration = Duration::from_secs(1);

/// A load that was begun. It goes on until its server is gone.
#[derive(Debug)]
pub struct Load {
    child: Running,
    journal: PathBuf,
    said: PathBuf,
    state: PathBuf,
    scratch: PathBuf,
}

impl Load {
    /// Begins one. Of all loads in one scratch folder each needs a name of its own.
    ///
    /// # Panics
    /// When it cannot be started.
    pub fn start(name: &str, server: &Server, scratch: &Scratch) -> Self {
        let path = |suffix: &str| scratch.path().join(format!("load-{name}.{suffix}"));
        let (journal, said) = (path("journal"), path("said"));
        let state = scratch.path().join("load-state.json");
        let script =
            Client::script("faults/load.py", server, scratch).arg("run").arg(journal.display());
        // The pause leaves processor time to the servers while a test waits for their timeouts.
        let child = script.env("UC_SAY_503", "1").env("UC_PAUSE_S", "0.05").spawn_to(&said);
        Self { child, journal, said, state, scratch: scratch.path().to_owned() }
    }

    /// How many operations were acknowledged until now.
    pub fn acknowledged(&self) -> usize {
        let journal = std::fs::read_to_string(&self.journal).unwrap_or_default();
        journal.lines().filter(|line| line.contains("\"end\":")).count()
    }

    /// The longest that an operation took which was acknowledged until now.
    pub fn slowest(&self) -> Duration {
        let journal = std::fs::read_to_string(&self.journal).unwrap_or_default();
        let mut begun = HashMap::new();
        let mut slowest = 0.0_f64;
        for line in journal.lines().filter_map(|line| serde_json::from_str::<Value>(line).ok()) {
            let id = line["id"].as_u64();
            if let Some(at) = line["begin"].as_f64() {
                begun.insert(id, at);
            } else if let (Some(end), Some(begin)) = (line["end"].as_f64(), begun.get(&id)) {
                slowest = slowest.max(end - begin);
            }
        }
        Duration::from_secs_f64(slowest)
    }

    /// Waits until so many more operations were acknowledged. Meanwhile all background clients of its folder have their full pace.
    ///
    /// # Panics
    /// When it ends before, or nothing is acknowledged for two minutes.
    pub fn await_more(&mut self, more: usize) {
        let mut found = self.acknowledged();
        let wanted = found + more;
        let mut changed_at = Instant::now();
        while found < wanted {
            hurry(&self.scratch, HURRY);
            std::thread::sleep(Duration::from_millis(50));
            let now = self.acknowledged();
            if now > found {
                (found, changed_at) = (now, Instant::now());
            }
            let ended = self.child.ended();
            assert!(ended.is_none(), "the load has ended by itself: {}", self.said());
            let stalled = changed_at.elapsed() > STALL;
            assert!(!stalled, "{found} of {wanted} operations, then nothing: {}", self.said());
        }
    }

    /// What it said: a line for each answer that was neither a success nor what it may get.
    pub fn said(&self) -> String {
        std::fs::read_to_string(&self.said).unwrap_or_default()
    }

    /// Expects that every answer until now was a success.
    ///
    /// # Panics
    /// When one was not.
    pub fn assert_unharmed(&self) {
        assert_eq!(self.said(), "", "a client has felt something");
    }

    /// Expects that no answer until now was worse than 503.
    ///
    /// # Panics
    /// When one was.
    pub fn assert_at_most_unavailable(&self) {
        let said = self.said();
        let worse: Vec<&str> = said.lines().filter(|line| !line.starts_with("503: ")).collect();
        assert!(worse.is_empty(), "{worse:#?}");
    }

    /// Waits for its end, once its server is gone.
    ///
    /// # Panics
    /// When it failed.
    pub fn end(&mut self) {
        let ended = self.child.wait();
        assert!(ended.success(), "the load ended with {ended}: {}", self.said());
    }

    /// Compares what `server` has with what was acknowledged, by this load and by those that were compared before.
    ///
    /// # Panics
    /// When something acknowledged is lost, something half is there, or nothing was acknowledged.
    pub fn check(&self, server: &Server, scratch: &Scratch) -> Value {
        let script = Client::script("faults/load.py", server, scratch).arg("check");
        let found = script.arg(self.journal.display()).arg(self.state.display()).succeed().report();
        assert!(found["acknowledged"].as_u64() > Some(0), "{found}");
        found
    }
}
