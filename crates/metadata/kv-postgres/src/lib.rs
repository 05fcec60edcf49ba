//! The engine over a PostgreSQL that somebody runs already.
//!
//! One narrow table `records`, ordered by the bytes of its keys (`bytea` knows no collation), holds what owners
//! store; beside it are the engine's own tables, see `schema.rs` and `docs/internals/formats/databases.md`. Any number of
//! processes may use one schema at once. What is not here: TLS, and any memory of what another process may change.
//!
//! **Writing.** One task per process takes what is queued and carries it out as one transaction of two round trips
//! (see `kv::engine::remote` and `turn.rs`). Its first statement locks the store's row, so that among all processes one
//! writes at a time: guards are evaluated by the same code as in every engine, over records that cannot change
//! meanwhile, and a counter that a hundred batches add to is one row that is written once.
//!
//! **Revisions** are taken under that lock, so they are committed in their order. A watcher reads the change log up
//! to the committed revision and has no gap to fear: there is never an open transaction with an older revision. That
//! is why no watcher has to look for the oldest open transaction, and why a backup's long transaction delays none.
//!
//! **Reads** are single statements on the primary; each sees all that was committed when it began. A snapshot is a
//! REPEATABLE READ transaction on a connection of a pool of its own.
//!
//! **Failure.** Calls wait for a server that is away up to [`PostgresOptions::deadline`], then they are unavailable. A
//! commit whose reply is lost is resolved by its batch's outcome, behind the same lock as the lost transaction: as
//! long as that one is open, nobody else gets it. Only when the server stays away is it [`Outcome::Unknown`]. A server
//! that lacks commits this process has seen is refused, for reads too as soon as it is noticed (within a second).

mod connect;
mod errors;
mod gate;
mod import;
mod mirror;
mod pooler;
mod probe;
mod reads;
mod schema;
mod snapshot;
#[cfg(test)]
mod tests;
mod tidy;
mod turn;
mod url;
mod watch;

use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use deadpool_postgres::Pool;
use futures::future::BoxFuture;
use kv::engine::queue::Bounds;
use kv::engine::remote::{Front, FrontOptions, GoneBack};
use kv::{
    Batch, Direction, Import, Key, KeyRange, Kv, KvError, KvStatus, Outcome, Page, Reader,
    SessionInfo, Versioned, Watcher, engine,
};
use parking_lot::Mutex;
use runtime::{Clock, Runtime};
use tokio_postgres::Error;
use types::{BatchId, Revision, SessionId, UnixMillis};

use connect::{Dialer, Lease, Limits, NoConnection, Purpose};
use snapshot::Snapshots;
use turn::Writer;

const SESSIONS: &str = "SELECT id, label, opened_at, oldest_read, ended, last_sequence, floor \
    FROM sessions ORDER BY id";

/// How long the server lets one statement of a snapshot run.
const SNAPSHOT_STATEMENT: Duration = Duration::from_secs(60);

/// How a [`Postgres`] is opened.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PostgresOptions {
    /// How long a call waits for a server that is away.
    pub deadline: Duration,
    /// Connections for reads.
    pub connections: usize,
    /// Connections for snapshots, which are as many as there can be at once.
    pub snapshots: usize,
    /// Life of a snapshot. The server keeps every old version of every record meanwhile.
    pub snapshot_life: Duration,
    /// Commits that may wait at once; more are refused as unavailable.
    pub queue_batches: usize,
    /// Bytes of commits that may wait at once.
    pub queue_bytes: usize,
    /// Most events that the change log keeps for watchers.
    pub history_events: usize,
    /// Most bytes that the change log keeps for watchers.
    pub history_bytes: usize,
    /// Age up to which events are kept.
    pub history_age: Duration,
    /// The cluster that the store belongs to: noted when none is, and another one's store is refused.
    pub cluster: Option<String>,
}

impl Default for PostgresOptions {
    fn default() -> Self {
        Self {
            deadline: Duration::from_secs(10),
            connections: 8,
            snapshots: 16,
            snapshot_life: Duration::from_secs(300),
            queue_batches: 4096,
            queue_bytes: 64 << 20,
            history_events: 200_000,
            history_bytes: 256 << 20,
            history_age: Duration::from_secs(600),
            cluster: None,
        }
    }
}

/// What the engine's tasks and callers share.
struct Shared {
    clock: Arc<dyn Clock>,
    options: PostgresOptions,
    /// For connections apart from the pools.
    dialer: Arc<Dialer>,
    reads: Pool,
    snapshot_pool: Pool,
    snapshots: Snapshots,
    writer: Arc<Writer>,
    closed: tokio::sync::watch::Sender<bool>,
}

impl Shared {
    /// Reads within the deadline.
    async fn read<T, Fut>(&self, work: impl Fn(Arc<Lease>) -> Fut) -> Result<T, KvError>
    where
        Fut: Future<Output = Result<T, Error>>,
    {
        self.repeatedly(Limits::short(self.options.deadline), work).await
    }

