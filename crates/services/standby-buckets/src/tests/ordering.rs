//! Facts that must be stored before a bucket's changes go on: a tenant's restrictions, and the flag for clients' keys.

use kv::control;
use objects::*;
use runtime::Clock as _;
use serde_json::{Value, json};
use standby::SitePart as _;
use tenancy::account::TenantSettings;
use tenancy::action::GetBucketPolicy;
use tenancy::policy::acl::PublicAccessBlock;

use super::pair::Pair;
use super::site::{INLINE, Site, TUNING, account, content};

/// Stores the tenant's record, as a client does at the primary, and the tenants' part at the standby.
async fn set_tenant(site: &Site, settings: &TenantSettings) {
    let record: Value = json!({"v": 1, "id": account(), "created_at_ms": 1, "settings": settings});
    site.write_record(control::TENANT.key(&[&account()]).expect("a key"), record.to_string()).await;
}

#[tokio::test]
async fn no_object_or_policy_overtakes_the_restrictions_of_its_tenant() {
    let block = PublicAccessBlock { restricts_buckets: true, ..PublicAccessBlock::default() };
    let statement = json!({"Effect": "Allow", "Action": "s3:*", "Resource": "*"});
    let limit = json!({"Version": "2012-10-17", "Statement": [statement]}).to_string();
    let blocked = TenantSettings { public_access_block: Some(block), ..TenantSettings::default() };
    let limited = TenantSettings { limit: Some(limit), ..TenantSettings::default() };
    for settings in [blocked, limited] {
        let pair = Pair::new().await;
        for site in [&pair.primary, &pair.standby] {
            set_tenant(site, &TenantSettings::default()).await;
        }
        for bucket in ["public", "private"] {
            pair.primary.create(bucket, BucketSetup::default()).await;
        }
        pair.primary.publish("public", "").await.expect("a policy");
        pair.send_until(|progress| progress.complete_at.is_some() && !progress.has_more).await;

        set_tenant(&pair.primary, &settings).await;
        pair.primary.put("public", "secret", &content(INLINE, 1)).await;
        pair.primary.publish("private", "").await.expect("a policy");
        let now = Some(pair.clock.monotonic());
        let progress = pair.send_until(|it| it.complete_at > now || it.missing.len() == 2).await;
        assert_eq!(pair.standby.get("public", "secret").await, None);
        let proof = pair.standby.on_bucket::<GetBucketPolicy>("private").await;
        assert!(pair.standby.engine.bucket_policy(proof).await.expect("an answer").is_none());
        assert!(progress.complete_at < now);

        set_tenant(&pair.standby, &settings).await;
        pair.catch_up_and_compare().await;
    }
}

#[tokio::test]
async fn objects_under_clients_keys_are_named_although_the_flag_was_refused() {
    // The feed names the object, or the first comparison meets it.
    for is_paired_first in [true, false] {
        let mut pair = Pair::unpaired(0, TUNING).await;
        pair.primary.create("photos", BucketSetup::default()).await;
        if is_paired_first {
            pair.pair().await;
            pair.catch_up().await;
        }
        let encryption = EncryptionRequest::Customer(CustomerKey::new(&[7; 32]).expect("a key"));
        let options = WriteOptions { encryption, ..WriteOptions::default() };
        pair.primary.put_with("photos", "key", &content(INLINE, 1), options).await.expect("a put");
        pair.pair().await;
        pair.primary.flag_refusal.arm();
        pair.catch_up().await;
        assert!(!pair.primary.flag_refusal.is_armed());
        let left = pair.primary.part.left_behind().await.expect("a list");
        assert!(matches!(&left[..], [it] if it.what == "SSE-C objects"), "{left:?}");
    }
}
