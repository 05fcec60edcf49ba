//! All APIs at the S3 address, and the live trace of their requests.

use conformance::{Launch, Machine, Place, Scratch, undercroft};

use crate::feeds::{pass, script};
use crate::keys::started;

#[test]
fn a_new_cluster_serves_every_api_at_one_address() {
    soak::needs!(Python);
    let scratch = Scratch::new();
    let audit_log = scratch.path().join("audit.jsonl").display().to_string();
    let launch = Launch::one_drive(&scratch).arg(format!("--audit-log={audit_log}"));
    let server = started(&launch);
    server.await_log("aws dynamodb list-tables");
    assert!(!server.log().contains("--endpoint-url"), "{}", server.log());
    pass(script("requests/one_address.py", &server, &scratch).env("UC_AUDIT_LOG", &audit_log));
}

#[test]
fn an_upgraded_cluster_keeps_its_tables_apart_until_an_operator_switches() {
    let scratch = Scratch::new();
    let launch = Launch::one_drive(&scratch);
    let dir = scratch.data().display().to_string();
    let ask = |words: [&str; 2]| {
        undercroft(&scratch, &[words.as_slice(), &["--json", "--dir", &dir]].concat()).json()
    };
    started(&launch.clone().arg("--speaks=3")).stop();
    let server = started(&launch);
    server.await_log(&format!("undercroft one-address on --dir {dir}` adds DynamoDB"));
    ask(["upgrade", "finalize"]);
    assert_eq!(ask(["one-address", "status"])["is_on"], false);
    let status = || undercroft(&scratch, &["status", "--dir", &dir]).stdout;
    assert!(status().contains("Tables:    only at the tables' port"), "{}", status());
    ask(["one-address", "on"]);
    assert!(status().contains("Tables:    at the S3 address"), "{}", status());
    server.stop();
    started(&launch).await_log("DynamoDB, SQS, IAM and STS");
}

#[test]
fn a_trace_and_the_switch_cover_every_machine() {
    soak::needs!(Python);
    let first = Machine::first(Place::Here);
    let server = first.start();
    let second = first.invite_gateway(Place::Here);
    let gateway = second.start();
    let client = script("operate/live_trace.py", &server, &first.home)
        .env("UC_META", &first.home.path().join("meta").display().to_string())
        .env("UC_GATEWAY", gateway.s3())
        .env("UC_GATEWAY_NODE", &second.node())
        .env("UC_GATEWAY_PID", &gateway.pid().to_string());
    pass(client);
    assert!(!server.log().contains("TraceRequests"), "{}", server.log());
}
