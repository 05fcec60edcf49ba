//! Connections: how one is made, pools whose connections are set as [`schema::SETTINGS`] says, and what one is used
//! for within a deadline.

use std::future::Future;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use deadpool_postgres::{
    Connect, Hook, HookError, Manager, ManagerConfig, Object, Pool, PoolError, RecyclingMethod,
    Timeouts,
};
use futures::future::BoxFuture;
use kv::KvError;
use kv::engine::closed;
use kv::engine::remote::AWAY_BACKOFF;
use parking_lot::Mutex;
use postgres_url::MakeRustlsConnect;
use runtime::Clock;
use tokio::task::JoinHandle;
use tokio_postgres::tls::MakeTlsConnect;
use tokio_postgres::{Client, Config, Connection, Error, Socket};

use super::errors::{self, Remedy};
use super::schema;
use super::url::Place;

/// What a transaction may wait for its client before the server ends it: a process that is gone holds up the others
/// no longer than this.
const IDLE_IN_TRANSACTION: Duration = Duration::from_secs(5);

type PgConnection = Connection<Socket, <MakeRustlsConnect as MakeTlsConnect<Socket>>::Stream>;

/// A pool's purpose.
#[derive(Clone, Copy)]
pub(super) struct Purpose {
    /// Most connections.
    pub(super) connections: usize,
    /// How long the server lets a statement run.
    pub(super) statement: Duration,
    /// How long the server lets a transaction wait for its client.
    pub(super) idle: Duration,
}

impl Purpose {
    /// Reads and writes within `deadline`.
    pub(super) fn short(connections: usize, deadline: Duration) -> Self {
        Self { connections, statement: deadline, idle: IDLE_IN_TRANSACTION }
    }
}

/// The statements that set a connection up.
pub(super) fn settings(place: &Place, purpose: Purpose) -> String {
    format!(
        "SET search_path = {}; SET statement_timeout = {}; SET lock_timeout = {}; \
         SET idle_in_transaction_session_timeout = {}; {}",
        place.schema,
        purpose.statement.as_millis().max(1),
        purpose.statement.as_millis().max(1),
        purpose.idle.as_millis().max(1),
        schema::SETTINGS,
    )
}

/// One attempt gets at least this long, for it may have to connect.
const ATTEMPT_MIN: Duration = Duration::from_secs(1);
/// Before a connection that says nothing is asked whether it is still there.
const KEEPALIVES_IDLE: Duration = Duration::from_secs(15);
/// Health shows a failed connection for so long. An idle process makes no later one that would show the recovery.
const FAILURE_SHOWN: Duration = Duration::from_secs(15);

/// An attempt to connect that no host accepted.
struct DialFailure {
    /// On the monotonic clock.
    at: Duration,
    cause: String,
}

/// Makes connections to that of the hosts which takes writes. Each host has only a part of the time, so that one that
/// swallows what is sent does not keep the others from being tried.
pub(super) struct Dialer {
    hosts: Vec<Config>,
    tls: MakeRustlsConnect,
    /// The host that is tried first: the one that answered last, or the one behind those that did not.
    first: AtomicUsize,
    /// How long one of several hosts may take.
    each: Duration,
    /// The next connection clears it.
    last_failure: Mutex<Option<DialFailure>>,
    clock: Arc<dyn Clock>,
}

impl Dialer {
    /// For attempts that take as long as this.
    pub(super) fn new(
        place: &Place,
        attempt: Duration,
        clock: Arc<dyn Clock>,
    ) -> Result<Arc<Self>, KvError> {
        let mut hosts = place.each_host();
        let each = attempt / (hosts.len() as u32 + 1);
        for host in &mut hosts {
            if host.get_connect_timeout().is_none() {
                host.connect_timeout(attempt);
            }
            if host.get_tcp_user_timeout().is_none() {
                host.tcp_user_timeout(attempt * 2);
            }
            if host.get_keepalives_idle() == Config::new().get_keepalives_idle() {
                host.keepalives_idle(KEEPALIVES_IDLE);
            }
        }
        Ok(Arc::new(Self {
            hosts,
            tls: place.tls.connector().map_err(|error| KvError::Unavailable(error.to_string()))?,
            first: AtomicUsize::new(0),
            each,
            last_failure: Mutex::default(),
            clock,
        }))
    }

