//! Turns at being the only writer: a transaction that holds the store's row from its first statement on.
//!
//! Everything that a group reads is sent with the lock in one round trip, and everything that it writes with the
//! commit in another. The isolation level is READ COMMITTED: each statement sees what was committed when it begins,
//! and those behind the lock begin after the last writer has committed. Since every writer takes that lock first,
//! nothing changes until the commit, and that is all that SERIALIZABLE would prove again at a price.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use deadpool_postgres::{Object, Pool};
use futures::FutureExt;
use kv::engine::queue::Bounds;
use kv::engine::remote::{Fetched, GoneBack, Needs, PEEK_BYTES, RemoteStore, Trouble, slot_of};
use kv::engine::{Decided, Memo, SessionRecord};
use kv::{KvError, SessionInfo};
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio_postgres::types::ToSql;
use tokio_postgres::{Error, Row, Statement};
use types::{Revision, SessionId, UnixMillis};

use super::connect;
use super::errors;
use super::reads::{key_of, revision_of};
use super::schema::SHORT_KEY_MAX_BYTES;

/// What one turn takes.
const GROUP: Bounds = Bounds { requests: 512, bytes: 8 << 20 };

const LOCK: &str = "SELECT revision, state FROM store FOR UPDATE";

const KEYS: &str = "SELECT key, revision, CASE WHEN octet_length(value) <= $2 THEN value END \
    FROM all_records WHERE key = ANY($1::bytea[])";

const RANGES: &str = "SELECT asked.number, found.key \
    FROM unnest($1::integer[], $2::bytea[], $3::bytea[], $4::bigint[]) AS asked(number, low, high, most) \
    CROSS JOIN LATERAL (SELECT key FROM all_records \
        WHERE key >= asked.low AND key < asked.high ORDER BY key LIMIT asked.most) AS found \
    ORDER BY asked.number, found.key";

const SESSIONS: &str = "SELECT id, label, opened_at, oldest_read, ended, last_sequence, floor \
    FROM sessions WHERE id = ANY($1::bytea[])";

const OUTCOMES: &str = "SELECT asked.number, o.sequence, o.committed, o.conflict \
    FROM unnest($1::integer[], $2::bytea[], $3::integer[]) AS asked(number, session, slot) \
    JOIN outcomes o ON o.session = asked.session AND o.slot = asked.slot";

const PUT: &str = "INSERT INTO records (key, value, revision) \
    SELECT * FROM unnest($1::bytea[], $2::bytea[], $3::bigint[]) \
    ON CONFLICT (key) DO UPDATE SET value = excluded.value, revision = excluded.revision";

const PUT_LONG: &str = "INSERT INTO long_records (key, value, revision) \
    SELECT * FROM unnest($1::bytea[], $2::bytea[], $3::bigint[]) \
    ON CONFLICT (sha256(key)) DO UPDATE SET value = excluded.value, revision = excluded.revision";

const DELETE: &str = "DELETE FROM records WHERE key = ANY($1::bytea[])";

const DELETE_LONG: &str = "DELETE FROM long_records WHERE key = ANY($1::bytea[])";

const PUT_SESSIONS: &str = "INSERT INTO sessions (id, label, opened_at, oldest_read, ended, last_sequence, floor) \
    SELECT * FROM unnest($1::bytea[], $2::text[], $3::bigint[], $4::bigint[], $5::bigint[], $6::bigint[], \
        $7::bigint[]) \
    ON CONFLICT (id) DO UPDATE SET oldest_read = excluded.oldest_read, ended = excluded.ended, \
        last_sequence = excluded.last_sequence, floor = excluded.floor";

/// The outcomes of sessions that ended before the last two are given up; the rows go later.
const FORGET: &str = "UPDATE sessions SET floor = last_sequence + 1 \
    WHERE floor <= last_sequence AND id IN (SELECT id FROM sessions WHERE ended IS NOT NULL \
        ORDER BY ended DESC, id DESC OFFSET 2)";

const REMOVE_SESSIONS: &str = "WITH gone AS (DELETE FROM outcomes WHERE session = ANY($1::bytea[])) \
    DELETE FROM sessions WHERE id = ANY($1::bytea[])";

