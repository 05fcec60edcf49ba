//! The consumer of one bucket's feed for one target.

use std::sync::Arc;

use bucket_rules::{EventTarget, NotificationRule};
use feed::{ConsumerKind, DeliveryOutcome, FeedEntry, FeedRecord, FeedSink, FeedSubscription};
use kv::Key;
use kv::control::{self, EVENT_TARGET, FEED, QUEUE};
use object_records::Record as _;
use object_records::change::{EVENT_CONSUMERS, ObjectChange};
use types::Revision;

use crate::error::EventError;
use crate::handle::{Events, record_key, target_of};
use crate::message::{EventSource, MessageForm};
use crate::nats::NatsPublisher;
use crate::queues::{EventQueue, MessageContent};
use crate::targets::PushKind;
use crate::webhook::SignedWebhook;

struct EventSink {
    events: Events,
    source: EventSource,
    consumer: String,
    rules: Vec<NotificationRule>,
    receiver: EventReceiver,
    /// The target's record, and its revision when the sink was opened.
    record: (Key, Revision),
}

enum EventReceiver {
    Queue(Box<EventQueue>),
    Webhook(Box<SignedWebhook>),
    Nats(Box<NatsPublisher>),
}

impl Events {
    pub(crate) async fn source(
        &self,
        bucket: &str,
        tenant: types::AccountId,
    ) -> Result<EventSource, kv::KvError> {
        let epochs = feed::SequencerEpochs::read(&*self.feeds.kv).await?;
        Ok(EventSource { region: self.region.clone(), bucket: bucket.to_owned(), tenant, epochs })
    }

    async fn is_subscribed(&self, feed: &FeedRecord, consumer: &str) -> Result<bool, kv::KvError> {
        let key = FEED.key(&[&feed.feed])?;
        let current = control::read::<FeedRecord>(&*self.feeds.kv, &key).await?;
        let Some((record, _)) = current else { return Ok(false) };
        Ok(record.group(EVENT_CONSUMERS).any(|(name, _)| name == consumer))
    }

    async fn open_sink(
        &self,
        feed: &FeedRecord,
        consumer: &str,
        subscription: &FeedSubscription,
    ) -> Result<EventSink, EventError> {
        let unreadable = || EventError::invalid("a newer release has written these rules");
        let rules = serde_json::from_value(subscription.spec.clone()).map_err(|_| unreadable())?;
        let (receiver, record) = match target_of(consumer).ok_or_else(unreadable)? {
            EventTarget::Queue(name) => {
                let (queue, read) = self.read_queue(feed.tenant, &name).await?;
                let key = record_key(QUEUE, feed.tenant, &name)?;
                (EventReceiver::Queue(Box::new(queue)), (key, read))
            }
            EventTarget::Push(name) => {
                let key = record_key(EVENT_TARGET, feed.tenant, &name)?;
                let (target, read) = self
                    .find_target(feed.tenant, &name)
                    .await?
                    .ok_or(EventError::NoTarget(name))?;
                let (client, secrets) =
                    (self.client_for(target.is_operators), self.secrets_of(&target)?);
                let receiver = match target.kind {
                    PushKind::Webhook => {
                        EventReceiver::Webhook(Box::new(SignedWebhook::new(client, &secrets)?))
                    }
                    PushKind::Nats => {
                        let runtime = self.feeds.runtime.clone();
                        EventReceiver::Nats(Box::new(NatsPublisher::new(
                            client, runtime, &secrets,
                        )?))
                    }
                };
                (receiver, (key, read))
            }
        };
        // `feed` may be stale, and the target that was just read may belong to a later tenant with the same number.
        if !self.is_subscribed(feed, consumer).await? {
            return Err(EventError::invalid("the bucket no longer sends to this target"));
        }
        let source = self.source(&feed.name, feed.tenant).await?;
        Ok(EventSink {
            events: self.clone(),
            source,
            consumer: consumer.to_owned(),
            rules,
            receiver,
            record,
        })
    }
}

#[async_trait::async_trait]
impl ConsumerKind for Events {
    fn group(&self) -> &'static str {
        EVENT_CONSUMERS
    }

    fn about(&self) -> &'static str {
        "Sends the events of buckets to queues, webhooks and NATS."
    }

    async fn open(
        &self,
        feed: &FeedRecord,
        name: &str,
        subscription: &FeedSubscription,
    ) -> Result<Arc<dyn FeedSink>, String> {
        Ok(Arc::new(self.open_sink(feed, name, subscription).await.map_err(|it| it.to_string())?))
    }
}

impl EventSink {
    fn select(&self, entry: &FeedEntry) -> Option<(ObjectChange, &NotificationRule)> {
        let change = ObjectChange::decode(&entry.payload).ok()?;
        let rule = self.rules.iter().find(|rule| rule.selects(change.kind, &change.key))?;
        Some((change, rule))
    }
}

#[async_trait::async_trait]
impl FeedSink for EventSink {
    fn concurrency(&self) -> usize {
        match self.receiver {
            // Concurrent commits share a sync.
            EventReceiver::Queue(_) => 64,
            EventReceiver::Webhook(_) => 16,
            EventReceiver::Nats(_) => 8,
        }
    }

    fn key_of(&self, entry: &FeedEntry) -> Option<String> {
        self.select(entry).map(|(change, _)| change.key)
    }

    async fn deliver(&self, entry: &FeedEntry) -> Result<DeliveryOutcome, String> {
        let Some((change, rule)) = self.select(entry) else { return Ok(DeliveryOutcome::Done) };
        let form = if rule.is_for_minio() { MessageForm::Minio } else { MessageForm::Aws };
        let (id, body) = (
            self.source.id_of(entry, &self.consumer),
            self.source.message(entry, &change, &rule.id, form),
        );
        let sent = match &self.receiver {
            EventReceiver::Queue(queue) => {
                let trace_header = change.request.trace_header;
                let content = MessageContent { trace_header, ..MessageContent::of_event(body) };
                let queued =
                    self.events.enqueue_event(queue, &self.source.bucket, id, content).await;
                queued.map(|()| DeliveryOutcome::Done).map_err(|it| it.to_string())
            }
            EventReceiver::Webhook(sender) => {
                sender.send(&id, body, &*self.events.feeds.runtime.clock).await
            }
            EventReceiver::Nats(publisher) => {
                publisher.send(&id, &body).await.map(|()| DeliveryOutcome::Done)
            }
        };
        let result = if sent == Ok(DeliveryOutcome::Done) { "delivered" } else { "failed" };
        metrics::counter!("undercroft_event_deliveries_total", "result" => result).increment(1);
        sent
    }

    async fn is_stale(&self) -> bool {
        let (key, read) = &self.record;
        self.events
            .feeds
            .kv
            .get(key)
            .await
            .is_ok_and(|found| found.map(|it| it.revision) != Some(*read))
    }
}
