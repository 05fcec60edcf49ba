//! Access keys that are made while the cluster runs: `/access-keys/ID`, JSON. Their secrets are sealed under the cluster's keyring; of their
//! tokens only a hash is kept.
//!
//! Every process has all of them at hand ([`Credentials`]) and watches the records, so a key can be used, and can be no more, within
//! milliseconds everywhere.

mod chosen;
mod configured;

use std::collections::HashMap;
use std::convert::Infallible;
use std::ops::ControlFlow;
use std::sync::Arc;
use std::time::Duration;

use keys::{Keyring, TokenHash};
use kv::control::{self, FORMAT_VERSION};
use kv::lease::BatchIds;
use kv::{Batch, Cursor, Entry, Guard, Key, KeyRange, Kv, KvError, Reader, Write, commit_known};
use runtime::Runtime;
use serde::{Deserialize, Serialize};
use types::{AccessKeyId, AccountId, ClusterId, ErrorKind, Revision, UnixMillis, hex, limits};

pub use self::chosen::{KeyLimits, KeySettings, SECRET_MIN_CHARS};
pub use self::configured::{ConfiguredTwin, KeyConfiguration, configured_at};
use crate::credentials::MadeKey;
use crate::identity::{self, IdentityRevision, SourceKey, User};
use crate::policy::EntityId;
use crate::site::AdoptedRoot;
use crate::{
    AccessKey, CredentialKind, Credentials, Keychain, Sealer, Secret, bearer, control, formats,
};

const ALL: &str = "/access-keys/";
/// Covers the keys and the [`AdoptedRoot`], because each watch costs an outside store some work.
const WATCHED: &str = "/access-keys";
/// How long to wait before the records are read again when the store did not answer, or there is no keyring yet.
const PAUSE: Duration = Duration::from_secs(1);
/// How often all are read again, whatever is heard of changes: a key that was disabled must not go on because somebody on the way has fallen
/// silent.
const RELOAD: Duration = Duration::from_secs(30);
/// Secrets that are sealed anew in one go.
const SEALED_AT_ONCE: usize = 100;

/// What is recorded of a key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Record {
    v: u32,
    account: AccountId,
    /// Sealed; in hexadecimal digits.
    secret: String,
    /// Hash of its token.
    token: String,
    is_disabled: bool,
    created_at_ms: UnixMillis,
    /// What it is for, in a word.
    label: String,
    /// The user that it belongs to; `None` for root.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    user: Option<EntityId>,
    /// Format 3: the number of times that it was enabled again. Sessions of another generation have ended.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    generation: Option<u64>,
    /// Format 3: set if a person has chosen its secret.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    is_chosen: bool,
    /// Format 4: the other site of a pair, if this is a copy of a key in that site's configuration.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    configured_at: Option<ClusterId>,
    /// Format 3.
    #[serde(flatten)]
    limits: KeyLimits,
}

/// The part of a [`Record`] that names its tenant.
#[derive(Deserialize)]
struct RecordOwner {
    account: AccountId,
}

/// A key as it is listed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Listed {
    /// Its id.
    pub id: AccessKeyId,
    /// The account it acts for.
    pub account: AccountId,
    /// Whether it can be used.
    pub is_disabled: bool,
    /// When it was made.
    pub created_at: UnixMillis,
    /// What it is for.
    pub label: String,
    /// The user that it belongs to; `None` for root.
    pub user: Option<EntityId>,
    /// Its own policy and its end.
    pub limits: KeyLimits,
    /// Changes with its secret, label or limits, and when it is enabled again.
    pub generation: Option<u64>,
    /// Set if a person has chosen its secret.
    pub is_chosen: bool,
}

impl Listed {
    fn new(id: AccessKeyId, record: Record) -> Self {
        Self {
            id,
            account: record.account,
            is_disabled: record.is_disabled,
            created_at: record.created_at_ms,
            label: record.label,
            user: record.user,
            limits: record.limits,
            generation: record.generation,
            is_chosen: record.is_chosen,
        }
    }
}