const PUT_OUTCOMES: &str = "INSERT INTO outcomes (session, slot, sequence, committed, conflict) \
    SELECT * FROM unnest($1::bytea[], $2::integer[], $3::bigint[], $4::bigint[], $5::integer[]) \
    ON CONFLICT (session, slot) DO UPDATE SET sequence = excluded.sequence, \
        committed = excluded.committed, conflict = excluded.conflict";

const PUT_CHANGES: &str = "INSERT INTO changes (revision, number, key, value) \
    SELECT * FROM unnest($1::bigint[], $2::integer[], $3::bytea[], $4::bytea[])";

const ADVANCE: &str = "UPDATE store SET revision = $1";

const NOTIFY: &str = "SELECT pg_notify($1, $2)";

/// The store, as its one writing task sees it.
pub(super) struct Writer {
    pub(super) pool: Pool,
    /// How long a connection may take: an attempt ends before.
    pub(super) deadline: Duration,
    /// Where watchers of all processes are woken.
    pub(super) channel: String,
    /// The newest revision that this process has seen: wakes its own watchers.
    pub(super) newest: watch::Sender<Revision>,
    pub(super) gone_back: GoneBack,
    /// Whether this process fills the store.
    pub(super) filling: Mutex<bool>,
}

/// See [`RemoteStore::Turn`]. A connection whose transaction is open is never given back: it is closed, and with it
/// goes the transaction.
pub(super) struct Turn(Option<Object>);

impl Turn {
    fn client(&self) -> Result<&Object, Trouble> {
        self.0.as_ref().ok_or_else(|| Trouble::Retry("the turn is over".to_owned()))
    }

    /// Its transaction has ended: the connection may be used again.
    fn give_back(mut self) {
        drop(self.0.take());
    }
}

impl Drop for Turn {
    fn drop(&mut self) {
        if let Some(client) = self.0.take() {
            drop(Object::take(client));
        }
    }
}

/// The statements of a fetch, made ready.
struct Reading {
    keys: Statement,
    ranges: Statement,
    sessions: Statement,
    outcomes: Statement,
}

impl Reading {
    async fn prepare(client: &Object) -> Result<Self, Error> {
        let (keys, ranges, sessions, outcomes) = futures::try_join!(
            client.prepare_cached(KEYS),
            client.prepare_cached(RANGES),
            client.prepare_cached(SESSIONS),
            client.prepare_cached(OUTCOMES),
        )?;
        Ok(Self { keys, ranges, sessions, outcomes })
    }

    /// Sends all at once and fills in what comes back. Statements that would find nothing are not sent.
    async fn fetch(
        &self,
        client: &Object,
        needs: &Needs,
        into: &mut Fetched,
    ) -> Result<(), Trouble> {
        let failed = |error: Error| errors::trouble(&error);
        let (keys, ranges, sessions, outcomes) = futures::join!(
            self.read_keys(client, needs),
            self.read_ranges(client, needs),
            self.read_sessions(client, needs),
            self.read_outcomes(client, needs),
        );
        into.expect(needs);
        let broken = Trouble::Refused;
        for row in keys.map_err(failed)? {
            let key = key_of(row.try_get(0).map_err(failed)?).map_err(broken)?;
            let revision = revision_of(row.try_get(1).map_err(failed)?);
            let value: Option<&[u8]> = row.try_get(2).map_err(failed)?;
            into.records.insert(key, Some((revision, value.map(Bytes::copy_from_slice))));
        }
        let asked: Vec<_> = needs.ranges.iter().collect();
        for row in ranges.map_err(failed)? {
            let number: i32 = row.try_get(0).map_err(failed)?;
            let key = key_of(row.try_get(1).map_err(failed)?).map_err(broken)?;
            let Some((range, most)) = asked.get(number as usize) else { continue };
            let found = into.ranges.entry((*range).clone()).or_default();
            // One more was read, to tell whether these are all.
            if found.keys.len() < **most {
                found.keys.push(key);
            } else {
                found.is_all = false;
            }
        }
        for row in sessions.map_err(failed)? {
            let record = session_of(&row).map_err(failed)?.map_err(broken)?;
            into.sessions.insert(record.info.id, Some(record));
        }
        let batches: Vec<_> = needs.batches.iter().collect();
        for row in outcomes.map_err(failed)? {
            let number: i32 = row.try_get(0).map_err(failed)?;
            let Some(id) = batches.get(number as usize) else { continue };
            into.slots.insert(**id, Some(outcome_of(&row).map_err(failed)?));
        }
        Ok(())
    }

