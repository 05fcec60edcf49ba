//! The client against a server on loopback that gives one prepared reply.
#![allow(clippy::disallowed_methods, reason = "tests prepare files")]

use std::sync::Arc;
use std::time::Duration;

use bucket_keys::{KeyService as _, ServiceCiphertext};
use runtime::disk::RealDisk;
use runtime::{SimClock, Worker as _};
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpListener;

use crate::transit::REPLY_MAX_BYTES;
use crate::*;

struct MockVault {
    listener: TcpListener,
    options: VaultOptions,
    clock: Arc<SimClock>,
    _dir: tempfile::TempDir,
}

impl MockVault {
    async fn new() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let url = format!("http://{}", listener.local_addr().expect("an address"));
        let dir = tempfile::tempdir().expect("a directory");
        let options = VaultOptions {
            address: url.parse().expect("loopback"),
            token_file: dir.path().join("token"),
            ca_file: Some(dir.path().join("ca.pem")),
            proxies: outbound::ProxyRules::default(),
            mount: "team/transit".to_owned(),
            key: "new".to_owned(),
            is_decrypt_only: false,
        };
        std::fs::write(&options.token_file, "first\n").expect("written");
        Self { listener, options, clock: Arc::default(), _dir: dir }
    }

    fn client(&self) -> VaultTransit {
        VaultTransit::new(self.options.clone(), Arc::new(RealDisk), self.clock.clone())
            .expect("valid settings")
    }

    /// Reads one request, sends `reply`, and returns the request.
    async fn answer(&self, reply: &str) -> String {
        let (mut stream, _) = self.listener.accept().await.expect("a connection");
        let mut request = Vec::new();
        while !request.ends_with(if request.starts_with(b"GET") { b"\r\n\r\n" } else { b"}" }) {
            assert_ne!(stream.read_buf(&mut request).await.expect("a request"), 0);
        }
        // The client may stop reading a reply that is too long.
        let _ = stream.write_all(reply.as_bytes()).await;
        String::from_utf8(request).expect("text")
    }
}

fn reply(status: u16, body: &str) -> String {
    format!(
        "HTTP/1.1 {status} X\r\nconnection: close\r\ncontent-length: {}\r\n\r\n{body}",
        body.len()
    )
}

