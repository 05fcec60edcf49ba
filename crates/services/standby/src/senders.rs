//! The loops in which the primary's leader sends, one for each part, so that a part that fails holds back no other.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use runtime::Backoff;
use tenancy::site::{SiteRecord, SiteRole};
use tokio::task::JoinSet;

use crate::answers::PART_PREFIX;
use crate::calls::NumberedCalls;
use crate::line::SiteLine;
use crate::link::{LinkError, OtherParts, PartCalls, SiteLink};
use crate::part::{SendProgress, SitePart};
use crate::records::PairReading;
use crate::report::{PartReport, bounded, bounded_text, millis};
use crate::site::LocalSite;

const IDLE_PAUSE: Duration = Duration::from_millis(200);
/// Clients wait during a switchover.
const HANDOVER_PAUSE: Duration = Duration::from_millis(20);
const ERROR_PAUSES: Backoff = Backoff::new(Duration::from_millis(100), Duration::from_secs(2));

/// The time until which this process counts as the leader, on the monotonic clock. A worker that has lost the lease or is paused
/// takes no more steps, so its tasks end by this.
#[derive(Clone, Default)]
pub(crate) struct LeaderTerm(Arc<Mutex<Duration>>);

impl LeaderTerm {
    pub(crate) fn extend_to(&self, end: Duration) {
        *self.0.lock() = end;
    }

    pub(crate) fn lasts_at(&self, now: Duration) -> bool {
        now < *self.0.lock()
    }
}

/// The loops of one epoch, copy and address. Dropping this ends them.
pub(crate) struct PartSenders {
    calls: Arc<SignedCalls>,
    _loops: JoinSet<()>,
}

struct SignedCalls {
    line: NumberedCalls,
    pair: Mutex<PairReading>,
    parts: Vec<Arc<Mutex<SenderState>>>,
}

struct SenderState {
    name: &'static str,
    /// See [`SitePart::leaves_stale_data`].
    leaves_stale_data: bool,
    progress: SendProgress,
    /// The time at which the verdict in `progress` had its age, on the monotonic clock.
    judged_at: Duration,
    error: Option<String>,
}

#[async_trait::async_trait]
impl PartCalls for SignedCalls {
    async fn call(&self, part: &str, name: &str, body: Bytes) -> Result<Bytes, LinkError> {
        self.line.call(&format!("{PART_PREFIX}{part}/{name}"), body).await
    }

    fn other_parts(&self, part: &str) -> OtherParts {
        let mut others = OtherParts { complete_at: Some(Duration::MAX), has_stale_data: false };
        for other in &self.parts {
            let SenderState { name, leaves_stale_data, progress, .. } = &*other.lock();
            if *name != part {
                // `None` is the least of all.
                others.complete_at = others.complete_at.min(progress.complete_at);
                others.has_stale_data |= *leaves_stale_data && !progress.missing.is_empty();
            }
        }
        others
    }
}

impl PartSenders {
    pub(crate) fn start(
        site: &LocalSite,
        pair: &PairReading,
        line: SiteLine,
        term: &LeaderTerm,
    ) -> Self {
        let states = site.config.parts.iter().map(|part| SenderState::new(&**part));
        let calls = Arc::new(SignedCalls {
            line: NumberedCalls::new(site.clone(), line, pair.clone()),
            pair: Mutex::new(pair.clone()),
            parts: states.map(|state| Arc::new(Mutex::new(state))).collect(),
        });
        let mut loops = JoinSet::new();
        for (part, state) in site.config.parts.iter().zip(calls.parts.clone()) {
            loops.spawn(send(site.clone(), part.clone(), calls.clone(), state, term.clone()));
        }
        Self { calls, _loops: loops }
    }

    /// Gives the loops the newest records. Returns `false` if these need other loops.
    pub(crate) fn follow(&self, pair: &PairReading) -> bool {
        let identity = |it: &PairReading| {
            (it.standing.terms(), it.site.pair.clone(), it.site.other_url.clone())
        };
        let mut known = self.calls.pair.lock();
        // The loops sign with the secret of their start.
        let has_same_secret = known.site.sealed_secret == pair.site.sealed_secret;
        let is_same =
            identity(&known) == identity(pair) && has_same_secret && pair.standing.leads();
        if is_same {
            *known = pair.clone();
        }
        is_same
    }