    /// Does what may be done twice and may take all the time up to the deadline.
    async fn work<T, Fut>(&self, work: impl Fn(Arc<Lease>) -> Fut) -> Result<T, KvError>
    where
        Fut: Future<Output = Result<T, Error>>,
    {
        self.repeatedly(Limits::long(self.options.deadline), work).await
    }

    async fn repeatedly<T, Fut>(
        &self,
        limits: Limits,
        work: impl Fn(Arc<Lease>) -> Fut,
    ) -> Result<T, KvError>
    where
        Fut: Future<Output = Result<T, Error>>,
    {
        if *self.closed.borrow() {
            return Err(engine::closed());
        }
        self.writer.gone_back.check()?;
        connect::repeatedly(&self.reads, &*self.clock, limits, work).await
    }

    /// Ends the tasks and the connections.
    fn close(&self) {
        self.closed.send_replace(true);
        self.snapshots.clear();
        self.reads.close();
        self.snapshot_pool.close();
        self.writer.pool.close();
    }
}

/// What is asked of a store that is being filled.
fn being_filled() -> KvError {
    KvError::Unavailable(
        "the store is being filled from another one, and takes calls when that is done".to_owned(),
    )
}

/// The engine. Dropping it ends its tasks.
pub struct Postgres {
    shared: Arc<Shared>,
    front: Arc<Front<Writer>>,
    /// For connections apart from the pools.
    place: url::Place,
}

impl Postgres {
    /// Opens the store that `url` names, and makes it when there is none:
    /// `postgres://USER:PASSWORD@HOST:PORT/DATABASE?schema=NAME`. Runs its tasks on the current tokio runtime.
    ///
    /// # Errors
    /// [`KvError::Unavailable`] when the server cannot be reached, or is not fit: which and what to do is said in
    /// one line, which never holds the password.
    pub fn open(
        url: &str,
        runtime: Runtime,
        options: PostgresOptions,
    ) -> BoxFuture<'_, Result<Arc<Self>, KvError>> {
        Box::pin(async move {
            let place = url::parse(url, url::variable)?;
            let deadline = options.deadline;
            let dialer = Dialer::new(&place, deadline / 2, runtime.clock.clone())?;
            let pool =
                |connections| connect::pool(&place, &dialer, Purpose::short(connections, deadline));
            let long = Purpose {
                connections: options.snapshots,
                statement: SNAPSHOT_STATEMENT,
                idle: options.snapshot_life,
            };
            let check = Box::pin(pooler::refuse_shared_sessions(&dialer));
            let checked = runtime::timeout(&*runtime.clock, deadline, check).await;
            checked.ok_or_else(|| NoConnection::Late.error())??;
            let reads = pool(options.connections)?;
            gate::pass(&reads, &place, &options).await?;
            // After the gate, so that a start that waits for the server does not repeat the warning.
            if place.is_exposed_by_default {
                tracing::warn!(
                    "metadata travels to PostgreSQL without TLS: add sslmode=verify-full to the URL, or \
                     sslmode=disable to accept that"
                );
            }
            for name in postgres_url::IGNORED_VARIABLES {
                if url::variable(name).is_some() {
                    tracing::warn!(
                        "the variable {name} has no effect on the connection to PostgreSQL"
                    );
                }
            }
            let client = connect::get(&reads, deadline).await.map_err(|no| no.error())?;
            let revision = reads::revision(&client).await.map_err(|error| errors::error(&error))?;
            drop(client);
            let writer = Arc::new(Writer {
                pool: pool(2)?,
                deadline,
                channel: watch::channel(&place.schema),
                newest: tokio::sync::watch::channel(revision).0,
                gone_back: GoneBack::default(),
                filling: Mutex::new(false),
            });
            let shared = Arc::new(Shared {
                clock: runtime.clock.clone(),
                reads,
                snapshot_pool: connect::pool(&place, &dialer, long)?,
                dialer,
                snapshots: Snapshots::default(),
                writer: writer.clone(),
                closed: tokio::sync::watch::channel(false).0,
                options: options.clone(),
            });
            let queue = Bounds { requests: options.queue_batches, bytes: options.queue_bytes };
            let front = Front::start(writer, runtime, FrontOptions { queue, deadline });
            tokio::spawn(watch::listen(shared.clone(), place.clone()));
            tokio::spawn(tidy::run(shared.clone()));
            Ok(Arc::new(Self { shared, front, place }))
        })
    }

    /// Ends every session that still lives. Only for one who knows that no other process uses the store: there is
    /// no lock that says so.
    ///
    /// # Errors
    /// [`KvError::Unavailable`] when the server is away.
    pub async fn end_all_sessions(&self) -> Result<(), KvError> {
        engine::end_all_sessions(self).await
    }

    /// As [`PostgresOptions::cluster`], for one whose cluster has no id before it is open.
    ///
    /// # Errors
    /// [`KvError::Unavailable`] when it belongs to another cluster, or the server is away.
    pub async fn belong(&self, cluster: &str) -> Result<(), KvError> {
        let shared = &self.shared;
        let client = connect::get(&shared.reads, shared.options.deadline).await;
        let client = client.map_err(|no| no.error())?;
        gate::belong(&client, &self.place.schema, cluster).await
    }

    fn check(&self) -> Result<(), KvError> {
        self.front.check_open()?;
        if *self.shared.writer.filling.lock() { Err(being_filled()) } else { Ok(()) }
    }
}

