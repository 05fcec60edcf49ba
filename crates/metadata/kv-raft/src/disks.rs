//! Disk calls of tasks that must outlive a hanging disk. Each call has its own thread and a timeout. A disk whose last call
//! has not returned gets no other.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use ::types::DriveId;
use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use parking_lot::Mutex;
use runtime::{Clock, spawn_thread};
use tokio::sync::oneshot;

use super::replica::Replica;

/// The calls of one caller.
pub(super) struct DiskCalls {
    clock: Arc<dyn Clock>,
    /// The last call to each disk: there as long as it has not returned.
    last: Mutex<BTreeMap<DriveId, Weak<()>>>,
}

impl DiskCalls {
    pub(super) fn new(clock: Arc<dyn Clock>) -> Self {
        Self { clock, last: Mutex::default() }
    }

    /// Makes a call for each replica, side by side, and waits for all of them, at most for `patience`.
    pub(super) async fn each(
        &self,
        replicas: &[Arc<Replica>],
        patience: Duration,
        call: impl Fn(&Replica) + Clone + Send + 'static,
    ) {
        let of = |replica: &Arc<Replica>| {
            let (drive, replica, call) = (replica.id.drive, replica.clone(), call.clone());
            (drive, move || call(&replica))
        };
        self.all(replicas.iter().map(of), patience).await;
    }

    /// Makes calls side by side, each to another disk, and waits for all of them, at most for `patience`; what those gave
    /// that have returned.
    pub(super) async fn all<T: Send + 'static>(
        &self,
        calls: impl IntoIterator<Item = (DriveId, impl FnOnce() -> T + Send + 'static)>,
        patience: Duration,
    ) -> BTreeMap<DriveId, T> {
        let begun =
            calls.into_iter().filter_map(|(drive, call)| Some((drive, self.begin(drive, call)?)));
        let mut answers: FuturesUnordered<_> =
            begun.map(|(drive, answer)| async move { (drive, answer.await.ok()) }).collect();
        let (mut found, mut late) = (BTreeMap::new(), self.clock.sleep(patience));
        loop {
            tokio::select! {
                biased;
                answer = answers.next() => match answer {
                    Some((drive, Some(answer))) => drop(found.insert(drive, answer)),
                    // It has panicked, as the panic hook says.
                    Some((_, None)) => {}
                    None => return found,
                },
                () = &mut late => return found,
            }
        }
    }

    /// Makes one call, and waits for it at most for `patience`; `None` when the disk hangs.
    pub(super) async fn one<T: Send + 'static>(
        &self,
        drive: DriveId,
        patience: Duration,
        call: impl FnOnce() -> T + Send + 'static,
    ) -> Option<T> {
        self.all([(drive, call)], patience).await.remove(&drive)
    }

    /// Whether the last call to this drive is still running.
    pub(super) fn is_busy(&self, drive: DriveId) -> bool {
        self.last.lock().get(&drive).is_some_and(|call| call.strong_count() > 0)
    }

    fn begin<T: Send + 'static>(
        &self,
        drive: DriveId,
        call: impl FnOnce() -> T + Send + 'static,
    ) -> Option<oneshot::Receiver<T>> {
        let (under_way, (done, answer)) = (Arc::new(()), oneshot::channel());
        {
            let mut last = self.last.lock();
            last.retain(|_, call| call.strong_count() > 0);
            if last.contains_key(&drive) {
                return None;
            }
            last.insert(drive, Arc::downgrade(&under_way));
        }
        let started = spawn_thread("replica-disk", move || {
            // The call drops its captures first: the caller may then stop a replica and open its files again.
            let answer = call();
            drop(under_way);
            // The caller may have timed out.
            let _ = done.send(answer);
        });
        match started {
            Ok(thread) => thread.detach(),
            Err(error) => tracing::warn!(%error, "no thread for a call to a disk"),
        }
        Some(answer)
    }
}