/// A change to a key that waits in a batch. Pass it to [`AccessKeys::apply`] once the batch has committed.
#[derive(Debug)]
#[must_use]
pub struct StagedKey {
    /// The key after the change, or before its deletion.
    pub listed: Listed,
    at: Key,
    stored: Option<Vec<u8>>,
}

/// A change to an existing key.
#[derive(Clone, Copy, Debug)]
pub enum KeyChange {
    /// Disables the key, or enables it.
    SetDisabled(bool),
    /// Deletes the key and its last use.
    Delete,
}

/// A key that was made just now: nobody can tell its secrets again.
#[derive(Debug)]
pub struct NewKey {
    /// The key.
    pub key: AccessKey,
    /// Its bearer token, which replaces a signature.
    pub token: Secret,
}

/// Why something was not done to a key.
#[derive(Debug, thiserror::Error)]
pub enum AccessKeyError {
    /// There is no such key among the records.
    #[error(
        "there is no access key {0} among those that were made with `undercroft key create`; one of a file of keys is changed there"
    )]
    Unknown(AccessKeyId),
    /// The account is not there.
    #[error("there is no tenant {0} any more")]
    NoAccount(AccountId),
    /// A chosen id or secret is not usable.
    #[error("{0}")]
    Unusable(&'static str),
    /// Another identity has a key of this id.
    #[error("the access key id {0} is taken: choose another")]
    Taken(AccessKeyId),
    /// Nothing can be sealed.
    #[error(
        "the cluster's keyring is not on this machine yet, so no secret can be kept: see its log, and try again"
    )]
    NoKeyring,
    /// Others changed the same again and again.
    #[error("others change the same key again and again: try again")]
    Contended,
    /// The store did not do it.
    #[error(transparent)]
    Kv(#[from] KvError),
}

impl From<kv::Contended> for AccessKeyError {
    fn from(_: kv::Contended) -> Self {
        Self::Contended
    }
}

impl AccessKeyError {
    /// What the caller must do.
    pub fn kind(&self) -> ErrorKind {
        match self {
            Self::Unknown(_) | Self::NoAccount(_) => ErrorKind::NotFound,
            Self::Unusable(_) => ErrorKind::Invalid,
            Self::Taken(_) => ErrorKind::Conflict,
            Self::NoKeyring | Self::Contended => ErrorKind::Unavailable,
            Self::Kv(error) => error.kind(),
        }
    }
}

/// See the module. A clone is another handle of the same.
#[derive(Clone)]
pub struct AccessKeys {
    kv: Arc<dyn Kv>,
    runtime: Runtime,
    writer: BatchIds,
    keychain: Keychain,
    credentials: Credentials,
}

impl AccessKeys {
    /// Over these records; `credentials` learns of all of them while [`Self::follow`] runs.
    pub fn new(
        kv: Arc<dyn Kv>,
        runtime: Runtime,
        writer: BatchIds,
        keychain: Keychain,
        credentials: Credentials,
    ) -> Self {
        credentials.use_keychain(keychain.clone());
        Self { kv, runtime, writer, keychain, credentials }
    }

    /// The keys that this process knows.
    pub fn credentials(&self) -> &Credentials {
        &self.credentials
    }

    /// Makes a key of an account's root.
    ///
    /// # Errors
    /// [`AccessKeyError`].
    #[runtime::boxed]
    pub async fn create(&self, account: AccountId, label: &str) -> Result<NewKey, AccessKeyError> {
        kv::transact(&self.runtime, || async {
            let revision = IdentityRevision::read(&*self.kv, account).await?;
            let mut batch = Batch::default();
            // A concurrent removal of the account then conflicts, and looks for keys again.
            revision.ok_or(AccessKeyError::NoAccount(account))?.raise(&mut batch)?;
            let (staged, made) = self.stage_new(&mut batch, account, None, label).await?;
            let committed = self.commit(batch).await?;
            Ok(committed.map(|revision| self.apply(&staged, revision)).map(|()| made))
        })
        .await
    }

