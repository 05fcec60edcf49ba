//! `recovered.json` in the metadata directory: the backup from which this machine was recovered.
//!
//! An operator or a script that repeats the command after a kill must not set a cluster back that has served meanwhile.

use std::path::PathBuf;

use host::metadata::{Engine, Marker, read_file};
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
        place.meta.join("recovered.json")
    }

    /// The note of a recovery whose first half has ended.
    ///
    /// # Errors
    /// When the metadata directory cannot be read.
    pub fn read(place: &StorePlace) -> anyhow::Result<Option<Self>> {
        let marker = Marker::read(&*place.disk, &place.meta)?;
        if marker.is_none_or(|marker| marker.engine == Engine::BeginningAgain) {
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