    async fn read_keys(&self, client: &Object, needs: &Needs) -> Result<Vec<Row>, Error> {
        if needs.keys.is_empty() {
            return Ok(Vec::new());
        }
        let keys: Vec<&[u8]> = needs.keys.iter().map(|key| key.as_bytes()).collect();
        client.query(&self.keys, &[&keys, &(PEEK_BYTES as i32)]).await
    }

    async fn read_ranges(&self, client: &Object, needs: &Needs) -> Result<Vec<Row>, Error> {
        if needs.ranges.is_empty() {
            return Ok(Vec::new());
        }
        let numbers: Vec<i32> = (0..).take(needs.ranges.len()).collect();
        let low: Vec<&[u8]> = needs.ranges.keys().map(|range| range.start().as_bytes()).collect();
        let high: Vec<&[u8]> = needs.ranges.keys().map(|range| range.end().as_bytes()).collect();
        let most: Vec<i64> = needs.ranges.values().map(|most| *most as i64 + 1).collect();
        client.query(&self.ranges, &[&numbers, &low, &high, &most]).await
    }

    async fn read_sessions(&self, client: &Object, needs: &Needs) -> Result<Vec<Row>, Error> {
        if needs.sessions.is_empty() {
            return Ok(Vec::new());
        }
        let ids: Vec<Vec<u8>> = needs.sessions.iter().map(|id| id.to_bytes().to_vec()).collect();
        client.query(&self.sessions, &[&ids]).await
    }

    async fn read_outcomes(&self, client: &Object, needs: &Needs) -> Result<Vec<Row>, Error> {
        if needs.batches.is_empty() {
            return Ok(Vec::new());
        }
        let numbers: Vec<i32> = (0..).take(needs.batches.len()).collect();
        let sessions = needs.batches.iter().map(|id| id.session.to_bytes().to_vec());
        let sessions: Vec<Vec<u8>> = sessions.collect();
        let slots: Vec<i32> = needs.batches.iter().map(|id| slot_of(*id) as i32).collect();
        client.query(&self.outcomes, &[&numbers, &sessions, &slots]).await
    }
}

/// A session's row: id, label, opened at, oldest read, ended, last sequence, floor.
pub(super) fn session_of(row: &Row) -> Result<Result<SessionRecord, KvError>, Error> {
    let id: &[u8] = row.try_get(0)?;
    let Some(id) = SessionId::from_slice(id) else {
        return Ok(Err(KvError::Corrupt("an id in the table sessions is not one".to_owned())));
    };
    let number = |index: usize| row.try_get::<_, i64>(index).map(|number| number as u64);
    let ended: Option<i64> = row.try_get(4)?;
    let info = SessionInfo {
        id,
        label: row.try_get(1)?,
        opened_at: UnixMillis(number(2)?),
        oldest_read: Revision(number(3)?),
        ended: ended.map(revision_of),
        last_sequence: number(5)?,
    };
    Ok(Ok(SessionRecord { info, floor: number(6)? }))
}

fn outcome_of(row: &Row) -> Result<(u64, Memo), Error> {
    let sequence: i64 = row.try_get(1)?;
    let committed: Option<i64> = row.try_get(2)?;
    let memo = match committed {
        Some(revision) => Memo::Committed(revision_of(revision)),
        // The table allows no row with neither.
        None => Memo::Conflict(row.try_get::<_, i32>(3)? as u32),
    };
    Ok((sequence as u64, memo))
}

/// Records to put and to delete, as columns.
#[derive(Default)]
pub(super) struct RecordColumns<'a> {
    keys: Vec<&'a [u8]>,
    values: Vec<&'a [u8]>,
    revisions: Vec<i64>,
    deleted: Vec<&'a [u8]>,
}

impl<'a> RecordColumns<'a> {
    fn put(&mut self, key: &'a [u8], value: &'a [u8], revision: Revision) {
        self.keys.push(key);
        self.values.push(value);
        self.revisions.push(revision.0 as i64);
    }

