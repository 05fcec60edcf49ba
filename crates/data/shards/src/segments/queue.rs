//! The queue of the [`Appender`]. Its thread serves all waiting requests as one group; without threads, each caller serves its own.
//!
//! A sync costs as much processor time as several small shards, so shards gather before they wake the thread: a caller yields once to
//! the other tasks that are ready, then sends all gathered shards. Groups grow with the load, and an idle server waits for no timer.

use std::sync::mpsc::{Receiver, Sender, channel};

use parking_lot::Mutex;

use super::append::{Appender, Request, Waiting};

/// Shards of this size together are worth a sync, and gather no longer.
const GATHER_BYTES: u64 = 512 << 10;

/// See the module.
pub(crate) enum Queue {
    /// To a thread.
    Thread { sender: Sender<Request>, gathered: Mutex<Vec<Waiting>> },
    /// The caller does what it asks for, before it goes on. `None` once the appender was told to end.
    Caller(Mutex<Option<Appender>>),
}

/// Nobody serves the queue any more.
pub(crate) struct Ended;

impl Queue {
    /// A queue, and what the thread that calls [`Appender::run`] takes from it.
    pub(crate) fn to_thread() -> (Self, Receiver<Request>) {
        let (sender, receiver) = channel();
        (Self::Thread { sender, gathered: Mutex::default() }, receiver)
    }

    /// A queue that is served by those who ask.
    pub(crate) fn to_caller(appender: Appender) -> Self {
        Self::Caller(Mutex::new(Some(appender)))
    }

    /// Hands over a shard. If the appender has ended, the shard's reply is dropped.
    pub(crate) async fn put(&self, shard: Waiting) {
        let Self::Thread { sender, gathered } = self else {
            let _ = self.send(Request::Put(vec![shard]));
            return;
        };
        let bytes = {
            let mut gathered = gathered.lock();
            gathered.push(shard);
            Waiting::bytes(&gathered)
        };
        if bytes < GATHER_BYTES {
            tokio::task::yield_now().await;
        }
        send_gathered(sender, gathered);
    }

    /// Hands over a request, behind all shards that came before it.
    pub(crate) fn send(&self, request: Request) -> Result<(), Ended> {
        match self {
            Self::Thread { sender, gathered } => {
                send_gathered(sender, gathered);
                sender.send(request).map_err(|_| Ended)
            }
            Self::Caller(appender) => {
                let mut appender = appender.lock();
                let is_last = appender.as_mut().ok_or(Ended)?.serve(vec![request]);
                if is_last {
                    *appender = None;
                }
                Ok(())
            }
        }
    }
}

/// Sends under the lock, so that no later request overtakes the shards.
fn send_gathered(sender: &Sender<Request>, gathered: &Mutex<Vec<Waiting>>) {
    let mut gathered = gathered.lock();
    if !gathered.is_empty() {
        let _ = sender.send(Request::Put(std::mem::take(&mut *gathered)));
    }
}
