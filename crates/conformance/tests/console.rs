//! The console's forms, posted without a browser. Each section has a script and a server of its own.

use conformance::{Client, Launch, Scratch};

const TOKEN: &str = "the-token-of-this-test";

fn section(name: &str, flags: &[&str]) {
    let scratch = Scratch::with_other_account();
    let launch = Launch::light(&scratch)
        .env("UNDERCROFT_ADMIN_TOKEN", TOKEN)
        .env("UNDERCROFT_CONSOLE_LISTEN", "127.0.0.1:0");
    let launch = flags.iter().fold(launch, |launch, flag| launch.arg(*flag));
    let server = launch.start().unwrap_or_else(|refused| panic!("{}", refused.said));
    server.await_log("Console:");
    let banner = server.log();
    let line = banner.lines().find_map(|line| line.strip_prefix("Console:"));
    let url = line.and_then(|line| line.split_whitespace().next()).expect("an address");
    let script = Client::script(&format!("console/test_{name}.py"), &server, &scratch);
    let finished = script.env("UC_CONSOLE", url).env("UC_ADMIN_TOKEN", TOKEN).succeed();
    assert!(!finished.stdout.contains("ran 0 "), "{finished}");
    server.stop();
}

#[test]
fn access() {
    soak::needs!(Python);
    section("access", &["--nodes=1"]);
}

#[test]
fn buckets() {
    soak::needs!(Python);
    section("buckets", &["--nodes=1"]);
}

#[test]
fn cluster() {
    soak::needs!(Python);
    section("cluster", &[]);
}

#[test]
fn tables() {
    soak::needs!(Python);
    section("tables", &["--nodes=1"]);
}

#[test]
fn usage() {
    soak::needs!(Python);
    section("usage", &["--nodes=1", "--usage-hour=1s", "--lifecycle-day=1s"]);
}
