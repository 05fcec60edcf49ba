//! `recovered.json` in the metadata directory: the backup from which this machine was recovered.
//!
//! An operator or a script that repeats the command after a kill must not set a cluster back that has served meanwhile.
//! The server removes the note once the recovery is reconciled, because the next disaster may have the same source.

use std::path::PathBuf;

use host::cluster::{RECOVERY_NOTE, drive_dirs};
use host::metadata::{Engine, Marker, read_file, replica_dir, single_dir};
use serde::{Deserialize, Serialize};

use crate::place::StorePlace;

/// The content of the file.
#[derive(Debug, Serialize, Deserialize)]
pub struct RecoveryNote {
    v: u32,
    /// The backup as the operator named it. The newest one in a directory or bucket changes once the cluster runs.
    pub source: String,
}

impl RecoveryNote {
    /// The file.
    pub fn path(place: &StorePlace) -> PathBuf {
        place.meta.join(RECOVERY_NOTE)
    }

    /// The note of a recovery whose first half has ended, while the store that it made is there.
    ///
    /// # Errors
    /// When the metadata directory cannot be read.
    pub fn read(place: &StorePlace) -> anyhow::Result<Option<Self>> {
        let marker = Marker::read(&*place.disk, &place.meta)?;
        let exists = |dir: PathBuf| place.disk.exists(&dir).unwrap_or(false);
        let has_store = match marker.map(|marker| marker.engine) {
            None | Some(Engine::BeginningAgain) => false,
            Some(Engine::Single { .. }) => exists(single_dir(&place.meta)),
            Some(Engine::Replicas(_)) => {
                let drives = drive_dirs(&*place.disk, &place.mode, None)?;
                drives.iter().any(|(drive, _)| exists(replica_dir(drive)))
            }
            Some(Engine::Outside(url)) => {
                place.wishes.url.as_ref().is_some_and(|it| it.shown() == url)
            }
        };
        if !has_store {
            return Ok(None);
        }
        let bytes = read_file(&*place.disk, &Self::path(place))?;
        Ok(bytes.and_then(|bytes| serde_json::from_slice(&bytes).ok()))
    }

    pub(super) fn write(place: &StorePlace, source: String) -> anyhow::Result<()> {
        let bytes = serde_json::to_vec(&Self { v: 1, source })?;
        Ok(host::write_path(&*place.disk, &Self::path(place), &bytes)?)
    }
}
