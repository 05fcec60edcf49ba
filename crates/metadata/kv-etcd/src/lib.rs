//! The engine over an etcd cluster that somebody runs already.
//!
//! Every commit is one transaction of etcd. It compares the revision of one key, `PREFIX/state`, with what was read
//! when the turn began, and puts that key anew together with what a group of batches writes: so of several processes
//! one is first, the others read and evaluate again, revisions are ours and rise in the order of commits, and a
//! transaction whose reply was lost cannot take effect any more once the state has moved. What a group reads is read
//! at one revision of etcd; see `kv::engine::remote` for the evaluation.
//!
//! * `layout.rs`: where records lie, and their form. `record.rs`: the engine's own.
//! * `store.rs`, `draft.rs`: a turn and its transaction. `reader.rs`, `gets.rs`, `watch.rs`: what it
//!   says.
//! * `seen.rs`: what notices an etcd that went back to an older snapshot.
//! * `compaction.rs`: what keeps etcd from filling up. `import.rs`: filling an empty store.
//!
//! **Limits.** Etcd takes 128 operations and 1.5 MiB at once by default. Groups are cut to that; a batch is never.
//! One that does not fit by itself is refused as [`kv::BatchTooLarge::Server`] before anything is written. With the
//! defaults every batch within `types::limits` fits. An open probes that the servers take what the options say.
//!
//! **Not here**: TLS, and tables, whose items would exceed what etcd is made for. Etcd is for the records of objects in
//! clusters of modest size: its database ends at 8 GiB. `docs/operate/etcd.md` says what that means.

mod client;
mod compaction;
mod draft;
mod gets;
mod import;
mod layout;
mod options;
mod reader;
mod record;
mod seen;
mod store;
#[cfg(test)]
mod tests;
mod watch;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize};
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use kv::engine::queue::Bounds;
use kv::engine::remote::{Front, FrontOptions};
use kv::engine::{self, closed};
use kv::{
    Batch, Direction, Import, Key, KeyRange, Kv, KvError, KvStatus, Outcome, Page, Reader,
    SessionInfo, Versioned, Watcher,
};
use runtime::{Entropy, Runtime};
use types::{BatchId, Revision, SessionId, UnixMillis};

use client::{
    CallError, Client, Compare, Empty, MEMBER_LIST, RANGE, RangeRequest, RequestOp, STATUS, TXN,
    TxnRequest,
};
use compaction::Hold;
use gets::Gets;
use import::EtcdImport;
use layout::Layout;
use record::State;
use seen::Seen;
use store::{EtcdStore, misconfigured};

pub use options::EtcdOptions;

/// By how many bytes a server's limit of a message is above its limit of a request.
const MESSAGE_OVERHEAD_BYTES: usize = 512 << 10;

/// What the parts share.
struct Shared {
    store: Arc<EtcdStore>,
    front: Arc<Front<EtcdStore>>,
    entropy: Arc<dyn Entropy>,
    closed: tokio::sync::watch::Sender<bool>,
}

impl Shared {
    fn check_open(&self) -> Result<(), KvError> {
        if *self.closed.borrow() { Err(closed()) } else { Ok(()) }
    }

    /// For reads: it is open and has all that it should.
    fn ready(&self) -> Result<&EtcdStore, KvError> {
        self.check_open()?;
        self.store.check_ready()?;
        Ok(&self.store)
    }
}

/// The engine. Dropping it ends its tasks; what was handed in is carried out.
pub struct Etcd {
    shared: Arc<Shared>,
}

