//! The hold on writes while a starting primary asks whether it has been replaced.

use std::time::Duration;

use kv::KvError;
use runtime::{Gauge, Progress, Worker};
use tenancy::site::WriteHold;

use crate::roles::LeaderFacts;
use crate::site::LocalSite;

/// A primary whose standby is silent takes writes after this time.
const HOLD_MAX: Duration = Duration::from_secs(10);
const LOOK_AGAIN: Duration = Duration::from_millis(100);

impl LocalSite {
    /// Holds this process's writes back if its site might take any. If this returns a hold, the caller must run [`Self::end_hold`].
    ///
    /// # Errors
    /// Those of the store.
    #[runtime::boxed]
    pub async fn begin_hold(&self) -> Result<Option<WriteHold>, KvError> {
        let own = self.read().await?.map(|pair| pair.standing);
        if !own.is_some_and(|own| own.leads() || !own.state.is_settled) {
            return Ok(None);
        }
        let hold = self.config.gate.write_hold();
        hold.begin();
        Ok(Some(hold.clone()))
    }

    /// Ends the hold once the other site has confirmed this one's role, has been silent for 10 seconds, or has replaced it. In the
    /// last case the parts are frozen first.
    #[runtime::boxed]
    pub async fn end_hold(&self) {
        let began_at = self.monotonic();
        while !matches!(self.may_end_hold(began_at).await, Ok(true)) {
            self.sleep(LOOK_AGAIN).await;
        }
        self.config.gate.write_hold().end();
    }

    async fn may_end_hold(&self, began_at: Duration) -> Result<bool, KvError> {
        let Some(pair) = self.read().await? else { return Ok(true) };
        let own = &pair.standing;
        if !own.leads() {
            return Ok(own.state.is_settled);
        }
        let asked = async { self.line(&pair.site).ok()?.standing().await.ok() };
        // Even a late start asks once.
        let wait = HOLD_MAX.saturating_sub(self.since(began_at)).max(Duration::from_secs(1));
        let Some(other) =
            runtime::timeout(&*self.config.runtime.clock, wait, asked).await.flatten()
        else {
            let is_over = self.since(began_at) >= HOLD_MAX;
            if is_over {
                tracing::warn!(
                    other = pair.site.other_url,
                    "the other site does not answer, so this one takes writes; if that site was promoted, stop this one"
                );
            }
            return Ok(is_over);
        };
        if other.epoch <= own.epoch || own.state.is_leaving {
            return Ok(true);
        }
        if let Some(replaced) = own.decide(Some(&other), LeaderFacts::default()) {
            self.advance(&pair, &replaced).await?;
            (self.config.wake)();
        }
        Ok(false)
    }
}

/// A worker that begins only after the hold, so that a replaced site expires nothing.
pub struct HeldWorker {
    /// The worker.
    pub worker: Box<dyn Worker>,
    /// See [`LocalSite::begin_hold`].
    pub hold: WriteHold,
}

#[async_trait::async_trait]
impl Worker for HeldWorker {
    fn name(&self) -> &'static str {
        self.worker.name()
    }

    fn about(&self) -> &'static str {
        self.worker.about()
    }

    fn is_local(&self) -> bool {
        self.worker.is_local()
    }

    async fn step(&mut self) -> Result<Progress, String> {
        if self.hold.is_on() { Ok(Progress::Idle(LOOK_AGAIN)) } else { self.worker.step().await }
    }

    fn round_asked(&mut self) {
        self.worker.round_asked();
    }

    fn gauge(&self) -> Gauge {
        self.worker.gauge()
    }
}
