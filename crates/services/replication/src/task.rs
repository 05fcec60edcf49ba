//! One piece of a link's work, and the form in which it is parked. It only names a version.

use feed::{DeliveryOutcome, ParkedEntry, ParkedWork, ParkingClass};
use object_records::version::VersionName;
use serde::{Deserialize, Serialize};
use types::{Revision, UnixMillis};

/// A version, and the reason to look at it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LinkTask {
    pub(crate) key: String,
    /// The version.
    pub name: VersionName,
    pub(crate) kind: TaskKind,
    /// The revision of the change.
    pub(crate) revision: Revision,
}

/// The names are stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum TaskKind {
    Created,
    /// Its tags or its lock have changed.
    Changed,
    /// Only its lock has. It is parked as `Changed`, because it shares its entry with changes of the tags.
    #[serde(rename(serialize = "changed"), skip_deserializing)]
    Locked,
    /// The target may have it or not.
    Scanned,
    /// The same, by an operator's order, which also expects the target to have its tags.
    #[serde(rename(serialize = "scanned"), skip_deserializing)]
    Resynced,
    /// The same, and the target takes it even if it has deleted it.
    Revived,
    Removed,
}

#[derive(Serialize, Deserialize)]
struct TaskDetails {
    version: String,
    kind: TaskKind,
}

impl TaskKind {
    /// Whether it concerns only the tags or the lock.
    pub(crate) fn is_change(self) -> bool {
        matches!(self, Self::Changed | Self::Locked)
    }
}

impl LinkTask {
    /// `None` if a newer release has parked the work.
    pub fn from_work(work: &ParkedWork) -> Option<Self> {
        let TaskDetails { version, kind } = TaskDetails::deserialize(&work.details).ok()?;
        let name = VersionName::parse(&version)?;
        Some(Self { key: work.key.clone(), name, kind, revision: work.revision })
    }

    /// The change that the target lacks: `version`, `metadata` or `removal`.
    pub fn change(&self) -> &'static str {
        match self.kind {
            TaskKind::Created | TaskKind::Scanned | TaskKind::Resynced | TaskKind::Revived => {
                "version"
            }
            TaskKind::Changed | TaskKind::Locked => "metadata",
            TaskKind::Removed => "removal",
        }
    }

    /// All tasks that send one version share a subject, so it is parked once. Own ids rise with time, so the subjects of
    /// a key are in the order of its writes. Its removals follow them.
    pub(crate) fn to_work(&self) -> ParkedWork {
        let section = u8::from(self.kind == TaskKind::Removed);
        let details = TaskDetails { version: self.name.to_string(), kind: self.kind };
        ParkedWork {
            key: self.key.clone(),
            subject: format!("{section}{:032x}", self.name.number()),
            revision: self.revision,
            details: serde_json::to_value(details).unwrap_or_default(),
        }
    }

    /// The entry that a scan parks after this outcome.
    pub(crate) fn to_parked(
        &self,
        outcome: DeliveryOutcome,
        now: UnixMillis,
    ) -> Option<ParkedEntry> {
        let (class, cause) = match outcome {
            DeliveryOutcome::Done => return None,
            DeliveryOutcome::Stalled(cause) => (ParkingClass::Stalled, cause),
            DeliveryOutcome::Refused(cause) => (ParkingClass::Refused, cause),
        };
        Some(ParkedEntry { work: self.to_work(), class, cause: Some(cause), since_ms: now })
    }
}

#[cfg(test)]
mod tests {
    use types::VersionId;

    use super::*;

    fn task(name: VersionName, kind: TaskKind) -> LinkTask {
        LinkTask { key: "k".to_owned(), name, kind, revision: Revision(7) }
    }

    #[test]
    fn the_stored_form_stays() {
        let outcome = DeliveryOutcome::Refused("denied".to_owned());
        let parked = task(VersionName::Null, TaskKind::Removed).to_parked(outcome, UnixMillis(9));
        let stored = serde_json::json!({
            "work": {
                "key": "k",
                "subject": "100000000000000000000000000000000",
                "revision": 7,
                "details": { "version": "null", "kind": "removed" },
            },
            "class": "refused",
            "cause": "denied",
            "since_ms": 9,
        });
        assert_eq!(serde_json::to_value(parked).unwrap(), stored);
    }

    #[test]
    fn a_keys_versions_are_retried_oldest_first_and_before_its_removals() {
        let tasks = [
            task(VersionName::Null, TaskKind::Scanned),
            task(VersionName::Id(VersionId::new(15 << 64)), TaskKind::Created),
            task(VersionName::Uuid(VersionId::new(16 << 64)), TaskKind::Changed),
            task(VersionName::Null, TaskKind::Removed),
        ];
        assert!(tasks.is_sorted_by_key(|task| task.to_work().subject));
        for task in tasks {
            assert_eq!(LinkTask::from_work(&task.to_work()), Some(task));
        }
    }
}
