//! No change that widens access overtakes the buckets and tables.

use std::sync::atomic::Ordering;
use std::time::Duration;

use runtime::Clock as _;
use standby::{OtherParts, PartCalls as _, SendProgress};
use tenancy::account::{self, TenantSettings};
use tenancy::policy::acl::PublicAccessBlock;
use types::AccountId;

use super::bed::{ALLOW_ALL, Pair, Site, user};
use crate::TenantsConfig;
use crate::send::RETRY_PAUSE;

const NUMBER: &str = "111111111111";
const ONLY_READS: &str = r#"{"Version":"2012-10-17","Statement":[{"Effect":"Allow","Action":"s3:GetObject","Resource":"*"}]}"#;

async fn restrict(
    site: &Site,
    id: AccountId,
    block: Option<PublicAccessBlock>,
    limit: Option<&str>,
) {
    let TenantsConfig { kv, runtime, writer, .. } = site.handles();
    let change = |settings: &mut TenantSettings| {
        settings.public_access_block = block;
        settings.limit = limit.map(str::to_owned);
    };
    account::change_settings(&**kv, runtime, writer, id, &change).await.unwrap();
}

async fn settings(site: &Site, id: AccountId) -> TenantSettings {
    account::find(site.kv(), id).await.unwrap().unwrap().0.settings
}

impl Pair {
    /// Lets the buckets and tables deliver all until now, and nothing of the second that then passes. Gives their time.
    fn deliver_data(&self) -> Option<Duration> {
        let complete_at = Some(self.primary.clock.monotonic());
        *self.line.others.lock() = OtherParts { complete_at, has_stale_data: false };
        self.primary.clock.advance(Duration::from_secs(1));
        complete_at
    }

    /// Takes more steps than any change needs that does not wait.
    async fn try_to_send(&self) -> SendProgress {
        for _ in 0..3 {
            self.step().await;
        }
        self.step().await
    }

    async fn repeat_all_calls(&self) {
        let calls = self.line.calls.lock().clone();
        for (name, body) in calls.into_iter().rev() {
            drop(self.line.call("tenants", &name, body).await);
        }
    }
}

#[tokio::test]
async fn a_lifting_waits_for_the_buckets_and_a_revocation_does_not() {
    let pair = Pair::new().await;
    let Pair { primary, standby, .. } = &pair;
    let acme = primary.add_tenant("acme").await;
    let ada = primary.add_user(acme, "ada").await.key;
    let bob = primary.add_user(acme, "bob").await.key;
    restrict(primary, acme, Some(PublicAccessBlock::ALL), Some(ONLY_READS)).await;
    pair.sync().await;
    let before = pair.deliver_data();
    restrict(primary, acme, None, None).await;
    primary.handles().access_keys.delete(&bob.id).await.unwrap();
    let progress = pair.try_to_send().await;
    assert_eq!(settings(standby, acme).await.public_access_block, Some(PublicAccessBlock::ALL));
    assert!(!standby.admits(&ada).await, "the limit holds");
    assert_eq!(standby.get(&format!("/access-keys/{}", bob.id)).await, None);
    assert_eq!(progress.complete_at, before);
    assert_eq!(progress.missing, []);

    // A new leader waits too.
    *primary.part.sender.lock().await = None;
    assert_eq!(pair.try_to_send().await.complete_at, None);
    assert!(!standby.admits(&ada).await);

    pair.deliver_data();
    pair.sync().await;
    pair.repeat_all_calls().await;
    assert_eq!(settings(standby, acme).await, TenantSettings::default());
    assert!(standby.admits(&ada).await);
}

#[tokio::test]
async fn the_restrictions_that_the_buckets_await_arrive_while_a_lifting_waits() {
    let pair = Pair::new().await;
    let Pair { primary, standby, .. } = &pair;
    let acme = primary.add_tenant("acme").await;
    let former = PublicAccessBlock { ignores_acls: true, ..PublicAccessBlock::default() };
    let next = PublicAccessBlock { restricts_buckets: true, ..PublicAccessBlock::default() };
    restrict(primary, acme, Some(former), Some(ALLOW_ALL)).await;
    pair.sync().await;
    pair.deliver_data();
    restrict(primary, acme, Some(next), Some(ONLY_READS)).await;
    pair.try_to_send().await;
    let meanwhile = settings(standby, acme).await;
    let both = PublicAccessBlock { ignores_acls: true, ..next };
    assert_eq!(meanwhile.public_access_block, Some(both));
    assert_eq!(meanwhile.limit.as_deref(), Some(ONLY_READS));
    pair.deliver_data();
    pair.sync().await;
    assert_eq!(settings(standby, acme).await, settings(primary, acme).await);
}

#[tokio::test]
async fn a_second_lifting_waits_again_and_is_named_while_a_bucket_has_a_fault() {
    let pair = Pair::new().await;
    let Pair { primary, standby, .. } = &pair;
    let acme = primary.add_tenant("acme").await;
    let block = Some(PublicAccessBlock::ALL);
    restrict(primary, acme, block, None).await;
    pair.sync().await;
    let before = pair.deliver_data();
    restrict(primary, acme, None, None).await;
    pair.try_to_send().await;
    pair.deliver_data();
    restrict(primary, acme, block, None).await;
    restrict(primary, acme, None, None).await;
    assert_eq!(pair.try_to_send().await.complete_at, before);
    assert_eq!(settings(standby, acme).await.public_access_block, block);

    pair.deliver_data();
    pair.line.others.lock().has_stale_data = true;
    let missing = pair.settle().await.missing;
    assert!(matches!(&missing[..], [it] if it.place == format!("tenant {acme}")), "{missing:?}");
    assert_eq!(settings(standby, acme).await.public_access_block, block);
    pair.deliver_data();
    pair.sync().await;
    assert_eq!(settings(standby, acme).await.public_access_block, None);
}

