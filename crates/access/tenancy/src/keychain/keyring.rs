//! The cluster's keyring: `/keyring`, JSON, says which keys it must have, and which of them are in use.
//!
//! Its keys are replaced in three steps, each of them one commit of that record:
//!
//! 1. One machine writes new keys into its file, and names them here as the `next` ones. Nothing is sealed under them yet. The others see that
//!    they lack them, and ask for them.
//! 2. When every machine that serves has them, they are in use, and those before are `former`.
//! 3. All that was sealed under former keys is sealed anew. From then on these are `spare`: each machine takes them out of its file, after a long
//!    while, and once no backup is kept that may need them.
//!
//! Whoever seals something among the records guards this one in the same batch ([`Sealer`]). So nothing comes under a key that is former, and who
//! looks for what is under it finds all of it. Whoever stops between two steps leaves the record as it was, and anybody goes on from there. A machine
//! that was away all the time lacks keys when it comes back, and asks for them, as a new one does.
//!
//! A rotation after a theft takes the same steps, and may begin during step 3 of another; `theft.rs` says what it adds.
//!
//! The keys themselves are in a file on each machine, never in a record: records are in every backup, on every drive with a
//! replica and in any external database, so what opens them must be elsewhere. A machine without the file fetches it from
//! its peers and serves everything else meanwhile. By default the drives hold copies, because losing every table with one
//! directory is worse than what a thief of drives, who has the objects anyway, could read; `--keyring` names another place.

use std::sync::Arc;

use keys::{KeyId, Keyring, Part, Purpose, sealing_key};
use kv::control::{self, FORMAT_VERSION, KEYRING};
use kv::{Batch, Guard, Key, KvError, commit_known};
use runtime::Entropy;
use serde::{Deserialize, Serialize};
use types::{ErrorKind, Revision, UnixMillis, hex};
use zeroize::Zeroizing;

use super::Keychain;
use super::theft::{KeyGeneration, LastTheft, RotationKind};
use crate::identity::SESSION_MAX_SECONDS;
use crate::{damaged, formats};

/// The record.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Known {
    v: u32,
    /// What is sealed now is sealed under these.
    #[serde(flatten)]
    in_use: Pair,
    /// They will be in use when every machine has them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    next: Option<Pair>,
    /// Something may still be sealed under these.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    former: Vec<KeyId>,
    /// Nothing is sealed under these any more.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    spare: Vec<KeyId>,
    /// Since when, for the newest of them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    spare_since_ms: Option<UnixMillis>,
    /// An empty text, sealed under each key, in hexadecimal digits. A key whose secret is damaged keeps its id, and would
    /// otherwise replace its good copies. Keys that release 0.4 has made have none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    checks: Vec<String>,
    /// Format 5: the reason for `next`.
    #[serde(default, skip_serializing_if = "RotationKind::is_routine")]
    next_kind: RotationKind,
    /// Format 5.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    last_theft: Option<LastTheft>,
}

const CHECK_PLACE: &[u8] = b"/keyring";

/// A key for each purpose.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Pair {
    cluster: KeyId,
    control: KeyId,
}

impl Pair {
    fn newest(keyring: &Keyring) -> Self {
        let id = |purpose| keyring.newest(purpose).id();
        Self { cluster: id(Purpose::Cluster), control: id(Purpose::Control) }
    }

    fn ids(self) -> [KeyId; 2] {
        [self.cluster, self.control]
    }
}

impl Known {
    /// The record of a cluster's first keyring.
    fn first(keyring: &Keyring, entropy: &dyn Entropy) -> Self {
        Self {
            v: FORMAT_VERSION,
            in_use: Pair::newest(keyring),
            next: None,
            former: vec![],
            spare: vec![],
            spare_since_ms: None,
            checks: checks_of_newest(keyring, entropy),
            next_kind: RotationKind::Routine,
            last_theft: None,
        }
    }

    /// Names the newest keys of `keyring` as the next ones.
    fn with_next(mut self, keyring: &Keyring, entropy: &dyn Entropy) -> Self {
        let needed = self.in_use.ids().into_iter().chain(self.former.iter().copied());
        let kept = needed.filter_map(|id| self.check_of(id));
        let kept = kept.map(|check| hex::encode(&check));
        self.checks = kept.chain(checks_of_newest(keyring, entropy)).collect();
        self.next = Some(Pair::newest(keyring));
        self
    }