    async fn write(
        &self,
        client: &Object,
        put: &Statement,
        delete: &Statement,
    ) -> Result<(), Error> {
        let puts = async {
            if self.keys.is_empty() {
                return Ok(0);
            }
            client.execute(put, &[&self.keys, &self.values, &self.revisions]).await
        };
        let deletes = async {
            if self.deleted.is_empty() {
                return Ok(0);
            }
            client.execute(delete, &[&self.deleted]).await
        };
        futures::try_join!(deletes, puts).map(drop)
    }
}

/// Records by the table that they are in.
#[derive(Default)]
pub(super) struct Columns<'a> {
    short: RecordColumns<'a>,
    long: RecordColumns<'a>,
}

impl<'a> Columns<'a> {
    /// Adds a record; no key comes twice.
    pub(super) fn add(&mut self, key: &'a [u8], put: Option<(&'a [u8], Revision)>) {
        let is_short = key.len() <= SHORT_KEY_MAX_BYTES;
        let table = if is_short { &mut self.short } else { &mut self.long };
        match put {
            Some((value, revision)) => table.put(key, value, revision),
            None => table.deleted.push(key),
        }
    }
}

/// The statements of a write, made ready.
pub(super) struct Writing {
    put: Statement,
    put_long: Statement,
    delete: Statement,
    delete_long: Statement,
    sessions: Statement,
    forget: Statement,
    outcomes: Statement,
    changes: Statement,
    advance: Statement,
    notify: Statement,
}

impl Writing {
    pub(super) async fn prepare(client: &Object) -> Result<Self, Error> {
        let (put, put_long, delete, delete_long, sessions) = futures::try_join!(
            client.prepare_cached(PUT),
            client.prepare_cached(PUT_LONG),
            client.prepare_cached(DELETE),
            client.prepare_cached(DELETE_LONG),
            client.prepare_cached(PUT_SESSIONS),
        )?;
        let (forget, outcomes, changes, advance, notify) = futures::try_join!(
            client.prepare_cached(FORGET),
            client.prepare_cached(PUT_OUTCOMES),
            client.prepare_cached(PUT_CHANGES),
            client.prepare_cached(ADVANCE),
            client.prepare_cached(NOTIFY),
        )?;
        let all = Self {
            put,
            put_long,
            delete,
            delete_long,
            sessions,
            forget,
            outcomes,
            changes,
            advance,
            notify,
        };
        Ok(all)
    }

    /// Puts and deletes records.
    pub(super) async fn records(
        &self,
        client: &Object,
        columns: &Columns<'_>,
    ) -> Result<(), Error> {
        futures::try_join!(
            columns.short.write(client, &self.put, &self.delete),
            columns.long.write(client, &self.put_long, &self.delete_long),
        )
        .map(drop)
    }

    /// Puts sessions; outcomes that the end of one makes forgettable are given up.
    pub(super) async fn sessions(
        &self,
        client: &Object,
        records: &[&SessionRecord],
    ) -> Result<(), Error> {
        if records.is_empty() {
            return Ok(());
        }
        let column = |number: fn(&SessionRecord) -> u64| -> Vec<i64> {
            records.iter().map(|record| number(record) as i64).collect()
        };
        let ids: Vec<Vec<u8>> =
            records.iter().map(|record| record.info.id.to_bytes().to_vec()).collect();
        let labels: Vec<&str> = records.iter().map(|record| &*record.info.label).collect();
        let ended = records.iter().map(|record| record.info.ended.map(|at| at.0 as i64));
        let ended: Vec<Option<i64>> = ended.collect();
        let opened_at = column(|record| record.info.opened_at.0);
        let oldest_read = column(|record| record.info.oldest_read.0);
        let last_sequence = column(|record| record.info.last_sequence);
        let floor = column(|record| record.floor);
        let put = async {
            let columns: [&(dyn ToSql + Sync); 7] =
                [&ids, &labels, &opened_at, &oldest_read, &ended, &last_sequence, &floor];
            client.execute(&self.sessions, &columns).await
        };
        let forget = async {
            if ended.iter().all(Option::is_none) {
                return Ok(0);
            }
            client.execute(&self.forget, &[]).await
        };
        futures::try_join!(put, forget).map(drop)
    }

