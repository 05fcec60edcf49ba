//! The operation that lists what only an operator can replace after a theft.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use tenancy::site::SiteReading;
use types::UnixMillis;

use crate::handles::Control;
use crate::identities::keys::{self, KeyInfo, KeysError};
use crate::metadata::outbound;
use crate::operation::{Operation, Progress};

/// The cluster does not know the settings of a stolen machine, so these two name all that it may have had.
const CONTROLLING: [&str; 3] = [
    "the admin token",
    "the access keys and console passwords of operators, also root's key in credentials.json or the settings",
    "the credentials of the metadata's database",
];
const OF_THE_MACHINE: [&str; 5] = [
    "the join secret",
    "the private keys of TLS certificates",
    "the credentials of Vault, LDAP, single sign-on and --backup-to",
    "the secrets that its set-up file names",
    "weak passwords of the console, whose hashes are in the metadata",
];

/// Lists the secrets that a thief of the keyring and the metadata knows, and that no rotation replaces.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct ListExposed;

/// The secrets that an operator must replace after a theft.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct ExposedSecrets {
    /// When the keys of the last rotation with `all` came into use, in milliseconds since 1970; `null` until they do.
    #[schemars(with = "Option<u64>")]
    pub new_keys_at_ms: Option<UnixMillis>,
    /// The secrets with which a thief could join again, and so get the new keys. Rotate again after replacing them.
    pub controlling: Vec<String>,
    /// The access keys that were created before that time, also disabled ones.
    pub access_keys: Vec<KeyInfo>,
    /// The other systems whose credentials the metadata holds. A replaced one stays on this list.
    pub targets: Vec<String>,
    /// The other secrets in a machine's own files and settings.
    pub of_the_machine: Vec<String>,
}

impl Operation for ListExposed {
    const NAME: &'static str = "exposed_secrets";
    type Reply = ExposedSecrets;
    type Error = KeysError;

    async fn run(self, control: &Control, _: &Progress) -> Result<Self::Reply, Self::Error> {
        let sealer = control.keyring.keychain.sealer().await?;
        let new_keys_at = sealer.and_then(|sealer| sealer.unexposed_since());
        let mut access_keys = control.keyring.access_keys.list(None).await?;
        access_keys.retain(|key| new_keys_at.is_none_or(|at| key.created_at <= at));
        let mut targets = outbound::with_secrets(&*control.kv).await?;
        if let Some(site) = SiteReading::read(&*control.kv).await?.record() {
            targets.push(format!("the secret of the pair with {}", site.other_url));
        }
        Ok(ExposedSecrets {
            new_keys_at_ms: new_keys_at,
            controlling: CONTROLLING.map(str::to_owned).into(),
            access_keys: keys::describe(control, access_keys).await?,
            targets,
            of_the_machine: OF_THE_MACHINE.map(str::to_owned).into(),
        })
    }
}
