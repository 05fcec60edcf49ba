//! The keyring and Vault as an operator meets them: objects stay readable, or the server says which key it lacks.
#![allow(clippy::disallowed_methods)] // A test has files, threads and sockets of its own.

use std::fs;
use std::io::{BufRead as _, BufReader, Write as _};
use std::net::{TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use conformance::{Client, Launch, Scratch, Server, get, undercroft};
use serde_json::{Value, json};

use crate::keyring::ask;
use crate::lifecycle::{await_health, await_status};

const TOKEN: &str = "token-of-the-mock";

pub(crate) fn started(launch: &Launch) -> Server {
    launch.start().unwrap_or_else(|refused| panic!("{}", refused.said))
}

pub(crate) fn outage(server: &Server, scratch: &Scratch, args: &[&str]) {
    Client::script("faults/outage.py", server, scratch).args(args).succeed();
}

#[test]
fn a_lost_keyring_returns_from_a_later_drive_and_is_never_replaced() {
    soak::needs!(Python);
    let scratch = Scratch::new();
    let path = |name: &str| scratch.path().join(name);
    let (file, copy) = (path("meta/keyring.json"), path("b/meta/keyring.copy.json"));
    let server = started(&Launch::serve(&scratch, &["a"]));
    outage(&server, &scratch, &["fill"]);
    let added = scratch.folder("b").display().to_string();
    undercroft(&scratch, &["drive", "add", &added, "--meta", "meta"]).succeeded();
    await_health(&server, |_| copy.exists());
    server.stop();

    fs::remove_file(&file).expect("the keyring");
    fs::remove_file(path("a/meta/keyring.copy.json")).expect("a copy");
    fs::rename(&copy, path("saved")).expect("the copy of the new drive");
    let server = started(&Launch::serve(&scratch, &["a", "b"]));
    let health = await_status(&server, "unhealthy");
    assert!(health["problems"].to_string().contains("the keyring is missing"), "{health:#}");
    let status = undercroft(&scratch, &["status", "--meta", "meta"]);
    assert!(status.stdout.contains("meta/keyring.json"), "{status:?}");
    assert_eq!(get(server.admin(), "/readyz").expect("an answer").status, 503);
    outage(&server, &scratch, &["keyless", "keyring"]);
    let verified = undercroft(&scratch, &["meta", "verify", "--json", "--meta", "meta"]);
    assert!(verified.stdout.contains("keyring_missing"), "{verified:?}");
    assert!(!file.exists());

    fs::rename(path("saved"), &copy).expect("moved back");
    await_health(&server, |health| health["status"] != "unhealthy");
    outage(&server, &scratch, &["back"]);
    assert!(file.exists());
    server.stop();
}

/// Serves a transit engine whose ciphertext is the plaintext behind a prefix. Returns its URL.
fn mock_vault(is_sealed: Arc<AtomicBool>) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
    let url = format!("http://{}", listener.local_addr().expect("an address"));
    std::thread::spawn(move || {
        for stream in listener.incoming().flatten() {
            answer(stream, is_sealed.load(Ordering::Relaxed));
        }
    });
    url
}

fn answer(stream: TcpStream, is_sealed: bool) -> Option<()> {
    let mut reader = BufReader::new(&stream);
    let lines = (&mut reader).lines().map_while(Result::ok);
    let head: String = lines.take_while(|line| !line.is_empty()).collect();
    let body = match head.starts_with("GET") {
        true => Value::Null,
        false => serde_json::Deserializer::from_reader(reader).into_iter().next()?.ok()?,
    };
    let (status, reply) = if is_sealed {
        (503, json!({ "errors": ["Vault is sealed"] }))
    } else if !head.contains(TOKEN) {
        (403, json!({ "errors": ["permission denied"] }))
    } else if head.starts_with("GET /v1/auth/token/lookup-self ") {
        (200, json!({ "data": { "ttl": 9, "period": 86_400, "renewable": true } }))
    } else if head.starts_with("POST /v1/auth/token/renew-self ") {
        (200, json!({ "auth": { "lease_duration": 86_400 } }))
    } else if head.starts_with("POST /v1/transit/encrypt/undercroft ") {
        let ciphertext = format!("vault:v1:{}", body["plaintext"].as_str()?);
        (200, json!({ "data": { "ciphertext": ciphertext } }))
    } else {
        let plaintext = body["ciphertext"].as_str()?.strip_prefix("vault:v1:")?;
        (200, json!({ "data": { "plaintext": plaintext } }))
    };
    let reply = reply.to_string();
    write!(
        &stream,
        "HTTP/1.1 {status} X\r\nconnection: close\r\ncontent-length: {}\r\n\r\n{reply}",
        reply.len()
    )
    .ok()
}

