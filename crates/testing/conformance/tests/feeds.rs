//! Events and replication, with real receivers, a second site and MinIO.
#![allow(clippy::disallowed_methods, reason = "a test has files and a clock of its own")]

use std::path::Path;
use std::process::Command;
use std::time::Duration;

use conformance::{Client, Launch, Machine, Place, Scratch, Server, server_binary, undercroft};

use crate::keyring::ask;
use crate::keys::started;

pub(crate) const LOOPBACK: &str = "--allow-outbound=127.0.0.1";
/// The events that must arrive before and after each kill.
const EVENTS_PER_STEP: u64 = 30;

/// A server whose days last a second, and whose feeds are short.
pub(crate) struct Site {
    pub(crate) server: Server,
    pub(crate) scratch: Scratch,
}

pub(crate) fn meta_in(folder: &Path) -> String {
    folder.join("meta").display().to_string()
}

pub(crate) fn script(name: &str, server: &Server, scratch: &Scratch) -> Client {
    Client::script(name, server, scratch)
        .env("UC_BINARY", &server_binary().display().to_string())
        .env("UC_META", &meta_in(&scratch.data()))
        .env("UC_FREE_PORT", &servers::free_port().to_string())
}

pub(crate) fn pass(script: Client) {
    let finished = script.succeed();
    assert!(!finished.stdout.contains("ran 0 "), "{finished}");
}

impl Site {
    pub(crate) fn start() -> Self {
        Self::with_flags(&[])
    }

    fn with_flags(more: &[&str]) -> Self {
        let scratch = Scratch::with_other_account();
        let flags = [LOOPBACK, "--lifecycle-day=1s", "--feed-limit=200"];
        let flags = flags.iter().chain(more).copied();
        let server = started(&flags.fold(Launch::one_drive(&scratch), Launch::arg));
        Self { server, scratch }
    }

    fn as_second_of(&self, script: Client) -> Client {
        script
            .env("UC_SECOND", self.server.s3())
            .env("UC_SECOND_META", &meta_in(&self.scratch.data()))
    }

    /// Expects that all records are of a known kind, and agree with each other.
    pub(crate) fn finish(self) {
        assert!(!self.server.log().contains("panicked at"), "{}", self.server.log());
        self.server.stop();
        undercroft(&self.scratch, &["check", "--dir", &self.scratch.data().display().to_string()])
            .succeeded();
    }
}

fn replicate(classes: &[&str]) {
    let (here, there) = (Site::start(), Site::start());
    pass(
        there
            .as_second_of(script("feeds/replication_suite.py", &here.server, &here.scratch))
            .args(classes),
    );
    here.finish();
    there.finish();
}

#[test]
fn events_reach_queues_webhooks_nats_and_mc() {
    soak::needs!(Python, Program("nats-server"), Program("mc"));
    let site = Site::start();
    pass(script("feeds/events_suite.py", &site.server, &site.scratch));
    site.finish();
}

#[test]
fn nats_is_reached_on_several_servers_and_with_each_kind_of_login() {
    const CERTIFICATE: &str = "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=nats \
        -addext subjectAltName=IP:127.0.0.1 -addext basicConstraints=CA:FALSE -keyout nats.key -out nats.pem";
    soak::needs!(Python, Program("nats-server"), Program("openssl"));
    let scratch = Scratch::new();
    let mut openssl = Command::new("openssl");
    openssl.args(CERTIFICATE.split_whitespace()).current_dir(scratch.path());
    let made = openssl.output().expect("openssl runs");
    assert!(made.status.success(), "{made:?}");
    let trusted = format!("--outbound-ca-file={}", scratch.path().join("nats.pem").display());
    let server = started(&Launch::one_drive(&scratch).arg(LOOPBACK).arg(trusted));
    pass(script("feeds/nats_suite.py", &server, &scratch));
    Site { server, scratch }.finish();
}

#[test]
fn queues_serve_clients_in_both_protocols() {
    soak::needs!(Python);
    let site = Site::with_flags(&["--queue-limit=2MiB"]);
    pass(script("feeds/queues_suite.py", &site.server, &site.scratch));
    pass(script("feeds/queues_kept.py", &site.server, &site.scratch).arg("Full"));
    site.finish();
}

#[test]
fn messages_begin_with_format_4_and_survive_a_rotation_and_a_restore() {
    soak::needs!(Python);
    let scratch = Scratch::new();
    let launch = Launch::serve(&scratch, &["a"]);
    let steps = |server: &Server, names: &[&str]| {
        let script = script("feeds/queues_kept.py", server, &scratch).args(names);
        pass(script.env("UC_META", &meta_in(scratch.path())));
    };
    started(&launch.clone().arg("--speaks=3")).stop();
    let server = started(&launch);
    steps(&server, &["BeforeFinalize"]);
    ask(&scratch, "upgrade finalize").succeeded();
    steps(&server, &["AfterFinalize", "Fill"]);
    ask(&scratch, "meta backup saved.backup").succeeded();
    steps(&server, &["Rotate", "Verify"]);
    server.stop();
    ask(&scratch, "meta restore saved.backup --yes --data=a").succeeded();
    let server = started(&launch);
    steps(&server, &["Verify"]);
    ask(&scratch, "meta verify").succeeded();
    server.stop();
}

