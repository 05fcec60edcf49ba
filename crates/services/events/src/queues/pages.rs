//! Reads messages in the order of their arrival, whether they are due or not, and changes nothing.

use kv::Cursor;
use types::UnixMillis;

use super::keys::{FoundMessage, MessageNumber};
use super::record::EventQueue;
use super::sealing::{MessageContent, OpenedMessage};
use super::{BATCH_MAX_BYTES, BATCH_MAX_MESSAGES};
use crate::error::EventError;
use crate::handle::Events;

/// One page of a look into a queue.
#[derive(Clone, Debug)]
pub struct PeekedPage {
    /// The oldest comes first.
    pub messages: Vec<PeekedMessage>,
    /// The number of damaged messages that this page leaves out.
    pub unreadable: u64,
    /// The token of the next page.
    pub next: Option<String>,
}

/// A message that was read without a receipt.
#[derive(Clone, Debug)]
pub struct PeekedMessage {
    /// The id that a receive would report.
    pub id: String,
    /// What was sent.
    pub content: MessageContent,
    /// Whether a receive can get it.
    pub state: MessageState,
    /// The number of its receipts so far.
    pub receipts: u32,
    /// The time at which it was sent.
    pub sent_at: UnixMillis,
    /// The time of its first receipt.
    pub first_received_at: Option<UnixMillis>,
    /// The name of the queue that a dead letter came from.
    pub source_queue: Option<String>,
}

/// Whether a receive can get a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MessageState {
    /// It is due.
    Available,
    /// It was received, and returns at this time.
    InFlight(UnixMillis),
    /// Its delay ends at this time.
    Delayed(UnixMillis),
}

/// Consecutive messages as of one revision. They fit one reply and one batch.
#[derive(Default)]
pub(super) struct MessagePage {
    pub(super) opened: Vec<OpenedMessage>,
    /// The number of records among them that cannot be decoded.
    pub(super) undecodable: u64,
    /// The first message behind the page.
    pub(super) rest: Option<MessageNumber>,
}

impl Events {
    /// Reads up to `max` messages from the place of `token`. It counts no receipt, hides nothing and moves no dead letter.
    ///
    /// # Errors
    /// [`EventError`], also if no page has given the token.
    #[runtime::boxed]
    pub async fn peek<'a>(
        &'a self,
        queue: &'a EventQueue,
        token: Option<&'a str>,
        max: usize,
    ) -> Result<PeekedPage, EventError> {
        let first = match token {
            Some(token) => MessageNumber::from_token(token)
                .ok_or_else(|| EventError::invalid("the token of the page is malformed"))?,
            None => MessageNumber::default(),
        };
        let page = self.read_page(queue, first, max).await?;
        let now = self.feeds.runtime.clock.now().0;
        let mut messages = Vec::new();
        let mut unreadable = page.undecodable;
        for OpenedMessage { found, content } in page.opened {
            match content {
                Some(content) => messages.push(peeked(found, content, now)),
                None => unreadable += 1,
            }
        }
        Ok(PeekedPage { messages, unreadable, next: page.rest.map(MessageNumber::to_token) })
    }

    /// The messages from `first` on. The page is empty if the queue was just purged.
    pub(super) async fn read_page(
        &self,
        queue: &EventQueue,
        first: MessageNumber,
        max: usize,
    ) -> Result<MessagePage, EventError> {
        // Without a snapshot, a message that a reader deletes meanwhile would lack its parts and look damaged.
        let snapshot = self.feeds.kv.snapshot().await?;
        let mut page = MessagePage::default();
        if snapshot.get(&queue.count_key()).await?.is_none() {
            self.after_purge(queue).await?;
            return Ok(page);
        }
        let Some(range) = queue.all_messages().starting_at(queue.message_key(first)) else {
            return Ok(page);
        };
        let max = max.clamp(1, BATCH_MAX_MESSAGES);
        let mut entries = Cursor::new(&*snapshot, range).page_entries(max + 1);
        let mut messages = Vec::new();
        let mut total_bytes = 0;
        while let Some(entry) = entries.next().await? {
            let found = FoundMessage::new(&entry.key, entry.revision, &entry.value).ok();
            total_bytes += found.as_ref().map_or(0, |found| found.message.size_bytes());
            let taken = messages.len() + page.undecodable as usize;
            if taken == max || (total_bytes > BATCH_MAX_BYTES && taken > 0) {
                page.rest = Some(MessageNumber::in_key(&entry.key));
                break;
            }
            match found {
                Some(found) => messages.push(found),
                None => page.undecodable += 1,
            }
        }
        let part_keys = Vec::from_iter(messages.iter().flat_map(|found| queue.part_keys(found)));
        let parts = match part_keys.is_empty() {
            true => Vec::new(),
            false => snapshot.multi_get(&part_keys).await?,
        };
        page.opened = self.open_messages(queue, messages, parts).await?;
        Ok(page)
    }
}

fn peeked(found: FoundMessage, content: MessageContent, now_ms: u64) -> PeekedMessage {
    let message = found.message;
    let state = match UnixMillis(message.due_ms) {
        due if due.0 <= now_ms => MessageState::Available,
        due if message.receipts_here() > 0 => MessageState::InFlight(due),
        due => MessageState::Delayed(due),
    };
    PeekedMessage {
        id: message.id,
        content,
        state,
        receipts: message.receipts,
        sent_at: UnixMillis(message.sent_at_ms),
        first_received_at: (message.receipts > 0)
            .then_some(UnixMillis(message.first_received_at_ms)),
        source_queue: message.origin.map(|origin| origin.queue),
    }
}
