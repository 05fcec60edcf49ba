//! No message outlives the policy or the tenant that guarded it.

use std::time::Duration;

use events::{MessageContent, NewMessage, QueueSettings};
use tenancy::identity::StoredPolicy;
use types::AccountId;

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
async fn a_rejoin_keeps_only_an_unsent_queue_and_keeps_its_policy() {
    let pair = Pair::new().await;
    let Pair { primary: a, standby: b, .. } = &pair;
    let root = account(1);
    add_guarded_message(a, root, "sent").await;
    pair.sync().await;
    add_guarded_message(a, root, "unsent").await;
    let pair = pair.rejoin().await;
    pair.sync().await;
    assert_eq!(messages(a).await, 2);
    delete_queue(b, root, "sent").await;
    b.clock.advance(COMPARISON_INTERVAL);
    pair.sync().await;
    add_queue(b, root, "unsent").await;
    let missing = pair.settle().await.missing;
    assert!(matches!(&missing[..], [only] if only.cause.contains("another queue")), "{missing:?}");
    let kept = a.handles().events.queue(root, "unsent").await.unwrap();
    assert_eq!(kept.settings.policy.unwrap().text, DENY_ALL);
    assert_eq!(messages(a).await, 1);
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
async fn a_new_tenant_inherits_no_queue_that_a_rejoin_has_kept() {
    let pair = Pair::new().await;
    let Pair { primary: a, standby: b, .. } = &pair;
    pair.sync().await;
    let tenant = a.add_tenant("111111111111").await;
    add_guarded_message(a, tenant, "old").await;
    let pair = pair.rejoin().await;
    pair.sync().await;
    assert_eq!(messages(a).await, 1);
    b.clock.advance(Duration::from_secs(1));
    b.add_tenant("111111111111").await;
    pair.sync().await;
    assert!(a.handles().events.queues(None).await.unwrap().is_empty());
}