    /// A connection, which works when it is polled.
    pub(super) async fn dial(&self) -> Result<(Client, PgConnection), NoConnection> {
        let mut why = NoConnection::Late;
        for _ in &self.hosts {
            let index = self.first.load(Ordering::Relaxed);
            let Some(host) = self.hosts.get(index % self.hosts.len()) else { break };
            let dialed = tokio::select! {
                dialed = host.connect(self.tls.clone()) => dialed,
                () = self.clock.sleep(self.each), if self.hosts.len() > 1 => {
                    self.pass_over(index);
                    continue;
                }
            };
            match dialed {
                Ok(connected) => {
                    *self.last_failure.lock() = None;
                    return Ok(connected);
                }
                Err(error) => why = NoConnection::Server(error),
            }
            self.pass_over(index);
        }
        let failure = DialFailure { at: self.clock.monotonic(), cause: why.error().to_string() };
        *self.last_failure.lock() = Some(failure);
        Err(why)
    }

    /// For health, whose own connection may be old: why the last new one failed, if that was just now.
    pub(super) fn recent_failure(&self) -> Option<String> {
        let now = self.clock.monotonic();
        let last = self.last_failure.lock();
        let recent = last.as_ref().filter(|failure| now < failure.at + FAILURE_SHOWN)?;
        Some(format!("this machine gets no new connection: {}", recent.cause))
    }

    /// Of several who fail at one host, one moves on.
    fn pass_over(&self, index: usize) {
        let (set, fetch) = (Ordering::Relaxed, Ordering::Relaxed);
        let next = index.wrapping_add(1) % self.hosts.len().max(1);
        let _ = self.first.compare_exchange(index, next, set, fetch);
    }

    /// As [`Self::dial`], for at most this long.
    pub(super) async fn dial_within(
        &self,
        limit: Duration,
    ) -> Result<(Client, PgConnection), NoConnection> {
        tokio::select! {
            dialed = self.dial() => dialed,
            () = self.clock.sleep(limit) => Err(NoConnection::Late),
        }
    }
}

/// A dialer as pools want it.
struct Dialing(Arc<Dialer>);

impl Connect for Dialing {
    fn connect(&self, _: &Config) -> BoxFuture<'_, Result<(Client, JoinHandle<()>), Error>> {
        Box::pin(async move {
            let (client, connection) = match self.0.dial().await {
                Ok(connected) => connected,
                Err(NoConnection::Server(error)) => return Err(error),
                // There is no error of the library's that says so. The limit that every caller gives ends this.
                Err(NoConnection::Late | NoConnection::Closed) => std::future::pending().await,
            };
            let task = tokio::spawn(async move {
                if let Err(error) = connection.await {
                    let error = errors::describe(&error);
                    tracing::debug!(error, "a connection to PostgreSQL broke");
                }
            });
            Ok((client, task))
        })
    }
}

/// Makes a pool; it connects when it is used.
pub(super) fn pool(place: &Place, dialer: &Arc<Dialer>, purpose: Purpose) -> Result<Pool, KvError> {
    let config = ManagerConfig { recycling_method: RecyclingMethod::Fast };
    let settings = Arc::new(settings(place, purpose));
    let hook = Hook::async_fn(move |client: &mut deadpool_postgres::ClientWrapper, _| {
        let settings = settings.clone();
        Box::pin(async move { client.batch_execute(&settings).await.map_err(HookError::Backend) })
    });
    let dialing = Dialing(dialer.clone());
    Pool::builder(Manager::from_connect(place.config.clone(), dialing, config))
        .max_size(purpose.connections)
        .runtime(deadpool_postgres::Runtime::Tokio1)
        .post_create(hook)
        .build()
        .map_err(|error| KvError::Unavailable(format!("cannot make a pool: {error}")))
}

/// Why there is no connection.
pub(super) enum NoConnection {
    /// The server says so, or cannot be reached.
    Server(tokio_postgres::Error),
    /// None became free or was made in time.
    Late,
    /// The pool was closed.
    Closed,
}

impl NoConnection {
    /// As the trait says it.
    pub(super) fn error(&self) -> KvError {
        match self {
            Self::Server(error) => errors::error(error),
            Self::Late => KvError::Unavailable(
                "PostgreSQL: no connection became free or was made in time".to_owned(),
            ),
            Self::Closed => closed(),
        }
    }