#[test]
fn a_second_site_gets_each_version() {
    soak::needs!(Python);
    replicate(&["OneWay", "ReplicaWrites"]);
}

#[test]
fn completed_means_that_the_target_holds_the_version() {
    soak::needs!(Python);
    let here = Site::start();
    let there = Site::start();
    pass(there.as_second_of(script("feeds/confirmation_suite.py", &here.server, &here.scratch)));
    here.finish();
    there.finish();
}

#[test]
fn a_change_that_fails_alone_is_parked_and_a_comparison_finds_losses() {
    soak::needs!(Python);
    let site = Site::with_flags(&["--small-feeds", "--compare-replicas=1s"]);
    pass(script("feeds/parking_suite.py", &site.server, &site.scratch));
    site.finish();
}

#[test]
fn denies_and_limits_hold_for_replicas_and_other_extensions() {
    soak::needs!(Python);
    let site = Site::start();
    pass(script("feeds/guards_suite.py", &site.server, &site.scratch));
    site.finish();
}

#[test]
fn two_sites_that_both_write_end_equal() {
    soak::needs!(Python);
    replicate(&["BothWays"]);
}

#[test]
fn minio_replicates_in_and_out() {
    soak::needs!(Python, Program("minio"), Program("mc"));
    replicate(&["Minio"]);
}

#[test]
fn feeds_begin_with_the_upgrade_and_survive_a_restore() {
    soak::needs!(Python);
    let (scratch, there) = (Scratch::new(), Site::start());
    let launch = Launch::serve(&scratch, &["a"]).arg(LOOPBACK);
    let step = |server: &Server, name: &str| {
        let script = script("feeds/feeds_restore.py", server, &scratch).arg(name);
        pass(there.as_second_of(script).env("UC_META", &meta_in(scratch.path())));
    };
    started(&launch.clone().arg("--speaks=2")).stop();
    let server = started(&launch);
    step(&server, "BeforeFinalize");
    ask(&scratch, "upgrade finalize").succeeded();
    step(&server, "AfterFinalize");
    server.stop();
    ask(&scratch, "meta restore saved.backup --yes --data=a").succeeded();
    let server = started(&launch);
    step(&server, "AfterRestore");
    ask(&scratch, "meta verify").succeeded();
    server.stop();
    there.finish();
}

/// Runs a script against three machines, and kills each in turn. See `events_kill.py` for the files that pace this.
pub(crate) fn under_kills(
    script_of: impl FnOnce(&Server, &Scratch) -> Client,
    flags: &[&str],
) -> (serde_json::Value, Vec<Server>, [Machine; 3]) {
    let start = |machine: &Machine| {
        started(&flags.iter().copied().fold(machine.launch.clone(), Launch::arg))
    };
    let (scratch, first) = (Scratch::new(), Machine::first(Place::Here));
    let mut servers = vec![start(&first)];
    let others = [(); 2].map(|()| first.invite(Place::Here));
    servers.extend(others.iter().map(start));
    first.await_settled(3, 3);
    let file = |name: &str| scratch.path().join(name);
    let announce = |servers: &[Server]| {
        let endpoints =
            Vec::from_iter(servers.iter().map(|it| format!("{} {}", it.s3(), it.tables())))
                .join("\n");
        std::fs::write(file("endpoints.new"), endpoints).expect("it is written");
        std::fs::rename(file("endpoints.new"), file("endpoints")).expect("it is renamed");
    };
    announce(&servers);
    let writers = script_of(&servers[0], &scratch).env("UC_META", &meta_in(first.home.path()));
    let writers = std::thread::spawn(|| writers.succeed());
    let progress =
        || std::fs::read_to_string(file("progress")).map_or(0, |it| it.parse().unwrap_or(0_u64));
    let await_events = || {
        let goal = progress() + EVENTS_PER_STEP;
        while progress() < goal && !writers.is_finished() {
            std::thread::sleep(Duration::from_millis(50));
        }
    };
    for turn in 0..soak::size(3, 30) {
        let at = turn % 3;
        await_events();
        servers[at].kill9();
        await_events();
        servers[at] = start([&first, &others[0], &others[1]][at]);
        announce(&servers);
        first.await_settled(3, 3);
    }
    std::fs::write(file("stop"), "").expect("it is written");
    let report = writers.join().expect("the script has passed").report();
    first.assert_records_decode();
    let [second, third] = others;
    (report, servers, [first, second, third])
}

/// Each machine is killed in turn, so the one that delivers is among them.
#[test]
fn each_acknowledged_write_has_its_event_and_its_replica_while_machines_are_killed() {
    soak::needs!(Python);
    let there = Site::start();
    let writers = |server: &Server, scratch: &Scratch| {
        there.as_second_of(script("feeds/events_kill.py", server, scratch))
    };
    let (report, servers, _machines) = under_kills(writers, &[LOOPBACK]);
    drop(servers);
    assert!(report["acknowledged"].as_u64() >= Some(6 * EVENTS_PER_STEP), "{report}");
    there.finish();
}
