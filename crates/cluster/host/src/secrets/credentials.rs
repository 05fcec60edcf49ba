//! Access keys: from the settings, from a private file, or made once at random. Never a default.

use std::path::Path;

use anyhow::{Context, bail};
use runtime::{Entropy, disk::Disk};
use serde::{Deserialize, Serialize};
use tenancy::{AccessKey, Credentials, Secret};
use types::{AccessKeyId, AccountId};

use super::private_file::{PrivateFile, without_content};
use crate::home::{KEYS, MachineFiles, check_private};

/// Names of the environment's pair.
const ID_VARIABLE: &str = "UNDERCROFT_ACCESS_KEY_ID";
const SECRET_VARIABLE: &str = "UNDERCROFT_SECRET_ACCESS_KEY";

/// The usual shortest secret.
pub const SECRET_MIN_CHARS: usize = 16;

/// A pair without an account: the root account's.
pub struct KeyPair {
    /// The public part.
    pub id: AccessKeyId,
    /// The secret part.
    pub secret: Secret,
}

/// Where the first key came from, for the banner.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KeyOrigin {
    /// The settings: usually the environment.
    Environment,
    /// The file, as it was.
    File,
    /// The file, made just now.
    Generated,
}

/// All keys of this process.
pub struct Keys {
    /// For verifying signatures.
    pub credentials: Credentials,
    /// The key that the banner tells of.
    pub first: AccessKey,
    /// Where that is from.
    pub origin: KeyOrigin,
}

/// The file: `{"v": 1, "keys": [{"account", "access_key_id", "secret_access_key"}]}`.
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct KeyFile {
    v: u32,
    keys: Vec<KeyEntry>,
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct KeyEntry {
    account: AccountId,
    access_key_id: String,
    secret_access_key: String,
}

/// Validates a secret access key.
///
/// # Errors
/// When it is shorter than `min_chars`, or has other than visible ASCII characters.
pub fn check_secret(secret: &str, min_chars: usize) -> anyhow::Result<()> {
    if secret.chars().count() < min_chars {
        bail!("a secret access key needs at least {min_chars} characters");
    }
    if !secret.bytes().all(|b| b.is_ascii_graphic()) {
        bail!("a secret access key is made of visible ASCII characters");
    }
    Ok(())
}

/// Where the file of keys is, and what may be done when it is absent.
pub struct KeyPlaces<'a> {
    /// The machine's files, which have the default one.
    pub files: &'a MachineFiles,
    /// The file that the operator named. It has no copies.
    pub own: Option<&'a Path>,
    /// Whether nobody has used this cluster yet: then keys may be made.
    pub is_unused: bool,
}

/// All keys: the environment's pair for the root account, and those of the file. Where both are absent in a cluster
/// that was never used, the file gets a random pair.
///
/// # Errors
/// When the file is readable by others, cannot be understood, or cannot be written; when there are no keys, and there
/// were some.
pub fn load(
    places: &KeyPlaces<'_>,
    pair: Option<KeyPair>,
    root: AccountId,
    entropy: &dyn Entropy,
    disk: &dyn Disk,
) -> anyhow::Result<Keys> {
    let default = places.files.path(KEYS);
    let (path, what) = (places.own.unwrap_or(&default), "a file of access keys");
    let file = PrivateFile { path, copies: &[], what, parse };
    let from_pair = pair.map(|KeyPair { id, secret }| AccessKey {
        kind: tenancy::CredentialKind::Configured,
        account: root,
        id,
        secret,
    });
    check_private(path)?;
    let found = match places.own {
        Some(_) => file.read()?,
        None => {
            let keys = places.files.get(KEYS).map(|text| parse(&text)).transpose();
            keys.with_context(|| format!("{} is not {what}", path.display()))?
        }
    };
    if found.is_none() && from_pair.is_none() && !places.is_unused {
        bail!(no_keys(path));
    }
    let (origin, keys) = match (from_pair, found) {
        (Some(key), file) => {
            // The environment's key stands last, and so wins over a key of the same id in the file.
            let mut keys = file.unwrap_or_default();
            keys.push(key);
            (KeyOrigin::Environment, keys)
        }
        (None, Some(keys)) => (KeyOrigin::File, keys),
        (None, None) => {
            let (key, text) = generate(root, entropy)?;
            match places.own {
                Some(_) => file.write(&text, disk)?,
                None => places.files.put(KEYS, &text)?,
            }
            (KeyOrigin::Generated, vec![key])
        }
    };
    let first = if origin == KeyOrigin::Environment { keys.last() } else { keys.first() };
    let first = first.cloned().with_context(|| format!("{} has no keys", path.display()))?;
    Ok(Keys { credentials: Credentials::new(keys), first, origin })
}