    /// The same with the keys of `next` in use.
    fn using(self, next: Pair, now: UnixMillis) -> Self {
        Self {
            in_use: next,
            next: None,
            former: [&self.former[..], &self.in_use.ids()].concat(),
            next_kind: RotationKind::Routine,
            last_theft: LastTheft::after(self.last_theft, self.next_kind, next.ids(), now),
            ..self
        }
    }

    /// Whether a keyring opens everything that there is.
    fn is_in(&self, keyring: &Keyring) -> bool {
        self.in_use.ids().iter().chain(&self.former).all(|id| self.is_key_in(*id, keyring))
    }

    /// Whether it will do so, too, when other keys are in use.
    fn is_whole_in(&self, keyring: &Keyring) -> bool {
        let mut next = self.next.into_iter().flat_map(Pair::ids);
        self.is_in(keyring) && next.all(|id| self.is_key_in(id, keyring))
    }

    fn is_key_in(&self, id: KeyId, keyring: &Keyring) -> bool {
        let Some(key) = keyring.find(id) else { return false };
        self.check_of(id).is_none_or(|check| key.open(CHECK_PLACE, &check).is_ok())
    }

    fn check_of(&self, id: KeyId) -> Option<Vec<u8>> {
        let mut checks = self.checks.iter().filter_map(|check| hex::decode(check));
        checks.find(|check| sealing_key(check).is_ok_and(|key| key == id))
    }
}

fn checks_of_newest(keyring: &Keyring, entropy: &dyn Entropy) -> Vec<String> {
    let check = |purpose| hex::encode(&keyring.newest(purpose).seal(entropy, CHECK_PLACE, b""));
    vec![check(Purpose::Cluster), check(Purpose::Control)]
}

/// The spare and the exposed keys, as this process last read them. They stay in the file for months, and a stolen one must not forge
/// sessions for so long.
#[derive(Default)]
pub(super) struct RetiredKeys {
    revision: Option<Revision>,
    /// Oldest first; each rotation appends two.
    keys: Vec<KeyId>,
    since: UnixMillis,
    last_theft: Option<LastTheft>,
    in_use: Option<Pair>,
    next: Option<Pair>,
}

impl RetiredKeys {
    fn of(known: &Known, revision: Revision) -> Self {
        Self {
            revision: Some(revision),
            keys: known.spare.clone(),
            since: known.spare_since_ms.unwrap_or_default(),
            last_theft: known.last_theft.clone(),
            in_use: Some(known.in_use),
            next: known.next,
        }
    }

    /// The next keys are not exposed: another machine may already be using them.
    fn is_exposed(&self, key: KeyId) -> bool {
        let is_next = self.next.is_some_and(|next| next.ids().contains(&key));
        !is_next && self.last_theft.as_ref().is_some_and(|theft| !theft.unexposed.contains(&key))
    }

    /// The keys of the last rotation serve the sessions that may have begun before its end. Older ones serve none.
    fn honours(&self, key: KeyId, expires_at: UnixMillis) -> bool {
        let last_end = self.since.0 + u64::from(SESSION_MAX_SECONDS) * 1000;
        let age = self.keys.iter().rev().position(|retired| *retired == key);
        age.is_none_or(|age| age < 2 && expires_at.0 <= last_end)
    }
}

/// How far the replacement of the keyring's keys is.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Stage {
    /// None is under way.
    Settled,
    /// These keys have to come to every machine before they are used.
    Spreading(Vec<KeyId>),
    /// What is sealed under former keys is being sealed anew.
    Sealing,
}

