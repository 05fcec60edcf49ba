//! The request pipeline in the real process: its faces, its metrics, and the flags for the access log and for proxies.
#![allow(clippy::disallowed_methods)] // A test has files of its own.

use std::io::{Read as _, Write as _};
use std::net::TcpStream;

use conformance::{Client, Launch, Scratch, Tenant, get, metric, undercroft};
use serde_json::Value;

/// An unsigned request as a proxy forwards it.
fn forward(endpoint: &str) {
    let mut stream = TcpStream::connect(endpoint.trim_start_matches("http://")).expect("connected");
    let head = "GET /forwarded HTTP/1.1\r\nhost: localhost\r\nx-forwarded-for: 192.0.2.7\r\n";
    write!(stream, "{head}connection: close\r\n\r\n").expect("sent");
    stream.read_to_end(&mut Vec::new()).expect("answered");
}

#[test]
fn all_faces_share_the_access_log_and_the_metrics() {
    soak::needs!(Python);
    let scratch = Scratch::new();
    let (file, rotated) = (scratch.path().join("access.log"), scratch.path().join("access.log.1"));
    let launch = Launch::dev(&scratch)
        .arg("--nodes=1")
        .arg("--log-format=json")
        .arg(format!("--access-log={}", file.display()))
        .env("UNDERCROFT_TRUSTED_PROXY", "10.0.0.0/8,127.0.0.1");
    let server = launch.start().unwrap_or_else(|refused| panic!("{}", refused.said));
    let dir = scratch.data().display().to_string();
    let create = ["key", "create", "--tenant", "acme", "--json", "--dir", &dir];
    let tenant = Tenant::of(&undercroft(&scratch, &create).json());
    let script = Client::script("requests/request_pipeline.py", &server, &scratch);
    tenant.environment().iter().fold(script, |s, (name, value)| s.env(name, value)).succeed();

    std::fs::rename(&file, rotated).expect("the log is rotated");
    [server.s3(), server.tables(), server.admin()].into_iter().for_each(forward);
    let metrics = get(server.admin(), "/metrics").expect("an answer").text();
    for (face, operation) in [("dynamodb", "ListTables"), ("documents", "PutEntry"), ("s3", "")] {
        let count = metric(&metrics, "undercroft_api_requests_total", &[face, operation]);
        assert!(count > Some(0.0), "{face} in {metrics}");
    }
    assert!(!server.log().contains("::access"), "{}", server.log());
    server.stop();

    let log = std::fs::read_to_string(file).expect("a new file");
    let lines = log.lines().map(|line| serde_json::from_str::<Value>(line).expect("JSON"));
    let forwarded = lines.filter(|line| line["client"] == "192.0.2.7");
    let mut targets: Vec<String> = forwarded.map(|line| line["target"].to_string()).collect();
    targets.sort();
    assert_eq!(
        targets.concat(),
        r#""api_admin::access""api_http::access""api_s3::access""#,
        "{log}"
    );
    assert!(!log.contains("/metrics"), "{log}");
}

#[test]
fn an_access_log_that_cannot_be_opened_refuses_the_start() {
    let scratch = Scratch::new();
    let started = Launch::dev(&scratch).arg("--access-log=no/such/folder").start();
    let Err(refused) = started else { panic!("it has started") };
    assert!(refused.said.contains("--access-log"), "{}", refused.said);
}
