//! Tables for people who query with SQL: `buckets`, `objects`, `nodes` and `usage`.
//!
//! They are a copy that follows the change log, and **they lag**: `mirror_state.revision` says how far they are, and
//! is NULL while they are being filled. Nothing reads them but people, and whoever changes them harms only himself.
//!
//! The engine never interprets a value. What a record says in SQL is told by a [`Decoder`], which the owners of the
//! records bring. One process at a time mirrors; when it ends, another one goes on where it was. When the log no
//! longer reaches back that far, the tables are filled anew.
//!
//! They are filled page by page, and before each page what is filled already is brought up to the moment of that page.
//! So a fill may take as long as it takes: it needs no long transaction, and never more of the log than was written
//! during one page.

use std::collections::BTreeMap;
use std::ops::ControlFlow;
use std::sync::Arc;
use std::time::Duration;

use kv::sql::{Decoder, Row};
use kv::{Direction, Event, Key, KeyRange, Kv, KvError, Watcher, engine};
use serde::Serialize;
use tokio_postgres::{Client, Error};
use types::{Revision, limits};

use super::connect::{self, NoConnection, Purpose};
use super::errors;
use super::reads::revision_of;
use super::schema::SHORT_KEY_MAX_BYTES;
use super::url::Place;
use super::watch::LogWatcher;
use super::{Postgres, Shared};

/// How long a process waits to take over, and to try again.
const PAUSE: Duration = Duration::from_secs(5);
/// Longest pause before the tables are filled anew, when they fall behind again and again.
const PAUSE_MAX: Duration = Duration::from_secs(3600);

/// How long one statement may take: emptying the tables is the longest.
const STATEMENT: Duration = Duration::from_secs(3600);

/// Who holds this mirrors. It ends with its connection.
const LOCK: &str =
    "SELECT pg_try_advisory_lock(hashtextextended('undercroft mirror ' || current_schema(), 0))";

const STATE: &str = "SELECT revision FROM mirror_state";

const AT: &str =
    "UPDATE mirror_state SET revision = $1, updated_at = now(), unreadable = unreadable + $2";

const EMPTY: &str = "BEGIN; UPDATE mirror_state SET revision = NULL, unreadable = 0, updated_at = now(); \
    DELETE FROM buckets; DELETE FROM objects; DELETE FROM nodes; DELETE FROM usage; COMMIT";

const PUT_BUCKETS: &str = "INSERT INTO buckets SELECT decode(record, 'hex'), id, name, owner, \
    to_timestamp(created_ms / 1000.0), revision \
    FROM jsonb_to_recordset($1::text::jsonb) AS row(record text, id text, name text, owner text, \
        created_ms bigint, revision bigint) \
    ON CONFLICT (record) DO UPDATE SET name = excluded.name, owner = excluded.owner, \
        created_at = excluded.created_at, revision = excluded.revision";

const PUT_OBJECTS: &str = "INSERT INTO objects \
    SELECT decode(record, 'hex'), bucket, key, state, version, size, etag, \
        to_timestamp(modified_ms / 1000.0), now(), revision \
    FROM jsonb_to_recordset($1::text::jsonb) AS row(record text, bucket text, key text, state text, \
        version text, size bigint, etag text, modified_ms bigint, revision bigint) \
    ON CONFLICT (record) DO UPDATE SET state = excluded.state, version = excluded.version, \
        size = excluded.size, etag = excluded.etag, modified_at = excluded.modified_at, \
        changed_at = excluded.changed_at, revision = excluded.revision";

const PUT_NODES: &str = "INSERT INTO nodes SELECT decode(record, 'hex'), path, document, revision \
    FROM jsonb_to_recordset($1::text::jsonb) AS row(record text, path text, document jsonb, revision bigint) \
    ON CONFLICT (record) DO UPDATE SET document = excluded.document, revision = excluded.revision";

const PUT_USAGE: &str = "INSERT INTO usage SELECT decode(record, 'hex'), bucket, counted, value, revision \
    FROM jsonb_to_recordset($1::text::jsonb) AS row(record text, bucket text, counted text, value bigint, \
        revision bigint) \
    ON CONFLICT (record) DO UPDATE SET value = excluded.value, revision = excluded.revision";

const GONE: [&str; 4] = [
    "DELETE FROM buckets WHERE record = ANY($1::bytea[])",
    "DELETE FROM objects WHERE record = ANY($1::bytea[]) AND state = 'pending'",
    "DELETE FROM nodes WHERE record = ANY($1::bytea[])",
    "DELETE FROM usage WHERE record = ANY($1::bytea[])",
];

