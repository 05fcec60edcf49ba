//! Access keys and who holds them.

use std::collections::{BTreeSet, HashMap};
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use keys::{Keyring, TokenHash};
use parking_lot::RwLock;
use runtime::Entropy;
use types::{AccessKeyId, AccountId, Revision, UnixMillis};
use zeroize::Zeroizing;

use crate::bearer::{BearerKey, TokenClaim};
use crate::identity::{AuthorIdentity, Session, SourceKey};
use crate::session_tokens::{KeyringSource, SessionTokens};
use crate::site::AdoptedRoot;
use crate::{IssueError, Keychain, Sealer, SessionKey, TokenError, random};

/// Who makes a request, after its signature was verified.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Principal {
    /// The account that everything is done for.
    pub account: AccountId,
    /// The key that signed.
    pub access_key: AccessKeyId,
    /// The kind of that key, from which the gate finds the user, role or root.
    pub credential: CredentialKind,
}

impl Principal {
    /// The root of `account`, with a key of the configuration.
    pub fn root(account: AccountId, access_key: AccessKeyId) -> Self {
        Self { account, access_key, credential: CredentialKind::Configured }
    }
}

/// The source of an access key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CredentialKind {
    /// A file or the environment. Such a key acts as root.
    Configured,
    /// The cluster's records, which name its user.
    Recorded,
    /// The same, with a secret that a person has chosen and that can be guessed.
    Chosen,
    /// A session token with this content.
    Temporary(Arc<Session>),
    /// The stored caller of accepted work; see [`crate::Author`]. No request has this kind.
    Author(Arc<AuthorIdentity>),
    /// The server itself, which acts for an operator as the tenant's root. No policy or limit binds it within that tenant.
    Operator,
}

/// A secret access key. Wiped from memory when dropped; never printed.
#[derive(Clone)]
pub struct Secret(Zeroizing<String>);

impl Secret {
    /// Wraps a secret.
    pub fn new(text: impl Into<String>) -> Self {
        Self(Zeroizing::new(text.into()))
    }

    /// The secret itself, for computing signatures only.
    pub fn expose(&self) -> &str {
        &self.0
    }
}

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Secret(…)")
    }
}

/// One access key of one account.
#[derive(Clone, Debug)]
pub struct AccessKey {
    /// The account it acts for.
    pub account: AccountId,
    /// Its public part.
    pub id: AccessKeyId,
    /// Its secret part.
    pub secret: Secret,
    /// Its source.
    pub kind: CredentialKind,
}

pub(crate) const SECRET_CHARS: usize = 40;

impl AccessKey {
    /// A new one.
    ///
    /// # Panics
    /// Never: what is made up is a valid id.
    #[allow(clippy::expect_used, reason = "capital letters and digits are a valid id")]
    pub fn random(account: AccountId, entropy: &dyn Entropy) -> Self {
        let id = format!("UC{}", random::capitals(entropy, 18));
        let id = AccessKeyId::new(&id).expect("it is a valid id");
        Self { account, id, secret: random_secret(entropy), kind: CredentialKind::Configured }
    }

    /// Who signs with it.
    pub fn principal(&self) -> Principal {
        Principal {
            account: self.account,
            access_key: self.id.clone(),
            credential: self.kind.clone(),
        }
    }
}

/// A secret that nobody guesses: 238 bits.
pub(crate) fn random_secret(entropy: &dyn Entropy) -> Secret {
    Secret::new(random::letters_and_digits(entropy, SECRET_CHARS))
}

/// A key that was made while the cluster ran, and is in its records.
#[derive(Clone, Debug)]
pub struct MadeKey {
    /// The key.
    pub key: AccessKey,
    /// Whoever shows this token needs no signature.
    pub token: TokenHash,
}

/// The access keys that this process knows: those of its configuration (a private file or the environment), and those of the cluster's
/// records, which [`crate::access_keys::AccessKeys`] keeps up to date. A clone is another handle of the same.
#[derive(Clone, Debug, Default)]
pub struct Credentials {
    /// The keys of the configuration. None of them has an effect once there is an `adopted_root`.
    given: Arc<HashMap<AccessKeyId, AccessKey>>,
    adopted_root: Arc<RwLock<Option<AdoptedRoot>>>,
    /// With the revision that says so; without a key where it cannot be used.
    made: Arc<RwLock<HashMap<AccessKeyId, Known>>>,
    sessions: Arc<SessionTokens>,
    lacks_keyring: Arc<AtomicBool>,
}

type Known = (Revision, Option<MadeKey>);

impl Credentials {
    /// From a list; the later of two keys with one id wins.
    pub fn new(keys: impl IntoIterator<Item = AccessKey>) -> Self {
        let given = keys.into_iter().map(|key| (key.id.clone(), key)).collect();
        Self { given: Arc::new(given), ..Self::default() }
    }

    /// The same keys with a keyring of their own for session tokens, for tests without a cluster.
    #[must_use]
    pub fn with_own_keyring(self, entropy: &dyn Entropy) -> Self {
        self.sessions.set_source(KeyringSource::Own(Arc::new(Keyring::random(entropy))));
        self
    }

    /// Adds a key of [`CredentialKind::Operator`] for `account`, unless it has one. Call it only on credentials that no
    /// listener uses.
    ///
    /// # Panics
    /// Never: a word and digits are a valid id.
    #[allow(clippy::expect_used, reason = "a word and digits are a valid id")]
    pub fn operator_key(&self, account: AccountId, entropy: &dyn Entropy) -> AccessKey {
        let id = AccessKeyId::new(&format!("operator-{account}")).expect("it is a valid id");
        let mut made = self.made.write();
        if let Some((_, Some(known))) = made.get(&id) {
            return known.key.clone();
        }
        let secret = random_secret(entropy);
        let key = AccessKey { account, id: id.clone(), secret, kind: CredentialKind::Operator };
        let token = TokenHash::of(random_secret(entropy).expose());
        made.insert(id, (Revision(0), Some(MadeKey { key: key.clone(), token })));
        key
    }

