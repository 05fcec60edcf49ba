//! Carries out a link's tasks, and keeps the mark of failure on each version.
//!
//! A version is marked before it is parked, and only evidence from the target clears the mark. Status and lifecycle read
//! nothing but the mark and the cursor, so 0.3 also spares a parked version.

use std::sync::atomic::Ordering;
use std::time::Duration;

use bucket_rules::ReplicationRule;
use feed::{DeliveryOutcome, Feed, ParkedEntry, ParkingClass};
use object_records::change::REPLICATION_CONSUMERS;
use object_records::replica::ChangeCause;
use object_records::version::VersionName;
use objects::ExportedVersion;

use crate::blame::SendEffect;
use crate::fault::{LinkOutage, SendError, SendRefusal};
use crate::link::{Evidence, SendOutcome, TargetState};
use crate::reason::failure_reason;
use crate::sink::LinkSink;
use crate::task::{LinkTask, TaskKind};

/// A version with the rule that sends it.
pub(crate) struct RuledVersion<'a> {
    pub(crate) key: &'a str,
    pub(crate) found: ExportedVersion,
    pub(crate) rule: &'a ReplicationRule,
}

impl RuledVersion<'_> {
    pub(crate) fn is_marked(&self) -> bool {
        self.found.version.replication().failed_slots >> self.rule.slot & 1 == 1
    }

    /// Whether it is younger than its rule, or the rule takes existing versions too.
    pub(crate) fn is_covered(&self) -> bool {
        self.rule.covers(self.found.version.replication().written_under)
    }

    /// Whether it is a delete marker from a time when the rules sent none.
    pub(crate) fn is_withheld_marker(&self) -> bool {
        let written_under = self.found.version.replication().written_under;
        self.found.version.object().is_none()
            && self
                .rule
                .deletions_of(self.key)
                .markers_since
                .is_some_and(|since| written_under < since)
    }

    pub(crate) fn is_replica(&self) -> bool {
        self.found.version.replication().cause == ChangeCause::Replica
    }

    pub(crate) fn shares_changes(&self) -> bool {
        !self.is_replica() || self.rule.replica_changes == Some(true)
    }

    pub(crate) fn task(&self, kind: TaskKind) -> LinkTask {
        let name = self.found.version.name();
        LinkTask { key: self.key.to_owned(), name, kind, revision: self.found.revision }
    }
}

