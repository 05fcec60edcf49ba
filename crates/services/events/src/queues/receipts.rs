//! The receipt of a message, and what a reader does with it.

use std::fmt;

use kv::{KvError, transact};

use super::keys::{FoundMessage, MessageNumber, QueueEdit};
use super::record::EventQueue;
use crate::error::EventError;
use crate::handle::Events;

/// Names one receipt of one message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MessageReceipt {
    pub(super) queue: u64,
    pub(super) number: MessageNumber,
    /// The number of receipts up to this one.
    pub count: u32,
}

/// An index of 0 is left out, so that release 0.3 reads the receipts of its own messages.
impl fmt::Display for MessageReceipt {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{:016x}{:016x}{:08x}", self.queue, self.number.revision, self.count)?;
        match self.number.index {
            0 => Ok(()),
            index => write!(out, "{index:02x}"),
        }
    }
}

impl EventQueue {
    /// Reads a receipt of this queue.
    pub fn parse_receipt(&self, text: &str) -> Option<MessageReceipt> {
        let hex = |range| u64::from_str_radix(text.get(range)?, 16).ok();
        let index = hex(40..42).unwrap_or_default() as u8;
        let number = MessageNumber { revision: hex(16..32)?, index };
        let receipt = MessageReceipt { queue: self.id, number, count: hex(32..40)? as u32 };
        (receipt.to_string() == text).then_some(receipt)
    }
}

impl Events {
    /// Deletes a message by any of its receipts. One that is gone is no error.
    ///
    /// # Errors
    /// [`EventError`].
    #[runtime::boxed]
    pub async fn delete_message(
        &self,
        queue: &EventQueue,
        receipt: MessageReceipt,
    ) -> Result<(), EventError> {
        transact(&self.feeds.runtime, || async {
            let found = self.find_message(queue, receipt.number).await?;
            let Some(found) = found.filter(|it| it.message.receipts_here() > 0) else {
                return Ok(Some(()));
            };
            let mut edit = QueueEdit::new(queue);
            edit.remove(&found);
            Ok(self.feeds.commit(edit.finish_for_reader()).await?.then_some(()))
        })
        .await
    }

    /// Hides a received message until `visibility_s` from now. As on AWS, any of its receipts serves, also after its
    /// visibility timeout has ended.
    ///
    /// # Errors
    /// [`EventError::StaleReceipt`], or another [`EventError`].
    #[runtime::boxed]
    pub async fn change_visibility(
        &self,
        queue: &EventQueue,
        receipt: MessageReceipt,
        visibility_s: u64,
    ) -> Result<(), EventError> {
        let due_ms = transact(&self.feeds.runtime, || async {
            let now = self.feeds.runtime.clock.now().0;
            let found = self.find_message(queue, receipt.number).await?;
            let found = found.filter(|it| it.message.receipts_here() > 0);
            let mut found = found.ok_or(EventError::StaleReceipt)?;
            let due_ms = now + visibility_s * 1000;
            let mut edit = QueueEdit::new(queue);
            edit.hide(&mut found, due_ms);
            let is_stored = self.feeds.commit(edit.finish_for_reader()).await?;
            Ok::<_, EventError>(is_stored.then_some(due_ms))
        })
        .await?;
        let reader = self.queue_state.readers.of(queue);
        reader.note_due_time(due_ms);
        reader.bell.notify_one();
        Ok(())
    }

    /// `None` also after a purge or a deletion of the queue, whose messages stay for a while.
    async fn find_message(
        &self,
        queue: &EventQueue,
        number: MessageNumber,
    ) -> Result<Option<FoundMessage>, KvError> {
        let key = queue.message_key(number);
        match self.feeds.kv.multi_get(&[queue.count_key(), key.clone()]).await?.as_slice() {
            [Some(_), Some(found)] => {
                FoundMessage::new(&key, found.revision, &found.value).map(Some)
            }
            _ => Ok(None),
        }
    }
}