/// Why keys were not replaced.
#[derive(Debug, thiserror::Error)]
pub enum RotationError {
    /// There is nothing to do it with.
    #[error("the cluster's keyring is not on this machine yet: see its log, and try again")]
    NoKeyring,
    /// One after the other.
    #[error(
        "the keyring's keys are being replaced already, and what is sealed under the former ones has to be sealed anew first: see `undercroft key rotations`"
    )]
    UnderWay,
    /// Release 0.4 would drop what a rotation after a theft records.
    #[error(
        "replacing the keys of buckets and queues needs format 5, so no key was changed: upgrade all machines, then run \
         `undercroft upgrade finalize`. Until then, `undercroft key rotate --keyring` replaces only the keyring"
    )]
    NeedsFormat5,
    /// The same, for a rotation that would be routine otherwise.
    #[error(
        "a restore has brought back keys from before a theft, and replacing them needs format 5, so no key was changed: run \
         `undercroft upgrade finalize`, and the server replaces them"
    )]
    StolenInFormat4,
    /// Others changed the same again and again.
    #[error("others change the same keys again and again: try again")]
    Contended,
    /// The store did not do it.
    #[error(transparent)]
    Kv(#[from] KvError),
}

impl From<kv::Contended> for RotationError {
    fn from(_: kv::Contended) -> Self {
        Self::Contended
    }
}

impl RotationError {
    /// What the caller must do.
    pub fn kind(&self) -> ErrorKind {
        match self {
            Self::NoKeyring | Self::Contended => ErrorKind::Unavailable,
            Self::UnderWay | Self::NeedsFormat5 | Self::StolenInFormat4 => ErrorKind::Conflict,
            Self::Kv(error) => error.kind(),
        }
    }
}

/// Seals what lies among the records under the keyring's keys that are in use. A batch with something that it sealed bears [`Self::guard`].
pub struct Sealer {
    pub(super) cluster: Part,
    pub(super) control: Part,
    /// The next control key, if the one in use is stolen.
    successor: Option<Part>,
    pub(super) entropy: Arc<dyn Entropy>,
    key: Key,
    known: Known,
    revision: Revision,
}

impl Sealer {
    /// Seals a secret that is to lie at `at`; in hexadecimal digits.
    pub fn seal(&self, at: &Key, secret: &[u8]) -> String {
        hex::encode(&self.control.seal(&*self.entropy, at.as_bytes(), secret))
    }

    /// The key that seals session tokens. A stolen key proves no session, even while it is still in use.
    pub(crate) fn session_key(&self) -> &Part {
        self.successor.as_ref().unwrap_or(&self.control)
    }

    /// The key that seals secrets, and wraps the keys of encrypted backups.
    pub fn control_key(&self) -> &Part {
        &self.control
    }

    /// Whether something is sealed, or wrapped, under a key that is to go.
    pub fn is_former(&self, sealed: &str) -> bool {
        let under = hex::decode(sealed).and_then(|sealed| sealing_key(&sealed).ok());
        under.is_some_and(|under| self.is_key_former(under))
    }

    /// Whether something is sealed under a key from before the last rotation after a theft. A thief may then know it, so
    /// resealing it is not enough.
    pub fn is_exposed(&self, sealed: &str) -> bool {
        let under = hex::decode(sealed).and_then(|sealed| sealing_key(&sealed).ok());
        let theft = self.known.last_theft.as_ref();
        under.zip(theft).is_some_and(|(under, theft)| !theft.unexposed.contains(&under))
    }

    /// When the keys of the last rotation after a theft came into use. The thief knows no secret that was made since.
    /// `None` while a further one is announced.
    pub fn unexposed_since(&self) -> Option<UnixMillis> {
        let last = self.known.last_theft.as_ref().filter(|_| self.known.next_kind.is_routine());
        last.map(|theft| theft.since_ms)
    }

    /// The generation of a new key that this seals.
    pub fn key_generation(&self) -> KeyGeneration {
        self.known.last_theft.as_ref().map(|theft| theft.generation).unwrap_or_default()
    }

    /// Whether this is a key that is to go.
    pub(super) fn is_key_former(&self, key: KeyId) -> bool {
        self.known.former.contains(&key)
    }

    /// That the same keys are still in use.
    pub fn guard(&self) -> Guard {
        Guard::Revision(self.key.clone(), self.revision)
    }
}

impl Keychain {
    /// The cluster's keyring, once this process has it.
    pub fn keyring(&self) -> Option<Arc<Keyring>> {
        self.inner.keyring.borrow().clone()
    }

    /// Waits until this process has another keyring.
    pub(crate) async fn changed(&self, keyring: &Arc<Keyring>) {
        let mut newest = self.inner.keyring.subscribe();
        let is_other = |newest: &Option<Arc<Keyring>>| {
            newest.as_ref().is_none_or(|newest| !Arc::ptr_eq(newest, keyring))
        };
        // Whoever could change it is this.
        let _ = runtime::until(&mut newest, is_other).await;
    }