impl LinkSink {
    /// The version of this name, or the current one; `None` if it is gone or no rule selects it.
    pub(crate) async fn find<'a>(
        &'a self,
        key: &'a str,
        name: Option<VersionName>,
    ) -> Result<Option<RuledVersion<'a>>, LinkOutage> {
        let found = self.link.read(key, name).await?;
        Ok(found.and_then(|found| {
            let rule = self.link.rule_for(key, &found.version)?;
            Some(RuledVersion { key, found, rule })
        }))
    }

    /// Whether the feed or a scan has yet to pass the version's last change.
    pub(crate) async fn is_pending(&self, version: &RuledVersion<'_>) -> Result<bool, LinkOutage> {
        let feed = Feed(self.link.target.bucket_id.get());
        let names = [self.link.target.name.as_str()];
        let revision = version.found.revision;
        let is_pending = feed.is_pending(&*self.feeds.kv, REPLICATION_CONSUMERS, &names, revision);
        Ok(is_pending.await?)
    }

    /// Makes one attempt at a task that is not parked.
    pub(crate) async fn attempt(&self, task: &LinkTask) -> Result<DeliveryOutcome, LinkOutage> {
        let _turn = self.link.turns.take(&task.key).await;
        if task.kind == TaskKind::Removed {
            return self.remove(task).await;
        }
        let Some(version) = self.find(&task.key, Some(task.name)).await? else {
            return Ok(DeliveryOutcome::Done);
        };
        let is_from_feed = task.kind == TaskKind::Created || task.kind.is_change();
        if is_from_feed && (!version.shares_changes() || version.is_withheld_marker()) {
            return Ok(DeliveryOutcome::Done);
        }
        // A success clears the mark, which may stand for a change of the tags.
        let owes_tags = task.kind == TaskKind::Locked && version.is_marked();
        self.send(&version, if owes_tags { TaskKind::Changed } else { task.kind }).await
    }

    /// Makes one attempt at a parked task, under today's rules.
    pub(crate) async fn attempt_parked(
        &self,
        task: &LinkTask,
        parked: &ParkedEntry,
    ) -> Result<DeliveryOutcome, LinkOutage> {
        let _turn = self.link.turns.take(&task.key).await;
        if task.kind == TaskKind::Removed {
            return Ok(self.give_way(parked, self.remove(task).await?));
        }
        let Some(version) = self.find(&task.key, Some(task.name)).await? else {
            return Ok(DeliveryOutcome::Done);
        };
        // Only the creation of an imported version overrides its earlier removal at the target.
        let is_revived = version.found.version.replication().revived_at.is_some();
        let may_revive = self.link.keeps_ids() && is_revived;
        let outcome = if !self.link.keeps_ids() && !version.found.is_head {
            self.retry_superseded(&version, task.kind, parked).await?
        } else if SendRefusal::Deleted.is(parked.cause.as_deref())
            && self.stays_deleted(&version).await?
        {
            refused(SendRefusal::Deleted)
        } else if task.kind == TaskKind::Scanned
            && SendRefusal::LaterTags.is(parked.cause.as_deref())
        {
            self.send(&version, TaskKind::Resynced).await?
        } else if task.kind == TaskKind::Created && !may_revive {
            // An earlier attempt may have arrived, so this one asks first.
            self.send(&version, TaskKind::Scanned).await?
        } else {
            self.send(&version, task.kind).await?
        };
        if let DeliveryOutcome::Stalled(cause) | DeliveryOutcome::Refused(cause) = &outcome {
            self.set_mark(task, Some(cause)).await?;
        } else if !version.is_covered() {
            self.set_mark(task, None).await?;
        }
        Ok(outcome)
    }

    /// A removal from before the rule stays here: the target may be the copy from which it is to be undone.
    pub(crate) fn sends_removal(&self, task: &LinkTask) -> bool {
        let rule = self.link.rule_of_key(&task.key);
        let rule = rule.filter(|rule| rule.deletes == Some(true));
        rule.is_some_and(|rule| task.revision.0 >= rule.deletions_of(&task.key).deletes_since)
    }

    /// Sets the mark for the cause of a `failure`, or clears it. The caller has the key's turn.
    pub(crate) async fn set_mark(
        &self,
        task: &LinkTask,
        failure: Option<&str>,
    ) -> Result<(), LinkOutage> {
        match self.find(&task.key, Some(task.name)).await? {
            Some(version) if version.is_marked() != failure.is_some() => {
                self.note(&version, failure).await
            }
            _ => Ok(()),
        }
    }

    async fn look(&self, version: &RuledVersion<'_>) -> Result<TargetState, SendError> {
        Box::pin(self.link.inspect(version.key, &version.found.version, Evidence::Headers)).await
    }

    /// A target forgets its deletions after some months, and a plain retry would then bring the version back. A target
    /// of 0.3 states no reason, and would get the whole body each time.
    async fn stays_deleted(&self, version: &RuledVersion<'_>) -> Result<bool, LinkOutage> {
        let state =
            self.look(version).await.map_err(|error| LinkOutage::Target(error.to_string()))?;
        Ok(matches!(state, TargetState::Deleted | TargetState::Missing | TargetState::Lacks))
    }

    /// A target without our ids makes each upload its current object. So a noncurrent version may go there only while
    /// the current one is parked behind it.
    async fn retry_superseded(
        &self,
        version: &RuledVersion<'_>,
        kind: TaskKind,
        parked: &ParkedEntry,
    ) -> Result<DeliveryOutcome, LinkOutage> {
        if !version.is_marked() {
            return Ok(DeliveryOutcome::Done);
        }
        if version.found.version.object().is_none() {
            self.note(version, None).await?;
            return Ok(DeliveryOutcome::Done);
        }
        // A first copy may leave millions of these, so only a resync asks the target again.
        if SendRefusal::Superseded.is(parked.cause.as_deref()) {
            return Ok(refused(SendRefusal::Superseded));
        }
        if parked.class == ParkingClass::Stalled
            && kind == TaskKind::Created
            && let Some(head) = self.find(version.key, None).await?
        {
            if head.is_marked() {
                return Ok(self.give_way(parked, self.send(version, TaskKind::Created).await?));
            }
            if self.is_pending(&head).await? {
                return Err(LinkOutage::AwaitsLaterVersion);
            }
        }
        let outcome = self.send(version, TaskKind::Scanned).await?;
        let current = self.find(version.key, Some(version.found.version.name())).await?;
        if outcome == DeliveryOutcome::Done && current.is_some_and(|it| it.is_marked()) {
            return Ok(refused(SendRefusal::Superseded));
        }
        Ok(self.give_way(parked, outcome))
    }

    /// On a target without our ids, the later versions of a key wait for a stalled change, but only for a while.
    fn give_way(&self, parked: &ParkedEntry, outcome: DeliveryOutcome) -> DeliveryOutcome {
        let age = Duration::from_millis(self.link.clock.now().0.abs_diff(parked.since_ms.0));
        let is_overdue = !self.link.keeps_ids() && age > 2 * self.feeds.tuning.retry_pause_max;
        match outcome {
            DeliveryOutcome::Stalled(cause) if is_overdue => DeliveryOutcome::Refused(cause),
            outcome => outcome,
        }
    }

    async fn remove(&self, task: &LinkTask) -> Result<DeliveryOutcome, LinkOutage> {
        if !self.sends_removal(task) {
            return Ok(DeliveryOutcome::Done);
        }
        match Box::pin(self.link.send_removal(&task.key, task.name)).await {
            Ok(()) => counted(Ok(DeliveryOutcome::Done)),
            Err(error) => self.judge(&error, SendEffect::Deletes).await,
        }
    }

    /// The caller has the key's turn.
    pub(crate) async fn send(
        &self,
        version: &RuledVersion<'_>,
        kind: TaskKind,
    ) -> Result<DeliveryOutcome, LinkOutage> {
        match Box::pin(self.transmit(version, kind)).await {
            Ok(SendOutcome::Held(_) | SendOutcome::Expired) => {}
            Ok(SendOutcome::HeldWithout(_, what)) => self.log_omission(version.key, &what),
            Ok(SendOutcome::Skipped) => return Ok(DeliveryOutcome::Done),
            // The site that wrote a replica answers for its copies.
            Ok(SendOutcome::Deleted | SendOutcome::Superseded) if version.is_replica() => {
                return Ok(DeliveryOutcome::Done);
            }
            Ok(SendOutcome::Deleted) => {
                return counted(Ok(refused(SendRefusal::Deleted)));
            }
            Ok(SendOutcome::Superseded) => {
                return counted(Ok(refused(SendRefusal::Superseded)));
            }
            Err(error) => {
                let is_object = version.found.version.object().is_some();
                let effect = if is_object { SendEffect::Stores } else { SendEffect::Deletes };
                return self.judge(&error, effect).await;
            }
        }
        if version.is_marked() || (version.found.announces_success && kind == TaskKind::Created) {
            self.note(version, None).await?;
        }
        counted(Ok(DeliveryOutcome::Done))
    }

    async fn transmit(
        &self,
        version: &RuledVersion<'_>,
        kind: TaskKind,
    ) -> Result<SendOutcome, SendError> {
        let RuledVersion { key, found, rule } = version;
        // New tags must not carry old bytes to the target. A copy that is already there still gets them.
        if kind.is_change() && !version.is_covered() {
            let state = self.look(version).await?;
            if !matches!(state, TargetState::Stale(_)) {
                return Ok(SendOutcome::Skipped);
            }
        }
        Box::pin(self.link.send(key, found, rule, kind)).await
    }

    async fn judge(
        &self,
        error: &SendError,
        effect: SendEffect,
    ) -> Result<DeliveryOutcome, LinkOutage> {
        // Quick attempts would park the whole backlog of a target that throttles.
        if matches!(error, SendError::Target(error) if matches!(error.status(), Some(429 | 503))) {
            self.link.clock.sleep(self.feeds.tuning.retry_pause_max / 10).await;
        }
        counted(self.prober.blame(&self.link, error, effect).await)
    }

    async fn note(
        &self,
        version: &RuledVersion<'_>,
        failure: Option<&str>,
    ) -> Result<(), LinkOutage> {
        let Some(source) = &self.link.source else { return Ok(()) };
        let name = version.found.version.name();
        let reason = failure.map(failure_reason);
        let noted = self.link.engine.note_export(source, version.key, name, version.rule, reason);
        Ok(noted.await?)
    }

    fn log_omission(&self, key: &str, what: &str) {
        if !self.has_logged_omission.swap(true, Ordering::Relaxed) {
            let bucket = &self.link.target.bucket;
            let to = &self.link.target.name;
            tracing::warn!(bucket, to, key, "the target keeps a version without {what}");
        }
    }
}

fn refused(refusal: SendRefusal) -> DeliveryOutcome {
    DeliveryOutcome::Refused(refusal.to_string())
}

fn counted(outcome: Result<DeliveryOutcome, LinkOutage>) -> Result<DeliveryOutcome, LinkOutage> {
    let result = match &outcome {
        Ok(DeliveryOutcome::Done) => "sent",
        Ok(DeliveryOutcome::Refused(_)) => "refused",
        Ok(DeliveryOutcome::Stalled(_)) | Err(_) => "retried",
    };
    metrics::counter!("undercroft_replication_attempts_total", "result" => result).increment(1);
    outcome
}
