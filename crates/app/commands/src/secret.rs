//! `undercroft secret`: prints a secret of this machine, also one that is sealed or whose file is lost.

use std::path::PathBuf;

use anyhow::Context as _;
use clap::{Args, ValueEnum};
use control::process::machine::ExportAccessKey;
use host::home::{ADMIN_TOKEN, KEYS, MachineFiles};

use crate::operator::CallArgs;
use crate::store::{RequestScope, StoreArgs};
use crate::{output, places, running};

/// `secret`.
#[derive(Debug, Args)]
pub struct SecretArgs {
    /// Secret to print.
    name: SecretName,
    #[command(flatten)]
    store: StoreArgs,
    /// Keyring file that decrypts the secrets. [default: the server's latest]
    #[arg(long, value_name = "FILE", env = "UNDERCROFT_KEYRING")]
    keyring: Option<PathBuf>,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum SecretName {
    /// The token for the admin API.
    AdminToken,
    /// The file of access keys, including root's.
    Credentials,
    /// Only the secret of the key that the running server's banner names.
    AccessKey,
}

impl SecretArgs {
    /// Prints the secret.
    ///
    /// # Errors
    /// When the machine has none, or the keyring does not open it.
    pub fn run(self) -> anyhow::Result<()> {
        let place = self.store.resolve_running(RequestScope::Machine)?;
        let (name, setting) = match self.name {
            SecretName::AdminToken => (ADMIN_TOKEN, "admin-token"),
            SecretName::Credentials => (KEYS, "access-key-id or credentials"),
            // That key may come from the server's environment, which no file has.
            SecretName::AccessKey => {
                let secret = CallArgs::ask_at(&place.meta, &ExportAccessKey)?;
                return output::write(format!("{}\n", secret.0).as_bytes());
            }
        };
        let mut paths = places::home_paths(&place.mode, &place.meta)?;
        let server = running::server_of(&[place.meta]);
        paths.drives.extend(server.into_iter().flat_map(|server| server.drives));
        paths.keyring = self.keyring;
        let text = MachineFiles::load(place.disk, paths)?.get(name).with_context(|| {
            format!("this store has no {name}: it never started, or has the setting {setting}")
        })?;
        output::write(text.as_bytes())
    }
}
