//! Sequencers across changes of roles.

use types::Revision;

use super::*;

const NOW: UnixMillis = UnixMillis(1_800_000_000_000);

struct Site {
    kv: Arc<Memory>,
    batches: AtomicU64,
}

impl Site {
    async fn new() -> Self {
        let kv = Memory::new();
        kv.open_session(SessionId::new(1), "test", NOW).await.unwrap();
        Self { kv, batches: AtomicU64::new(1) }
    }

    async fn commit(&self, batch: Batch) -> Revision {
        let id =
            BatchId { session: SessionId::new(1), sequence: self.batches.fetch_add(1, SeqCst) };
        kv::commit_known(&*self.kv, id, batch).await.unwrap();
        self.kv.revision().await.unwrap()
    }

    async fn write(&self) -> Revision {
        let mut batch = Batch::default();
        batch.put(kv::control::VERSION.key(&[]).unwrap(), "{}");
        self.commit(batch).await
    }

    /// Returns whether the occasion was new.
    async fn take_over(&self, role_changes: u64, now: UnixMillis) -> bool {
        let occasion = role_changes.to_string();
        let batch = takeover_batch(&*self.kv, &occasion, role_changes, now).await.unwrap();
        let Some(batch) = batch else { return false };
        self.commit(batch).await;
        true
    }

    async fn epoch_of(&self, revision: Revision) -> u64 {
        SequencerEpochs::read(&*self.kv).await.unwrap().of(revision)
    }
}

#[tokio::test]
async fn the_epochs_rise_with_each_change_of_roles_within_one_second() {
    let sites = [Site::new().await, Site::new().await];
    let mut writes = vec![(&sites[0], sites[0].write().await)];
    for role_changes in 1..6 {
        let primary = &sites[role_changes % 2];
        assert!(primary.take_over(role_changes as u64, NOW).await);
        assert!(!primary.take_over(role_changes as u64, NOW).await);
        writes.push((primary, primary.write().await));
    }
    // Their events are sent only now.
    let mut epochs = Vec::new();
    for (site, revision) in writes {
        epochs.push(site.epoch_of(revision).await);
    }
    assert!(epochs.is_sorted_by(|earlier, later| earlier < later), "{epochs:?}");
}

#[tokio::test]
async fn a_takeover_lies_above_a_restore_although_the_clock_was_set_back() {
    let site = Site::new().await;
    let mut restore = Batch::default();
    let span = LostSpan { kept: site.write().await, from_ms: None, until_ms: NOW };
    mark_restore(&*site.kv, &mut restore, span).await.unwrap();
    let restored = site.commit(restore).await;
    assert!(site.take_over(1, UnixMillis(1000)).await);
    let later = site.write().await;
    assert!(site.epoch_of(later).await > site.epoch_of(restored).await);
}
