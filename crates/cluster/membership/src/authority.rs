//! The cluster's certificate authority, at `/authority`: made at the first start, loaded to issue certificates, and replaced by
//! [`rotate`]. One commit replaces it, because members know each other by their keys (`net/src/roster.rs`). Each machine then renews its certificate.
//!
//! The record holds a private key, which makes nodes. So it is sealed under the cluster's keyring, as secrets of access keys are: who reads the
//! store, or a backup of it, learns nothing. Where it lies in plain, because it is older or there was no keyring, [`seal_anew`] seals it. What is
//! read of it here is wiped from memory.

use kv::control::{self, ControlKind};
use kv::{Batch, Key, KvError};
use net::{Authority, Fingerprint, IdentityError};
use serde::{Deserialize, Serialize};
use tenancy::{Keychain, Sealer};
use types::{ClusterId, ErrorKind, UnixMillis};
use zeroize::Zeroizing;

use crate::records::{self, Records};
use crate::{tokens, version};

const KIND: ControlKind = control::AUTHORITY;

/// Has no `Debug`: see the module.
#[derive(Serialize, Deserialize)]
struct Stored {
    v: u32,
    created_at_ms: UnixMillis,
    /// In plain.
    #[serde(default, skip_serializing_if = "Option::is_none", with = "text")]
    pem: Option<Zeroizing<String>>,
    /// The same, sealed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    sealed: Option<String>,
    /// Absent for the cluster's first authority. Format 5.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    rotated: Option<RotatedAuthority>,
}

/// What can be known of a later authority without the keyring.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RotatedAuthority {
    /// Rises with each rotation, from 1. A machine that remembers a higher one has met restored records.
    pub generation: u64,
    /// That of its certificate.
    pub fingerprint: Fingerprint,
}

impl Stored {
    /// Sealed, if there is something to do it with.
    fn new(at: &Key, created: UnixMillis, pem: Zeroizing<String>, with: Option<&Sealer>) -> Self {
        let sealed = with.map(|sealer| sealer.seal(at, pem.as_bytes()));
        let pem = sealed.is_none().then_some(pem);
        Self { v: control::FORMAT_VERSION, created_at_ms: created, pem, sealed, rotated: None }
    }

    fn open(&self, at: &Key, keychain: &Keychain) -> Result<Zeroizing<String>, AuthorityError> {
        let Some(sealed) = &self.sealed else {
            let damaged = || KvError::Corrupt("record /authority has no key".to_owned());
            return Ok(self.pem.clone().ok_or_else(damaged)?);
        };
        let opened = keychain.open(at, sealed).ok_or(AuthorityError::Sealed)?;
        let pem = std::str::from_utf8(&opened).map_err(|_| AuthorityError::Sealed)?;
        Ok(Zeroizing::new(pem.to_owned()))
    }
}

/// Why there is no authority.
#[derive(Debug, thiserror::Error)]
pub enum AuthorityError {
    /// It cannot be made, or what is recorded is none of this cluster.
    #[error(transparent)]
    Identity(#[from] IdentityError),
    /// It cannot be opened here.
    #[error(
        "the cluster's authority is sealed under its keyring, which is not on this machine yet: see its log, and try again"
    )]
    Sealed,
    /// Release 0.4 knows only one authority.
    #[error(
        "the authority can be replaced only after `undercroft upgrade finalize`. Nothing was changed"
    )]
    NotFinalized,
    /// The store did not answer.
    #[error(transparent)]
    Store(#[from] KvError),
}

impl From<kv::Contended> for AuthorityError {
    fn from(error: kv::Contended) -> Self {
        Self::Store(error.into())
    }
}

impl AuthorityError {
    /// What the caller must do.
    pub fn kind(&self) -> ErrorKind {
        match self {
            Self::Identity(_) => ErrorKind::Internal,
            Self::Sealed => ErrorKind::Unavailable,
            Self::NotFinalized => ErrorKind::Invalid,
            Self::Store(error) => error.kind(),
        }
    }
}

