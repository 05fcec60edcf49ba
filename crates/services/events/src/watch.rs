//! Follows a bucket's events for one client, from a cursor in memory.

use bucket_rules::NotificationRule;
use feed::{Feed, FeedCursor};
use object_records::Record as _;
use object_records::change::ObjectChange;
use tenancy::BucketRef;

use crate::error::EventError;
use crate::handle::Events;
use crate::message::{EventSource, MessageForm};

const PAGE_ENTRIES: usize = 64;

/// The events of one bucket that one rule selects.
pub struct BucketWatch {
    events: Events,
    source: EventSource,
    rule: NotificationRule,
    feed: Feed,
    cursor: FeedCursor,
}

impl Events {
    /// Follows `feed` from `cursor` on. The caller keeps the feed open.
    ///
    /// # Errors
    /// Those of the store.
    #[runtime::boxed]
    pub async fn watch(
        &self,
        bucket: &BucketRef,
        (feed, cursor): (Feed, FeedCursor),
        rule: NotificationRule,
    ) -> Result<BucketWatch, EventError> {
        let source = self.source(bucket.name.as_str(), bucket.owner).await?;
        Ok(BucketWatch { events: self.clone(), source, rule, feed, cursor })
    }
}

impl BucketWatch {
    /// The next events, a line of JSON each; `None` if the feed has nothing new.
    ///
    /// # Errors
    /// When the client has read too slowly, and those of the store.
    #[runtime::boxed]
    pub async fn next_lines(&mut self) -> Result<Option<String>, EventError> {
        let kv = &*self.events.feeds.kv;
        if self.feed.head(kv).await?.entries_since(self.cursor) == 0 {
            return Ok(None);
        }
        let entries = self.feed.read(kv, self.cursor, PAGE_ENTRIES).await?;
        if self.feed.start(kv).await?.entries_since(self.cursor) > 0 {
            return Err(EventError::invalid("the watch has fallen behind, and events are lost"));
        }
        let mut lines = String::new();
        for entry in &entries {
            self.cursor = entry.cursor;
            let change = ObjectChange::decode(&entry.payload).ok();
            if let Some(change) = change.filter(|it| self.rule.selects(it.kind, &it.key)) {
                lines += &self.source.message(entry, &change, &self.rule.id, MessageForm::Watch);
                lines.push('\n');
            }
        }
        Ok((!entries.is_empty()).then_some(lines))
    }
}
