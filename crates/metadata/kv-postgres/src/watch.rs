//! Watching: events are read from the change log, up to the newest revision that is committed.
//!
//! Revisions are committed in their order, for every writer holds the store's row while it takes the next ones. So
//! what the log holds up to the committed revision is all that there ever will be, and no watcher can pass by a
//! transaction that commits late; there is no need to look for open ones. A notification merely wakes: one that is
//! lost costs a moment, for the revision is also asked for at intervals.

use std::ops::ControlFlow;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::StreamExt;
use kv::engine::PAGE_BYTES;
use kv::engine::remote::AWAY_BACKOFF;
use kv::{Event, Key, KeyRange, KvError, Watcher};
use runtime::Clock;
use tokio::sync::watch;
use tokio_postgres::{AsyncMessage, Client, Error, Row};
use types::Revision;

use super::Shared;
use super::connect::{self, NoConnection, Purpose};
use super::errors;
use super::reads::{key_of, revision_of};
use super::url::Place;

/// Events in one page, about.
const PAGE_EVENTS: i64 = 1024;
/// How often the newest revision is asked for, whatever is notified.
const POLL: Duration = Duration::from_secs(1);
/// A listening connection that takes longer to answer is given up.
const ANSWER_MAX: Duration = Duration::from_secs(5);

/// One row for the state of the history, or several with events. Values behind the end of the page are not read.
const PAGE: &str = "SELECT s.revision, h.floor, c.revision, c.key, c.value, c.within, c.deleted \
    FROM store s CROSS JOIN history h LEFT JOIN LATERAL ( \
        SELECT revision, number, key, value IS NULL AS deleted, before < $5::bigint AS within, \
            CASE WHEN before < $5::bigint THEN value END AS value \
        FROM (SELECT revision, number, key, value, \
                sum(coalesce(octet_length(value), 0)) OVER (ORDER BY revision, number ROWS UNBOUNDED PRECEDING) \
                - coalesce(octet_length(value), 0) AS before \
            FROM (SELECT revision, number, key, value FROM changes \
                WHERE revision > $1 AND revision <= s.revision AND key >= $2 AND key < $3 \
                ORDER BY revision, number LIMIT $4::bigint) AS few) AS page \
    ) AS c ON true ORDER BY c.revision, c.number";

/// All events of one revision, and the state of the history at that moment, which comes alone when there are none.
const WHOLE: &str = "SELECT h.floor, c.key, c.value FROM history h LEFT JOIN changes c \
    ON c.revision = $1 AND c.key >= $2 AND c.key < $3 ORDER BY c.number";

const STATE: &str = "SELECT revision, (SELECT floor FROM history) FROM store";

/// Where the newest revision is announced.
pub(super) fn channel(schema: &str) -> String {
    format!("{schema}_revision")
}

/// Listens for other processes' commits until the engine is closed.
pub(super) async fn listen(shared: Arc<Shared>, place: Place) {
    let mut closed = shared.closed.subscribe();
    let mut backoff = AWAY_BACKOFF;
    loop {
        let heard = tokio::select! {
            heard = hear(&shared, &place) => heard,
            _ = runtime::until(&mut closed, |closed| *closed) => return,
        };
        match heard {
            // It heard something before the connection broke.
            Ok(()) => backoff.reset(),
            Err(no) => {
                tracing::debug!(error = %no.error(), "not listening to PostgreSQL; trying again");
            }
        }
        tokio::select! {
            () = shared.clock.sleep(backoff.next_pause()) => {}
            _ = runtime::until(&mut closed, |closed| *closed) => return,
        }
    }
}

