//! Moving what stores hold, from and to `lsm` and `memory`.

mod backups;
mod copies;

use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use kv::memory::Memory;
use kv::{Batch, Event, Key, Kv, Outcome, SessionInfo};
use kv_local::{Lsm, LsmOptions};
use runtime::Runtime;
use types::{BatchId, Revision, SessionId, Token, UnixMillis};

const SESSION: SessionId = SessionId::new(0x0102_0304_0506_0708);

/// A store, and what its files live in.
struct Made {
    store: Arc<dyn Kv>,
    _dir: Option<tempfile::TempDir>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Engine {
    Lsm,
    Memory,
}

const ENGINES: [Engine; 2] = [Engine::Lsm, Engine::Memory];

fn open(dir: &Path) -> Arc<Lsm> {
    Lsm::open(dir, Runtime::real(), LsmOptions::default()).expect("opens")
}

/// An empty store.
fn make(engine: Engine) -> Made {
    match engine {
        Engine::Memory => Made { store: Memory::new(), _dir: None },
        Engine::Lsm => {
            let dir = soak::scratch();
            Made { store: open(dir.path()), _dir: Some(dir) }
        }
    }
}

fn control(path: &str) -> Key {
    Key::control(path).expect("a path")
}

fn data(token: u32, rest: &[u8]) -> Key {
    Key::data(Token(token), &[rest]).expect("a key")
}

fn put(key: Key, value: impl Into<Bytes>) -> Batch {
    let mut batch = Batch::default();
    batch.put(key, value);
    batch
}

async fn commit(store: &dyn Kv, sequence: u64, batch: Batch) -> Outcome {
    store.commit(BatchId { session: SESSION, sequence }, batch).await.expect("answers")
}

async fn must(store: &dyn Kv, sequence: u64, batch: Batch) -> Revision {
    match commit(store, sequence, batch).await {
        Outcome::Committed(revision) => revision,
        other => panic!("{other:?}"),
    }
}

/// Fills a store with `count` records in both spaces, some of them long, some deleted again.
async fn fill(store: &dyn Kv, count: u64) {
    store.open_session(SESSION, "gateway", UnixMillis(5)).await.expect("a session");
    for number in 1..=count {
        let value = vec![number as u8; (number as usize * 37) % 3000];
        let key = match number % 3 {
            0 => control(&format!("/some/{number}")),
            _ => data((number as u32).wrapping_mul(0x9e37_79b9), &number.to_be_bytes()),
        };
        must(store, number, put(key.clone(), value)).await;
        if number % 10 == 0 {
            let mut batch = Batch::default();
            batch.write(kv::Write::Delete(key));
            must(store, count + number, batch).await;
        }
    }
}

/// The store of the golden backup.
async fn golden_store() -> Arc<Memory> {
    let store = Memory::new();
    let mut import = store.import().await.expect("begins");
    let record = |key, value: &'static [u8], revision| Event {
        key,
        value: Some(Bytes::from_static(value)),
        revision: Revision(revision),
    };
    let events = vec![
        record(control("/a"), b"{\"v\":1}", 1),
        record(control("/empty"), b"", 3),
        record(data(0, b""), b"\0", 0x0102_0304_0506),
        record(data(u32::MAX, b"\x30key"), b"value", 4),
    ];
    import.apply(events).await.expect("applies");
    let living = SessionInfo {
        id: SESSION,
        label: "node-1".to_owned(),
        opened_at: UnixMillis(0x0a0b),
        oldest_read: Revision(3),
        ended: None,
        last_sequence: 9,
    };
    let ended = SessionInfo {
        id: SessionId::new(2),
        label: String::new(),
        ended: Some(Revision(2)),
        ..living.clone()
    };
    import.finish(Revision(0x0102_0304_0507), vec![living, ended]).await.expect("finishes");
    store
}