impl Etcd {
    /// Opens the store, or makes it when nothing lies below its prefix.
    ///
    /// # Errors
    /// [`KvError::Unavailable`] when no member answers, or etcd refuses the user or takes less at once than the
    /// options say; [`KvError::Corrupt`] when what lies below the prefix is no store, or one of a newer format.
    pub fn open(
        options: EtcdOptions,
        runtime: Runtime,
    ) -> BoxFuture<'static, Result<Arc<Self>, KvError>> {
        Box::pin(async move {
            let credentials = options.credentials.clone();
            let client = Client::new(
                &options.members,
                credentials,
                options.deadline,
                runtime.clock.clone(),
            )?;
            let layout = Layout::new(&options);
            probe(&client, &layout, &options).await?;
            let state = open_state(&client, &layout, &*runtime.entropy).await?;
            let keep_history = options.keep_history;
            let front_options = FrontOptions {
                queue: Bounds { requests: options.queue_batches, bytes: options.queue_bytes },
                deadline: options.deadline,
            };
            let (identity, importing) = (state.store, AtomicBool::new(false));
            let (seen, value_bytes) = (Seen::default(), AtomicUsize::new(0));
            seen.committed(state.revision);
            let store = Arc::new(EtcdStore {
                client,
                layout,
                options,
                identity,
                importing,
                seen,
                value_bytes,
                gets: Gets::default(),
            });
            let front = Front::start(store.clone(), runtime.clone(), front_options);
            let (closed, _) = tokio::sync::watch::channel(false);
            let shared = Arc::new(Shared { store, front, entropy: runtime.entropy, closed });
            if let Some(keep) = keep_history {
                tokio::spawn(compaction::run(shared.clone(), keep));
            }
            Ok(Arc::new(Self { shared }))
        })
    }

    /// Ends every session that still lives. Only for who knows that no other process writes under one.
    ///
    /// # Errors
    /// When the store does not answer.
    pub async fn end_all_sessions(&self) -> Result<(), KvError> {
        engine::end_all_sessions(self).await
    }
}

impl Drop for Etcd {
    fn drop(&mut self) {
        self.shared.front.shut();
        self.shared.closed.send_replace(true);
    }
}

/// Finds out whether the servers take as much at once as the options say, by reads.
async fn probe(client: &Client, layout: &Layout, options: &EtcdOptions) -> Result<(), KvError> {
    let failed = |error| match error {
        CallError::TooBig(why) => misconfigured(&why),
        other => other.of_read(),
    };
    let key = State::key(layout);
    let success = vec![RequestOp::get(key.clone(), 0); options.max_txn_ops];
    let many = TxnRequest { success, ..TxnRequest::default() };
    client.read(&TXN, &many).await.map_err(failed)?;
    // A read is not held to the limit of requests, but to that of messages, which is above it by a constant.
    let longest = vec![0xff; options.max_request_bytes + MESSAGE_OVERHEAD_BYTES - 1024];
    let long =
        RangeRequest { key: [&key[..], &longest].concat().into(), ..RangeRequest::default() };
    client.read(&RANGE, &long).await.map_err(failed)?;
    Ok(())
}

/// Reads the state of the store, or makes it.
async fn open_state(
    client: &Client,
    layout: &Layout,
    entropy: &dyn Entropy,
) -> Result<State, KvError> {
    let key = State::key(layout);
    let (below, range_end) = layout.everything();
    let first = RangeRequest {
        key: below,
        range_end,
        limit: 1,
        keys_only: true,
        ..RangeRequest::default()
    };
    let look = TxnRequest {
        success: vec![RequestOp::get(key.clone(), 0), RequestOp::range(first)],
        ..TxnRequest::default()
    };
    let store = format!("{:032x}", entropy.u128());
    let new = State::new(store);
    // Twice: when it has to be made, whoever made it.
    for _ in 0..2 {
        let answer = client.read(&TXN, &look).await.map_err(CallError::of_read)?;
        let mut found = answer.responses.into_iter().map(|op| op.range.unwrap_or_default().kvs);
        if let Some(kv) = found.next().as_ref().and_then(|kvs| kvs.first()) {
            return accept(State::decode(&kv.value)?, layout);
        }
        if let Some(other) = found.next().as_ref().and_then(|kvs| kvs.first()) {
            return Err(KvError::Corrupt(format!(
                "{} is there, but no store: use a prefix of its own",
                other.key.escape_ascii()
            )));
        }
        make(client, key.clone(), &new).await?;
    }
    Err(KvError::Unavailable("the store was made and is gone".to_owned()))
}

fn accept(state: State, layout: &Layout) -> Result<State, KvError> {
    if state.importing.is_some() {
        let below = layout.own("/");
        return Err(KvError::Unavailable(format!(
            "the store is being filled, or that was not finished: if nobody fills it, remove it with `etcdctl del \
             --prefix {}` and begin again",
            below.escape_ascii()
        )));
    }
    Ok(state)
}

async fn make(client: &Client, key: Bytes, state: &State) -> Result<(), KvError> {
    let ask = TxnRequest {
        compare: vec![Compare::unchanged(key.clone(), 0)],
        success: vec![RequestOp::put(key, state.encode())],
        failure: Vec::new(),
    };
    // Whether it was this or an earlier attempt or another process: the next look tells.
    client.read(&TXN, &ask).await.map(drop).map_err(CallError::of_read)
}

