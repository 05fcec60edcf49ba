//! The console as its users meet it. Each script `clients/suites/console/test_*.py` has a server of its own.
#![allow(clippy::disallowed_methods, reason = "a test has files of its own")]

use conformance::{Client, Launch, Machine, Place, Scratch, Server};

use crate::keyring::ask;
use crate::keys::started;

const TOKEN: &str = "the-token-of-this-test";
const SCRIPTS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/clients/suites/console");
const AXE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../../node_modules/axe-core/axe.min.js");
const FAST_DAYS: &str = "--nodes=1 --usage-hour=1s --lifecycle-day=1s";

fn with_flags(launch: Launch, flags: &str) -> Launch {
    flags.split_whitespace().fold(launch, Launch::arg).env("UNDERCROFT_ADMIN_TOKEN", TOKEN)
}

fn script(name: &str, server: &Server, scratch: &Scratch) -> Client {
    Client::script(&format!("console/{name}"), server, scratch).env("UC_ADMIN_TOKEN", TOKEN)
}

fn pass(script: Client) {
    let finished = script.succeed();
    let said = &finished.stdout;
    assert!(said.contains(" failed 0 skipped 0") && !said.contains("ran 0 "), "{finished}");
}

fn stop(server: Server) {
    assert!(!server.log().contains("panicked at"));
    server.stop();
}

/// Runs a script against `undercroft dev`, whose drives are in `UC_DATA`, and whose program is `UC_BINARY`.
fn under_dev(name: &str, flags: &str) {
    let scratch = Scratch::with_other_account();
    let server = started(&with_flags(Launch::light(&scratch), flags));
    let script = script(name, &server, &scratch)
        .env("UC_DATA", &scratch.data().display().to_string())
        .env("UC_BINARY", &conformance::server_binary().display().to_string());
    pass(script);
    stop(server);
}

fn with_own_servers(name: &str, args: &[&str]) {
    conformance::run_model(&format!("suites.console.{}", name.trim_end_matches(".py")), args);
}

#[test]
fn every_script_has_a_test() {
    for file in std::fs::read_dir(SCRIPTS).expect("the folder exists") {
        let name = file.expect("an entry").file_name().to_string_lossy().into_owned();
        let is_run = include_str!("console.rs").contains(&format!("(\"{name}\", "));
        assert!(is_run || !name.starts_with("test_"), "no test runs {name}");
    }
}

#[test]
fn access() {
    soak::needs!(Python);
    under_dev("test_access.py", "--nodes=1");
}

#[test]
fn buckets() {
    soak::needs!(Python);
    under_dev("test_buckets.py", "--nodes=1");
}

#[test]
fn cluster() {
    soak::needs!(Python);
    under_dev("test_cluster.py", "");
}

#[test]
fn logins() {
    soak::needs!(Python);
    under_dev("test_logins.py", "--nodes=1");
}

#[test]
fn objects() {
    soak::needs!(Python);
    under_dev("test_objects.py", "--nodes=1");
}

#[test]
fn object_copies() {
    soak::needs!(Python);
    under_dev("test_object_copies.py", "--nodes=1");
}

#[test]
fn queues() {
    soak::needs!(Python);
    under_dev("test_queues.py", "--nodes=1");
}

#[test]
fn tables() {
    soak::needs!(Python);
    under_dev("test_tables.py", "--nodes=1");
}

#[test]
fn table_copies() {
    soak::needs!(Python);
    under_dev("test_table_copies.py", "--nodes=1");
}

#[test]
fn usage() {
    soak::needs!(Python);
    under_dev("test_usage.py", FAST_DAYS);
}

#[test]
fn browser_buckets() {
    soak::needs!(Python, Program("chromium"), File(AXE));
    let flags = "--nodes=1 --allow-outbound=127.0.0.1 --audit-log=audit.jsonl";
    under_dev("test_browser_buckets.py", flags);
}

#[test]
fn browser_journeys() {
    soak::needs!(Python, Program("chromium"), File(AXE));
    let scratch = Scratch::with_other_account();
    let server = started(&with_flags(Launch::serve(&scratch, &["a", "b", "c", "d", "e"]), ""));
    pass(script("test_browser_journeys.py", &server, &scratch));
    stop(server);
}

/// `dev` has no pages on machines.
#[test]
fn browser_machines() {
    soak::needs!(Python, Program("chromium"), File(AXE));
    let (scratch, first) = (Scratch::new(), Machine::first(Place::Here));
    let server = started(&with_flags(first.launch.clone(), "--backup-dir=backups"));
    pass(script("test_browser_machines.py", &server, &scratch));
    stop(server);
}

#[test]
fn browser_objects() {
    soak::needs!(Python, Program("chromium"), File(AXE));
    under_dev("test_browser_objects.py", "--nodes=1");
}

#[test]
fn browser_copies() {
    soak::needs!(Python, Program("chromium"), File(AXE));
    under_dev("test_browser_copies.py", "--nodes=1");
}

