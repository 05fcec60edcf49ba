//! Admission: limits the requests in flight, and marks them as foreground work.
//!
//! Anonymous requests hold at most half of the places and have a queue of their own, so they cannot starve signed requests.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use runtime::{Clock, Foreground, Throttle};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::PipelineConfig;
use crate::bodies::Busy;

pub(super) struct Admission {
    clock: Arc<dyn Clock>,
    places: Arc<Semaphore>,
    /// An anonymous request needs one of these before it waits for a place.
    anonymous_passes: Arc<Semaphore>,
    signed_waiting: AtomicUsize,
    anonymous_waiting: AtomicUsize,
    /// For each of the two queues.
    max_waiting: usize,
    max_wait: Duration,
    throttle: Option<Arc<Throttle>>,
}

/// A request's place among those in flight, released on drop.
pub(super) struct Ticket {
    _place: OwnedSemaphorePermit,
    anonymous_pass: Option<OwnedSemaphorePermit>,
    _foreground: Option<Foreground>,
}

impl Ticket {
    pub(super) fn is_anonymous(&self) -> bool {
        self.anonymous_pass.is_some()
    }
}

impl Admission {
    pub(super) fn new(config: &PipelineConfig) -> Self {
        Self {
            clock: config.runtime.clock.clone(),
            places: Arc::new(Semaphore::new(config.max_in_flight)),
            anonymous_passes: Arc::new(Semaphore::new((config.max_in_flight / 2).max(1))),
            signed_waiting: AtomicUsize::new(0),
            anonymous_waiting: AtomicUsize::new(0),
            max_waiting: config.max_in_flight,
            max_wait: config.admission_wait,
            throttle: config.throttle.clone(),
        }
    }

    pub(super) async fn admit(&self, is_anonymous: bool) -> Result<Ticket, Busy> {
        let mut pass = None;
        if is_anonymous {
            pass = Some(self.acquire(&self.anonymous_passes, &self.anonymous_waiting).await?);
        }
        // Background work yields to a waiting request, too.
        let foreground = self.throttle.as_ref().map(Throttle::foreground);
        let queue = if is_anonymous { &self.anonymous_waiting } else { &self.signed_waiting };
        let place = self.acquire(&self.places, queue).await?;
        Ok(Ticket { _place: place, anonymous_pass: pass, _foreground: foreground })
    }

    async fn acquire(
        &self,
        permits: &Arc<Semaphore>,
        queue: &AtomicUsize,
    ) -> Result<OwnedSemaphorePermit, Busy> {
        if let Ok(permit) = permits.clone().try_acquire_owned() {
            return Ok(permit);
        }
        let ahead = queue.fetch_add(1, Ordering::Relaxed);
        let _waiting = Waiting(queue);
        if ahead >= self.max_waiting {
            return Err(Busy);
        }
        let permit = permits.clone().acquire_owned();
        runtime::timeout(&*self.clock, self.max_wait, permit).await.and_then(Result::ok).ok_or(Busy)
    }
}

/// Leaves the queue on drop, also when the client disconnects.
struct Waiting<'a>(&'a AtomicUsize);

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}
