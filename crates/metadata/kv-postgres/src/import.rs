//! Filling a store that was never written: see [`kv::Kv::import`].

use std::sync::Arc;

use deadpool_postgres::Object;
use kv::engine::SessionRecord;
use kv::{Event, Import, KvError, SessionInfo};
use tokio_postgres::Error;
use types::Revision;

use super::Shared;
use super::turn::{Columns, Writing};

const BEGIN: &str = "UPDATE store SET state = 'filling' WHERE state = 'ready' AND revision = 0 \
    AND NOT EXISTS (SELECT FROM all_records) AND NOT EXISTS (SELECT FROM sessions)";

const FINISH: &str = "UPDATE store SET state = 'ready', revision = $1 WHERE state = 'filling'";

const FLOOR: &str = "UPDATE history SET floor = $1";

/// Marks the store as being filled, and gives what fills it.
pub(super) async fn begin(shared: &Arc<Shared>) -> Result<Box<dyn Import>, KvError> {
    let marked = shared.work(|client| async move { client.execute(BEGIN, &[]).await }).await?;
    // Not repeated on a doubt: a store that was marked twice looks written.
    if marked == 0 {
        return Err(KvError::Unavailable(
            "the PostgreSQL store was written before, or is being filled: fill an empty schema (?schema=NAME)"
                .to_owned(),
        ));
    }
    *shared.writer.filling.lock() = true;
    Ok(Box::new(Filling { shared: shared.clone(), newest: Revision(0) }))
}

struct Filling {
    shared: Arc<Shared>,
    /// Of all that was applied.
    newest: Revision,
}

/// Of a key that comes twice the last counts, and the server takes each only once in a statement.
fn newest(events: &[Event]) -> Columns<'_> {
    let mut records = std::collections::BTreeMap::new();
    for event in events {
        let put = event.value.as_deref().map(|value| (value, event.revision));
        records.insert(event.key.as_bytes(), put);
    }
    let mut columns = Columns::default();
    records.into_iter().for_each(|(key, put)| columns.add(key, put));
    columns
}

async fn apply(client: &Object, events: &[Event]) -> Result<(), Error> {
    let writing = Writing::prepare(client).await?;
    let columns = newest(events);
    let (begun, written, committed) = futures::join!(
        client.batch_execute("BEGIN"),
        writing.records(client, &columns),
        client.batch_execute("COMMIT"),
    );
    begun.and(written).and(committed)
}

async fn finish(
    client: &Object,
    revision: Revision,
    sessions: &[SessionRecord],
) -> Result<(), Error> {
    let writing = Writing::prepare(client).await?;
    let sessions: Vec<&SessionRecord> = sessions.iter().collect();
    let at = revision.0 as i64;
    client.batch_execute("BEGIN").await?;
    writing.sessions(client, &sessions).await?;
    client.execute(FLOOR, &[&at]).await?;
    client.execute(FINISH, &[&at]).await?;
    client.batch_execute("COMMIT").await?;
    // The planner is told not to guess, but those who query by hand have nobody who tells theirs.
    client.batch_execute("ANALYZE records").await
}

#[async_trait::async_trait]
impl Import for Filling {
    async fn apply(&mut self, events: Vec<Event>) -> Result<(), KvError> {
        if events.is_empty() {
            return Ok(());
        }
        let newest = events.iter().map(|event| event.revision).max();
        self.newest = self.newest.max(newest.unwrap_or_default());
        // Applied again after a lost reply it comes to the same.
        let events = Arc::new(events);
        self.shared
            .work(move |client| {
                let events = events.clone();
                async move { apply(&client, &events).await }
            })
            .await
    }

    async fn finish(
        self: Box<Self>,
        revision: Revision,
        sessions: Vec<SessionInfo>,
    ) -> Result<(), KvError> {
        if revision < self.newest {
            return Err(KvError::Unavailable(format!(
                "what fills the store ends at revision {revision} and holds a change of {}: it is not complete",
                self.newest
            )));
        }
        let records: Vec<SessionRecord> =
            sessions.into_iter().map(SessionRecord::without_outcomes).collect();
        let records = Arc::new(records);
        self.shared
            .work(move |client| {
                let records = records.clone();
                async move { finish(&client, revision, &records).await }
            })
            .await?;
        *self.shared.writer.filling.lock() = false;
        self.shared.writer.see(revision);
        Ok(())
    }
}
