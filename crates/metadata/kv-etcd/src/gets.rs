//! Gets of the newest: those that come while others are under way go out together, as one transaction that reads. It
//! is sent after each of them was asked, so each is linearizable by itself; what etcd does for a read, and does it
//! for each, is done once for all of them.

use std::sync::Arc;

use kv::engine::remote::repeated;
use kv::{Key, KvError, Versioned};
use parking_lot::Mutex;
use tokio::sync::oneshot;

use super::client::{CallError, RequestOp};
use super::layout::decode_record;
use super::store::EtcdStore;

/// Gets in one transaction, at most: more would make those before wait for those behind.
const TOGETHER: usize = 64;
/// Transactions of gets under way at once. The second is what keeps one that is slow from holding up all.
const UNDER_WAY: usize = 2;

type Answer = Result<Option<Versioned>, KvError>;

/// Gets that wait, and how many transactions of others are under way.
#[derive(Default)]
pub(super) struct Gets(Mutex<State>);

#[derive(Default)]
struct State {
    waiting: Vec<(Key, oneshot::Sender<Answer>)>,
    under_way: usize,
}

impl Gets {
    /// The next to be sent together. Without any, one transaction fewer is under way.
    fn take(&self, most: usize) -> Vec<(Key, oneshot::Sender<Answer>)> {
        let mut state = self.0.lock();
        // Whoever has gone wants no answer.
        state.waiting.retain(|(_, reply)| !reply.is_closed());
        let most = most.min(state.waiting.len());
        let taken: Vec<_> = state.waiting.drain(..most).collect();
        if taken.is_empty() {
            state.under_way -= 1;
        }
        taken
    }
}

/// The newest of one record.
pub(super) async fn get(store: &Arc<EtcdStore>, key: &Key) -> Answer {
    let (reply, answer) = oneshot::channel();
    let is_first = {
        let mut state = store.gets.0.lock();
        state.waiting.push((key.clone(), reply));
        let is_first = state.under_way < UNDER_WAY;
        state.under_way += usize::from(is_first);
        is_first
    };
    if is_first {
        // A task of its own, for whoever asks first may go before the others have their answers.
        tokio::spawn(carry(store.clone()));
    }
    let lost = |_| Err(KvError::Unavailable("a read was not carried out".to_owned()));
    answer.await.unwrap_or_else(lost)
}

/// Sends what waits, until nothing does.
async fn carry(store: Arc<EtcdStore>) {
    let most = TOGETHER.min(store.options.max_txn_ops);
    loop {
        let mut asked = store.gets.take(most);
        // A caller that goes meanwhile does not want its answer.
        if asked.len() > 1 {
            together(&store, asked).await;
        } else if let Some((key, reply)) = asked.pop() {
            let _ = reply.send(store.get(&key, 0).await);
        } else {
            return;
        }
    }
}

async fn together(store: &EtcdStore, asked: Vec<(Key, oneshot::Sender<Answer>)>) {
    let ops = asked.iter().map(|(key, _)| RequestOp::get(store.layout.key(key), 0)).collect();
    match store.read_all(ops, 0).await.map_err(CallError::of_read) {
        Ok((_, found)) => {
            for ((key, reply), found) in asked.into_iter().zip(found) {
                let record = found.kvs.first().map(|kv| decode_record(&key, &kv.value));
                let _ = reply.send(record.transpose());
            }
        }
        Err(error) => {
            for (_, reply) in asked {
                let _ = reply.send(Err(repeated(&error)));
            }
        }
    }
}