const TOMBSTONE: &str = "UPDATE objects SET state = 'tombstoned', changed_at = now(), revision = gone.revision \
    FROM unnest($1::bytea[], $2::bigint[]) AS gone(record, revision) \
    WHERE objects.record = gone.record AND state = 'committed'";

/// Rows of what was deleted are kept for a week.
const FORGET: &str =
    "DELETE FROM objects WHERE state = 'tombstoned' AND changed_at < now() - interval '7 days'";

/// What is written in one transaction: the last state of each record.
#[derive(Default)]
struct Changes {
    rows: BTreeMap<Vec<u8>, (Revision, Option<Row>)>,
    unreadable: i64,
}

impl Changes {
    fn put(&mut self, decoder: &dyn Decoder, key: &Key, value: &[u8], revision: Revision) {
        if key.as_bytes().len() > SHORT_KEY_MAX_BYTES {
            return;
        }
        match decoder.row(key, value) {
            Ok(Some(row)) => {
                self.rows.insert(key.as_bytes().to_vec(), (revision, Some(row)));
            }
            Ok(None) => {}
            Err(why) => {
                tracing::debug!(?key, why, "a record has no row for SQL");
                self.unreadable += 1;
            }
        }
    }

    fn event(&mut self, decoder: &dyn Decoder, event: &Event) {
        match &event.value {
            Some(value) => self.put(decoder, &event.key, value, event.revision),
            None => {
                self.rows.insert(event.key.as_bytes().to_vec(), (event.revision, None));
            }
        }
    }

    /// The rows of each table as JSON, and what is gone.
    fn split(&self) -> Result<Split<'_>, serde_json::Error> {
        let mut split = Split::default();
        for (record, (revision, row)) in &self.rows {
            let Some(row) = row else {
                split.gone.push(record);
                split.gone_at.push(revision.0 as i64);
                continue;
            };
            let record = types::hex::encode(record);
            match row {
                Row::Bucket { .. } => split.buckets.push(wire(&record, *revision, row)?),
                Row::Object { .. } => split.objects.push(wire(&record, *revision, row)?),
                Row::Node { .. } => split.nodes.push(wire(&record, *revision, row)?),
                Row::Usage { .. } => split.usage.push(wire(&record, *revision, row)?),
            }
        }
        Ok(split)
    }
}

#[derive(Default)]
struct Split<'a> {
    buckets: Vec<serde_json::Value>,
    objects: Vec<serde_json::Value>,
    nodes: Vec<serde_json::Value>,
    usage: Vec<serde_json::Value>,
    gone: Vec<&'a [u8]>,
    gone_at: Vec<i64>,
}

/// Text as PostgreSQL takes it: it knows no zero byte, so that its symbol stands for it.
fn text(text: &str) -> String {
    text.replace('\0', "\u{2400}")
}

/// The columns of a row, those that it does not have left out.
#[derive(Serialize, Default)]
struct Wire<'a> {
    record: &'a str,
    revision: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    id: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    name: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    owner: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    created_ms: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    bucket: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    key: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    state: Option<&'static str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    version: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    size: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    etag: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    modified_ms: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    path: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    document: Option<&'a serde_json::Value>,
    #[serde(skip_serializing_if = "Option::is_none")]
    counted: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    value: Option<i64>,
}

fn wire(
    record: &str,
    revision: Revision,
    row: &Row,
) -> Result<serde_json::Value, serde_json::Error> {
    let head = Wire { record, revision: revision.0, ..Wire::default() };
    serde_json::to_value(match row {
        Row::Bucket { id, name, owner, created_at } => Wire {
            id: Some(text(id)),
            name: Some(text(name)),
            owner: Some(text(owner)),
            created_ms: Some(created_at.0),
            ..head
        },
        Row::Object { bucket, key, pending, version, size, etag, modified_at } => Wire {
            bucket: Some(text(bucket)),
            key: Some(text(key)),
            state: Some(if *pending { "pending" } else { "committed" }),
            version: Some(text(version)),
            size: *size,
            etag: etag.as_deref().map(text),
            modified_ms: Some(modified_at.0),
            ..head
        },
        Row::Node { path, document } => {
            Wire { path: Some(text(path)), document: Some(document), ..head }
        }
        Row::Usage { bucket, counted, value } => Wire {
            bucket: Some(text(bucket)),
            counted: Some(text(counted)),
            value: Some(*value),
            ..head
        },
    })
}

/// Why mirroring paused.
enum Pause {
    Server(Error),
    Connection(NoConnection),
    Store(KvError),
    /// The log no longer has what comes next.
    Behind,
    /// Another process does it.
    Taken,
}

