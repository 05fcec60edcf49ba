//! Delivers delete markers and the removals of versions.

use bucket_rules::ReplicationRule;
use object_records::name::{NameRecord, VersionStamp};
use object_records::replica::{ChangeCause, ReplicaState};
use object_records::version::{Version, VersionName};
use types::VersionId;

use super::inspect::OtherContent;
use super::{Evidence, OpenLink, SendOutcome, TargetState};
use crate::fault::{SendError, SendRefusal};
use crate::store::{
    CopyPlace, HeadAnswer, StoredHeaders, TargetVersioning, VersionRemoval, VersionWrite,
};
use crate::target::TargetKind;
use crate::task::TaskKind;

impl OpenLink {
    pub(super) async fn send_marker(
        &self,
        write: VersionWrite<'_>,
        rule: &ReplicationRule,
    ) -> Result<SendOutcome, SendError> {
        let VersionWrite { key, version: marker, .. } = write;
        let kind = self.target.kind;
        // The same request twice would remove the marker from MinIO, and add a second one to other servers.
        if kind != TargetKind::Undercroft {
            let answer = self.look_for(key, marker).await?;
            if let Some(proof) = self.held_marker(&answer, marker) {
                return Ok(SendOutcome::Held(proof));
            }
            match answer {
                HeadAnswer::Object(_) if kind == TargetKind::Minio => {
                    return Err(SendRefusal::OtherVersion.into());
                }
                // Without versions the DELETE is a removal, which this rule does not send.
                HeadAnswer::Object(stored) if rule.deletes != Some(true) => {
                    self.require_lasting(&stored).await?;
                    if !self.survives_next_write(&stored).await? {
                        return Ok(SendOutcome::Skipped);
                    }
                }
                _ => {}
            }
        }
        let reply = self.store.mark(write).await?;
        // An Undercroft answers 204 also for a marker that it has removed.
        let answer = match reply.is_marker() {
            true => HeadAnswer::Marker(reply),
            false => self.look_for(key, marker).await?,
        };
        if let Some(proof) = self.held_marker(&answer, marker) {
            return Ok(SendOutcome::Held(proof));
        }
        match answer {
            HeadAnswer::Absent(Some(ReplicaState::Expired)) => Ok(SendOutcome::Expired),
            HeadAnswer::Absent(Some(ReplicaState::Deleted) | None)
                if kind == TargetKind::Undercroft =>
            {
                Ok(SendOutcome::Deleted)
            }
            _ => Err(SendRefusal::NotStored.into()),
        }
    }

    /// Sends the key's current marker again after an older version: the target may have expired it while it hid nothing.
    pub(super) async fn repeat_marker(&self, key: &str) -> Result<(), SendError> {
        let Some(head) = self.read(key, None).await? else { return Ok(()) };
        let marker = &head.version;
        let is_own = marker.object().is_none() && marker.replication().cause == ChangeCause::Client;
        let Some(rule) = self.rule_for(key, marker).filter(|_| is_own) else { return Ok(()) };
        let HeadAnswer::Absent(reason) = self.look_for(key, marker).await? else { return Ok(()) };
        // Release 0.3 states no reason, and takes an expired marker only as a revival.
        let revives = reason.is_none() && self.target.kind == TargetKind::Undercroft;
        match self.send_marker(VersionWrite { key, version: marker, revives }, rule).await {
            // The marker's own delivery reports a refusal.
            Err(SendError::Target(error)) if error.status() == Some(403) => Ok(()),
            sent => sent.map(drop),
        }
    }

    /// Removes a version from the target. One without our ids gets the key's current state. The caller has the key's turn.
    pub(crate) async fn send_removal(&self, key: &str, name: VersionName) -> Result<(), SendError> {
        Box::pin(self.spare_last_copy(key, name)).await?;
        if !self.keeps_ids() {
            return Box::pin(self.send_current_state(key, name)).await;
        }
        // A resync of the other site may have brought it back since.
        let held = self.read(key, Some(name)).await?.map(|it| it.version);
        if let Some(version) = &held {
            Box::pin(self.remove_unrepaired_copy(key, version)).await?;
        }
        let held = held.as_ref().map(VersionStamp::of);
        if name != VersionName::Null {
            if held.is_none() {
                let removed_at =
                    self.removals(key, name).await?.pop().and_then(|it| it.first_removed_at());
                self.store.remove(VersionRemoval { key, name, stamp: None, removed_at }).await?;
            }
            return Ok(());
        }
        for record in self.removals(key, name).await? {
            if held.is_some_and(|held| record.stamp.is_none_or(|stamp| stamp == held)) {
                continue;
            }
            // MinIO and release 0.3 ignore the stamp, so the sender compares it too.
            let is_meant = match self.look(key, name, record.stamp).await? {
                HeadAnswer::Object(stored) | HeadAnswer::Marker(stored) => {
                    stored.is_removed_by(&record)
                }
                // Release 0.3 would refuse every later null version of the key.
                HeadAnswer::Absent(reason) => reason.is_some(),
            };
            if is_meant {
                let removed_at = record.first_removed_at();
                self.store
                    .remove(VersionRemoval { key, name, stamp: record.stamp, removed_at })
                    .await?;
            }
        }
        Ok(())
    }

