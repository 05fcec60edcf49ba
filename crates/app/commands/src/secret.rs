//! `undercroft secret`: prints a secret of this machine, also one that is sealed or whose file is lost.

use std::path::PathBuf;

use anyhow::Context as _;
use clap::{Args, ValueEnum};
use control::StorePlace;
use control::process::machine::{ExportAccessKey, ExportMachineSecret, MachineSecret};
use host::home::MachineFiles;
use host::keyring;

use crate::operator::CallArgs;
use crate::store::{RequestScope, StoreArgs};
use crate::{output, places, running};

const NO_SHARES: &str = "this machine's secrets are sealed, and its own shares do not open them. Start its server, or \
    give your saved keyring with --keyring";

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
            SecretName::AdminToken => (MachineSecret::AdminToken, "admin-token"),
            SecretName::Credentials => (MachineSecret::Credentials, "access-key-id or credentials"),
            // That key may come from the server's environment, which no file has.
            SecretName::AccessKey => {
                let secret = CallArgs::ask_at(&place.meta, &ExportAccessKey)?;
                return output::write(format!("{}\n", secret.0).as_bytes());
            }
        };
        let mut paths = places::home_paths(&place.mode, &place.meta)?;
        let server = running::server_of(std::slice::from_ref(&place.meta));
        paths.drives.extend(server.into_iter().flat_map(|server| server.drives));
        paths.keyring.clone_from(&self.keyring);
        let files = MachineFiles::load(place.disk.clone(), paths)?;
        let advice = match &self.keyring {
            Some(file) => format!(
                "{} does not open this machine's secrets: it is stale, or of another cluster",
                file.display()
            ),
            None => NO_SHARES.to_owned(),
        };
        let text = match files.is_locked() && !unlock(&files, &place, self.keyring)? {
            true => {
                let asked = CallArgs::ask_at(&place.meta, &ExportMachineSecret { name });
                asked.context(advice)?.map(|secret| secret.0)
            }
            false => files.get(name.file_name()).map(|text| text.to_string()),
        };
        let text = text.with_context(|| {
            let file = name.file_name();
            format!("this store has no {file}: it never started, or has the setting {setting}")
        })?;
        output::write(text.as_bytes())
    }
}

/// Opens `files` with the `saved` keyring, or with the shares on this machine. Returns whether that was enough.
fn unlock(
    files: &MachineFiles,
    place: &StorePlace,
    saved: Option<PathBuf>,
) -> anyhow::Result<bool> {
    let keyrings = match saved {
        Some(file) => {
            let read = keyring::read_saved(&*place.disk, &file);
            vec![read.with_context(|| format!("{} is no usable keyring", file.display()))?]
        }
        None => {
            let default = places::keyring_at(&place.mode, &place.meta);
            keyring::at_rest(&*place.disk, &default, &files.paths().drives)
        }
    };
    Ok(keyrings.iter().any(|keyring| files.unlock(keyring)))
}
