//! The reference: a queue, one batch of the library for all that is queued, one sync, an answer to each. Nothing
//! else: no guards, sessions, revisions, watchers, limits.

use std::path::Path;

use bytes::Bytes;
use fjall::{Database, Keyspace, KeyspaceCreateOptions, PersistMode};
use runtime::{Thread, spawn_thread};
use tokio::sync::{mpsc, oneshot};

struct Put {
    key: Bytes,
    value: Bytes,
    reply: oneshot::Sender<()>,
}

/// See the module.
pub(crate) struct PlainLoop {
    queue: mpsc::UnboundedSender<Put>,
    records: Keyspace,
    // Ends when the queue is dropped, which is before.
    _thread: Thread,
}

impl PlainLoop {
    pub(crate) fn open(dir: &Path) -> Self {
        let database = Database::builder(dir)
            .manual_journal_persist(true)
            .journal_compression(fjall::CompressionType::None)
            .open()
            .expect("opens");
        let options = || KeyspaceCreateOptions::default().manual_journal_persist(true);
        let records = database.keyspace("records", options).expect("a keyspace");
        let (queue, mut waiting) = mpsc::unbounded_channel::<Put>();
        let into = records.clone();
        let thread = spawn_thread("loop", move || {
            let mut taken = Vec::new();
            while waiting.blocking_recv_many(&mut taken, 4096) > 0 {
                let mut batch = database.batch().durability(Some(PersistMode::SyncData));
                for put in &taken {
                    batch.insert(&into, &put.key[..], &put.value[..]);
                }
                batch.commit().expect("writes");
                for put in taken.drain(..) {
                    let _ = put.reply.send(());
                }
            }
        });
        Self { queue, records, _thread: thread.expect("a thread") }
    }

    pub(crate) async fn put(&self, key: Bytes, value: Bytes) {
        let (reply, answer) = oneshot::channel();
        assert!(self.queue.send(Put { key, value, reply }).is_ok(), "the loop runs");
        answer.await.expect("the loop answers");
    }

    pub(crate) fn get(&self, key: &[u8]) -> bool {
        self.records.get(key).expect("reads").is_some()
    }
}
