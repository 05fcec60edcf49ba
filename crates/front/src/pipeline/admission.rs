//! Admission: limits the authenticated requests in flight, and marks them as foreground work.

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
    waiting: AtomicUsize,
    max_waiting: usize,
    max_wait: Duration,
    throttle: Option<Arc<Throttle>>,
}

/// A request's place among those in flight, released on drop.
pub(super) struct Ticket {
    _place: OwnedSemaphorePermit,
    _foreground: Option<Foreground>,
}

impl Admission {
    pub(super) fn new(config: &PipelineConfig) -> Self {
        Self {
            clock: config.runtime.clock.clone(),
            places: Arc::new(Semaphore::new(config.max_in_flight)),
            waiting: AtomicUsize::new(0),
            max_waiting: config.max_in_flight,
            max_wait: config.admission_wait,
            throttle: config.throttle.clone(),
        }
    }

    pub(super) async fn admit(&self) -> Result<Ticket, Busy> {
        // Background work yields to a waiting request, too.
        let foreground = self.throttle.as_ref().map(Throttle::foreground);
        let place = match self.places.clone().try_acquire_owned() {
            Ok(place) => place,
            Err(_) => self.wait().await?,
        };
        Ok(Ticket { _place: place, _foreground: foreground })
    }

    async fn wait(&self) -> Result<OwnedSemaphorePermit, Busy> {
        let ahead = self.waiting.fetch_add(1, Ordering::Relaxed);
        let _waiting = Waiting(&self.waiting);
        if ahead >= self.max_waiting {
            return Err(Busy);
        }
        let place = self.places.clone().acquire_owned();
        runtime::timeout(&*self.clock, self.max_wait, place).await.and_then(Result::ok).ok_or(Busy)
    }
}

/// Leaves the queue on drop, also when the client disconnects.
struct Waiting<'a>(&'a AtomicUsize);

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}