    async fn outcomes(&self, client: &Object, decided: &Decided) -> Result<(), Error> {
        // Of two that share a slot the later counts, and the order of the map is that of the sequences.
        let mut slots = std::collections::BTreeMap::new();
        for (id, memo) in &decided.outcomes {
            slots.insert((id.session, slot_of(*id)), (id.sequence, *memo));
        }
        if slots.is_empty() {
            return Ok(());
        }
        let sessions: Vec<Vec<u8>> =
            slots.keys().map(|(session, _)| session.to_bytes().to_vec()).collect();
        let numbers: Vec<i32> = slots.keys().map(|(_, slot)| *slot as i32).collect();
        let sequences: Vec<i64> = slots.values().map(|(sequence, _)| *sequence as i64).collect();
        let committed = slots.values().map(|(_, memo)| match memo {
            Memo::Committed(revision) => Some(revision.0 as i64),
            Memo::Conflict(_) => None,
        });
        let committed: Vec<Option<i64>> = committed.collect();
        let conflict = slots.values().map(|(_, memo)| match memo {
            Memo::Committed(_) => None,
            Memo::Conflict(index) => Some(*index as i32),
        });
        let conflict: Vec<Option<i32>> = conflict.collect();
        client
            .execute(&self.outcomes, &[&sessions, &numbers, &sequences, &committed, &conflict])
            .await
            .map(drop)
    }

    async fn changes(&self, client: &Object, decided: &Decided) -> Result<(), Error> {
        let (mut revisions, mut numbers): (Vec<i64>, Vec<i32>) = Default::default();
        let (mut keys, mut values): (Vec<&[u8]>, Vec<Option<&[u8]>>) = Default::default();
        for change in &decided.changes {
            for (number, event) in (0..).zip(&change.events) {
                revisions.push(change.revision.0 as i64);
                numbers.push(number);
                keys.push(event.key.as_bytes());
                values.push(event.value.as_deref());
            }
        }
        if keys.is_empty() {
            return Ok(());
        }
        client.execute(&self.changes, &[&revisions, &numbers, &keys, &values]).await.map(drop)
    }

    async fn advance(
        &self,
        client: &Object,
        decided: &Decided,
        channel: &str,
    ) -> Result<(), Error> {
        if decided.commits == 0 {
            return Ok(());
        }
        let revision = decided.revision.0 as i64;
        let text = decided.revision.to_string();
        let advance = async { client.execute(&self.advance, &[&revision]).await };
        let notify = async { client.execute(&self.notify, &[&channel, &text]).await };
        futures::try_join!(advance, notify).map(drop)
    }
}

impl Writer {
    /// Notes a revision that is committed, and wakes this process's watchers.
    pub(super) fn see(&self, revision: Revision) {
        self.newest.send_if_modified(|newest| {
            let is_newer = revision > *newest;
            *newest = revision.max(*newest);
            is_newer
        });
    }

    /// The newest revision that this process has seen.
    pub(super) fn newest(&self) -> Revision {
        *self.newest.borrow()
    }

    /// Takes note of the newest revision that was found. Fails, and makes every later call fail, when that is older
    /// than what this process had seen before it asked: what is served would be stale, and what is collected could be
    /// needed.
    pub(super) fn found(&self, seen: Revision, found: Revision) -> Result<Revision, KvError> {
        if found < seen {
            let what = format!("PostgreSQL was at revision {seen} and then at {found}");
            return Err(self.gone_back.note(&what));
        }
        self.gone_back.check()?;
        self.see(found);
        Ok(found)
    }

    async fn connection(&self) -> Result<Object, Trouble> {
        connect::get(&self.pool, self.deadline).await.map_err(|no| {
            if no.may_pass() {
                Trouble::Retry(no.error().to_string())
            } else {
                Trouble::Refused(no.error())
            }
        })
    }

    /// What the store's row says of itself, checked against what this process knows.
    fn check(&self, row: &Row, seen: Revision) -> Result<Revision, Trouble> {
        let failed = |error: Error| errors::trouble(&error);
        let revision = revision_of(row.try_get(0).map_err(failed)?);
        let state: &str = row.try_get(1).map_err(failed)?;
        if state != "ready" || *self.filling.lock() {
            return Err(Trouble::Refused(super::being_filled()));
        }
        self.found(seen, revision).map_err(Trouble::Refused)
    }
}

#[async_trait::async_trait]
impl RemoteStore for Writer {
    type Turn = Turn;

