//! Signing keys of Version 4. Deriving one takes four rounds of HMAC, and it serves one scope for a whole day, so the server caches them.

use std::collections::HashMap;
use std::sync::Arc;

use aws_lc_rs::constant_time::verify_slices_are_equal;
use aws_lc_rs::hmac;
use parking_lot::RwLock;
use tenancy::Secret;

use super::hex::{self, Digits};

/// The cache starts over when it holds this many keys.
const CACHED_MAX: usize = 10_000;
/// The client chooses the region of a credential. Longer credentials are not cached.
const CREDENTIAL_MAX_BYTES: usize = 256;

/// The key that one secret signs with in one scope.
pub(super) struct SigningKey {
    key: hmac::Key,
    scope: String,
    secret: Secret,
}

impl SigningKey {
    /// `scope` is like `20150830/us-east-1/s3/aws4_request`.
    pub(super) fn derive(secret: &Secret, scope: &str) -> Self {
        let first = Secret::new(["AWS4", secret.expose()].concat());
        let first = hmac::Key::new(hmac::HMAC_SHA256, first.expose().as_bytes());
        let key = scope.split('/').fold(first, |key, element| {
            hmac::Key::new(hmac::HMAC_SHA256, hmac::sign(&key, element.as_bytes()).as_ref())
        });
        Self { key, scope: scope.to_owned(), secret: secret.clone() }
    }

    /// Signs the lines `algorithm`, `date`, the scope, and `hashes`.
    pub(super) fn sign(&self, algorithm: &str, date: &str, hashes: &[Digits]) -> Digits {
        let mut context = hmac::Context::with_key(&self.key);
        context.update(algorithm.as_bytes());
        let lines = [date.as_bytes(), self.scope.as_bytes()].into_iter();
        for line in lines.chain(hashes.iter().map(|hash| hash.as_slice())) {
            context.update(b"\n");
            context.update(line);
        }
        hex::digits(context.sign().as_ref())
    }

    /// Signs the policy of a POST form.
    pub(super) fn sign_policy(&self, policy: &str) -> Digits {
        hex::digits(hmac::sign(&self.key, policy.as_bytes()).as_ref())
    }
}

/// Keys by credential. Only a key that has verified a signature enters, so an unauthenticated client cannot evict any.
#[derive(Default)]
pub(super) struct SigningKeys(RwLock<HashMap<String, Arc<SigningKey>>>);

impl SigningKeys {
    /// The cached key of `credential`, unless the access key has another secret by now.
    pub(super) fn get(&self, credential: &str, secret: &Secret) -> Option<Arc<SigningKey>> {
        let key = self.0.read().get(credential).cloned()?;
        is_same(key.secret.expose().as_bytes(), secret.expose().as_bytes()).then_some(key)
    }

    pub(super) fn insert(&self, credential: &str, key: Arc<SigningKey>) {
        if credential.len() > CREDENTIAL_MAX_BYTES {
            return;
        }
        let mut cached = self.0.write();
        if cached.len() >= CACHED_MAX {
            cached.clear();
        }
        cached.insert(credential.to_owned(), key);
    }
}

/// Compares in a time that does not depend on where the two differ.
pub(super) fn is_same(one: &[u8], other: &[u8]) -> bool {
    verify_slices_are_equal(one, other).is_ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cached_key_serves_only_its_secret_and_credential() {
        let (keys, secret) = (SigningKeys::default(), Secret::new("a"));
        let key = Arc::new(SigningKey::derive(&secret, "20150830/here/s3/aws4_request"));
        let credential = "KEY/20150830/here/s3/aws4_request";
        keys.insert(credential, key.clone());
        assert!(keys.get(credential, &secret).is_some_and(|found| Arc::ptr_eq(&found, &key)));
        assert!(keys.get(credential, &Secret::new("b")).is_none());
        assert!(keys.get("KEY/20150831/here/s3/aws4_request", &secret).is_none());
    }

    #[test]
    fn the_cache_is_bounded() {
        let (keys, secret) = (SigningKeys::default(), Secret::new("a"));
        let key = Arc::new(SigningKey::derive(&secret, "scope"));
        keys.insert(&"k".repeat(CREDENTIAL_MAX_BYTES + 1), key.clone());
        assert!(keys.0.read().is_empty());
        (0..=CACHED_MAX).for_each(|number| keys.insert(&number.to_string(), key.clone()));
        assert_eq!(keys.0.read().len(), 1);
    }
}