#[async_trait::async_trait]
impl Kv for Etcd {
    async fn get(&self, key: &Key) -> Result<Option<Versioned>, KvError> {
        self.shared.ready()?;
        gets::get(&self.shared.store, key).await
    }

    async fn multi_get(&self, keys: &[Key]) -> Result<Vec<Option<Versioned>>, KvError> {
        self.shared.ready()?.multi_get(keys, 0).await
    }

    async fn scan(
        &self,
        range: &KeyRange,
        limit: usize,
        direction: Direction,
    ) -> Result<Page, KvError> {
        self.shared.ready()?.scan(range, limit, direction, 0).await
    }

    async fn snapshot(&self) -> Result<Box<dyn Reader>, KvError> {
        self.snapshot_for(self.shared.store.options.snapshot_life).await
    }

    async fn snapshot_for(&self, life: Duration) -> Result<Box<dyn Reader>, KvError> {
        let store = self.shared.ready()?;
        let (state, _, at) = store.state().await?;
        let deadline = store.client.clock().monotonic() + life;
        // What is short lives within the history that is kept anyway.
        let is_long = life > store.options.snapshot_life;
        let hold = if is_long { Some(Hold::new(&self.shared, at, life).await?) } else { None };
        Ok(Box::new(reader::Snapshot {
            shared: self.shared.clone(),
            at,
            revision: Revision(state.revision),
            deadline,
            _hold: hold,
        }))
    }

    async fn import(&self) -> Result<Box<dyn Import>, KvError> {
        self.shared.ready()?;
        Ok(Box::new(EtcdImport::begin(self.shared.clone()).await?))
    }

    async fn commit(&self, id: BatchId, batch: Batch) -> Result<Outcome, KvError> {
        self.shared.front.commit(id, batch).await
    }

    async fn watch(&self, prefix: &Key, after: Revision) -> Result<Box<dyn Watcher>, KvError> {
        self.shared.ready()?;
        Ok(Box::new(watch::EtcdWatcher::open(self.shared.clone(), prefix, after).await?))
    }

    async fn open_session(
        &self,
        id: SessionId,
        label: &str,
        now: UnixMillis,
    ) -> Result<(), KvError> {
        self.shared.front.open_session(id, label, now).await
    }

    async fn report_oldest_read(&self, id: SessionId, oldest: Revision) -> Result<(), KvError> {
        self.shared.front.report_oldest_read(id, oldest).await
    }

    async fn end_session(&self, id: SessionId) -> Result<Revision, KvError> {
        self.shared.front.end_session(id).await
    }

    async fn sessions(&self) -> Result<Vec<SessionInfo>, KvError> {
        let sessions = self.shared.ready()?.sessions(0).await?;
        Ok(sessions.into_iter().map(|session| session.info).collect())
    }

    async fn revision(&self) -> Result<Revision, KvError> {
        let (state, _, _) = self.shared.ready()?.state().await?;
        Ok(Revision(state.revision))
    }

    async fn status(&self) -> Result<KvStatus, KvError> {
        // A member answers the calls below without a quorum, and to a user without rights.
        self.revision().await?;
        let client = &self.shared.store.client;
        let status = client.read(&STATUS, &Empty {}).await.map_err(CallError::of_read)?;
        let members = client.read(&MEMBER_LIST, &Empty {}).await.map_err(CallError::of_read)?;
        let (commits, syncs) = self.shared.front.figures();
        let is_full = status.errors.iter().any(|error| error.contains("NOSPACE"));
        let alarm = is_full.then(|| client::full("alarm NOSPACE").to_string());
        Ok(KvStatus {
            engine: "etcd",
            replicas: u32::try_from(members.members.len()).unwrap_or(u32::MAX),
            disk_bytes: u64::try_from(status.db_bytes).unwrap_or(0),
            commits,
            syncs,
            members: Vec::new(),
            trouble: alarm.or_else(|| self.shared.front.recent_failure()),
            refuses_writes: is_full,
            warnings: Vec::new(),
        })
    }

    async fn close(&self, deadline: Duration) -> Result<(), KvError> {
        let done = self.shared.front.close(deadline).await;
        self.shared.closed.send_replace(true);
        done
    }
}
