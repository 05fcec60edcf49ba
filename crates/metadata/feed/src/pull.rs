//! Consumers that have no lane: their service reads the entries itself, and stores its progress here. They need format 4.

use kv::{Batch, Kv, KvError, Versioned, control};
use serde_json::Value;

use crate::log::{Feed, FeedCursor, FeedEntry, head_of};
use crate::records::ConsumerState;

/// The stored progress of a consumer without a lane.
#[derive(Clone, Debug)]
pub struct PullProgress {
    /// The position up to which it needs no entry.
    pub cursor: FeedCursor,
    /// Set if the keeper has moved the cursor over entries that it had not read.
    pub has_gap: bool,
    /// The consumer's own state at that position; null at first.
    pub notes: Value,
}

impl FeedCursor {
    /// The head of a feed, from a look-up of [`Feed::head_key`].
    pub fn of_head(counter: Option<&Versioned>) -> Self {
        head_of(counter)
    }

    /// The number of entries that were ever appended up to this position.
    pub fn count(self) -> u64 {
        self.count
    }
}

impl Feed {
    /// The progress of the consumer `name` of `group`; `None` if it does not exist.
    ///
    /// # Errors
    /// Those of the store.
    #[runtime::boxed]
    pub async fn pull_progress(
        self,
        kv: &dyn Kv,
        group: &str,
        name: &str,
    ) -> Result<Option<PullProgress>, KvError> {
        let key = ConsumerState::key(self, &format!("{group}.{name}"))?;
        let found = control::read::<ConsumerState>(kv, &key).await?;
        Ok(found.map(|(state, _)| PullProgress {
            cursor: state.cursor,
            has_gap: state.rescan.is_some(),
            notes: state.notes,
        }))
    }

    /// As [`Self::read`], but `None` if the keeper has removed entries behind `cursor`.
    ///
    /// # Errors
    /// Those of the store.
    #[runtime::boxed]
    pub async fn pull(
        self,
        kv: &dyn Kv,
        cursor: FeedCursor,
        limit: usize,
    ) -> Result<Option<Vec<FeedEntry>>, KvError> {
        let entries = self.read(kv, cursor, limit).await?;
        // Read afterwards, so that a removal during the first read is noticed.
        let is_whole = self.start(kv).await?.entries_since(cursor) == 0;
        Ok(is_whole.then_some(entries))
    }

    /// The batch that stores a consumer's progress, which closes its gap. `None` if the consumer is gone, or if the keeper
    /// or another process has moved its cursor further.
    ///
    /// # Errors
    /// Those of the store.
    #[runtime::boxed]
    pub async fn plan_pull_progress(
        self,
        kv: &dyn Kv,
        group: &str,
        name: &str,
        cursor: FeedCursor,
        notes: Value,
    ) -> Result<Option<Batch>, KvError> {
        let key = ConsumerState::key(self, &format!("{group}.{name}"))?;
        let found = control::read::<ConsumerState>(kv, &key).await?;
        let Some((_, read)) = found.filter(|(state, _)| state.cursor.count <= cursor.count) else {
            return Ok(None);
        };
        let mut state = ConsumerState::at(cursor);
        state.notes = notes;
        let mut batch = Batch::default();
        control::put(&mut batch, key, Some(read), &state)?;
        // The feed shrinks only behind the cursor.
        batch.frees_room();
        Ok(Some(batch))
    }
}
