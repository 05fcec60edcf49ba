//! openraft's own suite, on the machine and the log together.

use std::path::Path;
use std::sync::Arc;

use openraft::StorageError;
use openraft::testing::log::{StoreBuilder, Suite};
use runtime::Runtime;
use runtime::disk::SimDisk;

use super::{in_memory, on_disk};
use crate::ids::ReplicaId;
use crate::log::{Log, LogOptions, LogStore, stamp};
use crate::machine::{Machine, MemoryPlace};
use crate::types::TypeConfig;

fn log() -> LogStore {
    let stamp = stamp("cluster", ReplicaId::from(7));
    let disk = Arc::new(SimDisk::new(64 << 20, 1));
    let runtime = Runtime::simulated(1);
    let made = Log::create(disk, &runtime, Path::new("/log"), stamp, LogOptions::default());
    LogStore::new(Arc::new(made.expect("created")))
}

/// One type for both, because the whole suite compiles again for each type.
enum MachineBuilder {
    InMemory,
    OnDisk,
}

impl StoreBuilder<TypeConfig, LogStore, Machine, tempfile::TempDir> for MachineBuilder {
    async fn build(
        &self,
    ) -> Result<(tempfile::TempDir, LogStore, Machine), StorageError<TypeConfig>> {
        let dir = soak::scratch();
        let machine = match self {
            Self::InMemory => in_memory(&MemoryPlace::default()),
            Self::OnDisk => on_disk(&dir.path().join("machine")),
        };
        Ok((dir, log(), machine))
    }
}

#[tokio::test]
async fn the_library_s_suite_passes_in_memory() {
    Suite::test_all(MachineBuilder::InMemory).await.expect("passes");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_library_s_suite_passes_on_a_disk() {
    Suite::test_all(MachineBuilder::OnDisk).await.expect("passes");
}
