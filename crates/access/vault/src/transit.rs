//! The calls `encrypt` and `decrypt` of the transit engine.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bucket_keys::{KeyService, ServiceCiphertext, ServiceError};
use http::header::CONTENT_TYPE;
use http::{Method, Request, StatusCode};
use outbound::wire::read_token;
use outbound::{CallLimits, HttpReply, OutboundClient, ProxyRules, RequestBody, TrustedRoots};
use parking_lot::Mutex;
use runtime::Clock;
use runtime::disk::Disk;
use serde_json::{Value, json};
use zeroize::Zeroizing;

use crate::watch::VaultObservations;
use crate::{SettingsError, VaultAddress};

const LIMITS: CallLimits =
    CallLimits { deadline: Duration::from_secs(5), reply_max_bytes: REPLY_MAX_BYTES };
/// Vault's replies have a few hundred bytes.
pub(crate) const REPLY_MAX_BYTES: usize = 64 * 1024;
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
    /// The PEM file with the certificates that an https server is verified against; `None` for the system's.
    pub ca_file: Option<PathBuf>,
    /// The proxies on the way to the server.
    pub proxies: ProxyRules,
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
    client: OutboundClient,
    disk: Arc<dyn Disk>,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) observed: Mutex<VaultObservations>,
}

impl VaultTransit {
    /// Validates the settings and their files. Does not contact Vault.
    ///
    /// # Errors
    /// [`SettingsError`].
    pub fn new(
        options: VaultOptions,
        disk: Arc<dyn Disk>,
        clock: Arc<dyn Clock>,
    ) -> Result<Self, SettingsError> {
        if !is_name(&options.key) || !options.mount.split('/').all(is_name) {
            return Err(SettingsError::Name);
        }
        read_token(&*disk, &options.token_file, "").map_err(SettingsError::TokenFile)?;
        let roots = match options.address.0.endpoint().is_tls {
            true => TrustedRoots::file_or_system(&*disk, options.ca_file.as_deref()),
            false => Ok(TrustedRoots::empty()),
        };
        let tls = roots.and_then(TrustedRoots::into_client).map_err(SettingsError::CaFile)?;
        // `VaultAddress` has its own rule.
        let client = OutboundClient::unguarded(tls, options.proxies.clone(), clock.clone());
        Ok(Self { client, options, disk, clock, observed: Mutex::default() })
    }

    /// Posts `body` to `/v1/PATH`, or gets that path. `verb` names the call in errors.
    pub(crate) async fn ask(
        &self,
        verb: &str,
        path: &str,
        body: Option<Value>,
    ) -> Result<Value, ServiceError> {
        let VaultOptions { address, token_file, .. } = &self.options;
        let token = read_token(&*self.disk, token_file, "").map_err(|error| {
            ServiceError(format!("the file of Vault's token cannot be used: {error}"))
        })?;
        let request = Request::builder()
            .method(if body.is_some() { Method::POST } else { Method::GET })
            .uri(format!("{}/v1/{path}", address.0.endpoint().origin()))
            .header(CONTENT_TYPE, "application/json")
            .header("x-vault-request", "true")
            .header("x-vault-token", token)
            .body(body.map(|body| body.to_string().into()).unwrap_or_default())
            .map_err(|error| ServiceError(format!("the request to Vault is malformed: {error}")))?;
        let sent = self.client.call(request.map(RequestBody::Repeatable), LIMITS).await;
        let HttpReply { status, body: reply, .. } =
            sent.map_err(|error| ServiceError(format!("the connection to Vault failed: {error}")))?;
        let reply: Value = serde_json::from_slice(&reply).unwrap_or_default();
        if status != StatusCode::OK {
            let (code, said) = (status.as_u16(), quoted_errors(&reply));
            return Err(ServiceError(format!("Vault answered {verb} with status {code}{said}")));
        }
        Ok(reply)
    }

    /// Posts `body` to `/v1/MOUNT/VERB/KEY`, and returns the field `wanted` of the reply's `data`.
    async fn call(
        &self,
        verb: &str,
        key: &str,
        body: Value,
        wanted: &str,
    ) -> Result<Zeroizing<String>, ServiceError> {
        let path = format!("{}/{verb}/{key}", self.options.mount);
        let mut reply = self.ask(verb, &path, Some(body)).await.inspect_err(|error| {
            self.observed.lock().failed_call = Some((self.clock.monotonic(), error.to_string()));
        })?;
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

pub(crate) fn unusable(field: &str) -> ServiceError {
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