    /// Makes a temporary key for `session`, sealed under the keyring's key that is in use. It authorises nothing and writes no record.
    ///
    /// # Errors
    /// Those of the store, around those of sealing.
    #[runtime::boxed]
    pub async fn issue_session(
        &self,
        account: AccountId,
        mut session: identity::Session,
    ) -> Result<Result<crate::SessionKey, crate::IssueError>, KvError> {
        if let Some(SourceKey::Recorded(id)) = session.origin.source_key() {
            session.key_generation = generation(&*self.kv.snapshot().await?, id).await?;
        }
        let sealer = self.keychain.sealer().await?;
        Ok(self.credentials.issue_session(
            account,
            session,
            sealer.as_ref(),
            &*self.runtime.entropy,
        ))
    }

    /// Adds a new key of a user, or of root, to a batch that raises the account's identity revision. A user's key needs format 2.
    ///
    /// # Errors
    /// [`AccessKeyError`].
    #[runtime::boxed]
    pub async fn stage_new(
        &self,
        batch: &mut Batch,
        account: AccountId,
        user: Option<EntityId>,
        label: &str,
    ) -> Result<(StagedKey, NewKey), AccessKeyError> {
        let entropy = &*self.runtime.entropy;
        let key =
            AccessKey { kind: CredentialKind::Recorded, ..AccessKey::random(account, entropy) };
        let token = bearer::new_token(&key.id, entropy);
        let at = record_key(&key.id)?;
        let sealer = self.keychain.sealer().await?.ok_or(AccessKeyError::NoKeyring)?;
        let record = Record {
            v: FORMAT_VERSION,
            account,
            secret: sealer.seal(&at, key.secret.expose().as_bytes()),
            token: TokenHash::of(token.expose()).to_string(),
            is_disabled: false,
            created_at_ms: self.runtime.clock.now(),
            label: label.to_owned(),
            user,
            generation: None,
            is_chosen: false,
            configured_at: None,
            limits: KeyLimits::default(),
        };
        let stored = control::encode(&record)?;
        batch.guard(sealer.guard());
        batch.unchanged(at.clone(), None).put(at.clone(), stored.clone());
        self.stage_user(batch, &record, |user| user.keys.insert(key.id.clone())).await?;
        let listed = Listed::new(key.id.clone(), record);
        Ok((StagedKey { listed, at, stored: Some(stored) }, NewKey { key, token }))
    }

    /// Adds a change of a key to a batch that raises its account's identity revision.
    ///
    /// # Errors
    /// [`AccessKeyError`].
    #[runtime::boxed]
    pub async fn stage_change(
        &self,
        batch: &mut Batch,
        id: &AccessKeyId,
        change: KeyChange,
    ) -> Result<StagedKey, AccessKeyError> {
        let at = record_key(id)?;
        let found = control::read::<Record>(&*self.kv, &at).await?;
        let (mut record, read) = found.ok_or_else(|| AccessKeyError::Unknown(id.clone()))?;
        batch.guard(Guard::Revision(at.clone(), read));
        let stored = match change {
            KeyChange::SetDisabled(is_disabled) => {
                if record.is_disabled && !is_disabled && formats::is_format_3(&*self.kv).await? {
                    record.generation = Some(record.generation.unwrap_or(0) + 1);
                }
                record.is_disabled = is_disabled;
                let stored = control::encode(&record)?;
                batch.put(at.clone(), stored.clone());
                Some(stored)
            }
            KeyChange::Delete => {
                let last_use = control::ACCESS_KEY_USE.key(&[id]).map_err(KvError::from)?;
                batch.write(Write::Delete(at.clone())).write(Write::Delete(last_use));
                self.stage_user(batch, &record, |user| user.keys.remove(id)).await?;
                None
            }
        };
        Ok(StagedKey { listed: Listed::new(id.clone(), record), at, stored })
    }

