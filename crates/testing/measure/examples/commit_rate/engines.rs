//! The engines, opened and asked in the same way.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use kv::{Batch, Guard, Key, Kv, Outcome, Write};
use kv_etcd::{Etcd, EtcdOptions};
use kv_local::{Lsm, LsmOptions};
use kv_postgres::{Postgres, PostgresOptions};
use kv_raft::{Place, Raft, RaftOptions};
use runtime::disk::RealDisk;
use runtime::{Entropy, RealEntropy, Runtime};
use types::{BatchId, DriveId, NodeId, SessionId, Token, UnixMillis};

use crate::plain_loop::PlainLoop;

/// What is measured.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Engine {
    /// The reference.
    Loop,
    /// One replica, in this process.
    Lsm,
    /// So many, in this process.
    Raft(u64),
    /// A server by its address, and its processes.
    Server(String, Vec<u32>),
}

/// An engine that is open.
#[async_trait::async_trait]
pub(crate) trait Store: Send + Sync {
    /// Commits the batch of this number.
    async fn commit(&self, number: u64, value: &Bytes, object: bool);

    /// Whether the value of this number is there.
    async fn get(&self, number: u64) -> bool;

    async fn close(&self);
}

impl Engine {
    pub(crate) fn parse(text: &str) -> Self {
        match (text, text.strip_prefix("raft:")) {
            ("loop", _) => Self::Loop,
            ("lsm", _) => Self::Lsm,
            (_, Some(replicas)) => Self::Raft(replicas.parse().expect("a number of replicas")),
            _ => {
                let (url, pids) = text.split_once('#').unwrap_or((text, ""));
                let known = url.starts_with("postgres") || url.starts_with("etcd://");
                assert!(known, "no engine: {url}");
                let pids = pids.split(',').filter(|pid| !pid.is_empty());
                Self::Server(url.to_owned(), pids.map(|pid| pid.parse().expect("a pid")).collect())
            }
        }
    }

    pub(crate) fn name(&self) -> String {
        match self {
            Self::Loop => "plain loop".to_owned(),
            Self::Lsm => "lsm".to_owned(),
            Self::Raft(replicas) => format!("raft, {replicas}"),
            Self::Server(url, _) if url.starts_with("etcd") => "etcd".to_owned(),
            Self::Server(..) => "postgres".to_owned(),
        }
    }

    /// Processes that work for it besides this one.
    pub(crate) fn processes(&self) -> &[u32] {
        match self {
            Self::Server(_, processes) => processes,
            _ => &[],
        }
    }

    /// Whether all that writes for it is known.
    pub(crate) fn counts_all(&self) -> bool {
        !matches!(self, Self::Server(_, processes) if processes.is_empty())
    }

    pub(crate) async fn open(&self, dir: &Path) -> Box<dyn Store> {
        let runtime = Runtime::real();
        let store: Arc<dyn Kv> = match self {
            Self::Loop => return Box::new(PlainLoop::open(&dir.join("loop"))),
            Self::Lsm => Lsm::open(dir, runtime, LsmOptions::default()).expect("opens"),
            Self::Raft(replicas) => {
                let place = |number: u64| Place {
                    drive: DriveId::new(number),
                    node: NodeId::new(1),
                    dir: dir.join(format!("drive-{number}/replica")),
                    disk: Arc::new(RealDisk),
                };
                let places = (1..=*replicas).map(place).collect();
                let options = RaftOptions::new("bench", places, *replicas as usize);
                Raft::create(options, runtime).await.expect("is made")
            }
            Self::Server(url, _) if url.starts_with("etcd") => {
                let options = EtcdOptions::parse(url).expect("an address");
                Etcd::open(options, runtime).await.expect("opens")
            }
            Self::Server(url, _) => {
                let options = PostgresOptions::default();
                Postgres::open(url, runtime, options).await.expect("opens")
            }
        };
        Box::new(Client::open(store).await)
    }
}

/// A name that spreads the keys, in a space of this run.
fn key(space: u64, kind: u8, number: u64) -> Key {
    let name = number.wrapping_mul(0x9e37_79b9_7f4a_7c15).to_be_bytes();
    Key::data(Token::of(b"bucket"), &[&[kind], &space.to_be_bytes(), b"photos/", &name])
        .expect("a key")
}

#[async_trait::async_trait]
impl Store for PlainLoop {
    async fn commit(&self, number: u64, value: &Bytes, _: bool) {
        self.put(key(0, 3, number).to_bytes(), value.clone()).await;
    }

    async fn get(&self, number: u64) -> bool {
        Self::get(self, key(0, 3, number).as_bytes())
    }

    async fn close(&self) {}
}

struct Client {
    store: Arc<dyn Kv>,
    space: u64,
    session: SessionId,
    sequence: AtomicU64,
}

impl Client {
    async fn open(store: Arc<dyn Kv>) -> Self {
        let session = SessionId::new(RealEntropy.nonzero_u64());
        store.open_session(session, "bench", UnixMillis(0)).await.expect("a session");
        let space = RealEntropy.nonzero_u64();
        let client = Self { store, space, session, sequence: AtomicU64::new(1) };
        let mut bucket = Batch::default();
        bucket.put(client.key(1, 0), Bytes::from_static(b"bucket"));
        client.send(bucket).await;
        client
    }

    fn key(&self, kind: u8, number: u64) -> Key {
        key(self.space, kind, number)
    }

    /// As a small object's: bucket, current object, inline body, counters, reference.
    fn object(&self, number: u64, value: &Bytes) -> Batch {
        let mut batch = Batch::default();
        batch.guard(Guard::Exists(self.key(1, 0)));
        for kind in [2, 3, 4] {
            batch.guard(Guard::Absent(self.key(kind, number)));
        }
        batch.put(self.key(2, number), value.slice(..250.min(value.len())));
        batch.put(self.key(3, number), value.clone());
        batch.put(self.key(4, number), Bytes::from_static(&[1; 40]));
        batch.write(Write::Delete(self.key(5, number)));
        batch.write(Write::Delete(self.key(6, number)));
        batch.write(Write::Add(self.key(7, 0), 1));
        batch.write(Write::Add(self.key(7, 1), value.len() as i64));
        batch
    }

    async fn send(&self, batch: Batch) {
        let sequence = self.sequence.fetch_add(1, Ordering::Relaxed);
        let id = BatchId { session: self.session, sequence };
        let outcome = self.store.commit(id, batch).await.expect("commits");
        assert!(matches!(outcome, Outcome::Committed(_)), "{outcome:?}");
    }
}

#[async_trait::async_trait]
impl Store for Client {
    async fn commit(&self, number: u64, value: &Bytes, object: bool) {
        let batch = if object {
            self.object(number, value)
        } else {
            let mut batch = Batch::default();
            batch.put(self.key(3, number), value.clone());
            batch
        };
        self.send(batch).await;
    }

    async fn get(&self, number: u64) -> bool {
        self.store.get(&self.key(3, number)).await.expect("reads").is_some()
    }

    async fn close(&self) {
        self.store.end_session(self.session).await.expect("ends");
        self.store.close(Duration::from_secs(60)).await.expect("closes");
    }
}
