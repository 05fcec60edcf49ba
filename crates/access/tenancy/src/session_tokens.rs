//! Session tokens. A token carries its whole session, so every process verifies it with the keyring alone.
//!
//! ```text
//! token  Base64url of:  01  sealed(secret access key (40)  deflated JSON of account and session)
//! ```
//! The seal also authenticates the version and the temporary key's id, so a token opens for exactly one id. The id has 80 random bits.
//! The secret stays outside the deflated part, whose length the client can influence and observe.

use std::collections::HashMap;
use std::fmt;
use std::io::{Read as _, Write as _};
use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use flate2::Compression;
use flate2::read::DeflateDecoder;
use flate2::write::DeflateEncoder;
use keys::{KeyId, Keyring, Purpose, sealing_key};
use parking_lot::RwLock;
use runtime::Entropy;
use serde::{Deserialize, Serialize};
use types::{AccessKeyId, AccountId, UnixMillis};
use zeroize::Zeroizing;

use crate::credentials::{SECRET_CHARS, random_secret};
use crate::identity::Session;
use crate::{AccessKey, CredentialKind, Keychain, Sealer, Secret, random};

const VERSION: u8 = 1;
/// The longest token. No character of a token needs escaping in a URL.
const TOKEN_MAX_CHARS: usize = 2000;
/// The longest JSON in a token.
const CONTENT_MAX_BYTES: usize = 32 << 10;
/// The cache of opened tokens starts over beyond this many bytes of tokens and JSON.
const CACHED_MAX_BYTES: usize = 8 << 20;

/// A temporary access key and the token that must accompany it.
#[derive(Debug)]
pub struct SessionKey {
    /// The key, whose `kind` has the session.
    pub key: AccessKey,
    /// The value of `x-amz-security-token`.
    pub token: Secret,
}

impl SessionKey {
    /// The token's length, in percent of the limit.
    pub fn packed_percent(&self) -> usize {
        percent(self.token.expose().len(), TOKEN_MAX_CHARS)
    }
}

/// A token was not issued.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum IssueError {
    /// The session needs this percentage of the room in a token.
    #[error("Packed policy consumes {0}% of allotted space, please use smaller policy.")]
    TooLarge(usize),
    /// This process cannot seal.
    #[error("the cluster's keyring is not on this machine yet: see its log, and try again")]
    NoKeyring,
}

/// A token was not accepted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TokenError {
    /// This cluster did not issue it for this key id, or its source key has left the configuration.
    #[error("the session token is invalid")]
    Invalid,
    /// Its time is over, or a rotation has retired the key that sealed it.
    #[error("the session token has expired")]
    Expired,
}

/// The source of the keys that seal tokens.
#[derive(Clone)]
pub(crate) enum KeyringSource {
    Cluster(Keychain),
    Own(Arc<Keyring>),
}

#[derive(Serialize, Deserialize)]
struct Content(AccountId, Session);

struct OpenedToken {
    token: Secret,
    sealed_under: KeyId,
    key: AccessKey,
    expires_at: UnixMillis,
}

/// Seals and opens tokens, and caches the opened ones.
#[derive(Default)]
pub(crate) struct SessionTokens {
    source: RwLock<Option<KeyringSource>>,
    /// With the bytes that the entries were parsed from. Only a token that opened enters.
    opened: RwLock<(HashMap<AccessKeyId, Arc<OpenedToken>>, usize)>,
}

impl fmt::Debug for SessionTokens {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("SessionTokens(…)")
    }
}

impl SessionTokens {
    pub(crate) fn set_source(&self, source: KeyringSource) {
        *self.source.write() = Some(source);
    }