impl Pause {
    /// For the log; `None` when there is nothing to say.
    fn why(&self) -> Option<String> {
        match self {
            Self::Server(error) => Some(errors::describe(error)),
            Self::Connection(no) => Some(no.error().to_string()),
            Self::Store(error) => Some(error.to_string()),
            Self::Behind => Some(
                "they fell behind what the change log keeps, and are filled anew: there are more changes than one \
                 process can mirror, or it could not for too long"
                    .to_owned(),
            ),
            Self::Taken => None,
        }
    }
}

impl From<NoConnection> for Pause {
    fn from(no: NoConnection) -> Self {
        Self::Connection(no)
    }
}

impl From<Error> for Pause {
    fn from(error: Error) -> Self {
        Self::Server(error)
    }
}

impl From<KvError> for Pause {
    fn from(error: KvError) -> Self {
        match error {
            KvError::Compacted(_) => Self::Behind,
            other => Self::Store(other),
        }
    }
}

impl Postgres {
    /// Fills the tables for people from now on, until the store is closed or dropped.
    pub fn mirror(self: &Arc<Self>, decoder: Arc<dyn Decoder>) {
        let (store, place) = (Arc::downgrade(self), self.place.clone());
        let shared = self.shared.clone();
        tokio::spawn(async move {
            let mut closed = shared.closed.subscribe();
            let mut pauses = Pauses::default();
            loop {
                let begun = shared.clock.monotonic();
                let follow = async {
                    let mirror = Mirror { shared: &shared, decoder: &*decoder };
                    match store.upgrade() {
                        Some(store) => mirror.follow(store, &place).await,
                        None => Err(Pause::Store(engine::closed())),
                    }
                };
                let paused = tokio::select! {
                    paused = follow => paused,
                    _ = runtime::until(&mut closed, |closed| *closed) => return,
                };
                let Err(paused) = paused else { return };
                let took = shared.clock.monotonic().saturating_sub(begun);
                let pause = pauses.next(matches!(paused, Pause::Behind), took);
                if let Some(why) = paused.why() {
                    let seconds = pause.as_secs();
                    tracing::warn!(
                        why,
                        seconds,
                        "the tables for SQL are not kept up; trying again"
                    );
                }
                tokio::select! {
                    () = shared.clock.sleep(pause) => {}
                    _ = runtime::until(&mut closed, |closed| *closed) => return,
                }
            }
        });
    }
}

/// How long it is paused. To fill the tables is work for the server, so that it is done ever more rarely when it does
/// not help.
#[derive(Default)]
struct Pauses {
    /// How often the tables fell behind in a row.
    behind: u32,
}

impl Pauses {
    /// The next pause, after an attempt that took so long.
    fn next(&mut self, is_behind: bool, took: Duration) -> Duration {
        if took > PAUSE_MAX {
            self.behind = 0;
        }
        if !is_behind {
            return PAUSE;
        }
        let pause = runtime::Backoff::new(PAUSE, PAUSE_MAX).nth_pause(self.behind);
        self.behind += 1;
        pause
    }
}

struct Mirror<'a> {
    shared: &'a Arc<Shared>,
    decoder: &'a dyn Decoder,
}

