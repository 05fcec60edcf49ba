//! Decides whether an export may update an entry: it must be a later state of the MinIO that the entry came from.
//!
//! MinIO exports no date of a user or a key, and keeps no trace of a removed one. An export therefore has one date.

use std::collections::BTreeMap;

use iam::{ImportMark, ImportedKind, ImportedName};
use types::UnixMillis;

use crate::call::AdminCall;
use crate::error::{AdminError, AdminResult};

const FOREIGN: &str = "it was imported from another MinIO";
const MAYBE_FOREIGN: &str = "it may have been imported from another MinIO";
const OUTDATED: &str = "it is missing or differs in the target, whose last import is later than any change of an identity on these drives";

pub(super) struct ImportSource {
    /// mc and a mirror of version 0.3 name none.
    pub(super) deployment: Option<String>,
    pub(super) as_of: UnixMillis,
    /// Set for drives that show no change since the last import. They may be a backup.
    pub(super) is_outdated: bool,
}

impl ImportSource {
    pub(super) fn of(
        call: &AdminCall<'_>,
        marks: &BTreeMap<ImportedName, ImportMark>,
    ) -> AdminResult<Self> {
        let deployment = call.query.nonempty("source").map(str::to_owned);
        let mut source = Self { deployment, as_of: call.context.time, is_outdated: false };
        if let Some(text) = call.query.nonempty("as-of") {
            source.as_of = text.parse().map(UnixMillis).map_err(|_| {
                AdminError::invalid("The parameter as-of is a number of milliseconds since 1970")
            })?;
            let imported = source.entry().and_then(|entry| marks.get(&entry)?.as_of_ms);
            source.is_outdated = imported.is_some_and(|imported| source.as_of < imported);
        }
        Ok(source)
    }

    /// The entry whose mark has the date of the last import.
    pub(super) fn entry(&self) -> Option<ImportedName> {
        Some(ImportedKind::Export.named(self.deployment.as_deref()?))
    }

    pub(super) fn mark(&self, fingerprint: Option<String>) -> ImportMark {
        ImportMark { fingerprint, source: self.deployment.clone(), ..ImportMark::default() }
    }

    /// Whether the entry is known to come from another MinIO.
    pub(super) fn is_foreign(&self, mark: Option<&ImportMark>) -> bool {
        let owner = mark.and_then(|mark| mark.source.as_ref());
        owner.zip(self.deployment.as_ref()).is_some_and(|(owner, own)| owner != own)
    }

    /// The reason why only an overwrite may write the entry.
    pub(super) fn objection(&self, mark: Option<&ImportMark>) -> Option<&'static str> {
        if self.is_foreign(mark) {
            Some(FOREIGN)
        } else if mark.is_some_and(|mark| mark.has_state() && mark.source != self.deployment) {
            Some(MAYBE_FOREIGN)
        } else {
            self.is_outdated.then_some(OUTDATED)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn source(deployment: Option<&str>) -> ImportSource {
        let deployment = deployment.map(str::to_owned);
        ImportSource { deployment, as_of: UnixMillis(1), is_outdated: false }
    }

    #[test]
    fn an_entry_follows_only_the_minio_that_it_came_from() {
        for (first, second, objection) in [
            (Some("a"), Some("a"), None),
            (Some("a"), Some("b"), Some(FOREIGN)),
            (Some("a"), None, Some(MAYBE_FOREIGN)),
            (None, Some("a"), Some(MAYBE_FOREIGN)),
            (None, None, None),
        ] {
            let mark = source(first).mark(Some("state".into()));
            assert_eq!(source(second).objection(Some(&mark)), objection, "{first:?} {second:?}");
            assert_eq!(source(second).objection(None), None);
        }
    }
}
