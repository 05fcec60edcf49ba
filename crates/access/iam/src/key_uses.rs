//! The last use of each access key: `/access-key-uses/ID`, JSON. No decision reads it, so storing it raises no identity revision.

use std::collections::HashMap;
use std::time::Duration;

use kv::control::{self, FORMAT_VERSION};
use kv::{Batch, KvError, commit_known};
use runtime::{Progress, Worker};
use serde::{Deserialize, Serialize};
use tenancy::{KeyUse, formats};
use types::{AccessKeyId, UnixMillis, limits};

use crate::Iam;

const FLUSH_INTERVAL: Duration = Duration::from_secs(60);
/// Each use takes two guards and a write.
const USES_PER_BATCH: usize = limits::SMALL_BATCH_MAX_OPS / 3;

#[derive(Serialize, Deserialize)]
pub(crate) struct UseRecord {
    v: u32,
    at_ms: UnixMillis,
    service: String,
}

impl Iam {
    /// The worker that stores the uses which this process's gate has noted.
    pub fn key_use_worker(&self) -> Box<dyn Worker> {
        Box::new(KeyUseWriter { iam: self.clone(), pending: HashMap::new() })
    }

    /// The later of the stored use and the one that this process has noted since. It authorises nothing.
    #[runtime::boxed]
    pub async fn last_use(&self, id: &AccessKeyId) -> Result<Option<KeyUse>, KvError> {
        // A use leaves the gate after its commit, so this order of reads misses none.
        let noted = self.gate.pending_key_use(id);
        let key = control::ACCESS_KEY_USE.key(&[id])?;
        let stored = control::read::<UseRecord>(&*self.kv, &key).await?;
        let stored = stored.map(|(it, _)| KeyUse { at: it.at_ms, service: it.service });
        Ok(stored.into_iter().chain(noted).max_by_key(|used| used.at))
    }
}

struct KeyUseWriter {
    iam: Iam,
    /// The rest of this round. The gate keeps each use too, until it is stored.
    pending: HashMap<AccessKeyId, KeyUse>,
}

impl KeyUseWriter {
    async fn store_some(&mut self) -> Result<(), KvError> {
        let kv = &*self.iam.kv;
        if !formats::is_format_2(kv).await? {
            self.pending.drain().for_each(|(id, used)| self.iam.gate.forget_key_use(&id, &used));
            return Ok(());
        }
        let (mut batch, mut done) = (Batch::default(), Vec::new());
        for (id, used) in self.pending.iter().take(USES_PER_BATCH) {
            done.push(id.clone());
            let keys = [control::ACCESS_KEY.key(&[id])?, control::ACCESS_KEY_USE.key(&[id])?];
            let found = kv.multi_get(&keys).await?;
            let [Some(key_record), stored] = &found[..] else { continue };
            let before = stored.as_ref().and_then(|it| control::parse::<UseRecord>(&it.value));
            if before.is_some_and(|before| before.at_ms >= used.at) {
                continue;
            }
            let [key, use_key] = keys;
            // The guard keeps a use from outliving its key.
            batch.unchanged(key, Some(key_record.revision));
            let KeyUse { at: at_ms, service } = used.clone();
            let record = UseRecord { v: FORMAT_VERSION, at_ms, service };
            control::put(&mut batch, use_key, stored.as_ref().map(|it| it.revision), &record)?;
        }
        if batch.writes.is_empty() || commit_known(kv, (self.iam.writer)(), batch).await?.is_some()
        {
            for (id, used) in done.iter().filter_map(|id| self.pending.remove_entry(id)) {
                self.iam.gate.forget_key_use(&id, &used);
            }
        }
        Ok(())
    }
}

#[async_trait::async_trait]
impl Worker for KeyUseWriter {
    fn name(&self) -> &'static str {
        "key-uses"
    }

    fn about(&self) -> &'static str {
        "Stores when each access key was last used."
    }

    fn is_local(&self) -> bool {
        true
    }

    async fn step(&mut self) -> Result<Progress, String> {
        if self.pending.is_empty() {
            self.pending = self.iam.gate.pending_key_uses();
        }
        if !self.pending.is_empty() {
            self.store_some().await.map_err(|error| error.to_string())?;
        }
        Ok(if self.pending.is_empty() { Progress::Idle(FLUSH_INTERVAL) } else { Progress::More })
    }
}