/// The cluster's authority, if it has one.
///
/// # Errors
/// When it cannot be read, opened or understood.
#[runtime::boxed]
pub async fn load(
    records: &Records,
    keychain: &Keychain,
    cluster: ClusterId,
) -> Result<Option<Authority>, AuthorityError> {
    let at = records::key(KIND)?;
    let Some((stored, _)) = records.find::<Stored>(&at).await? else { return Ok(None) };
    let pem = stored.open(&at, keychain)?;
    Ok(Some(Authority::from_pem(&cluster.to_string(), &pem)?))
}

/// The cluster's authority, made now if there is none. Of two that are made at the same time one is kept, and both
/// callers get that one.
///
/// # Errors
/// When it cannot be made, written or read.
#[runtime::boxed]
pub async fn ensure(
    records: &Records,
    keychain: &Keychain,
    cluster: ClusterId,
) -> Result<Authority, AuthorityError> {
    kv::transact(records.runtime(), || async {
        if let Some(authority) = load(records, keychain, cluster).await? {
            return Ok(Some(authority));
        }
        let (at, made) = (records::key(KIND)?, Authority::create(&cluster.to_string())?);
        let sealer = keychain.sealer().await?;
        let stored = Stored::new(&at, records.now(), made.to_pem(), sealer.as_ref());
        let mut batch = Batch::default();
        batch.guards.extend(sealer.map(|sealer| sealer.guard()));
        control::put(&mut batch, at, None, &stored)?;
        Ok(records.commit(batch).await?.then_some(made))
    })
    .await
}

/// The recorded authority, if it is not the cluster's first.
///
/// # Errors
/// Those of the store.
#[runtime::boxed]
pub async fn rotated(records: &Records) -> Result<Option<RotatedAuthority>, KvError> {
    let found = records.find::<Stored>(&records::key(KIND)?).await?;
    Ok(found.and_then(|(stored, _)| stored.rotated))
}

/// Replaces the authority, and revokes the unused join tokens.
///
/// # Errors
/// [`AuthorityError`].
#[runtime::boxed]
pub async fn rotate(
    records: &Records,
    keychain: &Keychain,
    cluster: ClusterId,
) -> Result<RotatedAuthority, AuthorityError> {
    if version::used(records.kv()).await? < version::WITH_NODE_KEYS {
        return Err(AuthorityError::NotFinalized);
    }
    let recorded = rotated(records).await?.map_or(0, |it| it.generation);
    rotate_past(records, keychain, cluster, recorded).await
}

/// Replaces the authority unless its generation is above `generation` already. A machine that remembers that generation
/// calls this after a restore, which may have brought back an authority that a thief has.
///
/// # Errors
/// [`AuthorityError`].
#[runtime::boxed]
pub async fn rotate_past(
    records: &Records,
    keychain: &Keychain,
    cluster: ClusterId,
    generation: u64,
) -> Result<RotatedAuthority, AuthorityError> {
    let at = records::key(KIND)?;
    ensure(records, keychain, cluster).await?;
    kv::transact(records.runtime(), || async {
        let Some((former, revision)) = records.find::<Stored>(&at).await? else { return Ok(None) };
        if let Some(newer) = former.rotated.filter(|it| it.generation > generation) {
            return Ok(Some(newer));
        }
        let sealer = keychain.sealer().await?.ok_or(AuthorityError::Sealed)?;
        // The holder of a token could put the next fingerprint into it. First, so that no crash leaves one.
        tokens::revoke_unused(records).await?;
        let next = Authority::from_pem(&cluster.to_string(), &former.open(&at, keychain)?)?;
        let next = next.successor()?;
        let fingerprint = next.fingerprint()?;
        let rotated = Some(RotatedAuthority { generation: generation + 1, fingerprint });
        let stored =
            Stored { rotated, ..Stored::new(&at, records.now(), next.to_pem(), Some(&sealer)) };
        let mut batch = Batch::default();
        batch.guard(sealer.guard());
        control::put(&mut batch, at.clone(), Some(revision), &stored)?;
        let is_stored = records.commit(batch).await?;
        Ok(rotated.filter(|_| is_stored))
    })
    .await
}

