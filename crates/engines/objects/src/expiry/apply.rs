//! Commits the due actions of a page. Each batch guards the revisions of the judged record and of the bucket, so a client's
//! change of tags, rules or versioning wins. The ledger refuses to remove a locked version.

use futures::StreamExt as _;
use kv::KvError;
use lifecycle::VersionAction;
use object_records::bucket::Versioning;
use object_records::lifecycle_scan::ScanPosition;
use object_records::replica::ChangeCause;
use object_records::version::Version;
use object_records::{Place, upload};
use runtime::Urgency;
use types::StorageClass;

use super::page::{DueRecord, DueSubject, RuleJudge};
use crate::error::Failure;
use crate::metadata::ledger::Ledger;
use crate::metadata::versions::{KeyState, StoredObject, StoredVersion};
use crate::settings::feeds::ReplicationStatus;

/// Concurrent commits share a sync of the metadata store.
const EXPIRIES_AT_ONCE: usize = 64;
/// A transition may take long, and other buckets wait.
const TRANSITIONS_PER_STEP: usize = 4;

/// The outcome of one step.
#[derive(Default)]
pub(super) struct StepReport {
    /// The place of the next step; `None` at the end of the scan.
    pub(super) next: Option<ScanPosition>,
    /// The records before that place.
    pub(super) examined: u64,
    /// Whether a record or the bucket changed before its action committed.
    pub(super) has_conflict: bool,
    /// The last failure of a single record.
    pub(super) failure: Option<String>,
}

enum ActionOutcome {
    /// The label for the metric.
    Done(&'static str),
    Conflict,
    /// A lock or replication keeps the version, or the marker hides one.
    Refused,
}

impl RuleJudge<'_> {
    /// Applies the rules to the page at `position`.
    pub(super) async fn step(&self, position: &ScanPosition) -> Result<StepReport, Failure> {
        let turn = self.engine.inner.throttle.turn(Urgency::Upkeep).await;
        let mut report = StepReport::default();
        let Some(page) = self.read_page(position).await? else { return Ok(report) };
        let (mut expiries, mut moves) = (Vec::new(), Vec::new());
        for due in self.judge_page(&page).await? {
            match due {
                Ok(due) if due.actions.first() == Some(&VersionAction::Expire) => {
                    expiries.push(self.expire_owned(due));
                }
                Ok(due) => moves.push(due),
                Err(damaged) => report.note_failure(&damaged),
            }
        }
        let expiries = futures::stream::iter(expiries).buffer_unordered(EXPIRIES_AT_ONCE);
        for (mut due, outcome) in expiries.collect::<Vec<_>>().await {
            if !report.settles(outcome)? && due.actions.len() > 1 {
                due.actions.remove(0);
                moves.push(due);
            }
        }
        // A transition takes its own turns.
        drop(turn);
        moves.sort_unstable_by_key(|due| due.index);
        for due in moves.iter().take(TRANSITIONS_PER_STEP) {
            for action in &due.actions {
                let outcome = match action {
                    VersionAction::Expire => self.expire(due).await,
                    VersionAction::Transition(class) => self.transition(due, class).await,
                };
                if report.settles(outcome)? {
                    break;
                }
            }
        }
        let examined = moves.get(TRANSITIONS_PER_STEP).map_or(page.entries.len(), |due| due.index);
        let from = page.entries.get(examined).map_or(&page.end, |entry| &entry.key);
        let next = Some(ScanPosition { phase: page.phase, from: from.as_bytes().to_vec() });
        Ok(StepReport { next, examined: examined as u64, ..report })
    }

