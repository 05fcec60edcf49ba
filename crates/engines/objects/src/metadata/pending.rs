//! Bytes that wait for the commit that names them.

use std::time::Duration;

use blobs::{BlobStore, Held, StoredBlob};
use bytes::Bytes;
use object_records::Home;

/// Where a taken body is.
pub(crate) enum TakenBytes {
    /// In memory: the stored form of an inline body, and what pays for them.
    Inline { bytes: Bytes, _held: Held },
    /// On drives.
    Blob(Pending),
}

impl TakenBytes {
    /// The bytes to be stored beside a record; none for a blob.
    pub(crate) fn inline(&self) -> &[u8] {
        match self {
            Self::Inline { bytes, .. } => bytes,
            Self::Blob(_) => &[],
        }
    }

    /// The blob, if it is one.
    pub(crate) fn blob(&self) -> Option<&StoredBlob> {
        match self {
            Self::Inline { .. } => None,
            Self::Blob(pending) => Some(&pending.blob),
        }
    }
}

/// A durable blob that no record names yet. Dropping it while it is held discards its shards in the background.
pub(crate) struct Pending {
    blob: StoredBlob,
    blobs: BlobStore,
    held: bool,
    pub(crate) home: Home,
    /// Start of its write, on the monotonic clock.
    pub(crate) began: Duration,
}

impl Pending {
    /// Held.
    pub(crate) fn new(blob: StoredBlob, blobs: BlobStore, home: Home, began: Duration) -> Self {
        Self { blob, blobs, held: true, home, began }
    }

    /// The blob.
    pub(crate) fn blob(&self) -> &StoredBlob {
        &self.blob
    }

    /// From now on nobody may discard it: a commit that names it is under way.
    pub(crate) fn release(&mut self) {
        self.held = false;
    }

    /// It is certain that no record names it.
    pub(crate) fn hold(&mut self) {
        self.held = true;
    }
}

impl Drop for Pending {
    fn drop(&mut self) {
        // Without a runtime (the process is going down) its shards stay until the session's end proves that
        // they are garbage.
        if let (true, Ok(runtime)) = (self.held, tokio::runtime::Handle::try_current()) {
            let (blobs, blob) = (self.blobs.clone(), self.blob.clone());
            runtime.spawn(async move { blobs.discard(&blob).await });
        }
    }
}