    /// Whether the cluster has a keyring: then no other one may be made.
    ///
    /// # Errors
    /// When the store does not answer.
    #[runtime::boxed]
    pub async fn has_keyring(&self) -> Result<bool, KvError> {
        Ok(self.known().await?.is_some())
    }

    /// Whether this process has all keys that are in use, or will be.
    ///
    /// # Errors
    /// When the store does not answer.
    #[runtime::boxed]
    pub async fn is_current(&self) -> Result<bool, KvError> {
        let known = self.known().await?;
        Ok(known.zip(self.keyring()).is_some_and(|((known, _), ours)| known.is_whole_in(&ours)))
    }

    /// The keys that a copy of the keyring must have to open all data, now and after a rotation in progress.
    ///
    /// # Errors
    /// When the store does not answer.
    #[runtime::boxed]
    pub async fn needed_keys(&self) -> Result<Vec<KeyId>, KvError> {
        let Some((known, _)) = self.known().await? else { return Ok(Vec::new()) };
        let pairs = [known.in_use].into_iter().chain(known.next);
        Ok(pairs.flat_map(|pair| [pair.cluster, pair.control]).chain(known.former).collect())
    }

    /// Whether this is the cluster's keyring, and no worse than the one that this process has.
    ///
    /// # Errors
    /// When the store does not answer.
    #[runtime::boxed]
    pub async fn wants(&self, keyring: &Keyring) -> Result<bool, KvError> {
        let Some((known, _)) = self.known().await? else { return Ok(false) };
        let is_served = self.keyring().is_some_and(|ours| known.is_in(&ours));
        Ok(if is_served { known.is_whole_in(keyring) } else { known.is_in(keyring) })
    }

    /// Uses this keyring, if it is the cluster's; whether it is. Where the cluster has none, this is it from now on: it must be durable before.
    ///
    /// # Errors
    /// When the store does not answer.
    #[runtime::boxed]
    pub async fn adopt(&self, keyring: Keyring) -> Result<bool, KvError> {
        let known = match self.known().await? {
            Some((known, _)) => known,
            None => {
                let ours = Known::first(&keyring, &*self.inner.runtime.entropy);
                self.replace(None, &ours).await?;
                self.known().await?.ok_or_else(|| damaged("the record of the keyring"))?.0
            }
        };
        let is_whole = known.is_in(&keyring);
        if is_whole {
            self.inner.keyring.send_replace(Some(Arc::new(keyring)));
        }
        Ok(is_whole)
    }

    /// What seals secrets among the records now; `None` while the keyring is not here.
    ///
    /// # Errors
    /// When the store does not answer.
    #[runtime::boxed]
    pub async fn sealer(&self) -> Result<Option<Sealer>, KvError> {
        let Some(((known, revision), keyring)) = self.known().await?.zip(self.keyring()) else {
            return Ok(None);
        };
        let part = |id| keyring.find(id).cloned();
        let (key, entropy) = (KEYRING.key(&[])?, self.inner.runtime.entropy.clone());
        let in_use = part(known.in_use.cluster).zip(part(known.in_use.control));
        let next = known.next.filter(|_| keyring.knows_as_stolen(known.in_use.control));
        let successor = next.and_then(|next| part(next.control));
        let sealer = |(cluster, control)| Sealer {
            cluster,
            control,
            successor,
            entropy,
            key,
            known,
            revision,
        };
        Ok(in_use.map(sealer))
    }

    /// Opens what [`Sealer::seal`] made for `at`. `None` when it did not, or its key is not here.
    pub fn open(&self, at: &Key, sealed: &str) -> Option<Zeroizing<Vec<u8>>> {
        self.keyring()?.open(at.as_bytes(), &hex::decode(sealed)?).ok()
    }

    /// How far the replacement of the keyring's keys is.
    ///
    /// # Errors
    /// When the store does not answer.
    #[runtime::boxed]
    pub async fn stage(&self) -> Result<Stage, KvError> {
        Ok(match self.known().await? {
            Some((Known { next: Some(next), .. }, _)) => {
                Stage::Spreading(vec![next.cluster, next.control])
            }
            Some((known, _)) if !known.former.is_empty() => Stage::Sealing,
            _ => Stage::Settled,
        })
    }