    /// Refuses while the target has a version that was unreadable when a client removed it here.
    async fn spare_last_copy(&self, key: &str, name: VersionName) -> Result<(), SendError> {
        for record in self.removals(key, name).await?.iter().filter(|it| it.was_unreadable) {
            let HeadAnswer::Object(stored) = self.look(key, name, record.stamp).await? else {
                continue;
            };
            let is_copy =
                record.stamp.is_some() && stored.content().matches_removed(record) != Some(false);
            // Even a copy that the target calls lost stays: its other parts may be whole, and its drives may recover.
            if is_copy {
                return Err(SendRefusal::LastCopy.into());
            }
        }
        Ok(())
    }

    /// A repair removes a version and imports it again, and a link that lags sees only the result. The removal is still
    /// due if the target has the former bytes. The import's own entry follows, and sends the right ones.
    async fn remove_unrepaired_copy(&self, key: &str, version: &Version) -> Result<(), SendError> {
        let Some(object) = version.object().filter(|it| self.distrusts_etag(it)) else {
            return Ok(());
        };
        let name = version.name();
        let HeadAnswer::Object(stored) = self.look_for(key, version).await? else { return Ok(()) };
        // The target's own null version has another date.
        if name == VersionName::Null && !stored.has_date(object.last_modified) {
            return Ok(());
        }
        let content = Box::pin(self.compare_content(
            CopyPlace::ours(key, name),
            object,
            &stored,
            Evidence::Bytes,
        ))
        .await?;
        if content != TargetState::Other(OtherContent::Bytes) {
            return Ok(());
        }
        let stamp = (name == VersionName::Null).then(|| VersionStamp::of(version));
        let removed_at = object.replication.revived_at;
        Ok(self.store.remove(VersionRemoval { key, name, stamp, removed_at }).await?)
    }

    /// The removals of versions of this name since the rule of `key` sends removals.
    async fn removals(&self, key: &str, name: VersionName) -> Result<Vec<NameRecord>, SendError> {
        let since =
            self.rule_of_key(key).map_or(u64::MAX, |rule| rule.deletions_of(key).deletes_since);
        let mut records = self.engine.export_removals_of(self.target.bucket_id, key, name).await?;
        records.retain(|(_, revision)| revision.0 >= since);
        Ok(records.into_iter().map(|(record, _)| record).collect())
    }

    /// Gives a target without our ids the state of a key from which the version `removed` has gone.
    async fn send_current_state(&self, key: &str, removed: VersionName) -> Result<(), SendError> {
        if self.store.confuses(key).await? {
            return Ok(());
        }
        let head = self.read(key, None).await?;
        let mut unsent_marker = None;
        if let Some(head) = &head {
            match self.rule_for(key, &head.version) {
                Some(rule) if rule.covers(head.version.replication().written_under) => {
                    return Box::pin(self.send(key, head, rule, TaskKind::Scanned)).await.map(drop);
                }
                // A version from before an `--only-new` rule stays here.
                Some(_) => {}
                // So does a marker of lifecycle, but the removed version must not stay current at the target.
                None => unsent_marker = Some(head.version.ordered_id()),
            }
        }
        let HeadAnswer::Object(stored) = self.look(key, removed, None).await? else {
            return Ok(());
        };
        let current = head.as_ref().and_then(|head| head.version.object());
        if current.is_some_and(|object| stored.content().matches(object) != Some(false)) {
            return Ok(());
        }
        if self.is_removed_copy(key, removed, &stored, unsent_marker).await? {
            self.store.delete_current(key).await?;
        }
        Ok(())
    }

    /// Whether the object of a target without our ids is the copy of a removed version. That version may never have been
    /// sent, and a resync repeats old removals. So the object may be the target's own, or the last copy of another version.
    async fn is_removed_copy(
        &self,
        key: &str,
        removed: VersionName,
        stored: &StoredHeaders,
        unsent_marker: Option<VersionId>,
    ) -> Result<bool, SendError> {
        let last_expiry = self.engine.export_last_expiry(self.target.bucket_id, key).await?;
        // The target keeps what an expiry or a withheld marker hides, and that may have the bytes of an older version.
        let last_kept = last_expiry.max(unsent_marker);
        let mut is_in_doubt = false;
        for record in self.removals(key, removed).await?.iter().filter(|it| it.id > last_kept) {
            let matches = stored.content().matches_removed(record);
            // A client of the target may have restored the same bytes since.
            let is_later =
                record.removed.is_some_and(|(at, _)| stored.is_written_after(at, self.clock.now()));
            if matches == Some(true) && !is_later {
                return Ok(true);
            }
            is_in_doubt |= matches != Some(false);
        }
        // A null version is always older than the link.
        let was_selected = removed != VersionName::Null
            || self.rule_of_key(key).is_some_and(|rule| rule.existing == Some(true));
        if !is_in_doubt || !was_selected {
            return Ok(false);
        }
        // With versions, a wrong DELETE only adds a marker.
        if self.store.versioning().await? != TargetVersioning::Off
            && self.survives_next_write(stored).await?
        {
            return Ok(true);
        }
        Err(SendRefusal::DoubtfulRemoval.into())
    }
}