fn no_keys(path: &Path) -> String {
    format!(
        "there are no access keys: {} is not there, and no drive has a copy. Nothing was started, and no new keys were made, because this \
         cluster is in use and its clients have keys. Bring the file back (mount its disk, or name it with --credentials), \
         or give keys in {ID_VARIABLE} and {SECRET_VARIABLE}",
        path.display(),
    )
}

fn parse(text: &str) -> anyhow::Result<Vec<AccessKey>> {
    let file: KeyFile = serde_json::from_str(text).map_err(without_content)?;
    if file.v != 1 {
        bail!("version {} is not known to this version of the program", file.v);
    }
    let mut ids = std::collections::BTreeSet::new();
    let mut keys = Vec::with_capacity(file.keys.len());
    for (index, entry) in file.keys.into_iter().enumerate() {
        let place = || format!("key number {}", index + 1);
        let id = AccessKeyId::new(&entry.access_key_id).with_context(place)?;
        check_secret(&entry.secret_access_key, SECRET_MIN_CHARS).with_context(place)?;
        if !ids.insert(id.clone()) {
            bail!("{id} stands there twice");
        }
        let secret = Secret::new(entry.secret_access_key);
        keys.push(AccessKey {
            kind: tenancy::CredentialKind::Configured,
            account: entry.account,
            id,
            secret,
        });
    }
    if keys.is_empty() {
        bail!("it has no keys");
    }
    Ok(keys)
}