    /// The kind that [`Self::announce`] would give this rotation now, or its refusal. Call it before storing new keys.
    ///
    /// # Errors
    /// [`RotationError`].
    #[runtime::boxed]
    pub async fn admit_rotation(&self, kind: RotationKind) -> Result<RotationKind, RotationError> {
        let (known, _) = self.known().await?.ok_or(RotationError::NoKeyring)?;
        self.admitted_kind(&known, kind).await
    }

    /// The kind that a rotation gets. Each must retire stolen keys that are still in use, or in use again.
    async fn admitted_kind(
        &self,
        known: &Known,
        asked: RotationKind,
    ) -> Result<RotationKind, RotationError> {
        let kind = match self.uses_stolen_keys() {
            true => RotationKind::AfterTheft,
            false => asked.max(known.next_kind),
        };
        match kind {
            RotationKind::Routine if !known.former.is_empty() => Err(RotationError::UnderWay),
            RotationKind::AfterTheft if !formats::is_format_5(&*self.inner.kv).await? => {
                Err(match self.uses_stolen_keys() {
                    true => RotationError::StolenInFormat4,
                    false => RotationError::NeedsFormat5,
                })
            }
            kind => Ok(kind),
        }
    }

    /// Uses `renewed`, which is this process's keyring with new keys, before any record names them.
    pub fn hold(&self, renewed: Keyring) {
        self.inner.keyring.send_replace(Some(Arc::new(renewed)));
    }

    /// Names the newest keys of this keyring as those that are to be used, and uses it here: it must be durable before. Others that were named and
    /// are not in use yet are forgotten.
    ///
    /// # Errors
    /// [`RotationError`].
    #[runtime::boxed]
    pub async fn announce(
        &self,
        keyring: Keyring,
        kind: RotationKind,
    ) -> Result<(), RotationError> {
        kv::transact(&self.inner.runtime, || async {
            let (known, revision) = self.known().await?.ok_or(RotationError::NoKeyring)?;
            if !known.is_in(&keyring) {
                return Err(RotationError::NoKeyring);
            }
            let next_kind = self.admitted_kind(&known, kind).await?;
            let announced = known.with_next(&keyring, &*self.inner.runtime.entropy);
            let announced = Known { next_kind, ..announced };
            Ok(self.replace(Some(revision), &announced).await?.then_some(()))
        })
        .await?;
        self.inner.keyring.send_replace(Some(Arc::new(keyring)));
        Ok(())
    }

    /// Uses these keys from now on, if they are still the next ones: every machine must have them.
    ///
    /// # Errors
    /// When the store does not answer.
    #[runtime::boxed]
    pub async fn use_next(&self, keys: &[KeyId]) -> Result<(), KvError> {
        let Some((known, revision)) = self.known().await? else { return Ok(()) };
        let next = known.next.filter(|next| [next.cluster, next.control] == *keys);
        let Some(next) = next else { return Ok(()) };
        let now = self.inner.runtime.clock.now();
        self.replace(Some(revision), &known.using(next, now)).await.map(drop)
    }

    /// Says that nothing is sealed any more under what was former for `sealer`.
    ///
    /// # Errors
    /// When the store does not answer.
    #[runtime::boxed]
    pub async fn release_former(&self, sealer: &Sealer) -> Result<(), KvError> {
        let known = sealer.known.clone();
        let spare = [known.spare, known.former].concat();
        let spare_since_ms = Some(self.inner.runtime.clock.timestamp());
        let known = Known { former: vec![], spare, spare_since_ms, ..known };
        self.replace(Some(sealer.revision), &known).await.map(drop)
    }

    /// The keys of this process's keyring that nothing is sealed under any more, and since when: a backup from before may need them.
    ///
    /// # Errors
    /// When the store does not answer.
    #[runtime::boxed]
    pub async fn spare(&self) -> Result<(Vec<KeyId>, Revision, UnixMillis), KvError> {
        let Some(((known, revision), keyring)) = self.known().await?.zip(self.keyring()) else {
            return Ok((vec![], Revision(0), UnixMillis(0)));
        };
        let since = known.spare_since_ms.unwrap_or_default();
        let spare = known.spare.into_iter().filter(|id| keyring.find(*id).is_some());
        Ok((spare.collect(), revision, since))
    }

