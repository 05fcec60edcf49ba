//! The record of a bucket's keys: `/bucket-keys/BUCKET_ID`, JSON.
//!
//! The keyring or the key service encrypts `bucket id (8)  key id (16)  key (32)`, so a wrapped key opens only in its own entry.
//! One record holds all keys of a bucket, so that the batch that deletes the bucket can delete them without a scan.

use std::collections::HashSet;

use keys::{KeyId, Keyring, OpenError, Part};
use kv::control::{self, BUCKET_KEYS};
use kv::{Batch, Cursor, Key, KeyRange, KvError, Reader, Write};
use serde::{Deserialize, Serialize};
use tenancy::KeyGeneration;
use types::{AccountId, BucketId, hex};
use zeroize::Zeroizing;

use crate::{KeyError, KeyName, ServiceCiphertext};

/// Most named keys that one bucket uses.
pub(crate) const KEYS_MAX: usize = 256;
/// Most entries for named keys, in all generations. It leaves room in a value for hundreds of generations of the key of SSE-S3.
pub(crate) const NAMED_ENTRIES_MAX: usize = 4 * KEYS_MAX;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct KeysRecord {
    pub(crate) v: u32,
    pub(crate) bucket: BucketId,
    /// The tenant whose named keys the entries refer to.
    pub(crate) owner: AccountId,
    pub(crate) keys: Vec<KeyEntry>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct KeyEntry {
    pub(crate) id: KeyId,
    /// `None` for the key of SSE-S3.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) name: Option<KeyName>,
    /// Format 5.
    #[serde(default, skip_serializing_if = "KeyGeneration::is_first")]
    pub(crate) generation: KeyGeneration,
    pub(crate) wrapped: WrappedKey,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum WrappedKey {
    /// The result of `tenancy::Sealer::seal`.
    Keyring(String),
    Service(ServiceCiphertext),
}

/// A record of bucket keys that cannot be used.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum KeyFault {
    /// No given keyring has the key that wraps this bucket's keys.
    KeyringMissing(BucketId),
    /// The record at this key does not decode or does not verify.
    Damaged(Key),
}

/// Adds the deletion of a bucket's keys to the batch that deletes the empty bucket.
///
/// # Errors
/// None that a bucket id can cause.
pub fn release(batch: &mut Batch, bucket: BucketId) -> Result<(), KvError> {
    batch.write(Write::Delete(record_key(bucket)?));
    Ok(())
}

/// Reports each record whose keys do not open with one of the `keyrings`. Skips the keys that a key service wraps.
///
/// # Errors
/// When the store fails.
#[runtime::boxed]
pub async fn verify(
    reader: &dyn Reader,
    keyrings: &[Keyring],
    report: &mut (dyn FnMut(KeyFault) + Send),
) -> Result<(), KvError> {
    let mut cursor = Cursor::new(reader, all_records()?);
    while let Some(found) = cursor.next().await? {
        let Some(record) = control::parse::<KeysRecord>(&found.value) else {
            report(KeyFault::Damaged(found.key));
            continue;
        };
        let failure = record.keys.iter().find_map(|entry| {
            let WrappedKey::Keyring(sealed) = &entry.wrapped else { return None };
            let mut opened =
                keyrings.iter().map(|ring| open(ring, record.bucket, entry.id, sealed));
            let decided = opened.find(|opened| !matches!(opened, Err(KeyError::NoKeyring)));
            decided.unwrap_or(Err(KeyError::NoKeyring)).err()
        });
        match failure {
            Some(KeyError::NoKeyring) => report(KeyFault::KeyringMissing(record.bucket)),
            Some(_) => report(KeyFault::Damaged(found.key)),
            None => {}
        }
    }
    Ok(())
}

/// Fails if a bucket that has `keys` cannot get another one for `name`.
pub(crate) fn require_room(keys: &[KeyEntry], name: Option<&KeyName>) -> Result<(), KeyError> {
    let Some(name) = name else { return Ok(()) };
    let named = Vec::from_iter(keys.iter().filter_map(|entry| entry.name.as_ref()));
    let names: HashSet<&KeyName> = named.iter().copied().collect();
    if names.len() >= KEYS_MAX && !names.contains(name) {
        return Err(KeyError::TooManyKeys);
    }
    if named.len() >= NAMED_ENTRIES_MAX {
        return Err(KeyError::TooManyGenerations);
    }
    Ok(())
}

pub(crate) fn record_key(bucket: BucketId) -> Result<Key, KvError> {
    Ok(BUCKET_KEYS.key(&[&bucket])?)
}

pub(crate) fn all_records() -> Result<KeyRange, KvError> {
    Ok(KeyRange::prefix(&BUCKET_KEYS.prefix(&[])?))
}

/// The bytes that the keyring or the key service encrypts.
pub(crate) fn plaintext(bucket: BucketId, key: &Part) -> Zeroizing<Vec<u8>> {
    Zeroizing::new([&bucket.to_bytes()[..], &key.id().to_bytes(), key.expose()].concat())
}

/// Reverses [`plaintext`].
pub(crate) fn key_from(bucket: BucketId, id: KeyId, plaintext: &[u8]) -> Result<Part, KeyError> {
    let rest = plaintext.strip_prefix(&bucket.to_bytes());
    let secret = rest.and_then(|rest| rest.strip_prefix(&id.to_bytes())?.try_into().ok());
    Ok(Part::new(id, Zeroizing::new(secret.ok_or(KeyError::Damaged)?)))
}

/// Opens a [`WrappedKey::Keyring`].
pub(crate) fn open(
    keyring: &Keyring,
    bucket: BucketId,
    id: KeyId,
    sealed: &str,
) -> Result<Part, KeyError> {
    let sealed = hex::decode(sealed).ok_or(KeyError::Damaged)?;
    match keyring.open(record_key(bucket)?.as_bytes(), &sealed) {
        Ok(plaintext) => key_from(bucket, id, &plaintext),
        Err(OpenError::OtherKey) => Err(KeyError::NoKeyring),
        Err(OpenError::Damaged) => Err(KeyError::Damaged),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_record_is_golden() {
        let id = KeyId::from_bytes([1; 16]);
        let service = ServiceCiphertext { key: "k".to_owned(), ciphertext: "c".to_owned() };
        let wrapped = WrappedKey::Keyring("01".to_owned());
        let first = KeyEntry { id, name: None, generation: KeyGeneration::default(), wrapped };
        let record = KeysRecord {
            v: 1,
            bucket: BucketId::new(7),
            owner: AccountId::new(42).expect("an account"),
            keys: vec![
                first.clone(),
                KeyEntry {
                    name: "app".parse().ok(),
                    wrapped: WrappedKey::Service(service),
                    ..first.clone()
                },
                KeyEntry { generation: KeyGeneration::new(2), ..first },
            ],
        };
        let text = concat!(
            r#"{"v":1,"bucket":"0000000000000007","owner":"000000000042","keys":["#,
            r#"{"id":"01010101-0101-0101-0101-010101010101","wrapped":{"keyring":"01"}},"#,
            r#"{"id":"01010101-0101-0101-0101-010101010101","name":"app","#,
            r#""wrapped":{"service":{"key":"k","ciphertext":"c"}}},"#,
            r#"{"id":"01010101-0101-0101-0101-010101010101","generation":2,"#,
            r#""wrapped":{"keyring":"01"}}]}"#
        );
        assert_eq!(control::encode(&record).expect("JSON"), text.as_bytes());
        assert_eq!(control::parse(text.as_bytes()), Some(record));
    }

    #[test]
    fn a_key_opens_only_in_its_own_entry() {
        let (bucket, id) = (BucketId::new(7), KeyId::from_bytes([1; 16]));
        let bytes = plaintext(bucket, &Part::new(id, Zeroizing::new([2; 32])));
        assert_eq!(hex::encode(&bytes), format!("{bucket}{}{}", "01".repeat(16), "02".repeat(32)));
        assert_eq!(key_from(bucket, id, &bytes).expect("it opens").expose(), &[2; 32]);
        assert!(key_from(BucketId::new(8), id, &bytes).is_err());
        assert!(key_from(bucket, KeyId::from_bytes([3; 16]), &bytes).is_err());
    }
}
