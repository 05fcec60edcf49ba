//! The client against a server on loopback that gives one prepared reply.
#![allow(clippy::disallowed_methods, reason = "tests prepare files")]

use std::sync::Arc;

use bucket_keys::{KeyService as _, ServiceCiphertext};
use runtime::disk::RealDisk;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpListener;

use crate::transit::REPLY_MAX_BYTES;
use crate::*;

struct MockVault {
    listener: TcpListener,
    options: VaultOptions,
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
            ca_file: dir.path().join("ca.pem"),
            mount: "team/transit".to_owned(),
            key: "new".to_owned(),
            is_decrypt_only: false,
        };
        std::fs::write(&options.token_file, "first\n").expect("written");
        Self { listener, options, _dir: dir }
    }

    fn client(&self) -> VaultTransit {
        VaultTransit::new(self.options.clone(), Arc::new(RealDisk)).expect("valid settings")
    }

    /// Reads one request, sends `reply`, and returns the request.
    async fn answer(&self, reply: &str) -> String {
        let (mut stream, _) = self.listener.accept().await.expect("a connection");
        let mut request = Vec::new();
        while !request.ends_with(b"}") {
            assert_ne!(stream.read_buf(&mut request).await.expect("a request"), 0);
        }
        // The client may stop reading a reply that is too long.
        let _ = stream.write_all(reply.as_bytes()).await;
        String::from_utf8(request).expect("text")
    }
}

fn reply(status: u16, body: &str) -> String {
    format!("HTTP/1.1 {status} X\r\ncontent-length: {}\r\n\r\n{body}", body.len())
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

    std::fs::write(&mock.options.token_file, "second").expect("written");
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
        VaultTransit::new(options, Arc::new(RealDisk)).err().expect("refused")
    };
    assert!(matches!(refusal(|it| it.key = "a/b".to_owned()), SettingsError::Name));
    assert!(matches!(refusal(|it| it.mount = "a/../b".to_owned()), SettingsError::Name));
    assert!(matches!(refusal(|it| it.token_file.push("absent")), SettingsError::TokenFile(_)));
    std::fs::write(&mock.options.ca_file, "no PEM").expect("written");
    let with_tls = |it: &mut VaultOptions| it.address = "https://v.example".parse().expect("a URL");
    assert!(matches!(refusal(with_tls), SettingsError::CaFile(_)));
    std::fs::write(&mock.options.token_file, "two\nlines").expect("written");
    assert!(matches!(refusal(|_| ()), SettingsError::TokenFile(_)));
}