    /// Adds a change of [`User::keys`] to the batch, if the key has a user whose record can be read.
    async fn stage_user(
        &self,
        batch: &mut Batch,
        key: &Record,
        change: impl FnOnce(&mut User) -> bool,
    ) -> Result<(), KvError> {
        let Some(id) = &key.user else { return Ok(()) };
        let at = identity::record_key::<User>(key.account, id)?;
        if let Some(found) = self.kv.get(&at).await?
            && let Some(mut user) = control::parse::<User>(&found.value)
            && change(&mut user)
        {
            control::put(batch, at, Some(found.revision), &user)?;
        }
        Ok(())
    }

    /// Makes a committed change effective in this process, ahead of the watch.
    pub fn apply(&self, staged: &StagedKey, revision: Revision) {
        self.learn(&staged.at, staged.stored.as_deref(), revision);
    }

    /// The key of this id.
    ///
    /// # Errors
    /// When the store does not answer.
    #[runtime::boxed]
    pub async fn find(&self, id: &AccessKeyId) -> Result<Option<Listed>, KvError> {
        let found = control::read(&*self.kv, &record_key(id)?).await?;
        Ok(found.map(|(record, _)| Listed::new(id.clone(), record)))
    }

    /// Seals secrets anew that are under a key of the keyring which is former for `sealer`, some at a time. Gives how many there were.
    ///
    /// # Errors
    /// When the store does not answer.
    #[runtime::boxed]
    pub async fn seal_anew(&self, sealer: &Sealer) -> Result<usize, KvError> {
        let (mut count, mut former) = (0, Vec::new());
        self.visit(|_, entry| {
            let record: Record = control::decode(&entry.key, &entry.value)?;
            if sealer.is_former(&record.secret) {
                count += 1;
                if former.len() < SEALED_AT_ONCE {
                    former.push((entry.key, entry.revision, record));
                }
            }
            Ok(())
        })
        .await?;
        for (key, revision, record) in former {
            let Some(secret) = self.keychain.open(&key, &record.secret) else { continue };
            let record = Record { secret: sealer.seal(&key, &secret), ..record };
            let mut batch = Batch::default();
            batch.guard(sealer.guard());
            control::put(&mut batch, key, Some(revision), &record)?;
            self.commit(batch).await?;
        }
        Ok(count)
    }

    /// The keys of a user, by id. It reads no other key.
    ///
    /// # Errors
    /// When the store does not answer.
    #[runtime::boxed]
    pub async fn list_of_user(&self, user: &User) -> Result<Vec<Listed>, KvError> {
        let mut keys = Vec::new();
        for id in &user.keys {
            keys.extend(self.find(id).await?);
        }
        Ok(keys)
    }

    /// All keys of an account, or of all. It scans the keys of the cluster; a damaged record fails only the list of the account that it names.
    ///
    /// # Errors
    /// When the store does not answer.
    #[runtime::boxed]
    pub async fn list(&self, account: Option<AccountId>) -> Result<Vec<Listed>, KvError> {
        let mut keys = Vec::new();
        self.visit(|id, entry| {
            let owner = || serde_json::from_slice::<RecordOwner>(&entry.value).ok();
            if account.is_none() || account == owner().map(|owner| owner.account) {
                keys.push(Listed::new(id, control::decode(&entry.key, &entry.value)?));
            }
            Ok(())
        })
        .await?;
        Ok(keys)
    }

    /// Says whether a key can be used.
    ///
    /// # Errors
    /// [`AccessKeyError`].
    #[runtime::boxed]
    pub async fn set_disabled(
        &self,
        id: &AccessKeyId,
        is_disabled: bool,
    ) -> Result<(), AccessKeyError> {
        self.change(id, KeyChange::SetDisabled(is_disabled)).await
    }