/// Listens on one connection until it breaks or says nothing.
async fn hear(shared: &Shared, place: &Place) -> Result<(), NoConnection> {
    let (client, mut connection) = shared.dialer.dial_within(shared.options.deadline).await?;
    let (bell, mut rung) = watch::channel(());
    let mut messages = futures::stream::poll_fn(move |context| connection.poll_message(context));
    let drive = async {
        while let Some(message) = messages.next().await {
            if matches!(message?, AsyncMessage::Notification(_)) {
                bell.send_replace(());
            }
        }
        Ok::<(), Error>(())
    };
    let begin = async {
        let purpose = Purpose::short(1, shared.options.deadline);
        client.batch_execute(&connect::settings(place, purpose)).await?;
        client.batch_execute(&format!("LISTEN {}", channel(&place.schema))).await
    };
    let follow = async {
        in_time(shared, begin).await?;
        loop {
            in_time(shared, announce(shared, &client)).await?;
            tokio::select! {
                _ = rung.changed() => {}
                () = shared.clock.sleep(POLL) => {}
            }
        }
    };
    tokio::select! {
        ended = drive => ended.map_err(NoConnection::Server),
        failed = follow => failed,
    }
}

/// A connection that is not answered any more has to be noticed: nothing else ends it when its server has gone silent.
async fn in_time(
    shared: &Shared,
    work: impl Future<Output = Result<(), Error>>,
) -> Result<(), NoConnection> {
    tokio::select! {
        done = work => done.map_err(NoConnection::Server),
        () = shared.clock.sleep(ANSWER_MAX.min(shared.options.deadline)) => Err(NoConnection::Late),
    }
}

async fn announce(shared: &Shared, client: &Client) -> Result<(), Error> {
    let seen = shared.writer.newest();
    let row = client.query_one("SELECT revision FROM store", &[]).await?;
    // The error is that of every later call.
    let _ = shared.writer.found(seen, revision_of(row.try_get(0)?));
    Ok(())
}

/// See [`Watcher`].
pub(super) struct LogWatcher {
    shared: Arc<Shared>,
    newest: watch::Receiver<Revision>,
    closed: watch::Receiver<bool>,
    range: KeyRange,
    after: Revision,
}

/// A page of the change log.
struct Found {
    events: Vec<Event>,
    /// Up to which revision these are all.
    upto: Revision,
    /// A revision that is longer than a page, when the page holds nothing but its beginning.
    longer: Option<Revision>,
}

impl LogWatcher {
    /// A watcher, once it is known that the log reaches back far enough.
    pub(super) async fn open(
        shared: Arc<Shared>,
        prefix: &Key,
        after: Revision,
    ) -> Result<Self, KvError> {
        Self::over(shared, KeyRange::prefix(prefix), after).await
    }

    /// As [`Self::open`], of a range.
    pub(super) async fn over(
        shared: Arc<Shared>,
        range: KeyRange,
        after: Revision,
    ) -> Result<Self, KvError> {
        let state =
            |row: Row| Ok::<_, Error>((row.try_get::<_, i64>(0)?, row.try_get::<_, i64>(1)?));
        let (_, floor) = shared
            .read(move |client| async move {
                let statement = client.prepare_cached(STATE).await?;
                state(client.query_one(&statement, &[]).await?)
            })
            .await?;
        if after < revision_of(floor) {
            return Err(KvError::Compacted(revision_of(floor)));
        }
        Ok(Self {
            newest: shared.writer.newest.subscribe(),
            closed: shared.closed.subscribe(),
            shared,
            range,
            after,
        })
    }

    async fn page(&self) -> Result<Found, KvError> {
        let (range, after) = (self.range.clone(), self.after.0 as i64);
        let seen = self.shared.writer.newest();
        let rows = self
            .shared
            .read(move |client| {
                let range = range.clone();
                async move {
                    let statement = client.prepare_cached(PAGE).await?;
                    let (low, high) = (range.start().as_bytes(), range.end().as_bytes());
                    let bytes = PAGE_BYTES as i64;
                    client
                        .query(&statement, &[&after, &low, &high, &(PAGE_EVENTS + 1), &bytes])
                        .await
                }
            })
            .await?;
        self.found(seen, &rows)
    }

