//! `undercroft secret`: prints a secret of this machine, also one that is sealed or whose file is lost.

use std::path::PathBuf;

use anyhow::Context as _;
use clap::{Args, ValueEnum};
use host::home::{ADMIN_TOKEN, KEYS, MachineFiles};

use crate::store::{RequestScope, StoreArgs};
use crate::{output, places, running};

/// `secret`.
#[derive(Debug, Args)]
pub struct SecretArgs {
    /// The secret to print.
    name: SecretName,
    #[command(flatten)]
    store: StoreArgs,
    /// The keyring that opens sealed secrets. [default: the file that the server used last]
    #[arg(long, value_name = "FILE", env = "UNDERCROFT_KEYRING")]
    keyring: Option<PathBuf>,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum SecretName {
    /// The operators' token for the admin listener.
    AdminToken,
    /// The file of access keys, with the key of root.
    Credentials,
}

impl SecretArgs {
    /// Prints the secret.
    ///
    /// # Errors
    /// When the machine has none, or the keyring does not open it.
    pub fn run(self) -> anyhow::Result<()> {
        let place = self.store.resolve_running(RequestScope::Machine)?;
        let mut paths = places::home_paths(&place.mode, &place.meta)?;
        let server = running::server_of(&[place.meta]);
        paths.drives.extend(server.into_iter().flat_map(|server| server.drives));
        paths.keyring = self.keyring;
        let (name, setting) = match self.name {
            SecretName::AdminToken => (ADMIN_TOKEN, "admin-token"),
            SecretName::Credentials => (KEYS, "access-key-id or credentials"),
        };
        let text = MachineFiles::load(place.disk, paths)?.get(name).with_context(|| {
            format!("this store has no {name}: it never started, or has the setting {setting}")
        })?;
        output::write(text.as_bytes())
    }
}
