//! Operations that tell a local command how this process was started. Only the control socket has them.

use std::convert::Infallible;
use std::net::SocketAddr;
use std::path::PathBuf;

use serde::{Deserialize, Serialize};
use shards::DriveKind;

use crate::handles::Control;
use crate::operation::{Operation, Progress};
use crate::secret_url::SecretUrl;

/// Shows the drives and the settings of the server that receives the request, for `doctor`.
#[derive(Debug, Serialize, Deserialize)]
pub struct DescribeMachine;

/// Gives the secret of the access key that the server's banner names.
#[derive(Debug, Serialize, Deserialize)]
pub struct ExportAccessKey;

/// The places and settings of a running server. All paths are absolute, and nothing here is secret.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct MachineDescription {
    /// The directory of `dev`; `None` with `serve`.
    pub dev_dir: Option<PathBuf>,
    /// The metadata directory.
    pub meta: PathBuf,
    /// The drives that it started with or was given since, also those that are missing.
    pub drives: Vec<PathBuf>,
    /// The addresses at which it listens for clients and operators.
    pub listeners: Vec<BoundListener>,
    /// The file of access keys.
    pub credentials: PathBuf,
    /// The keyring's file.
    pub keyring: PathBuf,
    /// The files among these two that the operator named.
    pub operator_files: Vec<PathBuf>,
    /// The operator's TLS certificates.
    pub certificates: Vec<CertificateFiles>,
    /// The memory budget.
    pub budget_bytes: u64,
    /// The part of a drive, 0 to 1, from which it takes no new data.
    pub high_watermark: f64,
    /// The bytes that stay free on each drive.
    pub min_free_bytes: u64,
    /// The setting `drive-kind`.
    pub drive_kind: DriveKind,
    /// Whether the settings name a database for the metadata.
    pub has_outside_metadata: bool,
}

/// A listener of a running server.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct BoundListener {
    /// The name of its setting, such as `s3-listen`.
    pub setting: String,
    /// Its address, with the port that it got.
    pub address: SocketAddr,
}

/// The files of a TLS certificate.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct CertificateFiles {
    /// The certificate and its intermediates.
    pub chain: PathBuf,
    /// The private key.
    pub key: PathBuf,
}

impl Operation for DescribeMachine {
    const NAME: &'static str = "describe_machine";
    type Reply = MachineDescription;
    type Error = Infallible;

    async fn run(self, control: &Control, _: &Progress) -> Result<Self::Reply, Self::Error> {
        let mut machine = control.machine.clone();
        let open = control.keyring.files.drive_dirs();
        for drive in open.into_iter().filter_map(|drive| std::path::absolute(drive).ok()) {
            if !machine.drives.contains(&drive) {
                machine.drives.push(drive);
            }
        }
        Ok(machine)
    }
}

/// Returns one of this machine's own secret files, which may lie on its disks only sealed.
#[derive(Debug, Serialize, Deserialize)]
pub struct ExportMachineSecret {
    /// Which.
    pub name: MachineSecret,
}

/// A file that `undercroft secret` prints.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum MachineSecret {
    /// `admin.token`.
    AdminToken,
    /// `credentials.json`.
    Credentials,
}

impl MachineSecret {
    /// Its name in the metadata directory.
    pub fn file_name(self) -> &'static str {
        match self {
            Self::AdminToken => host::home::ADMIN_TOKEN,
            Self::Credentials => host::home::KEYS,
        }
    }
}

impl Operation for ExportMachineSecret {
    const NAME: &'static str = "export_machine_secret";
    type Reply = Option<SecretUrl>;
    type Error = Infallible;

    async fn run(self, control: &Control, _: &Progress) -> Result<Self::Reply, Self::Error> {
        let text = control.drives.files().get(self.name.file_name());
        Ok(text.map(|text| SecretUrl(text.to_string())))
    }
}

impl Operation for ExportAccessKey {
    const NAME: &'static str = "export_access_key";
    type Reply = SecretUrl;
    type Error = Infallible;

    async fn run(self, control: &Control, _: &Progress) -> Result<Self::Reply, Self::Error> {
        Ok(SecretUrl(control.first_secret.expose().to_owned()))
    }
}
