//! The calls `encrypt` and `decrypt` of the transit engine.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bucket_keys::{KeyService, ServiceCiphertext, ServiceError};
use http::header::{CONTENT_TYPE, HOST};
use http::{HeaderValue, Request, StatusCode};
use http_body_util::Full;
use runtime::disk::Disk;
use runtime::off_the_runtime;
use serde_json::{Value, json};
use tokio_rustls::TlsConnector;
use zeroize::Zeroizing;

use crate::connection::{exchange, tls_connector};
use crate::{SettingsError, VaultAddress};

const TOKEN_MAX_BYTES: u64 = 16 * 1024;
/// A system's bundle of roots has about 200 KiB.
const CA_FILE_MAX_BYTES: u64 = 16 << 20;
/// Bounds the record of a bucket's keys. The ciphertext of a 4096-bit RSA key has 700 bytes.
const CIPHERTEXT_MAX_BYTES: usize = 1024;
const NAME_MAX_BYTES: usize = 128;
/// Most characters of Vault's own error that a reason quotes.
const QUOTE_MAX_CHARS: usize = 200;

/// The settings of a [`VaultTransit`].
#[derive(Clone, Debug)]
pub struct VaultOptions {
    /// The server.
    pub address: VaultAddress,
    /// The file that holds the token.
    pub token_file: PathBuf,
    /// The PEM file with the certificates that an https server is verified against.
    pub ca_file: PathBuf,
    /// The path of the transit engine, after its namespace if it has one.
    pub mount: String,
    /// The name of the key for new ciphertexts.
    pub key: String,
    /// Set while bucket keys move back to the keyring.
    pub is_decrypt_only: bool,
}

/// A transit engine.
pub struct VaultTransit {
    options: VaultOptions,
    tls: Option<TlsConnector>,
    disk: Arc<dyn Disk>,
}

impl VaultTransit {
    /// Validates the settings and their files. Does not contact Vault.
    ///
    /// # Errors
    /// [`SettingsError`].
    pub fn new(options: VaultOptions, disk: Arc<dyn Disk>) -> Result<Self, SettingsError> {
        if !is_name(&options.key) || !options.mount.split('/').all(is_name) {
            return Err(SettingsError::Name);
        }
        read_token(&*disk, &options.token_file).map_err(SettingsError::TokenFile)?;
        let connector = || tls_connector(&read_file(&*disk, &options.ca_file, CA_FILE_MAX_BYTES)?);
        let tls = options.address.is_https.then(connector).transpose();
        Ok(Self { tls: tls.map_err(SettingsError::CaFile)?, options, disk })
    }

    /// Posts `body` to `/v1/MOUNT/VERB/KEY`, and returns the field `wanted` of the reply's `data`.
    async fn call(
        &self,
        verb: &str,
        key: &str,
        body: Value,
        wanted: &str,
    ) -> Result<Zeroizing<String>, ServiceError> {
        let VaultOptions { address, token_file, mount, .. } = &self.options;
        let token = read_token(&*self.disk, token_file).map_err(|error| {
            ServiceError(format!("the file of Vault's token cannot be used: {error}"))
        })?;
        let request = Request::post(format!("/v1/{mount}/{verb}/{key}"))
            .header(HOST, &address.authority)
            .header(CONTENT_TYPE, "application/json")
            .header("x-vault-request", "true")
            .header("x-vault-token", token)
            .body(Full::from(body.to_string()))
            .map_err(|error| ServiceError(format!("the request to Vault is malformed: {error}")))?;
        let (status, reply) = exchange(address, self.tls.as_ref(), request)
            .await
            .map_err(|error| ServiceError(format!("the connection to Vault failed: {error}")))?;
        let mut reply: Value = serde_json::from_slice(&reply).unwrap_or_default();
        if status != StatusCode::OK {
            let (code, said) = (status.as_u16(), quoted_errors(&reply));
            return Err(ServiceError(format!("Vault answered {verb} with status {code}{said}")));
        }
        match reply.get_mut("data").and_then(|data| data.get_mut(wanted)).map(Value::take) {
            Some(Value::String(text)) => Ok(Zeroizing::new(text)),
            _ => Err(unusable(wanted)),
        }
    }
}

#[async_trait::async_trait]
impl KeyService for VaultTransit {
    fn wraps_new_keys(&self) -> bool {
        !self.options.is_decrypt_only
    }

    async fn encrypt(&self, plaintext: &[u8]) -> Result<ServiceCiphertext, ServiceError> {
        let (key, body) = (&self.options.key, json!({ "plaintext": STANDARD.encode(plaintext) }));
        let ciphertext = self.call("encrypt", key, body, "ciphertext").await?;
        if ciphertext.len() > CIPHERTEXT_MAX_BYTES {
            return Err(unusable("ciphertext"));
        }
        Ok(ServiceCiphertext { key: key.clone(), ciphertext: ciphertext.to_string() })
    }

    async fn decrypt(
        &self,
        wrapped: &ServiceCiphertext,
    ) -> Result<Zeroizing<Vec<u8>>, ServiceError> {
        // The name comes from a record, and becomes part of a path.
        if !is_name(&wrapped.key) {
            return Err(ServiceError("the stored name of Vault's key is damaged".to_owned()));
        }
        let body = json!({ "ciphertext": wrapped.ciphertext });
        let plaintext = self.call("decrypt", &wrapped.key, body, "plaintext").await?;
        STANDARD.decode(plaintext.as_bytes()).map(Zeroizing::new).map_err(|_| unusable("plaintext"))
    }
}

fn unusable(field: &str) -> ServiceError {
    ServiceError(format!("Vault's reply has no usable `{field}`"))
}

/// The list `errors` of a reply as one short line, after a colon; empty if there is none.
fn quoted_errors(reply: &Value) -> String {
    let errors = reply["errors"].as_array().into_iter().flatten().filter_map(Value::as_str);
    let words: Vec<&str> = errors.flat_map(str::split_whitespace).collect();
    let line = words.join(" ");
    let line: String = line.chars().filter(|c| !c.is_control()).take(QUOTE_MAX_CHARS).collect();
    if line.is_empty() { line } else { format!(": {line}") }
}

fn is_name(text: &str) -> bool {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte);
    (1..=NAME_MAX_BYTES).contains(&text.len())
        && !text.starts_with('.')
        && text.bytes().all(is_allowed)
}

fn read_token(disk: &dyn Disk, path: &Path) -> io::Result<HeaderValue> {
    let text = Zeroizing::new(read_file(disk, path, TOKEN_MAX_BYTES)?);
    let token = HeaderValue::from_bytes(text.trim_ascii()).ok().filter(|token| !token.is_empty());
    let mut token =
        token.ok_or_else(|| io::Error::other("it must hold one line with the token"))?;
    token.set_sensitive(true);
    Ok(token)
}

fn read_file(disk: &dyn Disk, path: &Path, max_bytes: u64) -> io::Result<Vec<u8>> {
    off_the_runtime(|| {
        let file = disk.open(path, false)?;
        match file.len()? {
            len if len > max_bytes => Err(io::Error::other("it is too large")),
            len => file.read_vec(len as usize, 0, true),
        }
    })
}
