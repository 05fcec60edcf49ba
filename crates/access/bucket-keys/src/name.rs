//! The names of keys, and the key ids by which clients refer to them.

use std::fmt;
use std::str::FromStr;
use std::sync::Arc;

use serde::{Deserialize, Deserializer, Serialize, Serializer};
use types::AccountId;

use crate::KeyError;

/// The id of the key that `aws:kms` uses when a request names none. Every tenant has it, and it cannot be disabled.
pub const DEFAULT_KEY_ID: &str = "alias/aws/s3";

const DEFAULT_NAME: &str = "aws/s3";
pub(crate) const NAME_MAX_BYTES: usize = 128;
const KEY_ID_MAX_BYTES: usize = 256;

/// The name of a tenant's key.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct KeyName(Arc<str>);

impl KeyName {
    /// Resolves `NAME`, `alias/NAME`, `arn:aws:kms:REGION:ACCOUNT:key/NAME`, the same ARN with `alias/NAME`, and MinIO's
    /// `arn:aws:kms:NAME`. An ARN of another account names no key.
    ///
    /// # Errors
    /// [`KeyError::InvalidKeyId`] or [`KeyError::NoSuchKey`].
    pub fn resolve(tenant: AccountId, key_id: &str) -> Result<Self, KeyError> {
        if key_id.len() > KEY_ID_MAX_BYTES || !key_id.bytes().all(|byte| byte.is_ascii_graphic()) {
            return Err(KeyError::InvalidKeyId);
        }
        let name = match key_id.strip_prefix("arn:") {
            None => key_id.strip_prefix("alias/").unwrap_or(key_id),
            Some(arn) => match arn.split(':').collect::<Vec<_>>()[..] {
                [_partition, "kms", name] => name,
                [_partition, "kms", _region, account, resource] => {
                    if account.parse() != Ok(tenant) {
                        return Err(KeyError::NoSuchKey(key_id.to_owned()));
                    }
                    let name = resource.strip_prefix("key/").or(resource.strip_prefix("alias/"));
                    name.ok_or(KeyError::InvalidKeyId)?
                }
                _ => return Err(KeyError::InvalidKeyId),
            },
        };
        if name == DEFAULT_NAME { Ok(Self(name.into())) } else { name.parse() }
    }

    pub(crate) fn is_default(&self) -> bool {
        &*self.0 == DEFAULT_NAME
    }

    /// The name as one part of a record's path.
    pub(crate) fn path_part(&self) -> String {
        self.0.replace('/', "+")
    }
}

impl FromStr for KeyName {
    type Err = KeyError;

    fn from_str(text: &str) -> Result<Self, KeyError> {
        let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-_./".contains(&byte);
        let is_reserved = text.starts_with("aws/") || text.starts_with("alias/");
        let fits = (1..=NAME_MAX_BYTES).contains(&text.len());
        match fits && !is_reserved && text.bytes().all(is_allowed) {
            true => Ok(Self(text.into())),
            false => Err(KeyError::InvalidKeyId),
        }
    }
}

impl fmt::Display for KeyName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl Serialize for KeyName {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(&self.0)
    }
}

/// Only records are deserialized, and they may hold the default key's name.
impl<'de> Deserialize<'de> for KeyName {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Ok(Self(String::deserialize(deserializer)?.into()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn resolve(key_id: &str) -> Result<String, KeyError> {
        let tenant = AccountId::new(42).expect("an account");
        KeyName::resolve(tenant, key_id).map(|name| name.to_string())
    }

    #[test]
    fn every_form_of_a_key_id_gives_the_name() {
        for key_id in [
            "team/app",
            "alias/team/app",
            "arn:aws:kms:team/app",
            "arn:aws:kms:us-east-1:000000000042:key/team/app",
            "arn:aws:kms::000000000042:alias/team/app",
        ] {
            assert_eq!(resolve(key_id).expect(key_id), "team/app");
        }
        assert_eq!(resolve(DEFAULT_KEY_ID).expect("the default"), DEFAULT_NAME);
        assert!(DEFAULT_NAME.parse::<KeyName>().is_err());
    }

    #[test]
    fn foreign_and_malformed_key_ids_are_refused() {
        let foreign = resolve("arn:aws:kms:us-east-1:000000000043:key/app");
        assert!(matches!(foreign, Err(KeyError::NoSuchKey(_))));
        let long_arn = format!("arn:aws:kms:{}:000000000042:key/app", "r".repeat(256));
        for key_id in [
            "",
            "alias/",
            "a b",
            "a+b",
            "alias/aws/ebs",
            "arn:aws:s3:::bucket",
            "arn:aws:kms:us\neast:000000000042:key/app",
            "arn:aws:kms:us-east-1:000000000042:app",
            &"n".repeat(NAME_MAX_BYTES + 1),
            &long_arn,
        ] {
            assert!(matches!(resolve(key_id), Err(KeyError::InvalidKeyId)), "{key_id}");
        }
    }
}