    pub(crate) fn issue(
        &self,
        content: (AccountId, Session),
        sealer: Option<&Sealer>,
        entropy: &dyn Entropy,
    ) -> Result<SessionKey, IssueError> {
        let source = self.source.read().clone();
        let under = match (sealer, &source) {
            (Some(sealer), _) => sealer.session_key(),
            (None, Some(KeyringSource::Own(keyring))) => keyring.newest(Purpose::Control),
            (None, _) => return Err(IssueError::NoKeyring),
        };
        let content = Content(content.0, content.1);
        let json = serde_json::to_vec(&content).expect("texts and numbers are JSON");
        if json.len() > CONTENT_MAX_BYTES {
            return Err(IssueError::TooLarge(percent(json.len(), CONTENT_MAX_BYTES)));
        }
        let id = AccessKeyId::new(&format!("ASIA{}", random::capitals(entropy, 16)));
        let (id, secret) = (id.expect("capitals and digits are an id"), random_secret(entropy));
        let plain = Zeroizing::new([secret.expose().as_bytes(), &deflate(&json)].concat());
        let sealed = under.seal(entropy, &place(&id), &plain);
        let token = Secret::new(URL_SAFE_NO_PAD.encode([&[VERSION][..], &sealed].concat()));
        let Content(account, session) = content;
        let kind = CredentialKind::Temporary(Arc::new(session));
        let issued = SessionKey { key: AccessKey { account, id, secret, kind }, token };
        match issued.packed_percent() {
            ..=100 => Ok(issued),
            percent => Err(IssueError::TooLarge(percent)),
        }
    }

    pub(crate) fn open(
        &self,
        id: &AccessKeyId,
        token: &str,
        now: UnixMillis,
    ) -> Result<AccessKey, TokenError> {
        let source = self.source.read();
        let source = source.as_ref().ok_or(TokenError::Invalid)?;
        // The comparison may leak its time: a token without its secret signs nothing, and presigned URLs publish it.
        let cached = self.opened.read().0.get(id).cloned();
        let opened = match cached.filter(|opened| opened.token.expose() == token) {
            Some(opened) => opened,
            None => self.unseal(source, id, token).ok_or(TokenError::Invalid)?,
        };
        let is_retired = matches!(source, KeyringSource::Cluster(keychain)
            if !keychain.honours_session(opened.sealed_under, opened.expires_at));
        if is_retired || opened.expires_at <= now {
            return Err(TokenError::Expired);
        }
        Ok(opened.key.clone())
    }

    fn unseal(
        &self,
        source: &KeyringSource,
        id: &AccessKeyId,
        token: &str,
    ) -> Option<Arc<OpenedToken>> {
        if token.len() > TOKEN_MAX_CHARS {
            return None;
        }
        let bytes = URL_SAFE_NO_PAD.decode(token).ok()?;
        let sealed = bytes.strip_prefix(&[VERSION])?;
        let keyring = match source {
            KeyringSource::Cluster(keychain) => keychain.keyring()?,
            KeyringSource::Own(keyring) => keyring.clone(),
        };
        let plain = keyring.open(&place(id), sealed).ok()?;
        let (secret, deflated) = plain.split_at_checked(SECRET_CHARS)?;
        let mut json = Vec::new();
        DeflateDecoder::new(deflated).take(CONTENT_MAX_BYTES as u64).read_to_end(&mut json).ok()?;
        let Content(account, session) = serde_json::from_slice(&json).ok()?;
        let secret = Secret::new(std::str::from_utf8(secret).ok()?);
        let expires_at = session.expires_at;
        let kind = CredentialKind::Temporary(Arc::new(session));
        let opened = Arc::new(OpenedToken {
            token: Secret::new(token),
            sealed_under: sealing_key(sealed).ok()?,
            key: AccessKey { account, id: id.clone(), secret, kind },
            expires_at,
        });
        let (entries, bytes) = &mut *self.opened.write();
        if *bytes > CACHED_MAX_BYTES {
            entries.clear();
            *bytes = 0;
        }
        *bytes += token.len() + json.len();
        entries.insert(id.clone(), opened.clone());
        Some(opened)
    }
}

/// Records are sealed for their kv keys, which begin with `/` or `t`; so no record opens as a token.
fn place(id: &AccessKeyId) -> Vec<u8> {
    [b"session token", &[VERSION][..], id.as_str().as_bytes()].concat()
}

fn deflate(json: &[u8]) -> Vec<u8> {
    let mut encoder = DeflateEncoder::new(Vec::new(), Compression::default());
    encoder.write_all(json).and_then(|()| encoder.finish()).expect("a vector takes every write")
}

fn percent(used: usize, limit: usize) -> usize {
    (used * 100).div_ceil(limit)
}

#[cfg(test)]
mod tests {
    use runtime::SimEntropy;

    use super::*;
    use crate::Credentials;
    use crate::identity::{SessionOrigin, SessionPolicies, SourceKey};

