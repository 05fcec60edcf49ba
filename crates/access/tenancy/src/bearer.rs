//! Bearer tokens: `KEY_ID.SECRET`, which a client sends instead of a signature.
//!
//! Releases up to 0.4 issued tokens for the documents API alone, and their owners may have shared them on that basis. So a
//! token's own text states its scope. A holder cannot change that text, because the key's record has the hash of all of it.
//! The record needs no new field, which a machine of 0.4 would drop when it rewrites the record.

use runtime::Entropy;
use types::AccessKeyId;

use crate::credentials::random_secret;
use crate::{AccessKey, Secret};

/// Begins the secret of a token that S3 accepts. The secrets of older tokens have only letters and digits.
const OBJECTS_MARK: &str = "s3_";

/// The APIs that accept a token.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TokenScope {
    /// The token is from 0.4 or earlier.
    Documents,
    /// The documents API and S3.
    DocumentsAndObjects,
}

/// A verified token.
#[derive(Clone, Debug)]
pub struct BearerKey {
    /// The key whose rights it has.
    pub key: AccessKey,
    /// The APIs that accept it.
    pub scope: TokenScope,
}

/// What a token says about itself, before it is verified.
pub(crate) struct TokenClaim {
    pub(crate) id: AccessKeyId,
    pub(crate) scope: TokenScope,
}

impl TokenClaim {
    pub(crate) fn parse(token: &str) -> Option<Self> {
        let (id, secret) = token.rsplit_once('.')?;
        let scope = match secret.starts_with(OBJECTS_MARK) {
            true => TokenScope::DocumentsAndObjects,
            false => TokenScope::Documents,
        };
        Some(Self { id: AccessKeyId::new(id).ok()?, scope })
    }
}

pub(crate) fn new_token(id: &AccessKeyId, entropy: &dyn Entropy) -> Secret {
    Secret::new(format!("{id}.{OBJECTS_MARK}{}", random_secret(entropy).expose()))
}

#[cfg(test)]
mod tests {
    use keys::TokenHash;
    use runtime::Runtime;
    use types::{AccountId, Revision};

    use super::*;
    use crate::{Credentials, MadeKey};

    const OLD_SECRET: &str = "s3aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa";

    fn random_key() -> AccessKey {
        AccessKey::random(AccountId::new(1).expect("an account"), &*Runtime::real().entropy)
    }

    /// The scope of `shown`, if the record of `key` has the hash of `issued`.
    fn scope_of(key: &AccessKey, issued: &str, shown: &str) -> Option<TokenScope> {
        let credentials = Credentials::default();
        let made = MadeKey { key: key.clone(), token: TokenHash::of(issued) };
        credentials.set_made(key.id.clone(), Revision(1), Some(made));
        credentials.find_token(shown).map(|found| found.scope)
    }

    #[test]
    fn a_new_token_opens_objects() {
        let key = random_key();
        let token = new_token(&key.id, &*Runtime::real().entropy);
        let token = token.expose();
        assert_eq!(scope_of(&key, token, token), Some(TokenScope::DocumentsAndObjects));
        assert_eq!(scope_of(&key, token, &token.replace(OBJECTS_MARK, "")), None);
    }

    #[test]
    fn the_holder_of_an_old_token_cannot_widen_its_scope() {
        let key = random_key();
        let old = format!("{}.{OLD_SECRET}", key.id);
        assert_eq!(scope_of(&key, &old, &old), Some(TokenScope::Documents));
        for forged in [format!("{}.s3_{OLD_SECRET}", key.id), format!("{old}.s3_")] {
            assert_eq!(scope_of(&key, &old, &forged), None, "{forged}");
        }
    }
}
