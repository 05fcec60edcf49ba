//! Reads the drives of a stopped MinIO: one drive, or erasure sets with drives missing. It never writes, and verifies
//! every hash. All calls block.
//!
//! The format is described in docs/internals/formats/minio.md. Encrypted, compressed and tiered objects, and older
//! formats, are listed with the reason why they cannot be read.

mod drives;
pub mod meta;
mod pools;
mod quorum;
mod shards;
mod system;
#[cfg(test)]
mod tests;
mod walk;

pub use drives::{MinioDrives, OpenError, SYSTEM_FOLDER};
pub use quorum::{FoundVersion, VersionQuorum};
pub use shards::VersionReader;
pub use walk::{FoundEntry, FoundKey};
