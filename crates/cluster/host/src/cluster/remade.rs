//! `remade.json` in the metadata directory: which drives of this machine were lost and made again, and when. The former disk
//! of one may come back, and bears the same id: it lacks all that was written since, and has to be refilled like an empty
//! one.

use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};

use serde::{Deserialize, Serialize};
use shards::Identity;
use types::DriveId;

use crate::home::{MachineFiles, REMADE as NAME};

const VERSION: u32 = 1;

/// See the module.
pub(super) struct Remade {
    pub(super) files: MachineFiles,
    /// [`Identity::created_at_ms`] of the disk that counts, for drives that were made again.
    made_at_ms: Mutex<BTreeMap<DriveId, u64>>,
}

#[derive(Serialize, Deserialize)]
struct Stored {
    v: u32,
    made_at_ms: BTreeMap<DriveId, u64>,
}

impl Remade {
    /// What the metadata directory says. A file that cannot be read is logged, and says nothing.
    pub(super) fn read(files: MachineFiles) -> Self {
        let stored = files.get(NAME).map(|text| serde_json::from_str::<Stored>(&text)).transpose();
        let known = stored.map(|it| it.filter(|it| it.v == VERSION).map(|it| it.made_at_ms));
        let known = known.unwrap_or_else(|error| {
            tracing::warn!("which drives were made again is not known: {error:#}");
            None
        });
        Self { files, made_at_ms: Mutex::new(known.unwrap_or_default()) }
    }

    /// Records this disk as the current one of its drive. If the file cannot be written, only this process knows: the
    /// metadata directory may be on a failed drive, which must not prevent a replacement.
    pub(super) fn set(&self, identity: &Identity) {
        let mut known = self.made_at_ms.lock().unwrap_or_else(PoisonError::into_inner);
        known.insert(identity.drive, identity.created_at_ms);
        let stored = Stored { v: VERSION, made_at_ms: known.clone() };
        let text = serde_json::to_string_pretty(&stored).map_err(anyhow::Error::from);
        if let Err(error) = text.and_then(|text| self.files.put(NAME, &text)) {
            tracing::warn!(drive = %identity.drive, %error,
                "cannot write {NAME}: do not mount the former disk of this drive again");
        }
    }

    /// Whether this is the former disk of a drive that has been made again since.
    pub(super) fn is_former(&self, identity: &Identity) -> bool {
        let known = self.made_at_ms.lock().unwrap_or_else(PoisonError::into_inner);
        known.get(&identity.drive).is_some_and(|made_at_ms| *made_at_ms != identity.created_at_ms)
    }
}

#[cfg(test)]
mod tests {
    use runtime::disk::RealDisk;
    use types::NodeId;

    use super::*;
    use crate::small_file::write_file;

    fn read(meta: &std::path::Path) -> Remade {
        Remade::read(MachineFiles::in_directory(std::sync::Arc::new(RealDisk), meta).expect("read"))
    }

    #[test]
    fn the_former_disk_of_a_drive_is_known_after_a_restart() {
        let dir = tempfile::tempdir().expect("a directory");
        let meta = dir.path().join("meta");
        let made = |drive, created_at_ms| {
            let (cluster, node) = ("c1".to_owned(), NodeId::new(1));
            Identity { v: 1, cluster, drive: DriveId::new(drive), node, created_at_ms }
        };
        let remade = read(&meta);
        assert!(!remade.is_former(&made(1, 5)) && !meta.exists());
        remade.set(&made(1, 9));
        let again = read(&meta);
        for remade in [remade, again] {
            assert!(remade.is_former(&made(1, 5)));
            assert!(!remade.is_former(&made(1, 9)) && !remade.is_former(&made(2, 5)));
        }
        let text = std::fs::read_to_string(meta.join(NAME)).expect("there");
        let golden = "{\n  \"v\": 1,\n  \"made_at_ms\": {\n    \"0000000000000001\": 9\n  }\n}";
        assert_eq!(text, golden);
        // No directory can be made below a file.
        let unwritable = read(&meta.join("file/meta"));
        write_file(&RealDisk, &meta, "file", b"").expect("written");
        unwritable.set(&made(1, 9));
        assert!(unwritable.is_former(&made(1, 5)));
    }
}
