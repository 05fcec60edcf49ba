//! Another site's writes meet lifecycle rules, null versions and locks.

use object_records::replica::ChangeCause;
use object_records::version::ordered_id;
use runtime::Clock as _;
use types::{BucketName, UnixMillis, VersionId};

use super::*;

impl RuledWorld {
    /// Turns a world into the target of a link.
    async fn receive(&self) {
        let mut batch = Batch::default();
        batch.put(control::VERSION.key(&[]).expect("a key"), r#"{"v":1,"uses":3}"#);
        commit(&self.world, batch).await;
        let proof = self.world.on_bucket("first").await;
        self.world.engine.put_versioning(proof, true).await.expect("versioning");
    }

    async fn target(rules: Vec<LifecycleRule>) -> Self {
        let site = Self::new().await;
        site.receive().await;
        site.configure(rules).await;
        site
    }

    /// A delete marker that the other site writes a second from now.
    fn marker(&self) -> ReplicaSource {
        self.clock.advance(Duration::from_secs(1));
        let date = self.clock.now();
        let name = VersionName::Id(ordered_id(date, VersionId::new(1 << 60)));
        ReplicaSource::stamped(name, VersionStamp { date, etag: None })
    }

    /// The same for an object of `len` bytes.
    fn object(&self, len: u8) -> ReplicaSource {
        ReplicaSource { etag: Some(Etag::of_md5([len; 16])), ..self.marker() }
    }

    fn null(&self, len: u8) -> ReplicaSource {
        ReplicaSource { name: VersionName::Null, ..self.object(len) }
    }

    /// Whether the site has stored the version.
    async fn deliver(&self, key: &str, source: ReplicaSource) -> bool {
        let Some(etag) = source.etag else {
            let marked = self.world.engine.mark_replica(self.world.on(key).await, &source).await;
            return marked.expect("an answer") != DeleteOutcome::Absent;
        };
        let mut put = request(&vec![0; etag.md5[0].into()]);
        put.options.replica = Some(Box::new(source));
        match self.world.try_put(key, put).await {
            Ok(_) => true,
            Err(PutError::Failure(Failure::Replica(ReplicaError::Removed))) => false,
            Err(error) => panic!("{error}"),
        }
    }

    async fn remove(&self, key: &str, source: ReplicaSource) -> Result<DeleteOutcome, Failure> {
        self.world.engine.remove_replica(self.world.on(key).await, &source).await
    }

    async fn state(&self, key: &str, source: ReplicaSource) -> Option<ReplicaState> {
        let stamp = source.stamp().expect("a stamp");
        let proof = self.world.on(key).await;
        self.world.engine.absent_replica(proof, source.name, stamp).await.expect("an answer")
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_expiry_hides_no_newer_write_of_another_site() {
    let site = RuledWorld::target(vec![expiring("", 40)]).await;
    site.deliver("id", site.object(1)).await;
    site.deliver("null", site.null(1)).await;
    site.clock.advance(35 * DAY);
    let newer = site.object(2);
    site.scan_after(7).await.expect("a scan");
    for key in ["id", "null"] {
        site.deliver(key, newer).await;
        assert_eq!(site.history(key).await, "2 - 1");
        let marker = versions_of(site.world.kv.as_ref(), key).await.remove(1);
        assert_eq!(marker.replication().cause, ChangeCause::Lifecycle, "no link may send it");
    }
    site.world.check().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_expired_marker_returns_when_it_has_something_to_hide() {
    let site = RuledWorld::target(vec![expiring("", 1)]).await;
    let null = site.null(1);
    let older = site.object(2);
    let marker = site.marker();
    let second = site.marker();
    let newer = site.object(3);
    for key in ["null", "older", "newer", "undeleted", "twice"] {
        site.deliver(key, marker).await;
    }
    site.scan_after(3).await.expect("a scan");
    site.deliver("twice", second).await;
    site.scan_after(3).await.expect("a scan");
    assert_eq!(site.state("older", marker).await, Some(ReplicaState::Expired));
    assert!(!site.deliver("older", marker).await, "it would hide nothing");
    site.remove("undeleted", marker).await.expect("a removal");
    site.remove("twice", second).await.expect("a removal");
    for (key, late, history) in [
        ("null", null, "- 1"),
        ("older", older, "- 2"),
        ("newer", newer, "3"),
        ("undeleted", older, "2"),
    ] {
        site.deliver(key, late).await;
        assert_eq!(site.history(key).await, history, "{key}");
    }
    assert_eq!(site.remove("older", marker).await.ok(), Some(DeleteOutcome::MarkerRemoved));
    // Only the last expired marker returns by itself. The sender repeats an earlier one.
    site.deliver("twice", older).await;
    assert_eq!(site.state("twice", marker).await, Some(ReplicaState::Lacking));
    site.deliver("twice", marker).await;
    assert_eq!(site.history("twice").await, "- 2");
    site.world.check().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_removal_affects_only_its_own_null_version() {
    let site = RuledWorld::new().await;
    site.world.put("own", b"mine").await;
    site.receive().await;
    let first = site.null(1);
    let second = site.null(2);
    let unstamped = ReplicaSource { written_ns: None, etag: None, ..first };
    assert_eq!(site.remove("own", first).await.ok(), Some(DeleteOutcome::Absent));
    let refused = site.remove("own", unstamped).await;
    assert!(matches!(refused, Err(Failure::Replica(ReplicaError::Differs))));
    assert_eq!(site.history("own").await, "4");

    site.deliver("k", first).await;
    assert_eq!(site.remove("k", first).await.ok(), Some(DeleteOutcome::Removed));
    assert_eq!(site.state("k", second).await, Some(ReplicaState::Lacking));
    site.deliver("k", second).await;
    site.remove("k", first).await.expect("a repetition");
    assert_eq!(site.history("k").await, "2");
    assert_eq!(site.remove("k", unstamped).await.ok(), Some(DeleteOutcome::Removed));
    for removed in [first, second] {
        assert!(!site.deliver("k", removed).await);
        assert_eq!(site.state("k", removed).await, Some(ReplicaState::Deleted));
    }
    let records =
        site.world.engine.export_removals_of(site.bucket().await, "k", VersionName::Null).await;
    assert_eq!(records.expect("records").len(), 2);
    site.world.check().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_resync_learns_of_received_removals_but_of_no_expiry() {
    let site = RuledWorld::target(vec![expiring("", 1)]).await;
    let null = site.null(1);
    site.deliver("removed", null).await;
    site.remove("removed", null).await.expect("a removal");
    site.deliver("expired", site.marker()).await;
    site.scan_after(3).await.expect("a scan");
    let name = BucketName::new("first").expect("a name");
    let proof = site.world.gate.own_replication(name).await.expect("a proof");
    let page = site.world.engine.export_removals(&proof, &[]).await.expect("a page");
    let listed = Vec::from_iter(page.versions.iter().map(|it| (it.key.as_str(), it.cause)));
    assert_eq!(listed, [("removed", ChangeCause::Replica)]);
}

#[tokio::test(flavor = "multi_thread")]
async fn compliance_reaches_a_replica_with_a_longer_governance_retention() {
    use RetentionMode::{Compliance, Governance};
    let site = RuledWorld::new().await;
    site.receive().await;
    let engine = &site.world.engine;
    let default = DefaultRetention { mode: Governance, period: RetentionPeriod::Days(90) };
    let proof = site.world.on_bucket("first").await;
    engine.put_lock_configuration(proof, Some(default)).await.expect("a lock");
    let source = site.object(1);
    site.deliver("k", source).await;
    let end = site.world.head("k").await.lock.retention.expect("the default").until;
    let ended = UnixMillis(site.clock.now().0 - 1);
    let earlier = UnixMillis(end.0 - 60_000);
    for (until, is_bypass_denied, mode) in
        [(ended, false, Governance), (earlier, true, Governance), (earlier, false, Compliance)]
    {
        let lock =
            ObjectLock { retention: Some(Retention::new(Compliance, until)), legal_hold: None };
        let source = ReplicaSource { is_bypass_denied, ..source };
        let sent =
            engine.update_replica(site.world.on("k").await, &source, &Tags::new(), lock).await;
        assert_eq!(sent.is_err(), is_bypass_denied);
        let kept = site.world.head("k").await.lock.retention.expect("a retention");
        assert_eq!((kept.mode, kept.until), (mode, end));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_repeated_removal_spares_a_version_that_was_imported_since() {
    let site = RuledWorld::new().await;
    site.receive().await;
    let source = site.object(1);
    let import = ReplicaSource { is_import: true, ..source };
    site.deliver("k", import).await;
    assert_eq!(site.remove("k", source).await.ok(), Some(DeleteOutcome::Removed));
    site.deliver("k", import).await;
    let refused = site.remove("k", source).await;
    assert!(matches!(refused, Err(Failure::Replica(ReplicaError::Revived))));
    assert_eq!(site.history("k").await, "1");
}

#[tokio::test(flavor = "multi_thread")]
async fn an_imported_version_refuses_the_removal_that_it_undid_and_takes_a_later_one() {
    let site = RuledWorld::new().await;
    site.receive().await;
    // The sender's clock is an hour ahead.
    let removed_at = UnixMillis(site.clock.now().0 + 3_600_000);
    for (key, source) in [("id", site.object(1)), ("null", site.null(1))] {
        let removal = ReplicaSource { removed_at: Some(removed_at), ..source };
        site.deliver(key, source).await;
        assert_eq!(site.remove(key, removal).await.ok(), Some(DeleteOutcome::Removed));
        let records = site.world.engine.export_removals_of(site.bucket().await, key, source.name);
        let (record, _) = records.await.expect("records").remove(0);
        assert_eq!(record.first_removed_at(), Some(removed_at), "a resync repeats this time");

        site.deliver(key, ReplicaSource { is_import: true, ..source }).await;
        let refused = site.remove(key, removal).await;
        assert!(matches!(refused, Err(Failure::Replica(ReplicaError::Revived))), "{key}");
        assert_eq!(site.history(key).await, "1");

        let later = ReplicaSource { removed_at: Some(UnixMillis(removed_at.0 + 1)), ..source };
        assert_eq!(site.remove(key, later).await.ok(), Some(DeleteOutcome::Removed));
    }
    site.world.check().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_version_that_only_a_snapshot_keeps_is_revived_only_with_the_same_content() {
    let site = RuledWorld::new().await;
    site.receive().await;
    let engine = &site.world.engine;
    let bucket = site.world.on_bucket::<tenancy::action::ListBucket>("first").await.resource().id;
    let mut cursor = Some(Vec::new());
    while let Some(from) = cursor {
        cursor = engine.recount_step(bucket, &from).await.expect("counted").next;
    }
    let source = site.object(1);
    site.deliver("key", source).await;
    engine.create_snapshot(site.world.on_bucket("first").await, "taken").await.expect("taken");
    site.remove("key", source).await.expect("a removal");

    let revived = ReplicaSource { revives: true, ..source };
    let mut other = request(b"other");
    other.options.replica = Some(Box::new(ReplicaSource { etag: site.object(5).etag, ..revived }));
    let refused = site.world.try_put("key", other).await;
    assert!(matches!(refused, Err(PutError::Failure(Failure::Replica(ReplicaError::InSnapshot)))));
    assert!(site.deliver("key", revived).await);

    let in_snapshot = ReadProof::in_snapshot(site.world.on("key").await, "taken");
    assert!(engine.get_object(in_snapshot, GetRequest::default()).await.is_ok());
    engine.delete_snapshot(site.world.on_bucket("first").await, "taken").await.expect("deleted");
    assert_eq!(site.world.get("key").await, Some(vec![0]));
}
