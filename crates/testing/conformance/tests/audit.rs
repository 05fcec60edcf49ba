//! The audit log and the access logs of buckets, against the real binary.
#![allow(clippy::disallowed_methods, reason = "a test has files and threads of its own")]

use std::io::{Read as _, Write as _};
use std::net::TcpListener;
use std::sync::mpsc::{Receiver, channel};

use conformance::{Client, Launch, ROOT, Scratch, Server, get, metric, undercroft};
use serde_json::Value;

fn started(launch: &Launch) -> Server {
    launch.start().unwrap_or_else(|refused| panic!("{}", refused.said))
}

fn parsed(text: &str) -> Vec<Value> {
    text.lines().map(|line| serde_json::from_str(line).expect(line)).collect()
}

/// Answers every POST with 204, after it has passed the request on.
fn serve_webhook(listener: TcpListener) -> Receiver<String> {
    let (sender, requests) = channel();
    std::thread::spawn(move || {
        for mut stream in listener.incoming().map_while(Result::ok) {
            let (mut request, mut piece) = (String::new(), [0; 4096]);
            let is_whole = |request: &str| {
                let (head, body) = request.split_once("\r\n\r\n").unwrap_or_default();
                head.lines().any(|line| line == format!("content-length: {}", body.len()))
            };
            while !is_whole(&request) {
                let len = stream.read(&mut piece).expect("a request");
                assert_ne!(len, 0, "{request}");
                request.push_str(&String::from_utf8_lossy(&piece[..len]));
            }
            sender.send(request).expect("the test waits");
            stream
                .write_all(b"HTTP/1.1 204 No Content\r\nconnection: close\r\n\r\n")
                .expect("written");
        }
    });
    requests
}

#[test]
fn a_rotating_file_has_every_kind_of_event_and_no_secret() {
    soak::needs!(Python);
    let scratch = Scratch::with_other_account();
    let folder = scratch.folder("audit");
    let launch = Launch::light(&scratch).arg(format!("--audit-log={}/log", folder.display()));
    let launch = launch.arg("--audit-file-size=4KiB").arg("--audit-files-kept=1000");
    let server = started(&launch.arg("--bucket-log-interval=100ms"));
    let script =
        Client::script("access/audit.py", &server, &scratch).args(&["Audit", "AccessLogs"]);
    let finished = script.env("UC_AUDIT", &folder.display().to_string()).succeed();
    assert!(finished.stdout.contains("ran 8 failed 0"), "{finished}");
    server.await_log("allow s3:PutObject for the service logging.s3.amazonaws.com");
    let metrics = get(server.admin(), "/metrics").expect("metrics").text();
    assert!(metric(&metrics, "undercroft_bucket_log_lost_records_total", &[]) > Some(0.0));
    assert_eq!(metric(&metrics, "undercroft_audit_lost_lines_total", &[]), Some(0.0));
    assert_eq!(get(server.admin(), "/v1/tenants").expect("an answer").status, 401);
    undercroft(&scratch, &["tenant", "create", "auditors", "--dir", "data"]).succeeded();
    server.stop();

    let files = std::fs::read_dir(&folder).expect("listed");
    let read = |file: std::fs::DirEntry| std::fs::read_to_string(file.path()).expect("readable");
    let files: Vec<String> = files.map_while(Result::ok).map(read).collect();
    assert!(files.len() > 1 && files.iter().all(|text| text.len() <= 4096));
    let all = files.concat();
    let lines = parsed(&all);
    let is_change =
        |line: &Value| line["event"] == "change" && line.to_string().contains("auditors");
    assert!(lines.iter().any(is_change), "{all}");
    assert!(
        lines.iter().any(|line| line["event"] == "authentication" && line["service"] == "admin")
    );
    for secret in [ROOT.secret_access_key, "misplacedsecret", "Signature="] {
        assert!(!all.contains(secret), "{secret}");
    }
}

#[test]
fn a_listed_webhook_gets_the_narrow_scope_and_a_shutdown_delivers_both_logs() {
    soak::needs!(Python);
    let scratch = Scratch::with_other_account();
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
    let address = listener.local_addr().expect("an address");
    let token = scratch.path().join("token");
    std::fs::write(&token, "hook-token\n").expect("written");
    let launch = Launch::light(&scratch).arg(format!("--audit-log=http://{address}/in"));
    let launch = launch.arg(format!("--audit-token-file={}", token.display()));
    let refused = launch.start().expect_err("the webhook is not listed");
    assert!(refused.said.contains(&format!("--allow-outbound {address}")), "{}", refused.said);

    let requests = serve_webhook(listener);
    let launch = launch.arg(format!("--allow-outbound={address}"));
    let launch = launch.arg("--audit-events=denials-and-changes");
    let server = started(&launch);
    Client::script("access/audit.py", &server, &scratch).arg("Shutdown.test_before").succeed();
    server.stop();
    let server = started(&launch);
    Client::script("access/audit.py", &server, &scratch).arg("Shutdown.test_after").succeed();
    assert_eq!(get(server.s3(), "/itself/last").expect("an answer").status, 403);
    server.stop();

    let mut lines = Vec::new();
    for request in requests.try_iter() {
        let (head, body) = request.split_once("\r\n\r\n").expect("a head");
        assert!(head.starts_with("POST /in ") && head.contains("Bearer hook-token"), "{head}");
        lines.extend(parsed(body));
    }
    assert!(lines.iter().any(|line| line["action"] == "s3:PutBucketLogging"), "{lines:?}");
    assert!(!lines.iter().any(|line| line["action"] == "s3:ListBucket"), "{lines:?}");
    assert_eq!(lines.last().expect("a line")["resource"], "arn:aws:s3:::itself/last");
}
