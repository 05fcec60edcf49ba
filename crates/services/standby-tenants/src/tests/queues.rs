//! No message outlives the policy or the tenant that guarded it.

use std::time::Duration;

use events::{MessageContent, NewMessage, QueueSettings, ReceiveOptions};
use standby::{Kept, SitePart as _};
use tenancy::identity::StoredPolicy;
use types::{AccountId, ErrorKind};

use super::add_queue;
use super::bed::{Pair, Site, account};
use crate::send::COMPARISON_INTERVAL;

const DENY_ALL: &str = r#"{"Version":"2012-10-17","Statement":[{"Effect":"Deny","Principal":"*","Action":"sqs:*","Resource":"*"}]}"#;

async fn add_guarded_message(site: &Site, tenant: AccountId, name: &str) {
    let events = &site.handles().events;
    let queue = add_queue(site, tenant, name).await;
    let content = MessageContent { body: "salary".to_owned(), ..MessageContent::default() };
    events.send(&queue, &[NewMessage { content, delay_s: None }]).await.unwrap();
    let deny = |settings: &mut QueueSettings| {
        settings.policy =
            Some(StoredPolicy { text: DENY_ALL.to_owned(), principal_ids: [].into() });
        Ok(())
    };
    events.change_queue(&events.queue(tenant, name).await.unwrap(), &deny).await.unwrap();
}

async fn delete_queue(site: &Site, tenant: AccountId, name: &str) {
    let events = &site.handles().events;
    events.delete_queue(&events.queue(tenant, name).await.unwrap()).await.unwrap();
}

async fn messages(site: &Site) -> u64 {
    events::queue_holdings(site.kv(), None).await.unwrap().iter().map(|it| it.messages).sum()
}

async fn only_kept(site: &Site) -> Kept {
    let [kept] = site.part.kept().await.unwrap().try_into().unwrap();
    kept
}

/// The body of the first message.
async fn receive(site: &Site, tenant: AccountId, name: &str) -> String {
    let events = &site.handles().events;
    let queue = events.queue(tenant, name).await.unwrap();
    let options = ReceiveOptions { max: 1, visibility_s: 30 };
    events.receive(&queue, options, None).await.unwrap().remove(0).content.body
}

async fn purge_queue(site: &Site, tenant: AccountId, name: &str) {
    let events = &site.handles().events;
    events.purge_queue(&events.queue(tenant, name).await.unwrap()).await.unwrap();
}

#[tokio::test]
async fn a_purge_reaches_the_messages_at_the_standby_and_no_later_one() {
    let pair = Pair::new().await;
    let Pair { primary: a, standby: b, .. } = &pair;
    let root = account(1);
    for epoch in [2, 4] {
        add_guarded_message(a, root, "pay").await;
        pair.sync().await;
        let pair = Pair::of(b.clone(), a.clone(), epoch).await;
        pair.sync().await;
        assert_eq!(messages(a).await, 1);
        purge_queue(b, root, "pay").await;
        pair.sync().await;
        assert_eq!(messages(a).await, 0);
        assert_eq!(a.part.kept().await.unwrap(), []);
        Pair::of(a.clone(), b.clone(), epoch + 1).await;
    }
}

/// The former primary may have taken them after the purge, while both sites took writes.
#[tokio::test]
async fn a_rejoin_sets_aside_the_messages_of_a_queue_that_was_purged_meanwhile() {
    let pair = Pair::new().await;
    let Pair { primary: a, standby: b, .. } = &pair;
    let root = account(1);
    add_guarded_message(a, root, "pay").await;
    pair.sync().await;
    let pair = pair.rejoin().await;
    purge_queue(b, root, "pay").await;
    pair.sync().await;
    assert_eq!(messages(a).await, 0);
    let kept = only_kept(a).await;
    assert_eq!(a.part.waiting_at_standby().await.unwrap().len(), 1);
    a.part.discard(&kept).await.unwrap();
    assert_eq!(a.part.kept().await.unwrap(), []);
    a.handles().events.queue(root, "pay").await.unwrap();
    a.assert_sound().await;
}

