//! The transfers that a deleted tenant has left at a standby.

use kv::{Batch, control};
use tenancy::site::{SiteRecord, SiteRole};
use types::ClusterId;

use super::bed::{TestBed, root};
use crate::{BackupConfig, BackupError, KeptBackups};

async fn store_role(bed: &TestBed, site: &SiteRecord) {
    let mut batch = Batch::default();
    batch.put(tenancy::site::key().unwrap(), control::encode(site).unwrap());
    assert!(bed.backups.commit(batch).await.unwrap());
}

#[tokio::test]
async fn no_request_finds_a_kept_backup_until_an_operator_recovers_it() {
    let bed = TestBed::new().await;
    let backups = &bed.backups;
    let account = root().account;
    bed.create_table("source", &["one"]).await;
    let wanted = backups.create_backup(bed.may("source").await, "wanted").await.unwrap();
    let unwanted = backups.create_backup(bed.may("source").await, "unwanted").await.unwrap();
    bed.export("source", "exported").await;
    bed.run_jobs().await;

    let site = SiteRecord {
        v: 1,
        pair: "01".to_owned(),
        other_url: "https://a.example".to_owned(),
        other_cluster: ClusterId::new(1),
        sealed_secret: String::new(),
        epoch: 2,
        copy: 1,
        keep_deleted_seconds: 60,
        role: SiteRole::Standby,
    };
    store_role(&bed, &site).await;
    let BackupConfig { kv, runtime, writer, .. } = (**backups).clone();
    let kept = KeptBackups { kv, runtime, writer };
    let late = SiteRecord { epoch: 1, ..site.clone() };
    kept.set_aside(&late, account).await.unwrap_err();
    assert_eq!(backups.list(Some(account)).await.unwrap().len(), 3);

    kept.set_aside(&site, account).await.unwrap();
    assert_eq!(backups.list(Some(account)).await.unwrap(), []);
    assert_eq!(backups.list_after(account, "", 10, &|_| true).await.unwrap(), []);
    let refused = bed.restore("source", Some(&wanted), "stolen").await;
    assert!(matches!(refused, Err(BackupError::NotFound)));

    let mut listed = kept.list().await.unwrap();
    listed.sort_by_key(|backup| backup.id != wanted.id);
    let [first, second] = listed.try_into().unwrap();
    assert!(kept.recover(&first).await.unwrap());
    assert!(!kept.discard(&first).await.unwrap(), "it is the tenant's");
    assert!(kept.discard(&second).await.unwrap());
    assert_eq!(kept.list().await.unwrap(), []);
    store_role(&bed, &SiteRecord { role: SiteRole::Primary, ..site }).await;
    bed.restore("source", Some(&wanted), "restored").await.unwrap();
    bed.run_jobs().await;
    assert!(bed.serves("restored", "one").await);
    assert_eq!(backups.read(account, &unwanted.id).await.unwrap(), None);
}
