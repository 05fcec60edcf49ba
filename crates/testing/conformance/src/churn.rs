//! Clients that write and read while something happens to the cluster, and forgive nothing: `clients/suites/faults/churn.py`.

use std::path::PathBuf;

use serde_json::Value;

use crate::clients::{Client, Running};
use crate::scratch::Scratch;
use crate::server::Server;

/// Some that were begun, in the bucket of `dataset.py fill base`, which has to be there.
#[derive(Debug)]
pub struct Churn {
    name: String,
    child: Running,
    said: PathBuf,
    stop: PathBuf,
}

impl Churn {
    /// Begins. Those that go on at once each need a name of their own: their keys begin with it.
    ///
    /// # Panics
    /// When they cannot be started.
    pub fn start(name: &str, server: &Server, scratch: &Scratch) -> Self {
        let path = |suffix: &str| scratch.path().join(format!("{name}.{suffix}"));
        let (said, stop) = (path("said"), path("stop"));
        let script = Client::script("faults/churn.py", server, scratch).arg("run").arg(name);
        let script = script.arg(journal(name, scratch).display()).arg(stop.display());
        Self { name: name.to_owned(), child: script.spawn_to(&said), said, stop }
    }

    /// Expects that nothing has failed so far that made them give up.
    ///
    /// # Panics
    /// When something has.
    pub fn assert_unhurt(&mut self, after: &str) {
        let ended = self.child.ended();
        assert!(ended.is_none(), "{} after {after}: {}", self.name, self.said());
    }

    /// Ends them, and expects that nothing has failed. What was done, in figures.
    ///
    /// # Panics
    /// When something has failed.
    pub fn finish(mut self) -> Value {
        std::fs::write(&self.stop, "").expect("a file can be written");
        let status = self.child.wait();
        assert!(status.success(), "{}: {}", self.name, self.said());
        println!("{}: {}", self.name, self.said().trim());
        serde_json::from_str(self.said().trim()).expect("its figures are JSON")
    }

    fn said(&self) -> String {
        std::fs::read_to_string(&self.said).unwrap_or_default()
    }
}

/// Expects that `server` has what those of this name have left there, and nothing else of theirs.
///
/// # Panics
/// When it has not.
pub fn check_churn(name: &str, server: &Server, scratch: &Scratch) {
    let journal = journal(name, scratch).display().to_string();
    Client::script("faults/churn.py", server, scratch).args(&["check", &journal]).succeed();
}

fn journal(name: &str, scratch: &Scratch) -> PathBuf {
    scratch.path().join(format!("{name}.journal"))
}