impl Mirror<'_> {
    /// Follows the log on one connection until that breaks or the store closes.
    async fn follow(&self, store: Arc<Postgres>, place: &Place) -> Result<(), Pause> {
        let deadline = self.shared.options.deadline;
        let (client, connection) = self.shared.dialer.dial_within(deadline).await?;
        let work = async {
            let purpose = Purpose { statement: STATEMENT, ..Purpose::short(1, deadline) };
            client.batch_execute(&connect::settings(place, purpose)).await?;
            if !client.query_one(LOCK, &[]).await?.try_get::<_, bool>(0)? {
                return Err(Pause::Taken);
            }
            let at: Option<i64> = client.query_one(STATE, &[]).await?.try_get(0)?;
            let at = match at {
                Some(at) => revision_of(at),
                None => self.fill(&client, &store).await?,
            };
            // The store is not held for as long as there is nothing to do.
            drop(store);
            self.keep_up(&client, at).await
        };
        tokio::select! {
            ended = work => ended,
            broken = connection => Err(broken.err().map_or(Pause::Taken, Pause::Server)),
        }
    }

    async fn keep_up(&self, client: &Client, at: Revision) -> Result<(), Pause> {
        let Some(all) = everything() else { return Ok(()) };
        let followed = async {
            let mut watcher = LogWatcher::over(self.shared.clone(), all, at).await?;
            while let ControlFlow::Continue(events) = watcher.next().await? {
                if let Some(last) = events.last() {
                    self.write(client, &self.changes(&events), Some(last.revision)).await?;
                }
            }
            Ok::<(), Pause>(())
        };
        let followed = followed.await;
        if matches!(followed, Err(Pause::Behind)) {
            // Next time they are filled.
            client.batch_execute(EMPTY).await?;
        }
        followed
    }

    fn changes(&self, events: &[Event]) -> Changes {
        let mut changes = Changes::default();
        events.iter().for_each(|event| changes.event(self.decoder, event));
        changes
    }

    /// Fills the tables, and gives the revision that they are at.
    async fn fill(&self, client: &Client, store: &Arc<Postgres>) -> Result<Revision, Pause> {
        client.batch_execute(EMPTY).await?;
        let Some(all) = everything() else { return Ok(Revision(0)) };
        let (mut at, mut rest) = (store.revision().await?, Some(all.clone()));
        let mut unreadable = 0;
        while let Some(range) = rest.take() {
            let now = store.revision().await?;
            if let Some(filled) = KeyRange::new(all.start().clone(), range.start().clone()) {
                self.catch_up(client, filled, at, now).await?;
            }
            // The page may be of a later moment. What it has of that is told again, and comes to the same.
            let page = store.scan(&range, limits::KV_SCAN_MAX_ENTRIES, Direction::Forward).await?;
            let mut changes = Changes::default();
            for entry in &page.entries {
                changes.put(self.decoder, &entry.key, &entry.value, entry.revision);
            }
            unreadable += changes.unreadable;
            changes.unreadable = unreadable;
            let last = page.entries.last().filter(|_| page.more);
            rest = last.and_then(|last| range.starting_at(last.key.successor()));
            self.write(client, &changes, rest.is_none().then_some(now)).await?;
            at = now;
        }
        Ok(at)
    }

    /// Brings what is filled from one revision to another.
    async fn catch_up(
        &self,
        client: &Client,
        filled: KeyRange,
        from: Revision,
        to: Revision,
    ) -> Result<(), Pause> {
        if from >= to {
            return Ok(());
        }
        let mut watcher = LogWatcher::over(self.shared.clone(), filled, from).await?;
        loop {
            let (events, at) = watcher.advance().await?;
            if !events.is_empty() {
                self.write(client, &self.changes(&events), None).await?;
            }
            if at >= to {
                return Ok(());
            }
        }
    }

    /// Writes rows, and how far the tables are with them.
    async fn write(
        &self,
        client: &Client,
        changes: &Changes,
        at: Option<Revision>,
    ) -> Result<(), Pause> {
        let unwritable =
            |error: serde_json::Error| Pause::Store(KvError::Corrupt(error.to_string()));
        let split = changes.split().map_err(unwritable)?;
        client.batch_execute("BEGIN").await?;
        let tables = [
            (PUT_BUCKETS, &split.buckets),
            (PUT_OBJECTS, &split.objects),
            (PUT_NODES, &split.nodes),
            (PUT_USAGE, &split.usage),
        ];
        for (statement, rows) in tables {
            if !rows.is_empty() {
                let rows = serde_json::to_string(rows).map_err(unwritable)?;
                client.execute(statement, &[&rows]).await?;
            }
        }
        if !split.gone.is_empty() {
            for statement in GONE {
                client.execute(statement, &[&split.gone]).await?;
            }
            client.execute(TOMBSTONE, &[&split.gone, &split.gone_at]).await?;
            client.execute(FORGET, &[]).await?;
        }
        if let Some(at) = at {
            client.execute(AT, &[&(at.0 as i64), &changes.unreadable]).await?;
        }
        client.batch_execute("COMMIT").await?;
        Ok(())
    }
}

/// All keys of all spaces.
fn everything() -> Option<KeyRange> {
    let first = Key::control("/").ok()?;
    let last = Key::new(vec![kv::DATA_SPACE, 0xff, 0xff, 0xff, 0xff]).ok()?;
    KeyRange::new(first, last.prefix_end())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tables_that_fall_behind_again_and_again_are_filled_ever_more_rarely() {
        let mut pauses = Pauses::default();
        let soon = Duration::from_secs(60);
        let mut last = Duration::ZERO;
        for _ in 0..30 {
            let pause = pauses.next(true, soon);
            assert!(pause > last || pause == PAUSE_MAX, "{pause:?} after {last:?}");
            last = pause;
        }
        assert_eq!((last, pauses.next(false, soon)), (PAUSE_MAX, PAUSE));
        assert_eq!(pauses.next(true, 2 * PAUSE_MAX), PAUSE, "it went well for long");
    }
}