/// A new key, and the text of its file.
fn generate(account: AccountId, entropy: &dyn Entropy) -> anyhow::Result<(AccessKey, String)> {
    let key = AccessKey::random(account, entropy);
    let entry = KeyEntry {
        account,
        access_key_id: key.id.to_string(),
        secret_access_key: key.secret.expose().to_owned(),
    };
    let text = serde_json::to_string_pretty(&KeyFile { v: 1, keys: vec![entry] })?;
    Ok((key, text + "\n"))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::disallowed_methods, reason = "tests prepare files")]

    use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _};

    use runtime::{RealEntropy, disk::RealDisk};

    use super::*;

    const SECRET: &str = "a-secret-of-enough-length";

    fn root() -> AccountId {
        AccountId::new(7).expect("small enough")
    }

    fn given() -> Option<KeyPair> {
        Some(KeyPair { id: AccessKeyId::new("ROOT").expect("valid"), secret: Secret::new(SECRET) })
    }

    fn load_from(path: &Path, pair: Option<KeyPair>) -> anyhow::Result<Keys> {
        let home = path.parent().expect("a directory");
        let files = MachineFiles::in_directory(std::sync::Arc::new(RealDisk), home)?;
        let places = KeyPlaces { files: &files, own: None, is_unused: true };
        load(&places, pair, root(), &RealEntropy, &RealDisk)
    }

    fn write(path: &Path, text: &str, mode: u32) {
        std::fs::write(path, text).expect("written");
        std::fs::set_permissions(path, std::fs::Permissions::from_mode(mode)).expect("set");
    }

    #[test]
    fn a_pair_is_made_once_and_found_again() {
        let dir = tempfile::tempdir().expect("a directory");
        let path = dir.path().join("new/credentials.json");
        let made = load_from(&path, None).expect("made");
        assert_eq!(made.origin, KeyOrigin::Generated);
        assert_eq!(std::fs::metadata(&path).expect("there").mode() & 0o777, 0o600);
        let found = load_from(&path, None).expect("found");
        assert_eq!(found.origin, KeyOrigin::File);
        assert_eq!(found.first.id, made.first.id);
        assert_eq!(found.first.secret.expose(), made.first.secret.expose());
        assert_eq!(found.first.account, root());
        assert_eq!((made.first.id.as_str().len(), made.first.secret.expose().len()), (20, 40));
    }

    #[test]
    fn the_file_of_an_operator_is_not_made_in_a_cluster_that_has_clients() {
        let dir = tempfile::tempdir().expect("a directory");
        let files = MachineFiles::in_directory(std::sync::Arc::new(RealDisk), dir.path());
        let (files, path) = (files.expect("read"), dir.path().join("own.json"));
        let places = KeyPlaces { files: &files, own: Some(&path), is_unused: false };
        let refused = load(&places, None, root(), &RealEntropy, &RealDisk).err().expect("refused");
        assert!(refused.to_string().contains("no new keys were made") && !path.exists());
    }

    #[test]
    fn the_environment_adds_to_the_file_and_makes_none() {
        let dir = tempfile::tempdir().expect("a directory");
        let path = dir.path().join("credentials.json");
        let keys = load_from(&path, given()).expect("no file is needed");
        assert_eq!((keys.origin, path.exists()), (KeyOrigin::Environment, false));
        let entry = |id: &str, account: &str| {
            format!(
                r#"{{"account":"{account}","access_key_id":"{id}","secret_access_key":"{SECRET}"}}"#
            )
        };
        write(&path, &format!(r#"{{"v":1,"keys":[{}]}}"#, entry("OTHER", "000000000042")), 0o600);
        let keys = load_from(&path, given()).expect("both");
        assert_eq!(keys.first.id.as_str(), "ROOT");
        let other = keys.credentials.find("OTHER").expect("the file's key");
        assert_eq!(other.account.to_string(), "000000000042");
        assert_eq!(keys.credentials.accounts().count(), 2);
    }

    #[test]
    fn weak_secrets_are_refused() {
        assert!(check_secret(SECRET, SECRET_MIN_CHARS).is_ok());
        assert!(check_secret("short", SECRET_MIN_CHARS).is_err());
        assert!(check_secret("a secret with spaces", SECRET_MIN_CHARS).is_err());
    }

    #[test]
    fn files_that_are_open_or_wrong_are_refused_without_telling_their_content() {
        let dir = tempfile::tempdir().expect("a directory");
        let path = dir.path().join("credentials.json");
        let key = format!(
            r#"{{"account":"000000000042","access_key_id":"KEY","secret_access_key":"{SECRET}"}}"#
        );
        write(&path, &format!(r#"{{"v":1,"keys":[{key}]}}"#), 0o644);
        let message = format!("{:#}", load_from(&path, None).err().expect("refused"));
        assert!(message.contains("chmod 600"), "{message}");
        for wrong in [
            "".to_owned(),
            format!(r#"{{"v":2,"keys":[{key}]}}"#),
            format!(r#"{{"v":1,"keys":[{key},{key}]}}"#),
            r#"{"v":1,"keys":[]}"#.to_owned(),
            format!(r#"{{"v":1,"keys":["{SECRET}"]}}"#),
            format!(r#"{{"v":1,"keys":[{key}],"more":1}}"#),
        ] {
            write(&path, &wrong, 0o600);
            let message = format!("{:#}", load_from(&path, None).err().expect("refused"));
            assert!(!message.contains(SECRET), "{message}");
        }
    }
}
