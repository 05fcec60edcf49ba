//! Blocked replica buckets, as a gate sees them that has refused nothing.

use super::*;
use crate::action::ReplicateDelete;

const HOUR_MS: u64 = 3600 * 1000;

impl TestTenant {
    async fn with_blocked_sender() -> (Self, Principal) {
        let tenant = Self::new().await;
        let (_, sender) = tenant.user(inline(document("Allow", "s3:*"))).await;
        let deny =
            json!({ "Effect": "Deny", "Principal": "*", "Action": "s3:DeleteObjectVersion" });
        tenant.set_bucket_policy(deny).await;
        (tenant, sender)
    }

    async fn refuse_removal(&self, sender: &Principal, now: UnixMillis) {
        let context = RequestContext::at(now);
        let mut keys = KeyValues::new();
        keys.push("s3:VersionId", "0123456789abcdef0123456789abcdef");
        let requester = Requester { keys: &keys, ..Requester::new(sender, &context) };
        let answer = self.gate.authorize_request::<ReplicateDelete>(requester, object()).await;
        assert!(matches!(answer, Err(Refusal::AccessDenied)));
    }

    /// Returns the number of commits.
    async fn record_refusals(&self, now: UnixMillis) -> usize {
        let batches = self.gate.blocked_replica_changes(now).await.unwrap();
        let count = batches.len();
        for batch in batches {
            self.commit(batch).await;
        }
        count
    }

    async fn blocked_for_a_new_gate(&self, now: UnixMillis) -> Vec<BlockedReplica> {
        Gate::new(self.kv.clone()).blocked_replicas(now).await.unwrap()
    }
}

#[tokio::test]
async fn every_gate_names_a_blocked_bucket_until_its_policy_changes() {
    let (tenant, sender) = TestTenant::with_blocked_sender().await;
    tenant.refuse_removal(&sender, NOW).await;
    assert_eq!(tenant.record_refusals(NOW).await, 1);
    let blocked = tenant.blocked_for_a_new_gate(NOW).await;
    let [only] = blocked.as_slice() else { panic!("{blocked:?}") };
    assert_eq!(only.bucket, bucket());
    assert_eq!(only.sender, "arn:aws:iam::000000000001:user/ann");
    assert_eq!(only.action, "s3:DeleteObjectVersion");
    assert_eq!(tenant.gate.blocked_replicas(NOW).await.unwrap(), blocked);

    tenant.set_bucket(None).await;
    assert!(tenant.blocked_for_a_new_gate(NOW).await.is_empty());
    assert_eq!(tenant.record_refusals(NOW).await, 1);
    let key = control::BLOCKED_REPLICA.key(&[&"photos"]).unwrap();
    assert!(tenant.kv.get(&key).await.unwrap().is_none());
}

#[tokio::test]
async fn retries_renew_the_record_hourly_and_a_day_of_silence_ends_it() {
    let (tenant, sender) = TestTenant::with_blocked_sender().await;
    for (after_ms, commits) in [(0, 1), (HOUR_MS / 2, 0), (2 * HOUR_MS, 1)] {
        let now = UnixMillis(NOW.0 + after_ms);
        tenant.refuse_removal(&sender, now).await;
        assert_eq!(tenant.record_refusals(now).await, commits, "{after_ms}");
    }
    for (hours, findings) in [(25, 1), (27, 0)] {
        let now = UnixMillis(NOW.0 + hours * HOUR_MS);
        assert_eq!(tenant.blocked_for_a_new_gate(now).await.len(), findings, "{hours}");
    }
}
