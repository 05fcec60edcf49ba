//! Clients of several gateways at once, and whether one order of their requests explains all that they were told:
//! `clients/suites/faults/registers.py`.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::time::{Duration, Instant};

use registers::{Content, Event, What};
use serde_json::Value;

use crate::clients::{Client, Running};
use crate::scratch::Scratch;
use crate::server::Server;
use crate::tenant::Tenant;
use crate::upkeep::back_off;

/// Longest time until the first request is in the journal.
const START_LIMIT: Duration = Duration::from_secs(120);

/// Some that were begun.
#[derive(Debug)]
pub struct Registers {
    child: Running,
    journal: PathBuf,
    stop: PathBuf,
    said: PathBuf,
}

impl Registers {
    /// Begins, with clients of each of `servers`, at least one, and waits for their first request.
    ///
    /// # Panics
    /// When they cannot be started.
    pub fn start(servers: &[Server], scratch: &Scratch) -> Self {
        Self::start_with(servers, scratch, "registers", Server::s3, &[])
    }

    /// The same with documents of a table.
    ///
    /// # Panics
    /// When they cannot be started.
    pub fn start_in_a_table(servers: &[Server], scratch: &Scratch, tenant: &Tenant) -> Self {
        let env = [("UC_TENANT", &*tenant.number), ("UC_TOKEN", &*tenant.token)];
        Self::start_with(servers, scratch, "table-registers", Server::tables, &env)
    }

    fn start_with(
        servers: &[Server],
        scratch: &Scratch,
        name: &str,
        endpoint: fn(&Server) -> &str,
        env: &[(&str, &str)],
    ) -> Self {
        let path = |suffix: &str| scratch.path().join(format!("{name}.{suffix}"));
        let (journal, stop, said) = (path("journal"), path("stop"), path("said"));
        let first = servers.first().expect("there is a server");
        let mut script = Client::script("faults/registers.py", first, scratch);
        script = script.arg(journal.display()).arg(stop.display());
        let script = servers.iter().fold(script, |script, server| script.arg(endpoint(server)));
        let script = env.iter().fold(script, |script, (name, value)| script.env(name, value));
        let (mut child, begin) = (script.spawn_to(&said), Instant::now());
        // A fault must not precede the creation of their bucket or table.
        while journal.metadata().map_or(0, |found| found.len()) == 0 {
            let is_running = child.ended().is_none() && begin.elapsed() < START_LIMIT;
            assert!(is_running, "the clients do not begin: {:?}", std::fs::read_to_string(&said));
            back_off(begin);
        }
        Self { child, journal, stop, said }
    }

    /// Ends them. How many requests were answered, and how many were not.
    ///
    /// # Panics
    /// When no order explains the answers, or one was neither a success nor 503.
    pub fn finish(mut self) -> (usize, usize) {
        std::fs::write(&self.stop, "").expect("a file can be written");
        let ended = self.child.wait();
        let said = std::fs::read_to_string(&self.said).expect("it is there");
        assert!(ended.success() && said.is_empty(), "{ended}: {said}");
        let journal = std::fs::read_to_string(&self.journal).expect("it is there");
        let mut keys: BTreeMap<String, Vec<Event>> = BTreeMap::new();
        for line in journal.lines() {
            let line: Value = serde_json::from_str(line).expect("a line is JSON");
            let key = line["key"].as_str().expect("a key").to_owned();
            keys.entry(key).or_default().push(event(&line));
        }
        let certain = |events: &Vec<Event>| events.iter().filter(|event| event.is_certain).count();
        let answered: usize = keys.values().map(certain).sum();
        for (key, events) in &mut keys {
            drop_unseen(events);
            if let Err(wrong) = registers::check(key, events) {
                panic!("{wrong}");
            }
        }
        (answered, journal.lines().count() - answered)
    }
}

fn event(line: &Value) -> Event {
    let number = |name: &str| line[name].as_u64();
    let len = number("len").map(Content);
    let what = match (line["did"].as_str(), len) {
        (Some("put"), Some(content)) => What::Put(content),
        (Some("get"), seen) => What::Saw(seen),
        (Some("delete"), None) => What::Delete(None),
        _ => panic!("no such operation: {line}"),
    };
    let is_certain = line["told"] == true;
    let ended = number("ended").filter(|_| is_certain).unwrap_or(u64::MAX);
    Event { what, began: number("began").expect("a time"), ended, is_certain }
}

/// Leaves out puts without an answer whose bodies nobody saw: that they were never done explains as much as that they were.
fn drop_unseen(events: &mut Vec<Event>) {
    let seen: BTreeSet<Content> = events
        .iter()
        .filter_map(|event| if let What::Saw(seen) = event.what { seen } else { None })
        .collect();
    events.retain(|event| match event.what {
        What::Put(content) => event.is_certain || seen.contains(&content),
        _ => true,
    });
}