impl Drop for Postgres {
    fn drop(&mut self) {
        self.front.shut();
        self.shared.closed.send_replace(true);
        self.shared.snapshots.clear();
    }
}

#[async_trait::async_trait]
impl Kv for Postgres {
    async fn get(&self, key: &Key) -> Result<Option<Versioned>, KvError> {
        self.check()?;
        self.shared
            .read(|client| {
                let key = key.clone();
                async move { reads::get(&client, &key).await }
            })
            .await
    }

    async fn multi_get(&self, keys: &[Key]) -> Result<Vec<Option<Versioned>>, KvError> {
        self.check()?;
        let keys: Arc<[Key]> = keys.into();
        self.shared
            .read(|client| {
                let keys = keys.clone();
                async move { reads::multi_get(&client, &keys).await }
            })
            .await
    }

    async fn scan(
        &self,
        range: &KeyRange,
        limit: usize,
        direction: Direction,
    ) -> Result<Page, KvError> {
        self.check()?;
        let (rows, more) = self
            .shared
            .read(|client| {
                let range = range.clone();
                async move { reads::scan(&client, &range, limit, direction).await }
            })
            .await?;
        reads::page(&rows, more)
    }

    async fn snapshot(&self) -> Result<Box<dyn Reader>, KvError> {
        self.snapshot_for(self.shared.options.snapshot_life).await
    }

    async fn snapshot_for(&self, life: Duration) -> Result<Box<dyn Reader>, KvError> {
        self.check()?;
        let shared = &self.shared;
        shared.writer.gone_back.check()?;
        let limits = Limits::short(shared.options.deadline);
        let seen = shared.writer.newest();
        let opened = shared.snapshots.open(&shared.snapshot_pool, &shared.clock, limits, life);
        let opened = opened.await?;
        shared.writer.found(seen, opened.revision())?;
        Ok(Box::new(opened))
    }

    async fn import(&self) -> Result<Box<dyn Import>, KvError> {
        self.check()?;
        import::begin(&self.shared).await
    }

    async fn commit(&self, id: BatchId, batch: Batch) -> Result<Outcome, KvError> {
        self.front.commit(id, batch).await
    }

    async fn watch(&self, prefix: &Key, after: Revision) -> Result<Box<dyn Watcher>, KvError> {
        self.check()?;
        let watcher = watch::LogWatcher::open(self.shared.clone(), prefix, after).await?;
        Ok(Box::new(watcher))
    }

    async fn open_session(
        &self,
        id: SessionId,
        label: &str,
        now: UnixMillis,
    ) -> Result<(), KvError> {
        if label.contains('\0') {
            let why = "a session's label holds a zero byte, which PostgreSQL cannot store";
            return Err(KvError::Unavailable(why.to_owned()));
        }
        self.front.open_session(id, label, now).await
    }

    async fn report_oldest_read(&self, id: SessionId, oldest: Revision) -> Result<(), KvError> {
        self.front.report_oldest_read(id, oldest).await
    }

    async fn end_session(&self, id: SessionId) -> Result<Revision, KvError> {
        self.front.end_session(id).await
    }

    async fn sessions(&self) -> Result<Vec<SessionInfo>, KvError> {
        self.check()?;
        let rows = self
            .shared
            .read(|client| async move {
                let statement = client.prepare_cached(SESSIONS).await?;
                client.query(&statement, &[]).await
            })
            .await?;
        let record = |row| turn::session_of(row).map_err(|error| errors::error(&error))?;
        rows.iter().map(|row| record(row).map(|record| record.info)).collect()
    }

    async fn revision(&self) -> Result<Revision, KvError> {
        self.check()?;
        let seen = self.shared.writer.newest();
        let found = self.shared.read(|client| async move { reads::revision(&client).await });
        self.shared.writer.found(seen, found.await?)
    }

    async fn status(&self) -> Result<KvStatus, KvError> {
        self.check()?;
        let state = self.shared.read(|client| async move { probe::run(&client).await }).await?;
        let (commits, syncs) = self.front.figures();
        let failure = self.shared.dialer.recent_failure().or_else(|| self.front.recent_failure());
        Ok(KvStatus {
            engine: "postgres",
            replicas: 1,
            disk_bytes: state.disk_bytes,
            commits,
            syncs,
            members: Vec::new(),
            trouble: state.obstacle.map(str::to_owned).or(failure),
            refuses_writes: state.obstacle.is_some(),
            warnings: Vec::new(),
        })
    }

    async fn close(&self, deadline: Duration) -> Result<(), KvError> {
        let ended = self.front.close(deadline).await;
        self.shared.close();
        ended
    }
}