#[tokio::test]
async fn calls_use_the_current_token_and_the_key_of_the_ciphertext() {
    let mock = MockVault::new().await;
    let client = mock.client();
    let encrypted = reply(200, r#"{"data":{"ciphertext":"vault:v1:abc","key_version":1}}"#);
    let (wrapped, request) = tokio::join!(client.encrypt(b"key"), mock.answer(&encrypted));
    assert!(request.starts_with("POST /v1/team/transit/encrypt/new HTTP/1.1\r\n"), "{request}");
    assert!(request.contains("x-vault-token: first\r\n"), "{request}");
    assert!(request.ends_with(r#"{"plaintext":"a2V5"}"#), "{request}");

    std::fs::write(&mock.options.token_file, "\u{feff}second\r\n").expect("written");
    let wrapped = ServiceCiphertext { key: "old".to_owned(), ..wrapped.expect("encrypted") };
    let decrypted = reply(200, r#"{"data":{"plaintext":"a2V5"}}"#);
    let (plaintext, request) = tokio::join!(client.decrypt(&wrapped), mock.answer(&decrypted));
    assert_eq!(*plaintext.expect("decrypted"), b"key");
    assert!(request.starts_with("POST /v1/team/transit/decrypt/old "), "{request}");
    assert!(request.contains("x-vault-token: second\r\n"), "{request}");
    assert!(request.ends_with(r#"{"ciphertext":"vault:v1:abc"}"#), "{request}");
}

#[tokio::test]
async fn every_failure_has_a_short_reason() {
    let mock = MockVault::new().await;
    let client = mock.client();
    let wrapped = ServiceCiphertext { key: "new".to_owned(), ciphertext: "c".to_owned() };
    let denied = r#"{"errors":["1 error occurred:\n\t* permission denied\n\n"]}"#;
    let long_error = format!(r#"{{"errors":["{}"]}}"#, "e".repeat(5000));
    for (reply, reason) in [
        (reply(503, r#"{"errors":["Vault is sealed"]}"#), "status 503: Vault is sealed"),
        (reply(403, denied), "status 403: 1 error occurred: * permission denied"),
        (reply(400, &long_error), "status 400: eee"),
        (reply(307, ""), "status 307"),
        (reply(502, "<html>"), "status 502"),
        (reply(200, "<html>"), "no usable `plaintext`"),
        (reply(200, r#"{"data":{"plaintext":"not base64"}}"#), "no usable `plaintext`"),
        (reply(200, &" ".repeat(REPLY_MAX_BYTES + 1)), "connection to Vault failed"),
        ("HTTP/1.1 200 OK\r\ncontent-length: 9\r\n\r\n{".to_owned(), "connection to Vault failed"),
        (String::new(), "connection to Vault failed"),
    ] {
        let (result, _) = tokio::join!(client.decrypt(&wrapped), mock.answer(&reply));
        let said = result.expect_err(reason).to_string();
        assert!(said.contains(reason) && said.len() < 300, "{said}");
    }
}

#[tokio::test]
async fn unusable_settings_are_refused_at_the_start() {
    let mock = MockVault::new().await;
    let refusal = |change: fn(&mut VaultOptions)| {
        let mut options = mock.options.clone();
        change(&mut options);
        VaultTransit::new(options, Arc::new(RealDisk), mock.clock.clone()).err().expect("refused")
    };
    assert!(matches!(refusal(|it| it.key = "a/b".to_owned()), SettingsError::Name));
    assert!(matches!(refusal(|it| it.mount = "a/../b".to_owned()), SettingsError::Name));
    assert!(matches!(refusal(|it| it.token_file.push("absent")), SettingsError::TokenFile(_)));
    std::fs::write(mock.options.ca_file.as_ref().expect("a file"), "no PEM").expect("written");
    let with_tls = |it: &mut VaultOptions| it.address = "https://v.example".parse().expect("a URL");
    assert!(matches!(refusal(with_tls), SettingsError::CaFile(_)));
    std::fs::write(&mock.options.token_file, "two\nlines").expect("written");
    assert!(matches!(refusal(|_| ()), SettingsError::TokenFile(_)));
}

/// Runs one step of the worker, in which Vault expects these calls and gives these replies.
async fn watch(
    mock: &MockVault,
    client: &Arc<VaultTransit>,
    calls: &[(&str, &str)],
) -> VaultCondition {
    let serve = async {
        for (path, reply) in calls {
            let request = mock.answer(reply).await;
            assert!(request.contains(path), "{path}: {request}");
        }
    };
    let mut worker = VaultWatch(client.clone());
    let (stepped, ()) = tokio::join!(worker.step(), serve);
    assert_eq!(stepped.err(), client.condition().failure);
    client.condition()
}

fn data(data: Value) -> String {
    reply(200, &json!({ "data": data }).to_string())
}

#[tokio::test]
async fn the_token_is_renewed_and_its_end_is_foreseen() {
    let mock = MockVault::new().await;
    let (client, works) =
        (Arc::new(mock.client()), data(json!({ "ciphertext": "c", "plaintext": "" })));
    for (token, lease, expected) in [
        (json!({ "ttl": 0, "creation_ttl": 0 }), None, None),
        (json!({ "ttl": 950, "period": 1000, "renewable": true }), None, Some((950, true, false))),
        (
            json!({ "ttl": 50, "period": 1000, "renewable": true }),
            Some(1000),
            Some((1000, true, false)),
        ),
        (
            json!({ "ttl": 50, "creation_ttl": 1000, "renewable": true }),
            Some(49),
            Some((49, false, true)),
        ),
        (json!({ "ttl": 500, "creation_ttl": 1000 }), None, Some((500, false, false))),
    ] {
        let (token, renewed) =
            (data(token), reply(200, &json!({ "auth": { "lease_duration": lease } }).to_string()));
        let mut calls = vec![("GET /v1/auth/token/lookup-self ", &*token)];
        calls.extend(lease.map(|_| ("POST /v1/auth/token/renew-self ", &*renewed)));
        calls.extend([("/encrypt/", &*works), ("/decrypt/", &*works)]);
        let life = watch(&mock, &client, &calls).await.token;
        assert_eq!(
            life.map(|it| (it.remaining.as_secs(), it.is_periodic, it.is_expiring)),
            expected
        );
    }
    mock.clock.advance(Duration::from_secs(501));
    assert_eq!(client.condition().token.expect("known").remaining, Duration::ZERO);
    let replaced = [("lookup", &*reply(403, "")), ("encrypt", &*works), ("decrypt", &*works)];
    assert_eq!(watch(&mock, &client, &replaced).await.token, None);
}

#[tokio::test]
async fn a_refused_key_is_a_failure_and_a_refused_lookup_is_not() {
    let mock = MockVault::new().await;
    let (client, works) =
        (Arc::new(mock.client()), data(json!({ "ciphertext": "c", "plaintext": "" })));
    let denied = reply(403, "");
    let dead = watch(&mock, &client, &[("lookup", &denied), ("encrypt", &denied)]).await;
    assert_eq!(dead.failure.as_deref(), Some("Vault answered encrypt with status 403"));
    let narrow =
        watch(&mock, &client, &[("lookup", &denied), ("encrypt", &works), ("decrypt", &works)])
            .await;
    assert!(narrow.failure.is_none() && narrow.renewal_failure.is_some(), "{narrow:?}");

    let former = ServiceCiphertext { key: "former".to_owned(), ciphertext: "c".to_owned() };
    assert!(tokio::join!(client.decrypt(&former), mock.answer(&denied)).0.is_err());
    assert!(client.condition().failure.is_some());
    mock.clock.advance(Duration::from_secs(300));
    assert_eq!(client.condition().failure, None);
}