    /// Removes a key for ever.
    ///
    /// # Errors
    /// [`AccessKeyError`].
    #[runtime::boxed]
    pub async fn delete(&self, id: &AccessKeyId) -> Result<(), AccessKeyError> {
        self.change(id, KeyChange::Delete).await
    }

    async fn change(&self, id: &AccessKeyId, change: KeyChange) -> Result<(), AccessKeyError> {
        kv::transact(&self.runtime, || async {
            let mut batch = Batch::default();
            let staged = self.stage_change(&mut batch, id, change).await?;
            if let Some(revision) = IdentityRevision::read(&*self.kv, staged.listed.account).await?
            {
                revision.raise(&mut batch)?;
            }
            Ok(self.commit(batch).await?.map(|revision| self.apply(&staged, revision)))
        })
        .await
    }

    async fn commit(&self, batch: Batch) -> Result<Option<Revision>, KvError> {
        commit_known(&*self.kv, (self.writer)(), batch).await
    }

    /// Whether anybody can sign for an account: with one of these keys, or with one of the configuration.
    ///
    /// # Errors
    /// When the store does not answer.
    #[runtime::boxed]
    pub async fn has_any(&self, account: AccountId) -> Result<bool, KvError> {
        let is_given = self.credentials.accounts().any(|given| given == account);
        Ok(is_given || !self.list(Some(account)).await?.is_empty())
    }

    /// Keeps the credentials up to date for as long as this runs.
    #[runtime::boxed]
    pub async fn follow(&self) -> Infallible {
        loop {
            let followed = match self.keychain.keyring() {
                Some(keyring) => self.follow_with(&keyring).await,
                None => self.load_root().await.map(ControlFlow::Break),
            };
            match followed {
                Ok(ControlFlow::Continue(())) => continue,
                Ok(ControlFlow::Break(())) => {}
                Err(error) => tracing::debug!(%error, "access keys are read again"),
            }
            self.runtime.clock.sleep(PAUSE).await;
        }
    }

    /// Reads all of them once, if there is a keyring to open them with.
    ///
    /// # Errors
    /// When the store does not answer.
    #[runtime::boxed]
    pub async fn load(&self) -> Result<(), KvError> {
        match self.keychain.keyring() {
            Some(keyring) => self.load_with(&keyring).await.map(drop),
            None => {
                self.credentials.note_missing_keyring();
                self.load_root().await
            }
        }
    }

    /// Learns of an [`AdoptedRoot`] now, ahead of the watch.
    ///
    /// # Errors
    /// When the store does not answer.
    #[runtime::boxed]
    pub async fn load_root(&self) -> Result<(), KvError> {
        if let Some((root, _)) = AdoptedRoot::read(&*self.kv).await? {
            self.credentials.adopt_root(root);
        }
        Ok(())
    }

    /// The same; gives a revision behind which all changes have to be looked at.
    async fn load_with(&self, keyring: &Keyring) -> Result<Revision, KvError> {
        let before = self.kv.settled(kv::Slices::CONTROL).await?;
        self.load_root().await?;
        let mut all = HashMap::new();
        self.visit(|id, entry| {
            all.insert(id.clone(), (entry.revision, open(&id, &entry.value, keyring)));
            Ok(())
        })
        .await?;
        self.credentials.replace_made(all, before);
        Ok(before)
    }

    /// Reads the records, and follows them for a while, or until there is another keyring; `Break` when the store has closed.
    async fn follow_with(&self, keyring: &Arc<Keyring>) -> Result<ControlFlow<()>, KvError> {
        let mut end = self.runtime.clock.sleep(RELOAD);
        let before = self.load_with(keyring).await?;
        let mut watcher = self.kv.watch(&control(WATCHED)?, before).await?;
        let adoption = AdoptedRoot::key()?;
        loop {
            let events = tokio::select! {
                events = watcher.next() => events?,
                () = &mut end => return Ok(ControlFlow::Continue(())),
                () = self.keychain.changed(keyring) => return Ok(ControlFlow::Continue(())),
            };
            let ControlFlow::Continue(events) = events else { return Ok(ControlFlow::Break(())) };
            for event in events {
                if event.key == adoption {
                    return Ok(ControlFlow::Continue(()));
                }
                self.learn(&event.key, event.value.as_deref(), event.revision);
            }
        }
    }

