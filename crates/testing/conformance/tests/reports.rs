//! Reports reach a bucket, a webhook and a real PostgreSQL. `reports.py` has the steps.
#![allow(clippy::disallowed_methods, reason = "a test has files of its own")]

use conformance::{Client, Launch, Scratch, Server, server_binary};
use servers::{Postgres, free_port};

#[test]
fn every_sink_ends_with_each_row_once() {
    soak::needs!(Python, Postgres);
    let (scratch, port) = (Scratch::new(), free_port());
    let file = |name: &str| scratch.path().join(name).display().to_string();
    let own = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()]).expect("a certificate");
    std::fs::write(file("ca.pem"), own.cert.pem()).expect("written");
    let mut postgres =
        Postgres::start_with_tls(port, &own.cert.pem(), &own.signing_key.serialize_pem());
    postgres.sql("postgres", "ALTER ROLE uc PASSWORD 'sesame@1'");

    let launch = Launch::serve(&scratch, &["drive"])
        .arg("--usage-hour=1s")
        .arg("--allow-outbound=127.0.0.1");
    let launch =
        launch.arg("--outbound-ca-file").arg(file("ca.pem")).arg("--audit-log").arg(file("audit"));
    let server = launch.start().unwrap_or_else(|refused| panic!("{}", refused.said));
    let step = |server: &Server, name: &str| {
        Client::script("usage/reports.py", server, &scratch)
            .args(&[name, &file(""), &port.to_string()])
            .env("UC_PROGRAM", &server_binary().display().to_string())
            .succeed();
        assert!(!server.log().contains("sesame"), "{}", server.log());
    };
    step(&server, "add");
    postgres.crash();
    step(&server, "outage");
    postgres.resume(&[]);
    let server = server.restart();
    step(&server, "catch_up");
    for dataset in ["usage", "costs", "machines"] {
        let query = format!("SET timezone = 'UTC'; SELECT json_agg(t) FROM undercroft_{dataset} t");
        std::fs::write(file(&format!("{dataset}.json")), postgres.sql("postgres", &query))
            .expect("written");
    }
    step(&server, "compare");
    server.stop();
    let audit = std::fs::read_to_string(file("audit")).expect("the audit log");
    assert!(audit.contains("add_report") && !audit.contains("sesame"), "{audit}");
}
