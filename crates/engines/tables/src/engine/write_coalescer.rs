//! Coalesces concurrent writes to one item. While one commit is in flight, later writes queue, and the next commit applies all of
//! them. A hot item therefore takes many changes per commit. Only the guard on the item keeps other processes out.

use std::collections::HashMap;
use std::sync::Arc;

use kv::Key;
use parking_lot::Mutex;
use tokio::sync::oneshot;

/// A queued request and the channel for its answer.
pub(super) struct Waiting<Q, A> {
    pub(super) wanted: Q,
    pub(super) reply: oneshot::Sender<A>,
}

/// The queued requests of each key.
pub(super) struct WriteCoalescer<Q, A>(Mutex<HashMap<Key, Vec<Waiting<Q, A>>>>);

impl<Q, A> Default for WriteCoalescer<Q, A> {
    fn default() -> Self {
        Self(Mutex::default())
    }
}

impl<Q, A> WriteCoalescer<Q, A> {
    /// Queues a request for `key`. The first caller also gets the [`Turn`] and must serve the queue until it is empty.
    pub(super) fn join(
        self: &Arc<Self>,
        key: &Key,
        wanted: Q,
    ) -> (oneshot::Receiver<A>, Option<Turn<Q, A>>) {
        let (reply, answer) = oneshot::channel();
        let mut waiting = self.0.lock();
        let is_free = !waiting.contains_key(key);
        waiting.entry(key.clone()).or_default().push(Waiting { wanted, reply });
        let turn =
            is_free.then(|| Turn { coalescer: self.clone(), key: key.clone(), is_over: false });
        (answer, turn)
    }
}

/// The duty to serve one key's queue. Dropping it early closes the channels of the queued requests.
pub(super) struct Turn<Q, A> {
    coalescer: Arc<WriteCoalescer<Q, A>>,
    key: Key,
    is_over: bool,
}

impl<Q, A> Turn<Q, A> {
    pub(super) fn key(&self) -> &Key {
        &self.key
    }

    /// Takes the queued requests. An empty result ends the turn.
    pub(super) fn take(&mut self) -> Vec<Waiting<Q, A>> {
        let mut waiting = self.coalescer.0.lock();
        let gathered = waiting.get_mut(&self.key).map(std::mem::take).unwrap_or_default();
        if gathered.is_empty() {
            waiting.remove(&self.key);
            self.is_over = true;
        }
        gathered
    }
}

impl<Q, A> Drop for Turn<Q, A> {
    fn drop(&mut self) {
        if !self.is_over {
            let left = self.coalescer.0.lock().remove(&self.key);
            // Outside the lock: a woken waiter may take it.
            drop(left);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn those_behind_the_first_gather() {
        let coalescer: Arc<WriteCoalescer<u32, u32>> = Arc::default();
        let key = Key::control("/a").expect("a key");
        let (first, turn) = coalescer.join(&key, 1);
        let mut turn = turn.expect("nobody has it");
        let answer = |waiting: Vec<Waiting<u32, u32>>| {
            let count = waiting.len();
            for Waiting { wanted, reply } in waiting {
                reply.send(wanted * 10).expect("it waits");
            }
            count
        };
        assert_eq!(answer(turn.take()), 1);
        let (second, none) = coalescer.join(&key, 2);
        assert!(none.is_none());
        let (third, _) = coalescer.join(&key, 3);
        assert_eq!(answer(turn.take()), 2);
        assert!(turn.take().is_empty());
        assert_eq!([first.await, second.await, third.await], [Ok(10), Ok(20), Ok(30)]);
        drop(turn);
        let (lost, turn) = coalescer.join(&key, 4);
        drop(turn.expect("it was free again"));
        assert!(lost.await.is_err());
        assert!(coalescer.0.lock().is_empty());
    }
}