    const NOW: UnixMillis = UnixMillis(1000);
    const END: UnixMillis = UnixMillis(2000);

    fn root_key(entropy: &dyn Entropy) -> AccessKey {
        AccessKey::random(AccountId::new(7).expect("an account"), entropy)
    }

    fn session(of: &AccessKey, policy: &str) -> Session {
        Session {
            origin: SessionOrigin::Key(SourceKey::Configured(of.id.clone())),
            key_generation: None,
            assumed_by: None,
            is_login: false,
            issued_at: NOW,
            expires_at: END,
            policies: Some(SessionPolicies { inline: Some(policy.into()), attached: vec![] }),
            tags: vec![("team".into(), "blue".into())],
            claims: vec![],
        }
    }

    #[test]
    fn a_token_opens_only_unchanged_for_its_id_and_in_its_time() {
        let entropy = SimEntropy::new(1);
        let root = root_key(&entropy);
        let credentials = Credentials::new([root.clone()]).with_own_keyring(&entropy);
        let issue =
            || credentials.issue_session(root.account, session(&root, "{}"), None, &entropy);
        let (SessionKey { key, token }, other) = (issue().unwrap(), issue().unwrap());
        let open = |id: &AccessKeyId, token: &str, now| {
            let found = credentials.find_session(id.as_str(), token, now);
            found.map(|key| (key.principal(), key.secret.expose().to_owned()))
        };
        for _cached in [false, true] {
            let expected = (key.principal(), key.secret.expose().to_owned());
            assert_eq!(open(&key.id, token.expose(), NOW), Ok(expected));
            assert_eq!(open(&key.id, token.expose(), END), Err(TokenError::Expired));
            assert_eq!(open(&key.id, other.token.expose(), NOW), Err(TokenError::Invalid));
            assert_eq!(open(&other.key.id, token.expose(), NOW), Err(TokenError::Invalid));
            assert_eq!(open(&root.id, token.expose(), NOW), Err(TokenError::Invalid));
        }
        for at in 0..token.expose().len() {
            let mut changed = token.expose().to_owned();
            changed.replace_range(at..=at, if changed[at..].starts_with('A') { "B" } else { "A" });
            assert_eq!(open(&key.id, &changed, NOW), Err(TokenError::Invalid), "{at}");
            assert_eq!(open(&key.id, &changed[..at], NOW), Err(TokenError::Invalid), "{at}");
        }
        assert!(credentials.find(key.id.as_str()).is_none());
        let foreign = Credentials::new([root]).with_own_keyring(&entropy);
        assert!(foreign.find_session(key.id.as_str(), token.expose(), NOW).is_err());
    }

    #[test]
    fn a_session_needs_its_source_key_in_the_configuration() {
        let entropy = SimEntropy::new(2);
        let (removed, kept) = (root_key(&entropy), root_key(&entropy));
        let credentials = Credentials::new([kept.clone()]).with_own_keyring(&entropy);
        let moved = AccountId::new(8).expect("an account");
        for (account, source) in [(removed.account, &removed), (moved, &kept)] {
            let issued = credentials.issue_session(account, session(source, "{}"), None, &entropy);
            let SessionKey { key, token } = issued.unwrap();
            let found = credentials.find_session(key.id.as_str(), token.expose(), NOW);
            assert_eq!(found.err(), Some(TokenError::Invalid));
        }
    }

    #[test]
    fn a_token_stays_under_two_kilobytes() {
        let entropy = SimEntropy::new(3);
        let root = root_key(&entropy);
        let credentials = Credentials::new([root.clone()]).with_own_keyring(&entropy);
        let issue = |policy: &str| {
            credentials.issue_session(root.account, session(&root, policy), None, &entropy)
        };
        let arn = |n| format!("\"arn:aws:s3:::warehouse/{}/*\",", random::capitals(&entropy, n));
        let usual: String = (0..40).map(|_| arn(24)).collect();
        assert!(usual.len() > 2048 && issue(&usual).unwrap().token.expose().len() < 2000);
        for large in [random::letters_and_digits(&entropy, 2048), " ".repeat(CONTENT_MAX_BYTES)] {
            assert!(matches!(issue(&large), Err(IssueError::TooLarge(101..))));
        }
    }
}
