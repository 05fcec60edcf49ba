//! The listeners as a proxy or another machine meets them.

use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::time::Duration;

use conformance::{Launch, Scratch, Server, undercroft};

const TOKEN: &str = "the-token-of-the-operators";
const PAUSE: &str = "POST /workers/repair/pause";
const PROXIED: &str = "x-forwarded-for: 127.0.0.1\r\n";

fn start(scratch: &Scratch, flags: &[&str]) -> Server {
    let launch = Launch::serve(scratch, &["a"]).env("UNDERCROFT_ADMIN_TOKEN", TOKEN);
    let launch = flags.iter().copied().fold(launch, Launch::arg);
    launch.start().unwrap_or_else(|refused| panic!("{}", refused.said))
}

/// Sends `request`, and reads until the server closes the connection.
fn exchange(url: &str, request: &str) -> String {
    let mut stream = TcpStream::connect(url.trim_start_matches("http://")).expect("a connection");
    stream.set_read_timeout(Some(Duration::from_secs(45))).expect("set");
    stream.write_all(request.as_bytes()).expect("sent");
    let mut reply = String::new();
    stream.read_to_string(&mut reply).expect("closed in time");
    reply
}

fn status(server: &Server, line: &str, headers: &str) -> u16 {
    let request = format!("{line} HTTP/1.0\r\nhost: localhost\r\n{headers}\r\n");
    exchange(server.admin(), &request)[9..12].parse().expect("a status")
}

#[test]
fn steering_through_a_proxy_needs_the_token() {
    let scratch = Scratch::new();
    let server = start(&scratch, &[]);
    for header in [PROXIED, "forwarded: for=x\r\n", "via: 1.1 x\r\n", "x-real-ip: ::1\r\n"] {
        for order in ["resume", "run", "pause"] {
            assert_eq!(status(&server, &format!("POST /workers/repair/{order}"), header), 401);
        }
    }
    let with_token = |token: &str| format!("{PROXIED}authorization: Bearer {token}\r\n");
    assert_eq!(status(&server, PAUSE, &with_token("wrong")), 401);
    assert_eq!(server.workers()["repair"]["paused"], false);
    assert_eq!(status(&server, "GET /workers", PROXIED), 200);
    assert_eq!(status(&server, PAUSE, &with_token(TOKEN)), 200);
    assert_eq!(status(&server, PAUSE, ""), 200);
    server.stop();
}

#[test]
fn an_older_store_keeps_open_steering_until_the_operator_ends_it() {
    let scratch = Scratch::new();
    start(&scratch, &["--speaks=2"]).stop();
    let server = start(&scratch, &[]);
    undercroft(&scratch, &["upgrade", "finalize", "--meta", "meta"]).succeeded();
    let server = server.restart();
    server.await_log("--steer-without-token=false");
    assert_eq!(status(&server, PAUSE, PROXIED), 200);
    server.stop();
    let server = start(&scratch, &["--steer-without-token=false"]);
    assert_eq!(status(&server, PAUSE, PROXIED), 401);
    server.stop();
}

#[test]
fn the_log_hides_the_password_in_a_providers_url() {
    let scratch = Scratch::new();
    let server = start(&scratch, &[]);
    let token = format!("authorization: Bearer {TOKEN}\r\n");
    for url in [
        "https%3A%2F%2Fann%3Ahunter2%40idp.example",
        "https%3A%2F%2Fidp.example%3Fkey=hunter2",
        "https://ann:hunter2@idp.example",
        "ann:hunter2@idp.example",
    ] {
        assert_eq!(status(&server, &format!("DELETE /v1/providers/{url}"), &token), 404, "{url}");
    }
    assert_eq!(status(&server, "GET /v1/users/ann@example.com", &token), 404);
    server.await_log("/v1/users/ann@example.com");
    let log = server.log();
    assert!(log.contains("/v1/providers/(hidden)") && !log.contains("hunter2"), "{log}");
    server.stop();
}

#[test]
fn the_operator_sets_the_idle_time_of_connections() {
    let scratch = Scratch::new();
    let server = start(&scratch, &["--idle-timeout=1s"]);
    for url in [server.s3(), server.tables()] {
        assert_eq!(exchange(url, ""), "");
    }
    server.stop();
}
