//! Control records: JSON with a format version, read with their revisions and committed under guards.

use std::sync::Arc;

use kv::control::ControlKind;
use kv::lease::BatchIds;
use kv::{Batch, Direction, Key, KeyRange, Kv, KvError, Versioned};
use runtime::Runtime;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use types::{Revision, UnixMillis, limits};

/// Version of the format of every record here.
pub(crate) const VERSION: u32 = 1;
/// How often a change is decided anew when others changed what it relied on.
pub(crate) const CONFLICTS_MAX: u32 = 16;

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
        let found = self.kv.get(key).await?;
        found.map(|found| Ok((decode(key, &found)?, found.revision))).transpose()
    }

    /// All records of this kind, in the order of their keys.
    pub(crate) async fn all<T: DeserializeOwned>(
        &self,
        kind: ControlKind,
    ) -> Result<Vec<(T, Revision)>, KvError> {
        let mut range = Some(KeyRange::prefix(&kind.prefix(&[])?));
        let mut records = Vec::new();
        while let Some(rest) = range {
            let page = self.kv.scan(&rest, limits::KV_SCAN_MAX_ENTRIES, Direction::Forward).await?;
            let last = page.entries.last().filter(|_| page.more);
            range = last.and_then(|last| rest.starting_at(last.key.successor()));
            for entry in page.entries {
                let found = Versioned { value: entry.value, revision: entry.revision };
                records.push((decode(&entry.key, &found)?, found.revision));
            }
        }
        Ok(records)
    }

    /// Commits `batch`; `false` when a guard did not hold.
    pub(crate) async fn commit(&self, batch: Batch) -> Result<bool, KvError> {
        Ok(kv::commit_known(&*self.kv, (self.writer)(), batch).await?.is_some())
    }
}

/// The key of the only record of this kind.
pub(crate) fn key(kind: ControlKind) -> Result<Key, KvError> {
    Ok(kind.key(&[])?)
}

pub(crate) fn encode<T: Serialize>(record: &T) -> Result<Vec<u8>, KvError> {
    serde_json::to_vec(record)
        .map_err(|error| KvError::Corrupt(format!("a control record cannot be written: {error}")))
}

/// The message says where a record is damaged and nothing of what it holds: that may be a secret.
fn decode<T: DeserializeOwned>(key: &Key, found: &Versioned) -> Result<T, KvError> {
    #[derive(Deserialize)]
    struct Header {
        v: u32,
    }
    let path = || key.as_bytes().escape_ascii();
    let damaged = |error: serde_json::Error| {
        KvError::Corrupt(format!("record {} is damaged at byte {}", path(), error.column()))
    };
    let Header { v } = serde_json::from_slice(&found.value).map_err(damaged)?;
    if v != VERSION {
        return Err(KvError::Unavailable(format!(
            "record {} has version {v}, and this program knows {VERSION}: use a newer one",
            path()
        )));
    }
    serde_json::from_slice(&found.value).map_err(damaged)
}