/// The authority's generation, if a thief may know its key. It must then be replaced: [`seal_anew`] would only hide that.
///
/// # Errors
/// Those of the store.
#[runtime::boxed]
pub async fn exposed_generation(
    records: &Records,
    sealer: &Sealer,
) -> Result<Option<u64>, KvError> {
    let Some((stored, _)) = records.find::<Stored>(&records::key(KIND)?).await? else {
        return Ok(None);
    };
    let is_exposed = stored.sealed.as_ref().is_some_and(|sealed| sealer.is_exposed(sealed));
    Ok(is_exposed.then(|| stored.rotated.map_or(0, |rotated| rotated.generation)))
}

/// Seals the authority with `sealer` if it lies in plain, or under a key of the keyring that is former for it. Gives whether it did.
///
/// # Errors
/// When it cannot be read, opened or written.
#[runtime::boxed]
pub async fn seal_anew(
    records: &Records,
    keychain: &Keychain,
    sealer: &Sealer,
) -> Result<bool, AuthorityError> {
    let at = records::key(KIND)?;
    let found = records.find::<Stored>(&at).await?;
    let is_old =
        |stored: &Stored| stored.sealed.as_ref().is_none_or(|sealed| sealer.is_former(sealed));
    let Some((stored, revision)) = found.filter(|(stored, _)| is_old(stored)) else {
        return Ok(false);
    };
    let pem = stored.open(&at, keychain)?;
    let resealed = Stored::new(&at, stored.created_at_ms, pem, Some(sealer));
    let stored = Stored { rotated: stored.rotated, ..resealed };
    let mut batch = Batch::default();
    batch.guard(sealer.guard());
    control::put(&mut batch, at, Some(revision), &stored)?;
    records.commit(batch).await?;
    Ok(true)
}

/// The sealed key in the record, in hexadecimal; `None` when it is plain or damaged.
pub fn sealed_key(record: &[u8]) -> Option<String> {
    control::parse::<Stored>(record)?.sealed
}

/// A secret as JSON.
mod text {
    use serde::{Deserialize, Deserializer, Serialize as _, Serializer};
    use zeroize::Zeroizing;

    pub(super) fn serialize<S: Serializer>(
        secret: &Option<Zeroizing<String>>,
        serializer: S,
    ) -> Result<S::Ok, S::Error> {
        secret.as_ref().map(|secret| secret.as_str()).serialize(serializer)
    }

