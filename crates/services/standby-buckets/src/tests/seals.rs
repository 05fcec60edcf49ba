//! Each site encrypts by its own setting, and a client's key stops only clients.

use objects::*;
use standby::{KeptCause, SitePart as _};
use tenancy::action::GetObject;

use super::pair::Pair;
use super::site::{INLINE, LARGE, SMALL, Site, account, content};

async fn is_encrypted(site: &Site, key: &str) -> bool {
    let proof = site.on::<GetObject>("photos", key).await;
    let found = site.engine.get_object(proof, GetRequest::default()).await.expect("an object");
    found.info.encryption.is_some()
}

#[tokio::test]
async fn a_standby_encrypts_plain_objects_and_a_rejoin_does_not_undo_that() {
    let mut pair = Pair::unpaired(0, super::site::TUNING).await;
    pair.standby.engine.set_default_encryption(true).await.expect("a setting");
    pair.pair().await;
    pair.primary.create("photos", BucketSetup::default()).await;
    let lengths = [INLINE, SMALL, LARGE];
    for len in lengths {
        pair.primary.put("photos", &len.to_string(), &content(len, 1)).await;
    }
    pair.catch_up().await;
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
    let pair = Pair::new().await;
    pair.primary.create("photos", BucketSetup::default()).await;
    pair.primary.put("photos", "key", &content(SMALL, 1)).await;
    pair.catch_up().await;
    assert!(!is_encrypted(&pair.standby, "key").await);
    pair.primary.engine.set_default_encryption(true).await.expect("a setting");
    pair.primary.engine.start_sealing().await.expect("a start");
    pair.primary.work(&["seal"]).await;
    pair.catch_up_and_compare().await;
    assert!(is_encrypted(&pair.standby, "key").await);
}

#[tokio::test]
async fn a_disabled_key_holds_up_neither_a_copy_nor_a_deletion() {
    let mut pair = Pair::new().await;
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
