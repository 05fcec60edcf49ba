//! Compaction: etcd keeps every version of every key until somebody compacts, and would fill up.
//!
//! Each process notes now and then which revision etcd is at, and compacts to the one noted longer ago than the
//! history is to be kept. Short snapshots and watchers that keep up live within that time; a snapshot that is to live
//! longer leaves a [`Hold`] in the store, which no process of ours compacts past. Holds hang on leases, so that those
//! of a process that died go by themselves.
//!
//! Compaction is of the whole of etcd, also of what others keep there. It frees room within the database; making the
//! file smaller (`etcdctl defrag`) blocks a member, and is the operator's.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use kv::KvError;
use types::limits;

use super::Shared;
use super::client::{
    COMPACT, CallError, CompactionRequest, LEASE_GRANT, LEASE_REVOKE, LeaseGrantRequest,
    LeaseRevokeRequest, PUT, PutRequest, RangeRequest,
};
use super::store::EtcdStore;

/// How often the revision is noted.
const EVERY: Duration = Duration::from_secs(60);
/// A lease lives longer than its snapshot by this, for clocks that differ in speed.
const GRACE: Duration = Duration::from_secs(30);

/// Revisions of etcd and when each was the newest, on the monotonic clock.
#[derive(Default)]
pub(super) struct Notes(VecDeque<(Duration, i64)>);

impl Notes {
    /// Notes the newest revision; gives the newest of those that are old enough, once.
    pub(super) fn note(&mut self, now: Duration, revision: i64, keep: Duration) -> Option<i64> {
        self.0.push_back((now, revision));
        let mut old = None;
        while let Some((at, revision)) = self.0.front()
            && now.saturating_sub(*at) >= keep
        {
            old = Some(*revision);
            self.0.pop_front();
        }
        old
    }
}

/// Compacts until the store is closed.
pub(super) async fn run(shared: Arc<Shared>, keep: Duration) {
    let mut closed = shared.closed.subscribe();
    let mut notes = Notes::default();
    let clock = shared.store.client.clock().clone();
    loop {
        tokio::select! {
            () = clock.sleep(EVERY) => {}
            _ = runtime::until(&mut closed, |closed| *closed) => return,
        }
        if let Err(error) = shared.store.compact(&mut notes, keep).await {
            tracing::warn!(%error, "the history in etcd could not be compacted; trying again");
        }
    }
}

impl EtcdStore {
    /// Notes the newest revision, and compacts to one that is old enough.
    pub(super) async fn compact(&self, notes: &mut Notes, keep: Duration) -> Result<(), KvError> {
        let (_, _, newest) = self.state().await?;
        let now = self.client.clock().monotonic();
        let Some(old) = notes.note(now, newest, keep) else { return Ok(()) };
        self.compact_to(old).await
    }

    /// Forgets what was overwritten before a revision of etcd, but nothing that is held.
    pub(super) async fn compact_to(&self, old: i64) -> Result<(), KvError> {
        let held = self.holds().await?;
        let revision = held.into_iter().min().map_or(old, |held| held.min(old));
        if revision <= 0 {
            return Ok(());
        }
        match self.client.read(&COMPACT, &CompactionRequest { revision }).await {
            // Somebody else has.
            Ok(_) | Err(CallError::Compacted) => Ok(()),
            Err(error) => Err(error.of_read()),
        }
    }

    pub(super) async fn holds(&self) -> Result<Vec<i64>, KvError> {
        let (key, range_end) = self.layout.below("/engine/holds/");
        let limit = limits::KV_SCAN_MAX_ENTRIES as i64;
        let ask = RangeRequest { key, range_end, limit, ..RangeRequest::default() };
        let answer = self.range(&ask).await.map_err(CallError::of_read)?;
        // One that does not parse holds everything: whoever wrote it knew why.
        let parse = |value: &[u8]| std::str::from_utf8(value).ok()?.parse().ok();
        Ok(answer.kvs.iter().map(|kv| parse(&kv.value).unwrap_or(0)).collect())
    }

    /// Keeps the history from a revision of etcd on.
    async fn put_hold(&self, lease: i64, at: i64, life: Duration) -> Result<(), KvError> {
        let ttl_seconds = i64::try_from((life + GRACE).as_secs()).unwrap_or(i64::MAX);
        let grant = LeaseGrantRequest { ttl_seconds, id: lease };
        self.client.write(&LEASE_GRANT, &grant).await.map_err(CallError::of_read)?;
        let put = PutRequest {
            key: self.layout.own(&format!("/engine/holds/{lease:016x}")),
            value: at.to_string().into(),
            lease,
        };
        self.client.write(&PUT, &put).await.map_err(CallError::of_read)?;
        Ok(())
    }
}

/// Keeps the history of a snapshot until it is dropped.
pub(super) struct Hold {
    shared: Arc<Shared>,
    lease: i64,
}

impl Hold {
    /// Holds what etcd had at a revision.
    pub(super) async fn new(
        shared: &Arc<Shared>,
        at: i64,
        life: Duration,
    ) -> Result<Self, KvError> {
        // Positive, as etcd wants it, and not zero.
        let lease = (shared.entropy.nonzero_u64() >> 1).max(1) as i64;
        let hold = Self { shared: shared.clone(), lease };
        shared.store.put_hold(lease, at, life).await?;
        Ok(hold)
    }
}

impl Drop for Hold {
    fn drop(&mut self) {
        let (shared, id) = (self.shared.clone(), self.lease);
        // Without a runtime, and when this fails, the lease ends by itself.
        if let Ok(runtime) = tokio::runtime::Handle::try_current() {
            runtime.spawn(async move {
                let _ = shared.store.client.read(&LEASE_REVOKE, &LeaseRevokeRequest { id }).await;
            });
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_young_is_kept() {
        let mut notes = Notes::default();
        let keep = Duration::from_secs(100);
        let seconds = Duration::from_secs;
        assert_eq!(notes.note(seconds(0), 5, keep), None);
        assert_eq!(notes.note(seconds(60), 8, keep), None);
        assert_eq!(notes.note(seconds(120), 9, keep), Some(5));
        assert_eq!(notes.note(seconds(121), 9, keep), None, "once");
        assert_eq!(notes.note(seconds(400), 30, keep), Some(9));
    }
}