#[test]
fn objects_wait_for_a_sealed_vault_and_can_leave_it() {
    soak::needs!(Python);
    let (scratch, is_sealed) = (Scratch::new(), Arc::new(AtomicBool::new(false)));
    fs::write(scratch.path().join("token"), TOKEN).expect("written");
    let address = format!("--vault-address={}", mock_vault(is_sealed.clone()));
    let plain = || Launch::serve(&scratch, &["a"]);
    let with_vault = || plain().arg(&address).arg("--vault-token-file=token");
    let server = started(&with_vault());
    outage(&server, &scratch, &["fill"]);
    server.stop();

    is_sealed.store(true, Ordering::Relaxed);
    let server = started(&with_vault().arg("--vault-decrypt-only"));
    outage(&server, &scratch, &["keyless", "Vault is sealed"]);
    let rewrap = || undercroft(&scratch, &["kms", "rewrap", "--json", "--meta", "meta"]);
    rewrap().refused("Vault is sealed");
    is_sealed.store(false, Ordering::Relaxed);
    assert_eq!(rewrap().json(), json!({ "bucket_keys": 1, "wrapped_by": "keyring" }));
    assert!(!server.log().contains(TOKEN));
    server.stop();

    let server = started(&plain());
    outage(&server, &scratch, &["back"]);
    server.stop();
}

#[test]
fn a_start_stays_locked_until_vault_gives_its_share() {
    soak::needs!(Python);
    let scratch = Scratch::new();
    let is_sealed = Arc::new(AtomicBool::new(false));
    fs::write(scratch.path().join("token"), TOKEN).expect("written");
    let address = format!("--vault-address={}", mock_vault(is_sealed.clone()));
    let launch = Launch::serve(&scratch, &["a"]).arg(address).arg("--vault-token-file=token");
    let launch = launch.arg("--unlock-vault");
    let server = started(&launch);
    outage(&server, &scratch, &["fill"]);
    ask(&scratch, "key save saved.json").succeeded();
    await_health(&server, |_| ask(&scratch, "key shares status --json").json()["state"] == "on");
    server.stop();
    assert!(!scratch.path().join("meta/keyring.json").exists());

    is_sealed.store(true, Ordering::Relaxed);
    let is_locked = || {
        let status = ask(&scratch, "status");
        let said = status.stdout + &status.stderr;
        said.contains("locked") && said.contains("Vault is sealed")
    };
    assert!(launch.start_and_kill_when(Duration::from_secs(60), is_locked));
    is_sealed.store(false, Ordering::Relaxed);
    let server = started(&launch);
    outage(&server, &scratch, &["back"]);
    server.stop();
}

#[test]
fn health_follows_vaults_token_without_any_request() {
    let scratch = Scratch::new();
    fs::write(scratch.path().join("token"), "expired").expect("written");
    let address = format!("--vault-address={}", mock_vault(Arc::default()));
    let server =
        started(&Launch::serve(&scratch, &["a"]).arg(address).arg("--vault-token-file=token"));
    await_health(&server, |health| health["problems"].to_string().contains("permission denied"));
    assert_eq!(server.metric("undercroft_vault_failing"), 1.0);

    fs::write(scratch.path().join("token"), TOKEN).expect("written");
    let tomorrow = std::time::UNIX_EPOCH.elapsed().expect("after 1970").as_secs_f64() + 86_000.0;
    await_health(&server, |health| {
        conformance::post(server.admin(), "/workers/vault/run").expect("an answer");
        !health["problems"].to_string().contains("Vault")
            && server.metric("undercroft_vault_token_expiry_timestamp_seconds") > tomorrow
    });
    assert_eq!(server.metric("undercroft_vault_failing"), 0.0);
    server.stop();
}
