//! Describes this server to the commands on its machine.

use std::path::{Path, PathBuf};

use commands::places::absolute;
use control::process::machine::{BoundListener, CertificateFiles, MachineDescription};
use host::home::HomePaths;
use host::places::Mode;

use crate::config::ServerConfig;
use crate::listeners::Listeners;

/// `paths` are those of the machine's own files.
///
/// # Errors
/// When the working directory is gone, so that a relative path has no absolute form.
pub(super) fn describe(
    config: &ServerConfig,
    paths: &HomePaths,
    listeners: &Listeners,
) -> anyhow::Result<MachineDescription> {
    let all = |paths: &[PathBuf]| -> anyhow::Result<Vec<PathBuf>> {
        paths.iter().map(|path| absolute(path)).collect()
    };
    let dev_dir: Option<&Path> = match &config.mode {
        Mode::Dev { dir, .. } => Some(dir),
        Mode::Serve { .. } => None,
    };
    let certificates = config.tls.files()?.into_iter().map(|files| {
        anyhow::Ok(CertificateFiles { chain: absolute(&files.chain)?, key: absolute(&files.key)? })
    });
    let stores = &config.stores;
    Ok(MachineDescription {
        dev_dir: dev_dir.map(absolute).transpose()?,
        meta: absolute(&config.meta)?,
        drives: all(&paths.drives)?,
        listeners: bound(listeners),
        credentials: absolute(&config.credentials)?,
        keyring: absolute(&config.keyring)?,
        operator_files: all(&paths.operator_files)?,
        certificates: certificates.collect::<anyhow::Result<_>>()?,
        budget_bytes: config.memory.total_bytes(),
        high_watermark: stores.high_watermark,
        min_free_bytes: stores.min_free_bytes,
        drive_kind: stores.drive_kind,
        has_outside_metadata: config.wishes.url.is_some(),
    })
}

fn bound(listeners: &Listeners) -> Vec<BoundListener> {
    let addresses = [
        ("s3-listen", listeners.s3_address()),
        ("tables-listen", listeners.tables_address().ok()),
        ("website-listen", listeners.website_address()),
        ("console-listen", listeners.console_address()),
        ("admin-listen", listeners.admin_address()),
    ];
    let listener = |(setting, address): (&str, Option<_>)| {
        Some(BoundListener { setting: setting.to_owned(), address: address? })
    };
    addresses.into_iter().filter_map(listener).collect()
}