    async fn expire_owned<'r>(
        &self,
        due: DueRecord<'r>,
    ) -> (DueRecord<'r>, Result<ActionOutcome, Failure>) {
        let outcome = self.expire(&due).await;
        (due, outcome)
    }

    async fn expire(&self, due: &DueRecord<'_>) -> Result<ActionOutcome, Failure> {
        let (engine, bucket) = (self.engine, self.bucket);
        let place = Place { home: bucket.home, key: &due.key };
        let stored = match &due.subject {
            DueSubject::Version(stored) => stored.as_ref(),
            DueSubject::Upload(id, read) => {
                let mut ledger = Ledger::new(engine.now());
                ledger.bucket_unchanged(&bucket)?;
                let record = upload::key(place.home, place.key, *id);
                engine.give_up(&mut ledger, place.home, record, *id, read).await?;
                return self.commit(ledger, "aborted").await;
            }
        };
        if self.awaits_replication(&due.key, stored).await? {
            return Ok(ActionOutcome::Refused);
        }
        let is_versioned_head = stored.is_head && bucket.flags.versioning != Versioning::Off;
        let planned = match stored.version {
            Version::Object(_) if is_versioned_head => {
                engine
                    .plan_marker(
                        place,
                        KeyState { bucket, head: Some(stored.clone()) },
                        ChangeCause::Lifecycle,
                    )
                    .await?
            }
            // Each new version of a key changes its head, so the guard on the marker keeps this answer true.
            Version::Marker(_)
                if stored.is_head && engine.read_successor(place, stored).await?.is_some() =>
            {
                return Ok(ActionOutcome::Refused);
            }
            _ => {
                let ledger = Ledger::new(engine.now()).caused_by(ChangeCause::Lifecycle);
                Some(engine.plan_removal(place, &bucket, stored, false, ledger).await?)
            }
        };
        match planned {
            Some((ledger, _)) => self.commit(ledger, "expired").await,
            None => Ok(ActionOutcome::Conflict),
        }
    }

    /// As on AWS, the rules spare a version that replication has not sent, or has given up.
    async fn awaits_replication(&self, key: &str, stored: &StoredVersion) -> Result<bool, Failure> {
        let (facts, untagged) = (stored.version.replication(), &Default::default());
        if !self.bucket.is_replicated() || facts.cause != ChangeCause::Client {
            return Ok(false);
        }
        let tags = stored.version.object().map_or(untagged, |object| &object.tags);
        let status = self.engine.sending_status(&self.bucket, key, tags, facts, stored.revision);
        Ok(Box::pin(status).await?.is_some_and(|status| status != ReplicationStatus::Completed))
    }

    async fn commit(&self, ledger: Ledger, label: &'static str) -> Result<ActionOutcome, Failure> {
        let mut batch = ledger.finish();
        // Also an expiry that adds a delete marker: each version gets one at most.
        batch.frees_room();
        let is_committed = self.engine.commit_once(batch).await?.is_committed();
        Ok(if is_committed { ActionOutcome::Done(label) } else { ActionOutcome::Conflict })
    }

    async fn transition(
        &self,
        due: &DueRecord<'_>,
        class: &StorageClass,
    ) -> Result<ActionOutcome, Failure> {
        let DueSubject::Version(stored) = &due.subject else { return Ok(ActionOutcome::Refused) };
        let Some(object) = stored.version.object().cloned() else {
            return Ok(ActionOutcome::Refused);
        };
        if self.awaits_replication(&due.key, stored).await? {
            return Ok(ActionOutcome::Refused);
        }
        let (bucket, revision, is_head) = (self.bucket, stored.revision, stored.is_head);
        let stored = StoredObject { bucket, object, revision, is_head, beside: None };
        let place = Place { home: bucket.home, key: &due.key };
        let is_moved = Box::pin(self.engine.transition(place, &stored, class)).await?;
        Ok(if is_moved { ActionOutcome::Done("transitioned") } else { ActionOutcome::Conflict })
    }
}

impl StepReport {
    /// Notes the outcome of an action. Whether it makes the record's further actions void.
    ///
    /// # Errors
    /// A failure of the metadata store, which would hit the following records too.
    fn settles(&mut self, outcome: Result<ActionOutcome, Failure>) -> Result<bool, Failure> {
        match outcome {
            Ok(ActionOutcome::Done(label)) => count_action(label),
            Ok(ActionOutcome::Conflict) => self.has_conflict = true,
            Ok(ActionOutcome::Refused) | Err(Failure::Lock(_)) => return Ok(false),
            Err(
                failure @ (Failure::Kv(KvError::Unavailable(_))
                | Failure::Unknown
                | Failure::Fenced),
            ) => {
                return Err(failure);
            }
            Err(failure) => {
                self.note_failure(&failure);
                return Ok(false);
            }
        }
        Ok(true)
    }

    fn note_failure(&mut self, failure: &impl ToString) {
        count_action("failed");
        self.failure = Some(failure.to_string());
    }
}

fn count_action(result: &'static str) {
    metrics::counter!("undercroft_lifecycle_actions_total", "result" => result).increment(1);
}
