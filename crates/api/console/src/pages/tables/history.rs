//! Reads DynamoDB's lists of backups, exports and imports, which come in pages and begin with the oldest.

use serde_json::Value;

use super::shape::{list_of, reworded};
use crate::faces::FaceClient;
use crate::problem::{Problem, UnlessDenied as _};

pub(super) const PAGE_ROWS: usize = 25;
const ENTRIES_MAX: usize = 10_000;
const STEP_ENTRIES: usize = 100;

/// The names that one list has in its requests and replies.
pub(super) struct ListShape {
    pub(super) operation: &'static str,
    pub(super) limit: &'static str,
    pub(super) start: &'static str,
    pub(super) entries: &'static str,
    pub(super) next: &'static str,
}

#[derive(Default)]
pub(super) struct History {
    /// The newest first.
    pub(super) entries: Vec<Value>,
    /// Set if the list is too long to read. Its newest entries are then missing.
    pub(super) is_partial: bool,
    pub(super) first_reply: Value,
}

impl ListShape {
    /// `None` if the visitor may not list.
    pub(super) async fn read(
        &self,
        client: &FaceClient,
        mut input: Value,
    ) -> Result<Option<History>, Problem> {
        let mut history = History::default();
        input[self.limit] = STEP_ENTRIES.into();
        loop {
            let reply = Box::pin(client.dynamodb(self.operation, &input)).await;
            let Some(mut reply) = reply.map_err(reworded).unless_denied()? else { return Ok(None) };
            history.entries.extend_from_slice(list_of(&reply[self.entries]));
            input[self.start] = reply[self.next].take();
            if history.first_reply.is_null() {
                history.first_reply = reply;
            }
            history.is_partial = !input[self.start].is_null();
            if !history.is_partial || history.entries.len() >= ENTRIES_MAX {
                history.entries.reverse();
                return Ok(Some(history));
            }
        }
    }
}