/// A soak searches a million keys.
#[test]
fn browser_search() {
    soak::needs!(Python, Program("chromium"), File(AXE));
    let scratch = Scratch::with_other_account();
    let server = started(&with_flags(Launch::one_drive(&scratch), ""));
    let keys = std::env::var("UC_KEYS").unwrap_or_else(|_| soak::size(7600, 1_000_000).to_string());
    let finished =
        script("test_browser_search.py", &server, &scratch).env("UC_KEYS", &keys).succeed();
    println!("{}", finished.stdout);
    stop(server);
}

#[test]
fn browser_site() {
    soak::needs!(Python, Program("chromium"), File(AXE));
    with_own_servers("test_browser_site.py", &[]);
}

#[test]
fn browser_tables() {
    soak::needs!(Python, Program("chromium"), File(AXE));
    under_dev("test_browser_tables.py", "--nodes=1");
}

/// Each class has the time of a whole script.
#[test]
fn browser_pages() {
    soak::needs!(Python, Program("chromium"), File(AXE));
    let scratch = Scratch::with_other_account();
    let launch = Launch::light(&scratch).arg("--allow-outbound=127.0.0.1");
    let launch = launch.arg("--audit-log=audit.jsonl");
    let server = started(&with_flags(launch, FAST_DAYS));
    for class in ["Tour", "DataPages", "AccessPages", "ClusterPages"] {
        pass(script("test_browser_pages.py", &server, &scratch).arg(class));
    }
    stop(server);
}

#[test]
fn every_route_refuses_all_but_its_rightful_identities() {
    soak::needs!(Python);
    let (scratch, first) = (Scratch::new(), Machine::first(Place::Here));
    let server = started(&with_flags(
        first.launch.clone(),
        "--backup-dir=copies --allow-outbound=127.0.0.1",
    ));
    let _to_be_removed = [(); 2].map(|()| first.invite(Place::Here));
    pass(script("test_matrix.py", &server, &scratch));
    stop(server);
}

#[test]
fn a_login_outlives_its_machine_and_the_clusters_pages_outlive_the_quorum() {
    soak::needs!(Python);
    let (scratch, first) = (Scratch::new(), Machine::first(Place::Here));
    let start = |machine: &Machine, log: &str| {
        let audit = format!("--audit-log={}", scratch.path().join(log).display());
        started(&with_flags(machine.launch.clone().arg(audit), ""))
    };
    let mut a = start(&first, "a.log");
    let (second, third) = (first.invite(Place::Here), first.invite(Place::Here));
    let (b, mut c) = (start(&second, "b.log"), start(&third, "c.log"));
    first.await_settled(3, 3);
    let step = |name: &str| script("deployments.py", &b, &scratch).arg(format!("Machines.{name}"));
    pass(step("test_all_are_up").env("UC_FIRST", a.console()).env("UC_THIRD", c.console()));
    a.kill9();
    pass(step("test_the_first_is_lost"));
    c.kill9();
    pass(step("test_the_quorum_is_lost"));
}

#[test]
fn passwords_and_operators_begin_with_the_upgrade_and_survive_a_restore_over_tls() {
    soak::needs!(Python);
    let scratch = Scratch::new();
    let launch = with_flags(Launch::serve(&scratch, &["a"]), "--tls-self-signed");
    let step = |server: &Server, name: &str| {
        let script = script("deployments.py", server, &scratch).arg(format!("Upgrade.{name}"));
        pass(
            script.env("SSL_CERT_FILE", "meta/tls/ca.pem").env("AWS_CA_BUNDLE", "meta/tls/ca.pem"),
        );
    };
    started(&launch.clone().arg("--speaks=2")).stop();
    let server = started(&launch);
    step(&server, "test_before_finalize");
    ask(&scratch, "upgrade finalize").succeeded();
    step(&server, "test_after_finalize");
    ask(&scratch, "meta backup saved.backup").succeeded();
    ask(&scratch, "operator remove --user ann").succeeded();
    ask(&scratch, "user password ann --remove").succeeded();
    stop(server);
    ask(&scratch, "meta restore saved.backup --yes --data=a").succeeded();
    let server = started(&launch);
    step(&server, "test_after_the_restore");
    stop(server);
}

#[test]
fn the_manuals_recipe_for_nginx_serves_it_under_a_path() {
    soak::needs!(Python, Program("nginx"));
    let scratch = Scratch::new();
    let url = format!("http://127.0.0.1:{}/storage", servers::free_port());
    let flags = format!(
        "--trusted-proxy=127.0.0.1 --console-url={url} --s3-url=https://s3.example.com \
         --tables-url=https://tables.example.com"
    );
    let server = started(&with_flags(Launch::serve(&scratch, &["a"]), &flags));
    pass(script("deployments.py", &server, &scratch).arg("Proxy").env("UC_PUBLIC", &url));
    stop(server);
}
