//! Object lock under wrong clocks, restarts and damage. `s3_lock.py` tests the rules on the wire.

use std::sync::Arc;
use std::time::Duration;

use kv::{Batch, Key, control};
use objects::*;
use runtime::{Clock as _, ProvenClock, SimClock};
use types::{Revision, UnixMillis};

use crate::repair::Crew;
use crate::support::*;

const MINUTE: Duration = Duration::from_secs(60);
const HOUR: Duration = Duration::from_secs(3600);
const DAY: Duration = Duration::from_secs(24 * 3600);
const YEAR_MS: i64 = 365 * 24 * 3600 * 1000;

/// A world with the bucket `vault`, which has object lock, and a clock that the test moves.
struct Vault {
    world: World,
    clock: Arc<SimClock>,
}

impl Vault {
    async fn new() -> Self {
        let mut vault = Self { world: World::new().await, clock: Arc::default() };
        vault.write(control::VERSION.key(&[]).expect("a key"), r#"{"v":1,"uses":2}"#).await;
        vault.restart().await;
        let setup = BucketSetup { has_lock: true, ..BucketSetup::default() };
        let proof = vault.world.new_bucket(1, "vault").await;
        vault.world.engine.create_bucket_with(proof, setup).await.expect("a bucket");
        vault
    }

    async fn write(&self, key: Key, value: &'static str) {
        let mut batch = Batch::default();
        batch.put(key, value);
        self.world.kv.commit(self.world.engine.next_batch_id(), batch).await.expect("a commit");
    }

    /// Replaces the engine, and gives the former one.
    async fn restart(&mut self) -> Engine {
        let new = self.world.engine_with(|config| config.runtime.clock = self.clock.clone()).await;
        std::mem::replace(&mut self.world.engine, new)
    }

    async fn run_worker(&self) {
        Crew::of(&self.world.engine).run("retention-clock").await;
    }

    async fn revision(&self) -> Revision {
        self.world.kv.revision().await.expect("a revision")
    }

    fn for_length(&self, length: Duration) -> Option<Retention> {
        let until = UnixMillis(self.clock.now().0 + length.as_millis() as u64);
        Some(Retention::new(RetentionMode::Compliance, until))
    }

    async fn put(&self, retention: Option<Retention>) -> VersionName {
        let mut request = request(b"kept");
        let md5 = ChecksumValue::of(ChecksumAlgorithm::Md5, b"kept");
        request.digests.md5 = md5.as_bytes().try_into().ok();
        request.options.lock.retention = retention;
        let written =
            self.world.engine.put_object(self.world.on_in("vault", "k").await, request).await;
        written.expect("a put").version.expect("a version")
    }

    async fn retain(
        &self,
        name: VersionName,
        retention: Option<Retention>,
    ) -> Result<(), GetError> {
        let proof = VersionProof::Named(self.world.on_in("vault", "k").await, name);
        self.world.engine.put_retention(proof, retention, None).await
    }

    /// Deletes a version, with a bypass.
    async fn delete(&self, name: VersionName) -> Result<DeleteOutcome, Failure> {
        let request = DeleteRequest {
            proof: VersionProof::Named(self.world.on_in("vault", "k").await, name),
            conditions: DeleteConditions::default(),
            bypass: Some(self.world.on_in("vault", "k").await),
            reader: None,
        };
        self.world.engine.delete_object(request).await
    }

    async fn is_kept(&self, name: VersionName) -> bool {
        match self.delete(name).await {
            Ok(DeleteOutcome::Removed) => false,
            Err(Failure::Lock(_)) => true,
            other => panic!("{other:?}"),
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_retention_ends_at_its_date_unless_downtime_exceeds_the_allowance() {
    let mut vault = Vault::new().await;
    let (short, long) =
        (vault.put(vault.for_length(HOUR)).await, vault.put(vault.for_length(DAY)).await);
    vault.clock.advance(10 * MINUTE);
    vault.restart().await;
    vault.run_worker().await;
    let later = vault.put(vault.for_length(MINUTE)).await;
    vault.clock.advance(MINUTE - Duration::from_millis(1));
    assert!(vault.is_kept(later).await);
    vault.clock.advance(Duration::from_millis(1));
    assert!(!vault.is_kept(later).await, "earlier downtime does not count");

    vault.clock.advance(49 * MINUTE);
    let refusal = vault.delete(short).await;
    assert!(
        matches!(refusal, Err(Failure::Lock(LockError::NotElapsed { missing_s: 564 }))),
        "{refusal:?}"
    );
    vault.clock.advance(10 * MINUTE);
    assert!(!vault.is_kept(short).await);
    vault.clock.advance(DAY - 70 * MINUTE);
    assert!(!vault.is_kept(long).await, "ten minutes are within a day's allowance");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_clock_that_jumps_forward_frees_nothing() {
    let mut vault = Vault::new().await;
    let version = vault.put(vault.for_length(365 * DAY)).await;
    vault.clock.jump_wall_ms(10 * YEAR_MS);
    assert!(vault.is_kept(version).await);
    vault.restart().await;
    assert!(vault.is_kept(version).await);
    assert!(matches!(vault.retain(version, None).await, Err(GetError::Failure(Failure::Lock(_)))));
    vault.retain(version, vault.for_length(MINUTE)).await.expect("a later date");
    vault.clock.advance(365 * DAY - HOUR - MINUTE);
    assert!(vault.is_kept(version).await, "the extension has kept the deadline");
    vault.clock.advance(MINUTE);
    assert!(!vault.is_kept(version).await);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_clock_that_is_behind_does_not_shorten_a_default_retention() {
    let vault = Vault::new().await;
    let default =
        DefaultRetention { mode: RetentionMode::Compliance, period: RetentionPeriod::Days(2) };
    let proof = vault.world.on_bucket("vault").await;
    vault.world.engine.put_lock_configuration(proof, Some(default)).await.expect("a default");
    vault.clock.jump_wall_ms(-YEAR_MS);
    let version = vault.put(None).await;
    vault.clock.jump_wall_ms(YEAR_MS);
    vault.clock.advance(47 * HOUR);
    assert!(vault.is_kept(version).await);
    vault.clock.advance(HOUR);
    assert!(!vault.is_kept(version).await);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_clock_that_was_ahead_and_is_corrected_frees_nothing() {
    let mut vault = Vault::new().await;
    let last_run = UnixMillis(vault.clock.now().0 + YEAR_MS as u64);
    let proven = Arc::new(ProvenClock::new(vault.clock.clone(), Some(last_run)));
    vault.world.engine = vault.world.engine_with(|it| it.runtime.clock = proven.clone()).await;
    let version = vault.put(vault.for_length(DAY)).await;
    assert!(vault.is_kept(version).await);
    vault.clock.advance(DAY);
    assert!(!vault.is_kept(version).await);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_count_that_was_never_recorded_frees_nothing_of_another_node() {
    let mut vault = Vault::new().await;
    vault.put(vault.for_length(MINUTE)).await;
    vault.clock.advance(30 * DAY);
    let silent = vault.restart().await;
    let version = vault.put(vault.for_length(DAY)).await;
    vault.clock.jump_wall_ms(YEAR_MS);
    vault.world.engine = silent;
    assert!(vault.is_kept(version).await);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_worker_records_the_count_once_a_retention_has_existed() {
    let mut vault = Vault::new().await;
    let before = vault.revision().await;
    vault.clock.advance(DAY);
    vault.run_worker().await;
    assert_eq!(vault.revision().await, before);
    let version = vault.put(vault.for_length(DAY)).await;
    vault.clock.advance(DAY);
    vault.run_worker().await;
    vault.restart().await;
    assert!(!vault.is_kept(version).await);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_unreadable_clock_denies() {
    let vault = Vault::new().await;
    let (retained, plain) = (vault.put(vault.for_length(MINUTE)).await, vault.put(None).await);
    vault.clock.advance(DAY);
    vault.write(control::RETENTION_CLOCK.key(&[]).expect("a key"), "damaged").await;
    assert!(matches!(vault.delete(retained).await, Err(Failure::Kv(kv::KvError::Corrupt(_)))));
    assert!(!vault.is_kept(plain).await);
}
