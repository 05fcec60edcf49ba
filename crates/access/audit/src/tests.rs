//! The log against a file, and against a webhook on loopback that the test starts.
#![allow(clippy::disallowed_methods, reason = "tests prepare files")]

use std::sync::Arc;

use outbound::{OutboundClient, OutboundOptions};
use runtime::RealClock;
use runtime::disk::RealDisk;
use serde_json::Value;
use tenancy::RequestContext;
use tenancy::audit::{AuthenticationFailure, ChangeEvent};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpListener;

use crate::*;

fn start(
    destination: &str,
    listed: &[&str],
    token_file: Option<PathBuf>,
) -> Result<AuditLog, OpenError> {
    let clock = Arc::new(RealClock::new());
    let allowed = listed.iter().map(|host| host.parse().expect(host)).collect();
    let client = OutboundClient::new(
        &OutboundOptions { allowed, ..OutboundOptions::default() },
        &RealDisk,
        clock.clone(),
    );
    let destination = destination.parse().expect(destination);
    let options = AuditOptions { destination, scope: AuditScope::All, rotation: None, token_file };
    AuditLog::start(&options, &client.expect("a client"), Arc::new(RealDisk), clock)
}

fn change(log: &AuditLog, target: &str) {
    let context = &RequestContext::default();
    log.sink().record_change(&ChangeEvent {
        operator: "o",
        operation: "c",
        target,
        context,
        error: None,
    });
}

/// Reads one request whose body is lines of JSON, and answers with `status`.
async fn answer(listener: &TcpListener, status: u16) -> String {
    let (mut stream, _) = listener.accept().await.expect("a connection");
    let mut request = Vec::new();
    while !request.ends_with(b"}\n") {
        assert_ne!(stream.read_buf(&mut request).await.expect("a request"), 0);
    }
    let reply = format!("HTTP/1.1 {status} X\r\nconnection: close\r\ncontent-length: 0\r\n\r\n");
    stream.write_all(reply.as_bytes()).await.expect("written");
    String::from_utf8(request).expect("text")
}

#[tokio::test]
async fn a_full_queue_announces_its_loss_and_keeps_an_operators_change() {
    let file = tempfile::NamedTempFile::new().expect("a file");
    let log = start(file.path().to_str().expect("a path"), &[], None).expect("opens");
    // The writer shares this thread, so it runs only at `close`.
    let (operation, context) = (&"x".repeat(100_000), &RequestContext::default());
    let failure =
        AuthenticationFailure { service: "s3", operation, access_key: None, code: "c", context };
    (0..100).for_each(|_| log.sink().record_failure(&failure));
    change(&log, operation);
    log.close().await;
    let text = std::fs::read_to_string(file.path()).expect("readable");
    let lines: Vec<Value> =
        text.lines().map(|line| serde_json::from_str(line).expect("JSON")).collect();
    let [failures @ .., change, loss] = &lines[..] else { panic!("too few lines") };
    assert_eq!((&change["event"], &loss["event"]), (&"change".into(), &"loss".into()));
    assert_eq!(loss["lines"], 100 - failures.len());
}

#[tokio::test]
async fn a_webhook_gets_a_batch_again_unless_it_rejects_it() {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let address = listener.local_addr().expect("an address").to_string();
    let url = format!("http://{address}/in");
    assert!(matches!(start(&url, &[], None), Err(OpenError::Webhook(_))));

    let token = tempfile::NamedTempFile::new().expect("a file");
    let start = || start(&url, &[&address], Some(token.path().to_owned()));
    assert!(matches!(start(), Err(OpenError::TokenFile(_))));
    std::fs::write(token.path(), "first\n").expect("written");
    let log = start().expect("opens");
    change(&log, "a");
    change(&log, "b");
    let request = answer(&listener, 503).await;
    assert!(request.contains("authorization: Bearer first\r\n"), "{request}");
    assert_eq!(request.matches("\"change\"").count(), 2, "{request}");
    std::fs::write(token.path(), "other").expect("written");
    assert_eq!(answer(&listener, 200).await, request.replace("first", "other"));

    change(&log, "c");
    assert!(answer(&listener, 400).await.contains(r#""resource":"c""#));
    let (loss, ()) = tokio::join!(answer(&listener, 200), log.close());
    assert!(loss.ends_with("\"event\":\"loss\",\"lines\":1}\n"), "{loss}");
}