    /// Takes a page apart. It ends with a whole revision.
    fn found(&self, seen: Revision, rows: &[Row]) -> Result<Found, KvError> {
        let broken = |error: Error| errors::error(&error);
        let first = rows.first().ok_or_else(|| {
            KvError::Corrupt("the tables store and history must have one row each".to_owned())
        })?;
        let newest = revision_of(first.try_get(0).map_err(broken)?);
        self.shared.writer.found(seen, newest)?;
        let floor = revision_of(first.try_get(1).map_err(broken)?);
        if self.after < floor {
            return Err(KvError::Compacted(floor));
        }
        let mut events = Vec::with_capacity(rows.len());
        let mut cut: Option<Revision> = None;
        for (number, row) in (0..).zip(rows) {
            let Some(revision) = row.try_get::<_, Option<i64>>(2).map_err(broken)? else { break };
            let revision = revision_of(revision);
            let within: bool = row.try_get(5).map_err(broken)?;
            if !within || number >= PAGE_EVENTS {
                cut = Some(revision);
                break;
            }
            let deleted: bool = row.try_get(6).map_err(broken)?;
            let value: Option<&[u8]> = row.try_get(4).map_err(broken)?;
            events.push(Event {
                key: key_of(row.try_get(3).map_err(broken)?)?,
                value: value.filter(|_| !deleted).map(Bytes::copy_from_slice),
                revision,
            });
        }
        let Some(cut) = cut else {
            return Ok(Found { events, upto: newest.max(self.after), longer: None });
        };
        events.retain(|event| event.revision < cut);
        let longer = events.is_empty().then_some(cut);
        // Between the last event and the cut there is nothing under the prefix.
        Ok(Found { events, upto: Revision(cut.0 - 1), longer })
    }

    /// All events of one revision, however many.
    pub(super) async fn whole(&self, revision: Revision) -> Result<Vec<Event>, KvError> {
        let range = self.range.clone();
        let rows = self
            .shared
            .read(move |client| {
                let range = range.clone();
                async move {
                    let statement = client.prepare_cached(WHOLE).await?;
                    let (low, high) = (range.start().as_bytes(), range.end().as_bytes());
                    client.query(&statement, &[&(revision.0 as i64), &low, &high]).await
                }
            })
            .await?;
        let mut events = Vec::with_capacity(rows.len());
        for row in rows {
            let broken = |error: Error| errors::error(&error);
            // Trimmed between the two reads, and perhaps only in part.
            let floor = revision_of(row.try_get(0).map_err(broken)?);
            if revision <= floor {
                return Err(KvError::Compacted(floor));
            }
            let Some(key) = row.try_get(1).map_err(broken)? else { break };
            let (key, value): (Key, Option<&[u8]>) =
                (key_of(key)?, row.try_get(2).map_err(broken)?);
            events.push(Event { key, value: value.map(Bytes::copy_from_slice), revision });
        }
        Ok(events)
    }

    /// Reads on, whether or not there is anything, and says up to which revision that is all.
    pub(super) async fn advance(&mut self) -> Result<(Vec<Event>, Revision), KvError> {
        let found = self.page().await?;
        if let Some(revision) = found.longer {
            let events = self.whole(revision).await?;
            self.after = revision;
            return Ok((events, self.after));
        }
        self.after = found.upto.max(self.after);
        Ok((found.events, self.after))
    }
}

#[async_trait::async_trait]
impl Watcher for LogWatcher {
    async fn next(&mut self) -> Result<ControlFlow<(), Vec<Event>>, KvError> {
        let mut backoff = AWAY_BACKOFF;
        loop {
            if *self.closed.borrow() {
                return Ok(ControlFlow::Break(()));
            }
            let clock: &dyn Clock = &*self.shared.clock.clone();
            match self.advance().await {
                Ok((events, _)) if !events.is_empty() => return Ok(ControlFlow::Continue(events)),
                Ok(_) => {
                    let (after, newest) = (self.after, &mut self.newest);
                    tokio::select! {
                        _ = runtime::until(newest, |newest| *newest > after) => {}
                        _ = self.closed.changed() => {}
                    }
                }
                // A watcher waits anyway; it goes on where it was when the server is back.
                Err(KvError::Unavailable(why)) => {
                    tracing::debug!(why, "a watcher waits for PostgreSQL");
                    tokio::select! {
                        () = clock.sleep(backoff.next_pause()) => {}
                        _ = self.closed.changed() => {}
                    }
                }
                Err(error) => return Err(error),
            }
        }
    }
}
