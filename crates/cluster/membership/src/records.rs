//! Control records: JSON with a format version, read with their revisions and committed under guards.

use std::sync::Arc;

use kv::control::{self, ControlKind};
use kv::lease::BatchIds;
use kv::{Batch, Key, Kv, KvError};
use runtime::Runtime;
use serde::de::DeserializeOwned;
use types::{Revision, UnixMillis};

/// The cluster's control records, as one process reads and writes them.
#[derive(Clone)]
pub struct Records {
    kv: Arc<dyn Kv>,
    runtime: Runtime,
    writer: BatchIds,
}

impl Records {
    /// Those of `kv`, written under the process's writer session.
    pub fn new(kv: Arc<dyn Kv>, runtime: Runtime, writer: BatchIds) -> Self {
        Self { kv, runtime, writer }
    }

    /// The store.
    pub fn kv(&self) -> &dyn Kv {
        &*self.kv
    }

    pub(crate) fn runtime(&self) -> &Runtime {
        &self.runtime
    }

    pub(crate) fn now(&self) -> UnixMillis {
        self.runtime.clock.now()
    }

    pub(crate) fn random_u64(&self) -> u64 {
        self.runtime.entropy.nonzero_u64()
    }

    pub(crate) fn fill_random(&self, bytes: &mut [u8]) {
        self.runtime.entropy.fill(bytes);
    }

    /// One record and when it was put.
    pub(crate) async fn find<T: DeserializeOwned>(
        &self,
        key: &Key,
    ) -> Result<Option<(T, Revision)>, KvError> {
        control::read(&*self.kv, key).await
    }

    /// All records of this kind, in the order of their keys.
    pub(crate) async fn all<T: DeserializeOwned>(
        &self,
        kind: ControlKind,
    ) -> Result<Vec<(T, Revision)>, KvError> {
        control::read_all(&*self.kv, kind).await
    }

    /// Commits `batch`; `false` when a guard did not hold.
    ///
    /// # Errors
    /// Those of the store.
    pub async fn commit(&self, batch: Batch) -> Result<bool, KvError> {
        Ok(kv::commit_known(&*self.kv, (self.writer)(), batch).await?.is_some())
    }
}

/// The key of the only record of this kind.
pub(crate) fn key(kind: ControlKind) -> Result<Key, KvError> {
    Ok(kind.key(&[])?)
}