    pub(super) fn deserialize<'de, D: Deserializer<'de>>(
        deserializer: D,
    ) -> Result<Option<Zeroizing<String>>, D::Error> {
        Ok(Option::<String>::deserialize(deserializer)?.map(Zeroizing::new))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::bed::Bed;

    const CLUSTER: ClusterId = ClusterId::new(0xc1);

    /// What its certificate, or another one from the same key, cannot hide.
    fn key(authority: &Authority) -> String {
        let pem = authority.to_pem();
        pem.split_once("-----BEGIN PRIVATE KEY-----").expect("has a key").1.to_owned()
    }

    async fn stored(bed: &Bed) -> String {
        let found = bed.kv.get(&records::key(KIND).expect("a key")).await.expect("reads");
        String::from_utf8(found.expect("it is there").value.to_vec()).expect("JSON")
    }

    #[tokio::test]
    async fn all_get_the_authority_that_was_made_first() {
        let bed = Bed::new().await;
        let (records, keychain) = (&bed.records, &bed.keychain);
        assert!(bed.adopt_keyring().await);
        assert!(load(records, keychain, CLUSTER).await.expect("reads").is_none());
        let (first, second) =
            tokio::join!(ensure(records, keychain, CLUSTER), ensure(records, keychain, CLUSTER));
        let loaded = load(records, keychain, CLUSTER).await.expect("reads").expect("was made");
        for authority in [first, second, ensure(records, keychain, CLUSTER).await] {
            assert_eq!(key(&authority.expect("made or loaded")), key(&loaded));
        }
        assert!(!stored(&bed).await.contains("PRIVATE KEY"));
        let other = ensure(records, keychain, ClusterId::new(0xc2)).await;
        assert!(matches!(other, Err(AuthorityError::Identity(IdentityError::OtherCluster))));
        // Whoever lacks the keyring is told so, and makes no other one.
        let refused = ensure(records, &bed.other_keychain(), CLUSTER).await;
        assert!(matches!(refused, Err(AuthorityError::Sealed)));
    }

    #[tokio::test]
    async fn what_lies_in_plain_opens_and_is_sealed_when_there_is_a_keyring() {
        let bed = Bed::new().await;
        let (records, keychain) = (&bed.records, &bed.keychain);
        let made = ensure(records, keychain, CLUSTER).await.expect("made");
        let plain = stored(&bed).await;
        assert!(
            plain.starts_with(r#"{"v":1,"created_at_ms":"#) && plain.contains(r#","pem":"-----"#)
        );
        assert!(bed.adopt_keyring().await);
        let sealer = keychain.sealer().await.expect("answers").expect("it is here");
        assert!(seal_anew(records, keychain, &sealer).await.expect("sealed"));
        assert!(!stored(&bed).await.contains("PRIVATE KEY"));
        assert!(!seal_anew(records, keychain, &sealer).await.expect("nothing to do"));
        let opened = load(records, keychain, CLUSTER).await.expect("opens").expect("is there");
        assert_eq!(key(&opened), key(&made));
    }

    #[tokio::test]
    async fn a_rotation_needs_format_5_and_passes_every_remembered_generation() {
        let bed = Bed::new().await;
        let records = &bed.records;
        let keychain = &bed.keychain;
        assert!(bed.adopt_keyring().await);
        let first = ensure(records, keychain, CLUSTER).await.expect("made");
        let early = rotate(records, keychain, CLUSTER).await;
        assert!(matches!(early, Err(AuthorityError::NotFinalized)));
        version::finalize(records, version::SPEAKS, &Batch::default()).await.expect("finalized");

        let second = rotate(records, keychain, CLUSTER).await.expect("replaced");
        let loaded = load(records, keychain, CLUSTER).await.expect("opens").expect("is there");
        assert_ne!(key(&loaded), key(&first));
        assert_eq!((second.generation, Ok(second.fingerprint)), (1, loaded.fingerprint()));
        let restored = rotate_past(records, keychain, CLUSTER, 4).await.expect("replaced");
        assert_eq!(restored.generation, 5);
        let repeated = rotate_past(records, keychain, CLUSTER, 4).await.expect("answers");
        assert_eq!(repeated, restored, "a second machine changes nothing");
        assert_eq!(rotated(records).await.expect("answers"), Some(restored));
    }

    #[tokio::test]
    async fn a_damaged_record_does_not_tell_its_secret() {
        let bed = Bed::new().await;
        for damaged in [
            r#"{"v":1,"pem":"hunter2"}"#,
            r#"{"v":"hunter2"}"#,
            r#"{"v":1,"created_at_ms":"hunter2"}"#,
            r#"{"v":1,"created_at_ms":1,"pem":"hunter2"}"#,
            r#"{"v":1,"created_at_ms":1,"sealed":"hunter2"}"#,
        ] {
            let mut batch = Batch::default();
            batch.put(records::key(KIND).expect("a key"), damaged);
            assert!(bed.records.commit(batch).await.expect("answers"));
            let refused = ensure(&bed.records, &bed.keychain, CLUSTER).await;
            let error = refused.expect_err("is refused");
            assert!(!format!("{error} {error:?}").contains("hunter2"), "{error}");
        }
    }
}