    /// Whether a session token that `key` has sealed is still good after the rotations since. It reads no record.
    pub(crate) fn honours_session(&self, key: KeyId, expires_at: UnixMillis) -> bool {
        let retired = self.inner.retired.read();
        // The record may be a restored one, or the new keys may wait for the operator.
        let is_stolen = self.keyring().is_some_and(|keyring| keyring.knows_as_stolen(key));
        !is_stolen && !retired.is_exposed(key) && retired.honours(key, expires_at)
    }

    /// Whether the keyring knows the keys in use as stolen: their replacement is under way, or a restore has undone it. It
    /// reads no record.
    pub fn uses_stolen_keys(&self) -> bool {
        let in_use = self.inner.retired.read().in_use;
        self.knows_as_stolen(in_use)
    }

    /// Whether the keys in use are stolen ones, and no rotation under way ends that. It reads no record.
    pub fn needs_rotation_after_theft(&self) -> bool {
        let retired = self.inner.retired.read();
        self.knows_as_stolen(retired.next.or(retired.in_use))
    }

    fn knows_as_stolen(&self, pair: Option<Pair>) -> bool {
        let found = self.keyring().zip(pair);
        found.is_some_and(|(keyring, pair)| keyring.knows_as_stolen(pair.control))
    }

    /// The generation of the keys that new objects and messages get. It reads no record, and lags by seconds.
    pub fn key_generation(&self) -> KeyGeneration {
        let retired = self.inner.retired.read();
        retired.last_theft.as_ref().map(|theft| theft.generation).unwrap_or_default()
    }

    /// The keyring's control keys that no theft has exposed, beginning with the one in use; `None` before the first rotation after a
    /// theft. A service mixes them into a signing key that a thief may have read from its record. It reads no record.
    pub fn keys_since_theft(&self) -> Option<Vec<Part>> {
        let retired = self.inner.retired.read();
        let unexposed = match &retired.last_theft {
            Some(theft) => &theft.unexposed[..],
            None if self.knows_as_stolen(retired.in_use) => &[],
            None => return None,
        };
        let (pairs, _) = unexposed.as_chunks();
        let used = pairs.iter().rev().map(|[_cluster, control]| *control);
        let ids = used.chain(retired.next.map(|next| next.control));
        let keyring = self.keyring();
        let unless_stolen = |id| {
            let keyring = keyring.as_ref().filter(|keyring| !keyring.knows_as_stolen(id))?;
            keyring.find(id).cloned()
        };
        Some(ids.filter_map(unless_stolen).collect())
    }

    /// Every machine's keyring worker calls this every few seconds, which keeps [`RetiredKeys`] current.
    async fn known(&self) -> Result<Option<(Known, Revision)>, KvError> {
        let found = control::read::<Known>(&*self.inner.kv, &KEYRING.key(&[])?).await?;
        if let Some((known, revision)) = &found {
            self.note(known, *revision);
        }
        Ok(found)
    }

    fn note(&self, known: &Known, revision: Revision) {
        let mut retired = self.inner.retired.write();
        if retired.revision < Some(revision) {
            *retired = RetiredKeys::of(known, revision);
        }
    }

    /// Whether the record was still of `revision`, and is this now.
    async fn replace(&self, revision: Option<Revision>, known: &Known) -> Result<bool, KvError> {
        let mut batch = Batch::default();
        control::put(&mut batch, KEYRING.key(&[])?, revision, known)?;
        let committed = commit_known(&*self.inner.kv, (self.inner.writer)(), batch).await?;
        if let Some(revision) = committed {
            self.note(known, revision);
        }
        Ok(committed.is_some())
    }
}

#[cfg(test)]
mod tests {
    use runtime::SimEntropy;

    use super::*;

    #[test]
    fn sessions_outlive_one_rotation_and_not_two() {
        let id = |byte| KeyId::from_bytes([byte; 16]);
        let keys = [1, 2, 3, 4].map(id).into();
        let retired = RetiredKeys { keys, since: UnixMillis(1000), ..RetiredKeys::default() };
        let (last, later) = (UnixMillis(129_601_000), UnixMillis(129_601_001));
        assert!(retired.honours(id(4), last) && !retired.honours(id(4), later));
        assert!(retired.honours(id(6), later) && !retired.honours(id(2), UnixMillis(0)));
    }

