//! Two sites, with the changes of roles in the order in which the pair makes them.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use runtime::{Clock as _, SimEntropy};
use standby::{Kept, PartError, PartMode, SendProgress, SiteLink, SitePart as _};
use tenancy::site::SiteRole;

use super::line::{LineState, TestLine, Weather};
use super::site::{Site, TUNING, TestClock};
use crate::tuning::Tuning;

/// A sender that needs more steps is stuck.
const STEPS_MAX: usize = 20_000;

pub(super) struct Pair {
    pub(super) primary: Site,
    pub(super) standby: Site,
    pub(super) clock: Arc<TestClock>,
    pub(super) line: Arc<Mutex<LineState>>,
    dice: Arc<SimEntropy>,
}

impl Pair {
    pub(super) async fn new() -> Self {
        let mut pair = Self::unpaired(0, TUNING).await;
        pair.pair().await;
        pair
    }

    /// One site has a sliced store, and the other has not.
    pub(super) async fn unpaired(seed: u64, tuning: Tuning) -> Self {
        let clock = TestClock::new();
        Self {
            primary: Site::start(clock.clone(), 4 * seed + seed % 2, tuning).await,
            standby: Site::start(clock.clone(), 4 * seed + 3 - seed % 2, tuning).await,
            clock,
            line: Arc::default(),
            dice: Arc::new(SimEntropy::new(!seed)),
        }
    }

    pub(super) async fn pair(&mut self) {
        self.primary.take_role(SiteRole::Primary, PartMode::Leading).await;
        self.standby.take_role(SiteRole::Standby, PartMode::Following).await;
    }

    pub(super) fn set_weather(&self, weather: Weather) {
        self.line.lock().weather = weather;
    }

    pub(super) async fn step(&self) -> Result<SendProgress, PartError> {
        let line = TestLine {
            state: self.line.clone(),
            dice: self.dice.clone(),
            to: self.standby.part.clone(),
            site: self.standby.record.clone(),
        };
        self.primary.part.send(&SiteLink::new(Arc::new(line)), &self.primary.record).await
    }

    /// Sends until a step's result is `wanted`.
    pub(super) async fn send_until(&self, wanted: impl Fn(&SendProgress) -> bool) -> SendProgress {
        let mut last = None;
        for _ in 0..STEPS_MAX {
            match self.step().await {
                Ok(progress) if wanted(&progress) => return progress,
                Ok(progress) if progress.has_more => last = Some(Ok(progress)),
                other => {
                    last = Some(other);
                    self.clock.sleep(Duration::from_micros(200)).await;
                }
            }
        }
        panic!("the sender is stuck at {last:?}");
    }

    /// Sends until the sender claims that the standby has all that was acknowledged, except what it names.
    pub(super) async fn send_all(&self) -> SendProgress {
        let now = Some(self.clock.monotonic());
        self.send_until(|progress| progress.complete_at > now).await
    }

    /// The same, until it names nothing.
    pub(super) async fn catch_up(&self) {
        let now = Some(self.clock.monotonic());
        self.send_until(|progress| progress.complete_at > now && progress.missing.is_empty()).await;
    }

    pub(super) async fn assert_equal(&self) {
        let ours = self.primary.view().await;
        let theirs = self.standby.view().await;
        let differing = ours.iter().zip(&theirs).find(|(ours, theirs)| ours != theirs);
        assert!(differing.is_none(), "{differing:#?}");
        assert_eq!(ours, theirs);
    }

    pub(super) async fn catch_up_and_compare(&self) {
        self.catch_up().await;
        self.assert_equal().await;
    }

    /// Lets the late calls arrive, the oldest last.
    pub(super) async fn deliver_late_calls(&self) {
        let late = std::mem::take(&mut self.line.lock().late);
        for call in late.iter().rev() {
            // Nothing waits for its reply.
            let _ = call.arrive().await;
        }
    }

    pub(super) async fn switch_over(&mut self) {
        self.primary.take_role(SiteRole::HandingOver, PartMode::Frozen).await;
        self.catch_up().await;
        self.primary.record.epoch += 1;
        self.primary.take_role(SiteRole::Standby, PartMode::Following).await;
        self.standby.record.epoch += 1;
        self.standby.take_role(SiteRole::TakingOver, PartMode::Leading).await;
        self.standby.take_role(SiteRole::Primary, PartMode::Leading).await;
        std::mem::swap(&mut self.primary, &mut self.standby);
    }

    /// Promotes the standby as it is. The former primary then rejoins.
    pub(super) async fn promote_and_rejoin(&mut self) {
        self.standby.record.epoch += 1;
        self.standby.take_role(SiteRole::TakingOver, PartMode::Leading).await;
        self.standby.record.copy += 1;
        self.standby.take_role(SiteRole::Primary, PartMode::Leading).await;
        self.primary.take_role(SiteRole::Replaced, PartMode::Frozen).await;
        self.primary.record = self.standby.record.clone();
        self.primary.take_role(SiteRole::Standby, PartMode::Following).await;
        std::mem::swap(&mut self.primary, &mut self.standby);
    }

    pub(super) async fn kept(&self) -> Vec<Kept> {
        self.standby.part.kept().await.expect("the kept buckets")
    }

    pub(super) async fn only_kept(&self) -> Kept {
        let [kept] = self.kept().await.try_into().expect("one kept bucket");
        kept
    }

    /// Lets `time` pass, and the standby discard what is due then.
    pub(super) async fn expire_after(&self, time: Duration) {
        self.clock.advance(time);
        self.standby.part.expire_kept(&self.standby.record).await.expect("an expiry");
    }
}