#[tokio::test]
async fn a_queue_that_a_client_deletes_or_replaces_loses_its_messages_at_the_standby() {
    let pair = Pair::new().await;
    let Pair { primary: a, standby: b, .. } = &pair;
    let root = account(1);
    add_guarded_message(a, root, "pay").await;
    add_guarded_message(a, root, "again").await;
    pair.sync().await;
    let pair = Pair::of(b.clone(), a.clone(), 2).await;
    delete_queue(b, root, "pay").await;
    delete_queue(b, root, "again").await;
    b.clock.advance(Duration::from_secs(120));
    add_queue(b, root, "again").await;
    pair.sync().await;
    assert!(a.handles().events.queue(root, "pay").await.is_err());
    a.handles().events.queue(root, "again").await.unwrap();
    assert_eq!(messages(a).await, 0);
}

#[tokio::test]
async fn a_rejoin_sets_aside_only_an_unsent_queue_and_keeps_its_policy() {
    let pair = Pair::new().await;
    let Pair { primary: a, standby: b, .. } = &pair;
    let root = account(1);
    add_guarded_message(a, root, "sent").await;
    pair.sync().await;
    add_guarded_message(a, root, "unsent").await;
    let pair = pair.rejoin().await;
    pair.sync().await;
    assert_eq!(messages(a).await, 1);
    delete_queue(b, root, "sent").await;
    b.clock.advance(COMPARISON_INTERVAL);
    pair.sync().await;
    add_queue(b, root, "unsent").await;
    pair.sync().await;
    assert_eq!(messages(a).await, 0);
    let kept = only_kept(a).await;
    assert_eq!([&*kept.kind, &*kept.name], ["queue", "unsent"]);
    let events = &a.handles().events;
    assert!(events.queue(root, kept.id.strip_prefix("queue-").unwrap()).await.is_err());
    let at_standby = a.part.recover(&kept, "other").await.unwrap_err();
    assert!(at_standby.message.contains("switch over"), "{at_standby}");

    let pair = Pair::of(a.clone(), b.clone(), 3).await;
    assert_eq!(a.part.recover(&kept, "unsent").await.unwrap_err().kind, ErrorKind::Conflict);
    delete_queue(a, root, "unsent").await;
    pair.sync().await;
    assert!(b.handles().events.queues(None).await.unwrap().is_empty());
    a.part.recover(&kept, "unsent").await.unwrap();
    assert_eq!(events.queue(root, "unsent").await.unwrap().settings.policy.unwrap().text, DENY_ALL);
    assert_eq!(receive(a, root, "unsent").await, "salary");
    pair.sync().await;
    b.handles().events.queue(root, "unsent").await.unwrap();
}

#[tokio::test]
async fn a_deleted_tenant_takes_its_queues_along() {
    let pair = Pair::new().await;
    let Pair { primary: a, standby: b, .. } = &pair;
    let tenant = a.add_tenant("111111111111").await;
    add_guarded_message(a, tenant, "old").await;
    pair.sync().await;
    let pair = Pair::of(b.clone(), a.clone(), 2).await;
    b.remove_tenant(tenant).await;
    pair.sync().await;
    assert_eq!(messages(a).await, 0);
    assert_eq!(a.tenants().await, [account(1)]);
}

#[tokio::test]
async fn a_rejoin_keeps_the_queue_of_an_unsent_tenant_from_another_with_its_number() {
    let pair = Pair::new().await;
    let Pair { primary: a, standby: b, .. } = &pair;
    pair.sync().await;
    let tenant = a.add_tenant("111111111111").await;
    add_guarded_message(a, tenant, "old").await;
    let pair = pair.rejoin().await;
    b.clock.advance(Duration::from_secs(1));
    b.add_tenant("111111111111").await;
    pair.sync().await;
    assert!(a.handles().events.queues(None).await.unwrap().is_empty());

    Pair::of(a.clone(), b.clone(), 3).await.sync().await;
    a.part.recover(&only_kept(a).await, "found").await.unwrap();
    assert_eq!(receive(a, tenant, "found").await, "salary");
    a.assert_sound().await;
}