    #[test]
    fn the_record_is_golden() {
        let id = |byte| KeyId::from_bytes([byte; 16]);
        let pair = |byte| Pair { cluster: id(byte), control: id(byte + 1) };
        let uuid = |byte: u8| id(byte).to_string();
        let (former, spare) = (vec![], vec![]);
        let checks = vec![];
        let known = Known {
            v: 1,
            in_use: pair(1),
            next: None,
            former,
            spare,
            spare_since_ms: None,
            checks,
            next_kind: RotationKind::Routine,
            last_theft: None,
        };
        let old = format!(r#"{{"v":1,"cluster":"{}","control":"{}""#, uuid(1), uuid(2));
        assert_eq!(serde_json::to_string(&known).expect("JSON"), format!("{old}}}"));
        let (former, spare, since) = (vec![id(5)], vec![id(6)], Some(UnixMillis(7)));
        let known = Known { next: Some(pair(3)), former, spare, spare_since_ms: since, ..known };
        let text = format!(
            r#"{old},"next":{{"cluster":"{}","control":"{}"}},"former":["{}"],"spare":["{}"],"spare_since_ms":7}}"#,
            uuid(3),
            uuid(4),
            uuid(5),
            uuid(6)
        );
        assert_eq!(serde_json::to_string(&known).expect("JSON"), text);
        assert_eq!(serde_json::from_str::<Known>(&text).expect("a record"), known);

        let last_theft =
            LastTheft::after(None, RotationKind::AfterTheft, pair(1).ids(), UnixMillis(7));
        let known = Known { next_kind: RotationKind::AfterTheft, last_theft, ..known };
        let text = format!(
            r#"{},"next_kind":"after_theft","last_theft":{{"generation":1,"since_ms":7,"unexposed":["{}","{}"]}}}}"#,
            text.trim_end_matches('}'),
            uuid(1),
            uuid(2)
        );
        assert_eq!(serde_json::to_string(&known).expect("JSON"), text);
        assert_eq!(serde_json::from_str::<Known>(&text).expect("a record"), known);
    }

    #[test]
    fn a_keyring_that_lacks_only_the_next_keys_still_opens_everything() {
        let entropy = SimEntropy::new(1);
        let old = Keyring::random(&entropy);
        let new = old.renewed(&entropy);
        let in_use = Pair::newest(&old);
        let known = Known::first(&old, &entropy).with_next(&new, &entropy);
        assert!(known.is_in(&old) && !known.is_whole_in(&old) && known.is_whole_in(&new));
        let former = vec![in_use.cluster];
        let switched = Known { in_use: Pair::newest(&new), next: None, former, ..known };
        assert!(!switched.is_in(&old) && switched.is_in(&new));
        assert!(!switched.is_in(&new.without(&[in_use.cluster])));
    }

    #[test]
    fn no_flipped_bit_gives_another_keyring_that_counts_as_whole() {
        let entropy = SimEntropy::new(1);
        let old = Keyring::random(&entropy);
        let new = old.renewed(&entropy);
        let known = Known::first(&old, &entropy).with_next(&new, &entropy);
        let ids = [Pair::newest(&old).ids(), Pair::newest(&new).ids()].concat();
        let opens = |keyring: &Keyring, id: &KeyId| {
            let sealed = new.find(*id).expect("there").seal(&entropy, b"place", b"secret");
            keyring.open(b"place", &sealed).is_ok()
        };
        let text = new.to_text();
        let mut refused = 0;
        for at in 0..text.len() {
            let mut bytes = text.as_bytes().to_vec();
            bytes[at] ^= 1;
            let flipped = String::from_utf8(bytes).expect("ASCII");
            let Ok(flipped) = Keyring::parse(&flipped) else { continue };
            let is_whole = known.is_whole_in(&flipped);
            assert_eq!(is_whole, ids.iter().all(|id| opens(&flipped, id)), "byte {at}");
            refused += usize::from(!is_whole);
        }
        assert!(refused > 100, "{refused}");
    }
}