    /// Opens session tokens with the cluster's keyring from now on.
    pub(crate) fn use_keychain(&self, keychain: Keychain) {
        self.sessions.set_source(KeyringSource::Cluster(keychain));
    }

    /// Makes a temporary key for `session`. This authorises nothing. `sealer` may be `None` only after [`Self::with_own_keyring`].
    ///
    /// # Errors
    /// [`IssueError`].
    pub fn issue_session(
        &self,
        account: AccountId,
        session: Session,
        sealer: Option<&Sealer>,
        entropy: &dyn Entropy,
    ) -> Result<SessionKey, IssueError> {
        self.sessions.issue((account, session), sealer, entropy)
    }

    /// The temporary key of this id and session token. It reads no record; the gate finds out whether the session's source was revoked.
    ///
    /// # Errors
    /// [`TokenError`].
    pub fn find_session(
        &self,
        id: &str,
        token: &str,
        now: UnixMillis,
    ) -> Result<AccessKey, TokenError> {
        let id = AccessKeyId::new(id).map_err(|_| TokenError::Invalid)?;
        // The gate caches grants by id, so an id is either long-term or temporary.
        if self.given.contains_key(&id) || self.made.read().contains_key(&id) {
            return Err(TokenError::Invalid);
        }
        let key = self.sessions.open(&id, token, now)?;
        if let CredentialKind::Temporary(session) = &key.kind
            && let Some(SourceKey::Configured(source)) = session.origin.source_key()
            && self.configured(source).is_none_or(|source| source.account != key.account)
        {
            return Err(TokenError::Invalid);
        }
        Ok(key)
    }

    /// The key of this id. One of the configuration goes before one of the records.
    pub fn find(&self, id: &str) -> Option<AccessKey> {
        let id = AccessKeyId::new(id).ok()?;
        let given = self.configured(&id);
        given.or_else(|| self.made.read().get(&id)?.1.as_ref().map(|made| made.key.clone()))
    }

    pub(crate) fn configured(&self, id: &AccessKeyId) -> Option<AccessKey> {
        self.given.get(id).filter(|_| self.adopted_root.read().is_none()).cloned()
    }

    /// The ids of the configuration's keys that open nothing, because this cluster was added as a standby and has no
    /// record of the same key.
    pub fn ignored_keys(&self) -> BTreeSet<AccessKeyId> {
        let is_ignored = |given: &&AccessKey| {
            let found = self.find(given.id.as_str());
            found.is_none_or(|found| found.secret.expose() != given.secret.expose())
        };
        self.given.values().filter(is_ignored).map(|key| key.id.clone()).collect()
    }

    pub(crate) fn configured_keys(&self) -> impl Iterator<Item = AccessKey> + '_ {
        self.given.keys().filter_map(|id| self.configured(id))
    }

    /// The account that the configuration means by `named`. It differs only for the first root account of a cluster that
    /// has adopted its primary's.
    pub fn present_account(&self, named: AccountId) -> AccountId {
        let adopted = *self.adopted_root.read();
        adopted.filter(|root| root.first == named).map_or(named, |root| root.account)
    }

    pub(crate) fn adopt_root(&self, root: AdoptedRoot) {
        *self.adopted_root.write() = Some(root);
    }

    /// Whether the configuration has a key of this id that is in effect.
    pub fn is_configured(&self, id: &str) -> bool {
        AccessKeyId::new(id).is_ok_and(|id| self.configured(&id).is_some())
    }

    /// Verifies a bearer token.
    pub fn find_token(&self, token: &str) -> Option<BearerKey> {
        let TokenClaim { id, scope } = TokenClaim::parse(token)?;
        let made = self.made.read();
        let made = made.get(&id)?.1.as_ref();
        made.filter(|made| made.token.is_of(token))
            .map(|made| BearerKey { key: made.key.clone(), scope })
    }

    /// Whether the recorded keys are still sealed because the keyring is missing. An unknown key may be valid then.
    pub fn lacks_keyring(&self) -> bool {
        self.lacks_keyring.load(Ordering::Acquire)
    }

    pub(crate) fn note_missing_keyring(&self) {
        self.lacks_keyring.store(true, Ordering::Release);
    }

    /// The accounts that must exist: those with a key in the configuration, or else the adopted root account.
    pub fn accounts(&self) -> impl Iterator<Item = AccountId> + '_ {
        let adopted = *self.adopted_root.read();
        let accounts = match adopted {
            Some(root) => BTreeSet::from([root.account]),
            None => self.given.values().map(|key| key.account).collect(),
        };
        accounts.into_iter()
    }

    /// These are all keys that the records had at `revision`, or later.
    pub(crate) fn replace_made(&self, mut keys: HashMap<AccessKeyId, Known>, revision: Revision) {
        let mut made = self.made.write();
        for (id, known) in std::mem::take(&mut *made) {
            let is_newer = keys.get(&id).map_or(revision, |(found, _)| *found) < known.0;
            if is_newer {
                keys.insert(id, known);
            }
        }
        *made = keys;
        self.lacks_keyring.store(false, Ordering::Release);
    }

    /// This is what the records had of a key at `revision`: `None` when it could not be used. News of before is no news.
    pub(crate) fn set_made(&self, id: AccessKeyId, revision: Revision, key: Option<MadeKey>) {
        let mut made = self.made.write();
        if made.get(&id).is_none_or(|(known, _)| *known <= revision) {
            made.insert(id, (revision, key));
        }
    }
}
