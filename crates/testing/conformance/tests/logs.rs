//! The log of the real process: its filter at run time, its rotation, and disks that are full or hang.
#![allow(clippy::disallowed_methods, reason = "a test has files and time of its own")]

use std::time::{Duration, Instant};

use conformance::{Launch, Scratch, Server, get, metric, undercroft};

fn started(launch: Launch) -> Server {
    launch.arg("--nodes=1").start().unwrap_or_else(|refused| panic!("{}", refused.said))
}

fn request(server: &Server, path: &str) {
    assert_eq!(get(server.admin(), path).expect("an answer").status, 404);
}

#[test]
fn the_filter_changes_at_run_time() {
    // With a collector, the filter is installed in another way. This one takes no spans.
    let collector = std::net::TcpListener::bind("127.0.0.1:0").expect("bound");
    let endpoint =
        format!("--otlp-endpoint=http://{}", collector.local_addr().expect("an address"));
    for flag in ["--log-to=stdout", &endpoint] {
        let scratch = Scratch::new();
        let launch = Launch::dev(&scratch).arg("--log-level=warn").arg("--log-format=text");
        let server = started(launch.arg(flag));
        let level = |filter: &[&str]| {
            undercroft(&scratch, &[&["log", "level", "--dir", "data"], filter].concat())
        };
        request(&server, "/first-quiet");
        assert_eq!(
            level(&["WARN, api-admin=info", "--json"]).json()["filter"],
            "warn,api_admin=info"
        );
        request(&server, "/first-loud");
        assert!(level(&["loud"]).stderr.contains("\"loud\" is no level"));
        assert_eq!(level(&[]).stdout, "warn,api_admin=info (until a restart; configured: warn)\n");
        level(&["warn"]).succeeded();
        request(&server, "/second-quiet");
        level(&["warn,api_admin=debug"]).succeeded();
        get(server.admin(), "/livez").expect("an answer");
        server.await_log("/livez");
        let log = server.log();
        assert!(log.contains("/first-loud") && !log.contains("-quiet"), "{log}");
    }
}

#[test]
fn a_log_file_rotates_and_its_hanging_disk_stops_no_request() {
    let scratch = Scratch::new();
    let logs = scratch.folder("logs");
    let (launch, disk) = Launch::dev(&scratch).on_disks_that_may_hang(&scratch);
    let launch = launch.arg(format!("--log-to={}/log", logs.display()));
    let server = started(launch.arg("--log-file-size=4KiB").arg("--log-files-kept=2"));
    disk.hang("logs");
    (0..100).for_each(|number| request(&server, &format!("/request-{number}")));
    // This request logs a message instead of an access line.
    undercroft(&scratch, &["log", "level", "--dir", "data"]).succeeded();
    assert_eq!(get(server.s3(), "/").expect("an answer").status, 403);
    disk.wake();
    let read = |name: &str| std::fs::read_to_string(logs.join(name)).unwrap_or_default();
    await_that(|| (read("log.1") + &read("log")).contains("control socket succeeded"));
    assert!(!server.log().contains("INFO"), "{}", server.log());
    server.stop();
    assert_eq!(std::fs::read_dir(&logs).expect("listed").count(), 3);
    let files = ["log.2", "log.1", "log"].map(read);
    assert!(files.iter().all(|text| text.len() <= 4096 && text.ends_with('\n')), "{files:?}");
    let all = files.concat();
    assert!(all.contains("/request-99") && all.contains("acknowledged is kept"), "{all}");
}

#[test]
fn a_full_log_disk_costs_lines_that_are_counted() {
    let scratch = Scratch::new();
    let server = started(Launch::dev(&scratch).arg("--log-to=/dev/full"));
    request(&server, "/bucket");
    server.await_log("the log cannot be written");
    for name in ["undercroft_log_lost_lines_total", "undercroft_access_log_lost_lines_total"] {
        let metrics = || get(server.admin(), "/metrics").expect("an answer").text();
        await_that(|| metric(&metrics(), name, &[]) > Some(0.0));
    }
    server.stop();
}

#[track_caller]
fn await_that(holds: impl Fn() -> bool) {
    let begin = Instant::now();
    while !holds() {
        assert!(begin.elapsed() < Duration::from_secs(60), "it does not happen");
        std::thread::sleep(Duration::from_millis(20));
    }
}