    fn bounds(&self) -> Bounds {
        GROUP
    }

    async fn begin(&self, needs: &Needs) -> Result<(Turn, Fetched), Trouble> {
        self.gone_back.check().map_err(Trouble::Refused)?;
        let client = self.connection().await?;
        let failed = |error: Error| errors::trouble(&error);
        let seen = self.newest();
        let turn = Turn(Some(client));
        let client = turn.client()?;
        let (lock, reading) =
            futures::try_join!(client.prepare_cached(LOCK), Reading::prepare(client))
                .map_err(failed)?;
        let mut fetched = Fetched::default();
        let (begun, locked, read) = futures::join!(
            client.batch_execute("BEGIN ISOLATION LEVEL READ COMMITTED READ WRITE"),
            client.query_opt(&lock, &[]),
            reading.fetch(client, needs, &mut fetched),
        );
        begun.map_err(failed)?;
        let row = locked.map_err(failed)?.ok_or_else(|| {
            Trouble::Refused(KvError::Corrupt("the table store has no row".to_owned()))
        })?;
        fetched.revision = self.check(&row, seen)?;
        read?;
        Ok((turn, fetched))
    }

    async fn fetch(
        &self,
        turn: &mut Turn,
        needs: &Needs,
        into: &mut Fetched,
    ) -> Result<(), Trouble> {
        let client = turn.client()?;
        let reading = Reading::prepare(client).await.map_err(|error| errors::trouble(&error))?;
        reading.fetch(client, needs, into).await
    }

    async fn write(&self, turn: Turn, decided: &Decided) -> Result<(), Trouble> {
        let client = turn.client()?;
        let failed = |error: Error| errors::trouble(&error);
        let writing = Writing::prepare(client).await.map_err(failed)?;
        let mut columns = Columns::default();
        for (key, record) in &decided.records {
            let put = record.as_ref().map(|found| (&*found.value, found.revision));
            columns.add(key.as_bytes(), put);
        }
        let sessions: Vec<&SessionRecord> = decided.sessions.values().collect();
        // Rare, so it takes a round trip of its own.
        if !decided.forgotten.is_empty() {
            let ids: Vec<Vec<u8>> =
                decided.forgotten.iter().map(|id| id.to_bytes().to_vec()).collect();
            client.execute(REMOVE_SESSIONS, &[&ids]).await.map_err(failed)?;
        }
        // Sent in this order in one go. When one fails at the server, the transaction is over and the commit behind it
        // does nothing; the server works through them in order, so the commit's answer alone is the doubtful one. One
        // that fails here is not sent, and then the commit must not be either.
        let failed_here = AtomicBool::new(false);
        let noted = |done: Result<(), Error>| {
            failed_here.fetch_or(done.is_err(), Ordering::Relaxed);
            done
        };
        let (records, sessions, outcomes, changes, advanced, committed) = futures::join!(
            writing.records(client, &columns).map(noted),
            writing.sessions(client, &sessions).map(noted),
            writing.outcomes(client, decided).map(noted),
            writing.changes(client, decided).map(noted),
            writing.advance(client, decided, &self.channel).map(noted),
            async {
                // Polled behind the others, each of which has been sent by then or has failed.
                if failed_here.load(Ordering::Relaxed) {
                    return None;
                }
                Some(client.batch_execute("COMMIT").await)
            },
        );
        for done in [&records, &sessions, &outcomes, &changes, &advanced] {
            match done {
                Ok(()) => {}
                // The server's own word: it did not get to the commit.
                Err(error) if error.as_db_error().is_some() => return Err(errors::trouble(error)),
                Err(error) if committed.is_none() => return Err(errors::trouble(error)),
                Err(error) => return Err(Trouble::Lost(errors::describe(error))),
            }
        }
        if let Some(Err(error)) = committed {
            return Err(Trouble::Lost(errors::describe(&error)));
        }
        turn.give_back();
        self.see(decided.revision);
        Ok(())
    }

    async fn release(&self, turn: Turn) {
        let Ok(client) = turn.client() else { return };
        if client.batch_execute("ROLLBACK").await.is_ok() {
            turn.give_back();
        }
    }

    fn gone_back(&self) -> &GoneBack {
        &self.gone_back
    }
}
