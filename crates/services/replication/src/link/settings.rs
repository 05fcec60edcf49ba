//! Gives a replica the tags and the lock of its version, and never weakens the lock that it has.
//!
//! An Undercroft merges what it is sent. MinIO would take a replica's request in place of its lock, so it gets the requests
//! of a client, as a plain S3 does: the target then judges each against the lock that it has at that moment, which no
//! earlier read could know. Only a change from governance to compliance bypasses that, because S3 has no other request for
//! it. Whatever was written is read back.

use object_records::object::Object;
use object_records::replica::ChangeCause;
use objects::{ObjectLock, Retention, RetentionMode};
use s3_client::S3Error;
use types::UnixMillis;

use super::OpenLink;
use super::inspect::ITS_TAGS;
use crate::fault::{SendError, SendRefusal};
use crate::store::{
    CopyPlace, HeadAnswer, HeadQuestion, SettingChange, StoredHeaders, VersionWrite,
};
use crate::target::TargetKind;
use crate::task::TaskKind;

/// The work on one copy that has the right bytes.
pub(super) struct SettingsUpdate<'a> {
    pub(super) link: &'a OpenLink,
    pub(super) place: CopyPlace<'a>,
    pub(super) write: VersionWrite<'a>,
    pub(super) object: &'a Object,
    pub(super) reason: TaskKind,
}

/// The change that makes `stored` protect as `wanted` does, and no less than before. `None` if none is needed, or none is
/// possible: a compliance retention cannot take a governance's later date without becoming a promise that no client has made.
fn stronger_retention(
    stored: Option<Retention>,
    wanted: Option<Retention>,
    now: UnixMillis,
) -> Option<SettingChange<'static>> {
    let lock = |retention| ObjectLock { retention, legal_hold: None };
    let mut retention = wanted.filter(|_| !lock(stored).covers(&lock(wanted), now))?;
    let Some(stored) = stored.filter(|stored| stored.until > now) else {
        return Some(SettingChange::Retention { retention, bypasses_governance: false });
    };
    if stored.mode == RetentionMode::Compliance && retention.mode != stored.mode {
        return None;
    }
    retention.until = retention.until.max(stored.until);
    Some(SettingChange::Retention { retention, bypasses_governance: retention.mode != stored.mode })
}

