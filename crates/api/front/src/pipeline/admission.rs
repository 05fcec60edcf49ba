//! Admission: limits the requests in flight, and marks them as foreground work.
//!
//! No tenant can take all places, and each has a queue of its own. Anonymous requests hold at most half of the places.

use std::sync::Arc;
use std::time::Duration;

use runtime::{Claimant, Clock, FairPermit, FairSemaphore, Foreground, Throttle};

use super::PipelineConfig;
use super::rates::OverRate;
use crate::bodies::{BodyError, Busy};

/// The reason why a request was not admitted. The client should retry it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum AdmitError {
    /// The queue is full, or the wait ran out.
    #[error(transparent)]
    Busy(#[from] Busy),
    /// The tenant exceeds its rate limit.
    #[error(transparent)]
    OverRate(#[from] OverRate),
}

impl From<AdmitError> for BodyError {
    fn from(error: AdmitError) -> Self {
        match error {
            AdmitError::Busy(busy) => Self::Busy(busy),
            AdmitError::OverRate(over) => Self::OverRate(over),
        }
    }
}

pub(super) struct Admission {
    clock: Arc<dyn Clock>,
    places: FairSemaphore,
    /// An anonymous request needs one of these before it waits for a place.
    anonymous_passes: FairSemaphore,
    /// For each queue.
    max_waiting: usize,
    max_wait: Duration,
    throttle: Option<Arc<Throttle>>,
}

/// A request's place among those in flight, released on drop.
pub(super) struct Ticket {
    _place: FairPermit,
    anonymous_pass: Option<FairPermit>,
    pub(super) foreground: Option<Arc<Foreground>>,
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
            places: FairSemaphore::new(config.max_in_flight),
            anonymous_passes: FairSemaphore::new((config.max_in_flight / 2).max(1)),
            max_waiting: config.max_in_flight,
            max_wait: config.admission_wait,
            throttle: config.throttle.clone(),
        }
    }

    pub(super) async fn admit(&self, claimant: Claimant) -> Result<Ticket, Busy> {
        let mut pass = None;
        if claimant == Claimant::Anonymous {
            // The passes have no other takers, so none need stay free.
            pass = Some(self.acquire(&self.anonymous_passes, Claimant::Server).await?);
        }
        // Background work yields to a waiting request, too.
        let foreground = self.throttle.as_ref().map(|throttle| Arc::new(throttle.foreground()));
        let place = self.acquire(&self.places, claimant).await?;
        Ok(Ticket { _place: place, anonymous_pass: pass, foreground })
    }

    async fn acquire(
        &self,
        permits: &FairSemaphore,
        claimant: Claimant,
    ) -> Result<FairPermit, Busy> {
        if permits.waiting(claimant) >= self.max_waiting {
            return Err(Busy);
        }
        runtime::timeout(&*self.clock, self.max_wait, permits.acquire(claimant, 1))
            .await
            .ok_or(Busy)
    }
}