    /// Takes note of what is recorded of a key now.
    fn learn(&self, key: &Key, stored: Option<&[u8]>, revision: Revision) {
        // The newest one: what follows may be sealed under a key that came just now.
        let Some((id, keyring)) = id_of(key).zip(self.keychain.keyring()) else { return };
        let made = stored.and_then(|stored| open(&id, stored, &keyring));
        self.credentials.set_made(id, revision, made);
    }

    async fn visit(
        &self,
        mut visit: impl FnMut(AccessKeyId, Entry) -> Result<(), KvError> + Send,
    ) -> Result<(), KvError> {
        let all = KeyRange::prefix(&control(ALL)?);
        let mut cursor = Cursor::live(&*self.kv, all).page_entries(limits::LIST_PAGE_MAX_KEYS);
        while let Some(entry) = cursor.next().await? {
            if let Some(id) = id_of(&entry.key) {
                visit(id, entry)?;
            }
        }
        Ok(())
    }
}

/// Decodes the record of a key, for a check of the store; `None` when it is damaged.
pub fn parse(entry: &Entry) -> Option<Listed> {
    Some(Listed::new(id_of(&entry.key)?, control::parse(&entry.value)?))
}

/// The sealed secret in the record of a key, in hexadecimal; `None` when the record is damaged.
pub fn sealed_secret(record: &[u8]) -> Option<String> {
    Some(control::parse::<Record>(record)?.secret)
}

/// An enabled key.
pub(crate) async fn holder(
    snapshot: &dyn Reader,
    id: &AccessKeyId,
) -> Result<Option<Listed>, KvError> {
    let key = record_key(id)?;
    let Some(found) = snapshot.get(&key).await? else { return Ok(None) };
    let record: Record = control::decode(&key, &found.value)?;
    Ok((!record.is_disabled).then(|| Listed::new(id.clone(), record)))
}

/// The generation of a key; `None` for its first.
pub(crate) async fn generation(
    snapshot: &dyn Reader,
    id: &AccessKeyId,
) -> Result<Option<u64>, KvError> {
    let key = record_key(id)?;
    let Some(found) = snapshot.get(&key).await? else { return Ok(None) };
    Ok(control::decode::<Record>(&key, &found.value)?.generation)
}

/// What makes a key usable; `None` when it is disabled, or cannot be read.
fn open(id: &AccessKeyId, stored: &[u8], keyring: &Keyring) -> Option<MadeKey> {
    let record: Record = control::parse(stored)?;
    if record.is_disabled {
        return None;
    }
    let secret = hex::decode(&record.secret)
        .and_then(|sealed| keyring.open(record_key(id).ok()?.as_bytes(), &sealed).ok())
        .and_then(|secret| String::from_utf8(secret.to_vec()).ok());
    let (Some(secret), Some(token)) = (secret, TokenHash::parse(&record.token)) else {
        tracing::warn!(%id, "an access key cannot be opened: the keyring is another one");
        return None;
    };
    let key = AccessKey {
        account: record.account,
        id: id.clone(),
        secret: Secret::new(secret),
        kind: if record.is_chosen { CredentialKind::Chosen } else { CredentialKind::Recorded },
    };
    Some(MadeKey { key, token })
}

fn record_key(id: &AccessKeyId) -> Result<Key, KvError> {
    Ok(kv::control::ACCESS_KEY.key(&[id])?)
}

fn id_of(key: &Key) -> Option<AccessKeyId> {
    let id = key.as_bytes().strip_prefix(ALL.as_bytes())?;
    AccessKeyId::new(std::str::from_utf8(id).ok()?).ok()
}