impl SettingsUpdate<'_> {
    /// Returns what the target cannot store.
    pub(super) async fn run(
        &self,
        stored: &StoredHeaders,
    ) -> Result<Option<&'static str>, SendError> {
        if self.link.target.kind == TargetKind::Undercroft {
            return self.merge(stored).await.map(|()| None);
        }
        // A refusal of either must not withhold the other.
        let locked = self.add_lock(stored).await;
        let tagged = self.set_tags(stored).await;
        locked.and(tagged)
    }

    fn is_protected_by(&self, stored: &StoredHeaders) -> bool {
        stored.lock().covers(&self.object.lock, self.link.clock.now())
    }

    async fn read_back(&self) -> Result<StoredHeaders, SendError> {
        match self.link.store.head(self.place, HeadQuestion::default()).await? {
            HeadAnswer::Object(stored) => Ok(stored),
            HeadAnswer::Marker(_) | HeadAnswer::Absent(_) => Err(SendRefusal::NotStored.into()),
        }
    }

    async fn merge(&self, stored: &StoredHeaders) -> Result<(), SendError> {
        let Self { link, place, write, object, reason } = *self;
        let has_lock = self.is_protected_by(stored);
        // Tags that were set while the bucket had no link have kept their former time. Only their writer knows them as newer.
        let is_own = object.replication.cause != ChangeCause::Replica;
        let has_other_tags =
            is_own && !reason.is_change() && !link.has_tags(place, object, stored).await?;
        let mut sent = object.clone();
        let tags_at = &mut sent.replication.tags_at;
        if has_other_tags {
            let earliest =
                if reason == TaskKind::Revived { link.clock.now() } else { UnixMillis(0) };
            *tags_at = earliest.max(UnixMillis(tags_at.0.saturating_add(1)));
        }
        if reason.is_change() || tags_at.0 > 0 || !has_lock {
            link.store.replace_settings(write, &sent).await?;
        }
        let owes_tags = has_other_tags && matches!(reason, TaskKind::Resynced | TaskKind::Revived);
        if has_lock && !owes_tags {
            return Ok(());
        }
        let stored = self.read_back().await?;
        if !self.is_protected_by(&stored) {
            return Err(SendRefusal::WeakerLock.into());
        }
        if owes_tags && !link.has_tags(place, object, &stored).await? {
            return Err(SendRefusal::LaterTags.into());
        }
        Ok(())
    }

    /// Adds what the lock in `stored` lacks.
    pub(super) async fn add_lock(&self, stored: &StoredHeaders) -> Result<(), SendError> {
        if self.is_protected_by(stored) {
            return Ok(());
        }
        let wanted = self.object.lock;
        let found = stored.lock();
        let lacks_hold = wanted.legal_hold == Some(true) && found.legal_hold != Some(true);
        let retention =
            stronger_retention(found.retention, wanted.retention, self.link.clock.now());
        for change in lacks_hold.then_some(SettingChange::Hold).into_iter().chain(retention) {
            self.link.store.change(self.place, change).await?;
        }
        let stored = self.read_back().await?;
        if self.is_protected_by(&stored) {
            return Ok(());
        }
        let mode = |lock: ObjectLock| lock.retention.map(|retention| retention.mode);
        let is_stricter = mode(stored.lock()) == Some(RetentionMode::Compliance)
            && mode(wanted) == Some(RetentionMode::Governance);
        Err(if is_stricter { SendRefusal::StricterMode } else { SendRefusal::WeakerLock }.into())
    }

    async fn set_tags(&self, stored: &StoredHeaders) -> Result<Option<&'static str>, SendError> {
        // The target's own tags stay unless this site has news of them. Its object on a plain S3 may be an earlier version's.
        let was_tagged = self.object.replication.tags_at.0 > 0;
        let has_news = match self.reason {
            TaskKind::Locked => false,
            TaskKind::Created => was_tagged || !self.link.keeps_ids(),
            _ => true,
        };
        if !has_news {
            return Ok(None);
        }
        let written = async {
            if self.shows_tags(stored).await? == Some(true) {
                return Ok(());
            }
            self.write_tags().await?;
            let stored = self.read_back().await?;
            let has_count = stored.tag_count() == self.object.tags.len();
            let has_tags = self.shows_tags(&stored).await?.unwrap_or(has_count);
            if has_tags { Ok(()) } else { Err(SendError::from(SendRefusal::OtherTags)) }
        };
        match written.await {
            Err(SendError::Target(error)) if error.is_unsupported() => {
                Ok((!self.object.tags.is_empty()).then_some(ITS_TAGS))
            }
            written => written.map(|()| None),
        }
    }

    /// `None` if the key may not read the tags.
    async fn shows_tags(&self, stored: &StoredHeaders) -> Result<Option<bool>, S3Error> {
        // Not every server counts tags in its answer to HEAD.
        let was_tagged = self.object.replication.tags_at.0 > 0;
        let has_tags = if self.object.tags.is_empty() && was_tagged {
            self.link.store.tags(self.place).await.map(|tags| tags.is_empty())
        } else {
            self.link.has_tags(self.place, self.object, stored).await
        };
        match has_tags {
            Err(error) if error.status() == Some(403) => Ok(None),
            has_tags => has_tags.map(Some),
        }
    }

    async fn write_tags(&self) -> Result<(), S3Error> {
        let Self { link, place, write, object, .. } = *self;
        let error = match link.store.change(place, SettingChange::Tags(&object.tags)).await {
            Err(error) if error.status() == Some(403) && link.keeps_ids() => error,
            written => return written,
        };
        // MinIO's policy for senders lacks s3:PutObjectTagging. Its request for replicas is safe where nothing can be locked.
        if link.store.may_have_lock().await? {
            return Err(error);
        }
        let mut sent = object.clone();
        // MinIO drops all tags if it has seen a later time.
        sent.replication.tags_at = link.clock.now();
        link.store.replace_settings(write, &sent).await
    }
}

#[cfg(test)]
mod tests {
    use objects::RetentionMode::{Compliance, Governance};

    use super::*;

    #[test]
    fn no_change_of_a_retention_takes_anything_away() {
        let now = UnixMillis(10_000);
        let at = |mode, second: u64| Some(Retention::new(mode, UnixMillis(second * 1000)));
        let change = |stored, wanted| match stronger_retention(stored, wanted, now)? {
            SettingChange::Retention { retention, bypasses_governance } => {
                Some((Some(retention), bypasses_governance))
            }
            _ => panic!("no retention"),
        };
        assert_eq!(
            change(at(Governance, 90), at(Compliance, 20)),
            Some((at(Compliance, 90), true))
        );
        assert_eq!(
            change(at(Governance, 20), at(Governance, 90)),
            Some((at(Governance, 90), false))
        );
        assert_eq!(
            change(at(Compliance, 5), at(Governance, 90)),
            Some((at(Governance, 90), false))
        );
        assert_eq!(change(at(Governance, 90), at(Governance, 20)), None);
        assert_eq!(change(at(Compliance, 20), at(Governance, 90)), None);
        assert_eq!(change(at(Compliance, 90), None), None);
    }
}