    /// Whether the standby has every change that was acknowledged until `moment`, and can read it.
    pub(crate) fn are_complete_after(&self, moment: Duration) -> bool {
        self.calls.parts.iter().all(|part| {
            let part = part.lock();
            let SendProgress { complete_at, missing, verdict, .. } = &part.progress;
            let is_readable = verdict.is_none_or(|verdict| verdict.is_readable());
            is_readable && missing.is_empty() && *complete_at > Some(moment)
        })
    }

    /// The parts' progress, with ages at `now`.
    pub(crate) fn reports(&self, now: Duration) -> Vec<PartReport> {
        let report = |part: &Arc<Mutex<SenderState>>| {
            let SenderState { name, progress, judged_at, error, .. } = &*part.lock();
            PartReport {
                name: (*name).to_owned(),
                loss_ms: progress.complete_at.map(|at| millis(now.saturating_sub(at))),
                missing: progress.missing.clone(),
                verdict: progress.verdict.map(|it| it.aged(now.saturating_sub(*judged_at))),
                lost_at_primary: progress.lost_at_primary.clone(),
                copying: progress.copying.clone(),
                error: error.clone(),
            }
        };
        self.calls.parts.iter().map(report).collect()
    }
}

async fn send(
    site: LocalSite,
    part: Arc<dyn SitePart>,
    calls: Arc<SignedCalls>,
    state: Arc<Mutex<SenderState>>,
    term: LeaderTerm,
) {
    let link = SiteLink::new(calls.clone());
    let mut error_pauses = ERROR_PAUSES;
    while term.lasts_at(site.monotonic()) {
        let record: SiteRecord = calls.pair.lock().site.clone();
        let outcome = match runtime::catch_async_panic(part.send(&link, &record)).await {
            Ok(outcome) => outcome.map_err(|error| error.message),
            Err(panicked) => Err(panicked.to_string()),
        };
        let is_handing_over = record.role == SiteRole::HandingOver;
        let pause = match &outcome {
            Ok(progress) if progress.has_more => Duration::ZERO,
            Ok(_) if is_handing_over => HANDOVER_PAUSE,
            Ok(_) => IDLE_PAUSE,
            Err(_) if is_handing_over => IDLE_PAUSE,
            Err(_) => error_pauses.next_pause(),
        };
        if outcome.is_ok() {
            error_pauses.reset();
        }
        state.lock().note(outcome, site.monotonic());
        if pause.is_zero() {
            tokio::task::yield_now().await;
        } else {
            site.sleep(pause).await;
        }
    }
}

impl SenderState {
    fn new(part: &dyn SitePart) -> Self {
        Self {
            name: part.name(),
            leaves_stale_data: part.leaves_stale_data(),
            progress: SendProgress::default(),
            judged_at: Duration::ZERO,
            error: None,
        }
    }

    fn note(&mut self, outcome: Result<SendProgress, String>, now: Duration) {
        match outcome {
            Ok(SendProgress {
                complete_at, missing, verdict, lost_at_primary, copying, ..
            }) => {
                if verdict.is_some() {
                    self.progress.verdict = verdict;
                    self.judged_at = now;
                }
                self.progress.lost_at_primary = bounded(lost_at_primary);
                // The worker looks only once a second, so a step without a moment keeps the former one, with its exceptions.
                let is_former_kept = complete_at.is_none() && self.progress.complete_at.is_some();
                if !is_former_kept || !missing.is_empty() {
                    self.progress.missing = bounded(missing);
                }
                self.progress.complete_at = complete_at.or(self.progress.complete_at);
                self.progress.copying = copying;
                self.error = None;
            }
            Err(error) => {
                let error = bounded_text(&error);
                if self.error.is_none() {
                    tracing::warn!(
                        part = self.name,
                        error,
                        "sending to the standby failed; it is tried again"
                    );
                }
                self.error = Some(error);
            }
        }
    }
}
