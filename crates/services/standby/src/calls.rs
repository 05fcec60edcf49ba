//! Gives each call of the primary's parts a serial, and stores that of its reply.

use std::sync::{Arc, Weak};

use bytes::Bytes;
use parking_lot::Mutex;

use crate::line::SiteLine;
use crate::link::LinkError;
use crate::part::PartError;
use crate::records::PairReading;
use crate::serials::{self, CallSerials, Serials};
use crate::site::LocalSite;
use crate::wire;

/// The calls of one leader in one epoch and copy.
pub(crate) struct NumberedCalls {
    site: LocalSite,
    line: SiteLine,
    /// The records as they were when these calls began.
    pair: PairReading,
    /// The newest serial that was issued here. It is `None` at first and after a failure, until the standby has shown that it
    /// has no later one.
    confirmed: Mutex<Option<u64>>,
    /// A lower bound of the serial of each call that awaits its reply.
    open: Mutex<Vec<Weak<u64>>>,
}

impl NumberedCalls {
    pub(crate) fn new(site: LocalSite, line: SiteLine, pair: PairReading) -> Self {
        Self { site, line, pair, confirmed: Mutex::default(), open: Mutex::default() }
    }

    pub(crate) async fn call(&self, name: &str, body: Bytes) -> Result<Bytes, LinkError> {
        let outcome = self.exchange(name, body).await;
        if !matches!(outcome, Ok(_) | Err(LinkError::Part(_))) {
            *self.confirmed.lock() = None;
        }
        outcome
    }

    async fn exchange(&self, name: &str, body: Bytes) -> Result<Bytes, LinkError> {
        let pair = self.confirmed_reading().await?;
        // The call counts as open before it has its serial, so no other call raises the standby's floor above that.
        let least_serial = Arc::new(pair.standing.serials.sent + 1);
        let oldest_open = self.note_open(&least_serial);
        let stored = self.site.issue_serial(&pair).await.map_err(LinkError::Local)?;
        if let Some(newest) = &mut *self.confirmed.lock() {
            *newest = stored.sent.max(*newest);
        }
        let serials = CallSerials { serial: stored.sent, oldest_open, received: stored.received };
        let mut reply = self.line.call(name, self.pair.standing.terms(), serials, body).await?;
        let received = wire::take_serial(&mut reply)?;
        // The part may discard its record of a change as soon as it has this reply.
        let goal = Serials { received, ..Serials::default() };
        self.site.raise_serials(&pair.site, goal).await.map_err(LinkError::Local)?;
        Ok(reply)
    }

    /// This site's records, if the standby has no serial that they lack.
    async fn confirmed_reading(&self) -> Result<PairReading, LinkError> {
        let confirmed = *self.confirmed.lock();
        if let Some(newest) = confirmed {
            let pair = self.read().await.map_err(LinkError::Local)?;
            if pair.standing.serials.sent >= newest {
                return Ok(pair);
            }
        }
        let standby = self.line.standing().await?;
        let pair = self.read().await.map_err(LinkError::Local)?;
        if pair.standing.lacks_serial_known_to(&standby) {
            return Err(LinkError::Local(serials::went_back()));
        }
        *self.confirmed.lock() = Some(pair.standing.serials.sent);
        Ok(pair)
    }

    async fn read(&self) -> Result<PairReading, PartError> {
        self.site.read_in_copy(&self.pair.site).await
    }

    /// Counts a call as open while `least_serial` lives. Returns the lowest bound of all open calls.
    fn note_open(&self, least_serial: &Arc<u64>) -> u64 {
        let mut open = self.open.lock();
        open.retain(|call| call.strong_count() > 0);
        open.push(Arc::downgrade(least_serial));
        open.iter().filter_map(Weak::upgrade).fold(**least_serial, |oldest, it| oldest.min(*it))
    }
}
