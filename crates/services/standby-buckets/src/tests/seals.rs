//! Each site encrypts by its own setting, and a client's key stops only clients.

use std::time::Duration;

use objects::*;
use standby::{KeptCause, SitePart as _};
use tenancy::action::GetObject;

use super::pair::Pair;
use super::site::{INLINE, LARGE, SMALL, Site, TUNING, account, content};

async fn is_encrypted(site: &Site, key: &str) -> bool {
    let proof = site.on::<GetObject>("photos", key).await;
    let found = site.engine.get_object(proof, GetRequest::default()).await.expect("an object");
    found.info.encryption.is_some()
}

/// Neither site encrypts by default.
async fn plain_pair() -> Pair {
    let mut pair = Pair::unpaired(0, TUNING).await;
    for site in [&pair.primary, &pair.standby] {
        site.engine.init_default_encryption(false).await.expect("a setting");
    }
    pair.pair().await;
    pair
}

#[tokio::test]
async fn a_standby_encrypts_plain_objects_and_a_rejoin_does_not_undo_that() {
    let mut pair = plain_pair().await;
    pair.standby.engine.set_default_encryption(true).await.expect("a setting");
    pair.primary.create("photos", BucketSetup::default()).await;
    let lengths = [INLINE, SMALL, LARGE];
    for len in lengths {
        pair.primary.put("photos", &len.to_string(), &content(len, 1)).await;
    }
    pair.catch_up().await;
    assert!(!is_encrypted(&pair.primary, &SMALL.to_string()).await);
    // The site that encrypts becomes the primary, and then the standby again.
    pair.switch_over().await;
    pair.promote_and_rejoin().await;
    pair.catch_up().await;
    for len in lengths {
        assert!(is_encrypted(&pair.standby, &len.to_string()).await, "{len}");
        assert_eq!(pair.standby.get("photos", &len.to_string()).await, Some(content(len, 1)));
    }
    assert_eq!(pair.kept().await, []);
}

#[tokio::test]
async fn sealing_at_the_primary_reaches_the_standby() {
    seal_at_primary(async |_| {}).await;
}

#[tokio::test]
async fn a_comparison_finds_the_plain_copy_of_a_sealed_version() {
    seal_at_primary(async |pair| {
        for number in 0..40 {
            pair.primary.put("photos", &number.to_string(), &content(INLINE, 1)).await;
        }
        pair.primary.overflow_feeds().await;
    })
    .await;
}

async fn seal_at_primary(before_sending: impl AsyncFn(&Pair)) {
    let pair = plain_pair().await;
    pair.primary.create("photos", BucketSetup::default()).await;
    pair.primary.put("photos", "key", &content(SMALL, 1)).await;
    pair.catch_up().await;
    assert!(!is_encrypted(&pair.standby, "key").await);
    pair.primary.engine.set_default_encryption(true).await.expect("a setting");
    // Each process has seen the setting by then.
    pair.clock.advance(Duration::from_secs(10));
    pair.primary.engine.start_sealing().await.expect("a start");
    pair.primary.work(&["seal"]).await;
    before_sending(&pair).await;
    pair.catch_up().await;
    assert!(is_encrypted(&pair.standby, "key").await);
    assert_eq!(
        pair.standby.view_versions("photos").await,
        pair.primary.view_versions("photos").await
    );
}

#[tokio::test]
async fn a_disabled_key_holds_up_neither_a_copy_nor_a_deletion() {
    let mut pair = Pair::unpaired(0, TUNING).await;
    let name = "payroll".parse().expect("a name");
    let sites = [&pair.primary, &pair.standby];
    for site in sites {
        site.engine.bucket_keys().create_named(account(), &name).await.expect("a key");
    }
    pair.primary.create("photos", BucketSetup::default()).await;
    for key in ["stays", "goes"] {
        let named = KmsOptions {
            key_id: "payroll".to_owned(),
            context: String::new(),
            has_bucket_key: false,
        };
        let options =
            WriteOptions { encryption: EncryptionRequest::Named(named), ..WriteOptions::default() };
        pair.primary.put_with("photos", key, &content(SMALL, 1), options).await.expect("a put");
    }
    for site in sites {
        site.engine.bucket_keys().set_enabled(account(), &name, false).await.expect("a key");
    }
    pair.pair().await;
    pair.catch_up().await;
    pair.primary.delete("photos", "goes").await;
    pair.catch_up().await;
    let removed = pair.only_kept().await;
    assert_eq!((removed.cause, removed.size_bytes), (KeptCause::Removed, Some(SMALL as u64)));
    pair.standby.part.discard(&removed).await.expect("a discard");
    pair.switch_over().await;

    let proof = pair.primary.on::<GetObject>("photos", "stays").await;
    let refused = pair.primary.engine.get_object(proof, GetRequest::default()).await;
    assert!(matches!(refused, Err(GetError::Failure(Failure::Seal(SealError::KeyDisabled(_))))));
    pair.primary.engine.bucket_keys().set_enabled(account(), &name, true).await.expect("a key");
    assert_eq!(pair.primary.contents("photos").await, [("stays".to_owned(), content(SMALL, 1))]);
}