    /// Whether another attempt may find one.
    pub(super) fn may_pass(&self) -> bool {
        match self {
            Self::Server(error) => errors::remedy(error) == Remedy::Repeat,
            Self::Late => true,
            Self::Closed => false,
        }
    }
}

/// A connection of the pool within `limit`.
pub(super) async fn get(pool: &Pool, limit: Duration) -> Result<Object, NoConnection> {
    let limit = Some(limit);
    let timeouts = Timeouts { wait: limit, create: limit, recycle: limit };
    pool.timeout_get(&timeouts).await.map_err(|error| match error {
        PoolError::Backend(error) | PoolError::PostCreateHook(HookError::Backend(error)) => {
            NoConnection::Server(error)
        }
        PoolError::Closed => NoConnection::Closed,
        PoolError::Timeout(_) | PoolError::NoRuntimeSpecified | PoolError::PostCreateHook(_) => {
            NoConnection::Late
        }
    })
}

/// A connection of the pool that is given back only when what it was used for has succeeded. Otherwise it is closed:
/// a transaction may be open on it, or an answer outstanding.
pub(super) struct Lease {
    object: Option<Object>,
    succeeded: AtomicBool,
    kept: AtomicBool,
}

impl Lease {
    fn new(object: Object) -> Arc<Self> {
        let (succeeded, kept) = (AtomicBool::new(false), AtomicBool::new(false));
        Arc::new(Self { object: Some(object), succeeded, kept })
    }

    /// It is closed in the end in any case.
    pub(super) fn keep(&self) {
        self.kept.store(true, Ordering::Relaxed);
    }
}

impl std::ops::Deref for Lease {
    type Target = Object;

    fn deref(&self) -> &Object {
        self.object.as_ref().expect("it is taken only by the drop")
    }
}

impl Drop for Lease {
    fn drop(&mut self) {
        let reusable = *self.succeeded.get_mut() && !*self.kept.get_mut();
        if let Some(object) = self.object.take().filter(|_| !reusable) {
            drop(Object::take(object));
        }
    }
}

/// How long something may take.
#[derive(Clone, Copy)]
pub(super) struct Limits {
    /// In all.
    pub(super) all: Duration,
    /// Each attempt on one connection.
    pub(super) attempt: Duration,
}

impl Limits {
    /// Of what takes a moment: a connection that says nothing leaves time for another one.
    pub(super) fn short(deadline: Duration) -> Self {
        Self { all: deadline, attempt: ATTEMPT_MIN.max(deadline / 2) }
    }

    /// Of what may take all of it.
    pub(super) fn long(deadline: Duration) -> Self {
        Self { all: deadline, attempt: deadline }
    }
}

/// Does what may be done twice, again and again until it is done or the time is over.
pub(super) async fn repeatedly<T, Fut>(
    pool: &Pool,
    clock: &dyn Clock,
    limits: Limits,
    work: impl Fn(Arc<Lease>) -> Fut,
) -> Result<T, KvError>
where
    Fut: Future<Output = Result<T, tokio_postgres::Error>>,
{
    let end = clock.monotonic() + limits.all;
    let mut backoff = AWAY_BACKOFF;
    loop {
        let left = end.saturating_sub(clock.monotonic());
        let limit = left.min(limits.attempt);
        let attempt = async {
            let client = get(pool, limit).await.map_err(|no| (no.may_pass(), no.error()))?;
            let lease = Lease::new(client);
            let answer = work(lease.clone()).await;
            lease.succeeded.store(answer.is_ok(), Ordering::Relaxed);
            answer.map_err(|e| (errors::remedy(&e) == Remedy::Repeat, errors::error(&e)))
        };
        let (may_pass, error) = tokio::select! {
            answer = attempt => match answer {
                Ok(answer) => return Ok(answer),
                Err(failed) => failed,
            },
            () = clock.sleep(limit) => {
                // Those that wait in the pool lead to where this one does.
                drop(pool.retain(|_, _| false));
                let within = limits.all.as_secs_f32();
                let late = format!("PostgreSQL did not answer within {within} s");
                (true, KvError::Unavailable(late))
            }
        };
        if !may_pass || clock.monotonic() >= end {
            return Err(error);
        }
        tracing::debug!(%error, "a read of PostgreSQL is repeated");
        let left = end.saturating_sub(clock.monotonic());
        clock.sleep(backoff.next_pause().min(left)).await;
    }
}
