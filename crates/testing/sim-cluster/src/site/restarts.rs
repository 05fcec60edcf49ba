//! Restarts by the operator.

use std::rc::Rc;

use futures::future::join_all;
use serde_json::Value;

use super::{Drive, Server, Site, StopKind};

fn problems(health: &Value) -> impl Iterator<Item = &str> {
    health["problems"].as_array().into_iter().flatten().filter_map(Value::as_str)
}

/// Whether a problem in a report of health has these words.
pub(crate) fn has_problem(health: &Value, words: &str) -> bool {
    problems(health).any(|text| text.contains(words))
}

/// Whether a note in a report of health has these words.
pub(crate) fn has_note(health: &Value, words: &str) -> bool {
    let notes = health["notes"].as_array().into_iter().flatten();
    notes.filter_map(Value::as_str).any(|text| text.contains(words))
}

impl Site {
    pub(crate) async fn restart(self: &Rc<Self>, server: &Rc<Server>) {
        let outage = server.stop(self, StopKind::Terminate);
        server.stopped(self).await;
        server.end_outage(self, outage);
    }

    pub(crate) async fn restart_all(self: &Rc<Self>) {
        self.timeline.step("all machines restart");
        join_all(self.servers().iter().map(|server| self.restart(server))).await;
    }

    /// Makes a change of the settings take effect.
    pub(crate) async fn restart_in_turn(self: &Rc<Self>) {
        for server in self.servers() {
            self.restart(&server).await;
        }
    }

    /// A drive or a single metadata store that has failed a write takes none until its server restarts.
    pub(crate) async fn restart_after_failed_writes(self: &Rc<Self>, health: &Value) {
        // A pair's problems quote the errors of the other site.
        let has_failed_store = problems(health).any(|text| {
            text.contains("until the process is started again") && !text.contains("the other site")
        });
        let is_suspect = |drive: &Rc<Drive>| {
            let nodes = health["nodes"].as_array().into_iter().flatten();
            let mut entries = nodes.filter_map(|node| node["drives"].as_array()).flatten();
            entries.any(|entry| entry["path"] == *drive.path && entry["state"] == "suspect")
        };
        for server in self.servers() {
            if has_failed_store || server.drives().iter().any(is_suspect) {
                self.timeline.step(format_args!("{server} has failed a write, and restarts"));
                self.restart(&server).await;
            }
        }
    }
}