#[tokio::test]
async fn the_other_changes_of_a_busy_tenant_do_not_prolong_its_lifting() {
    let pair = Pair::new().await;
    let Pair { primary, standby, .. } = &pair;
    let acme = primary.add_tenant("acme").await;
    restrict(primary, acme, None, Some(ONLY_READS)).await;
    pair.sync().await;
    pair.deliver_data();
    restrict(primary, acme, None, None).await;
    pair.step().await;
    pair.deliver_data();
    primary.add_user(acme, "ada").await;
    pair.step().await;
    assert_eq!(settings(standby, acme).await.limit, None);
    Pair::of(standby.clone(), primary.clone(), 2).await;
    assert_eq!(primary.get(&format!("/site-tenants/restricted/{acme}")).await, None);
}

#[tokio::test]
async fn a_leader_that_returns_finds_what_another_has_kept_back() {
    let pair = Pair::new().await;
    let Pair { primary, standby, .. } = &pair;
    let acme = primary.add_tenant("acme").await;
    restrict(primary, acme, None, Some(ONLY_READS)).await;
    pair.sync().await;
    let before = pair.deliver_data();
    let first_leader = primary.part.sender.lock().await.take();
    restrict(primary, acme, None, None).await;
    pair.try_to_send().await;
    let calls = pair.line.calls.lock().len();
    pair.try_to_send().await;
    assert_eq!(pair.line.calls.lock().len(), calls, "a wait repeats no round");

    *primary.part.sender.lock().await = first_leader;
    assert_eq!(pair.try_to_send().await.complete_at, before);
    pair.deliver_data();
    pair.sync().await;
    assert_eq!(settings(standby, acme).await.limit, None);
}

#[tokio::test]
async fn a_new_tenant_gets_no_key_until_the_data_of_its_number_has_left() {
    for knows_predecessor in [true, false] {
        let pair = Pair::new().await;
        let Pair { primary, standby, .. } = &pair;
        pair.sync().await;
        let before = pair.deliver_data();
        let id = primary.add_tenant(NUMBER).await;
        let former = primary.add_user(id, "ada").await.key;
        if knows_predecessor {
            pair.sync().await;
            standby.data.shown.lock().push(id);
        }
        let before = if knows_predecessor { pair.deliver_data() } else { before };
        primary.iam.purge(id, user("ada")).await.unwrap();
        primary.remove_tenant(id).await;
        primary.clock.advance(Duration::from_secs(1));
        primary.add_tenant(NUMBER).await;
        restrict(primary, id, Some(PublicAccessBlock::ALL), None).await;
        let successor = primary.add_user(id, "ada").await.key;
        let other = primary.add_tenant("other").await;
        let stranger = primary.add_user(other, "bob").await.key;

        assert_eq!(pair.try_to_send().await.complete_at, before);
        assert!(!standby.admits(&successor).await && !standby.admits(&former).await);
        assert!(standby.admits(&stranger).await);
        assert!(standby.data.shown.lock().is_empty());
        // The successor's buckets need this.
        assert_eq!(settings(standby, id).await, settings(primary, id).await);
        standby.assert_sound().await;

        // An operator recovers something too early.
        standby.data.shown.lock().push(id);
        pair.deliver_data();
        pair.sync().await;
        assert!(standby.data.shown.lock().is_empty());
        // What an operator recovers for the successor stays.
        standby.data.shown.lock().push(id);
        pair.repeat_all_calls().await;
        primary.add_user(id, "eve").await;
        pair.sync().await;
        assert!(standby.admits(&successor).await);
        assert_eq!(*standby.data.shown.lock(), [id]);

        Pair::of(standby.clone(), primary.clone(), 2).await;
        assert_eq!(primary.get(&format!("/site-tenants/deleted/{id}")).await, None);
    }
}

#[tokio::test]
async fn a_rejoin_gives_no_key_to_a_tenant_whose_number_has_unsent_data() {
    let pair = Pair::new().await;
    let Pair { primary: a, standby: b, .. } = &pair;
    pair.sync().await;
    let id = a.add_tenant(NUMBER).await;
    let pair = pair.rejoin().await;
    pair.deliver_data();
    b.add_tenant(NUMBER).await;
    let key = b.add_user(id, "ada").await.key;
    assert_eq!(pair.try_to_send().await.complete_at, None);
    assert!(!a.admits(&key).await);
    pair.deliver_data();
    pair.sync().await;
    assert!(a.admits(&key).await);
}

#[tokio::test]
async fn a_deletion_hides_the_standbys_own_data_and_a_failure_of_that_delays_no_revocation() {
    let pair = Pair::new().await;
    let Pair { primary, standby, .. } = &pair;
    let id = primary.add_tenant(NUMBER).await;
    let ada = primary.add_user(id, "ada").await.key;
    let other = primary.add_tenant("222222222222").await;
    let bob = primary.add_user(other, "bob").await.key;
    pair.sync().await;
    standby.data.shown.lock().extend([id, other]);
    standby.data.is_broken.store(true, Ordering::Relaxed);
    primary.iam.purge(id, user("ada")).await.unwrap();
    primary.remove_tenant(id).await;
    primary.handles().access_keys.delete(&bob.id).await.unwrap();
    let missing = pair.settle().await.missing;
    assert!(matches!(&missing[..], [it] if it.cause.contains("not set aside")), "{missing:?}");
    assert!(!standby.admits(&ada).await && !standby.admits(&bob).await);
    standby.data.is_broken.store(false, Ordering::Relaxed);
    primary.clock.advance(RETRY_PAUSE);
    pair.sync().await;
    assert_eq!(*standby.data.shown.lock(), [other]);
}
