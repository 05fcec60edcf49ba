//! The source of a backup as an operator types it, and the key for a bucket of backups.

use std::path::{Path, PathBuf};

use anyhow::Context as _;
use aws_keys::FoundKey;
use clap::Args;
use control::backups::{BackupBucket, BackupSource, BackupUrl, key_of_aws};
use outbound::{OutboundClient, OutboundOptions};
use runtime::Runtime;
use runtime::disk::RealDisk;

use crate::operator::remote_keys::RemoteKey;
use crate::pipes;

/// The flags for a backup that lies on an S3 server.
#[derive(Clone, Debug, Default, Args)]
pub struct BackupSourceArgs {
    /// File with the key for a backup on S3, as ID:SECRET. [default: the key that the AWS CLI would use]
    #[arg(long, value_name = "FILE", env = "UNDERCROFT_BACKUP_KEY_FILE")]
    backup_key_file: Option<PathBuf>,
    /// PEM file with additional CAs for that server.
    #[arg(long, value_name = "FILE", env = "AWS_CA_BUNDLE", hide_short_help = true)]
    backup_ca_file: Option<PathBuf>,
}

impl BackupSourceArgs {
    /// The source that `text` names: `-`, a URL, or else a path. Only a temporary key costs a request.
    ///
    /// # Errors
    /// When a URL is malformed or has no key, or standard input is a terminal.
    pub(crate) async fn source(
        &self,
        text: &Path,
        runtime: &Runtime,
    ) -> anyhow::Result<BackupSource> {
        if pipes::is_dash(text) {
            return Ok(BackupSource::Stdin(pipes::backup_input(std::io::stdin())?));
        }
        let Some(url) = text.to_str().filter(|text| text.contains("://")) else {
            return Ok(BackupSource::Path(crate::places::absolute(text)?));
        };
        let url: BackupUrl = url.parse().context("the URL of the backup cannot be used")?;
        let ca_file = self.backup_ca_file.clone();
        let options = OutboundOptions { allowed: Vec::new(), ca_file, uses_proxy: true };
        let tls = options.tls(&RealDisk).context("--backup-ca-file cannot be used")?;
        // The guard protects a server from the URLs of tenants. This one is the operator's own, as with `mirror`.
        let outbound = OutboundClient::unguarded(tls, options.proxies()?, runtime.clock.clone());
        let key = match &self.backup_key_file {
            Some(file) => bucket_key(file)?,
            None => key_of_aws(outbound.clone(), runtime.clock.clone()).await?,
        };
        Ok(BackupSource::Bucket(BackupBucket::new(url, key, outbound, runtime.clock.clone())))
    }
}

/// The key in a key file. Blocks.
///
/// # Errors
/// When the file cannot be used.
pub fn bucket_key(file: &Path) -> anyhow::Result<FoundKey> {
    RemoteKey::of_file(file).map(FoundKey::from)
}
