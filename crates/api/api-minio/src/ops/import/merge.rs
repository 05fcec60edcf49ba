//! Decides about one entry from three states: the exported one, the stored one, and that after the last import.

use iam::ImportMark;
use minio_forms::identities::ImportMode;

/// An entry that exists in this server.
#[derive(Clone, Debug, Default)]
pub(super) struct StoredEntry {
    /// See [`ImportMark::fingerprint`].
    pub(super) fingerprint: String,
    /// Whether it has the exported state.
    pub(super) is_equal: bool,
    /// Set for a user or group that is disabled or has no rights, as an interrupted import leaves it.
    pub(super) is_inert: bool,
    /// Set for one of MinIO's own policies in the form that this server gives it on first use.
    pub(super) is_default: bool,
    /// Set if it has inline policies or a boundary. MinIO has neither, and no import removes them.
    pub(super) has_additions: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum EntryStep {
    Equal,
    Write,
    /// With the reason, for the report.
    Keep(&'static str),
}

pub(super) const EXTENDED: &str = "it has inline policies or a boundary that only the target has";
const CHANGED: &str = "it was changed in the target";
const REMOVED: &str = "it was removed from the target";
const MAYBE_REMOVED: &str =
    "it may have been removed from the target since an import by version 0.3";
const UNRELATED: &str = "the target has it in another state, which no known import has set";

pub(super) fn decide(
    stored: Option<&StoredEntry>,
    mark: Option<&ImportMark>,
    mode: ImportMode,
) -> EntryStep {
    let overwrites = mode == ImportMode::Overwrite;
    let imported = mark.and_then(|mark| mark.fingerprint.as_ref());
    let is_unfinished = mark.is_some_and(|mark| mark.is_unfinished);
    match stored {
        Some(stored) if stored.has_additions && !overwrites => EntryStep::Keep(EXTENDED),
        Some(stored) if stored.is_equal => EntryStep::Equal,
        _ if overwrites => EntryStep::Write,
        None if imported.is_some() => EntryStep::Keep(REMOVED),
        None if mark.is_none() || is_unfinished => EntryStep::Write,
        None => EntryStep::Keep(MAYBE_REMOVED),
        Some(stored) if imported == Some(&stored.fingerprint) => EntryStep::Write,
        Some(stored) if is_unfinished && stored.is_inert => EntryStep::Write,
        Some(_) if imported.is_some() => EntryStep::Keep(CHANGED),
        Some(stored) if stored.is_default => EntryStep::Write,
        Some(_) => EntryStep::Keep(UNRELATED),
    }
}

#[cfg(test)]
mod tests {
    use super::EntryStep::{Equal, Keep, Write};
    use super::*;

    #[test]
    fn only_an_overwrite_undoes_a_change_of_the_target() {
        let untouched = StoredEntry { fingerprint: "a".into(), ..StoredEntry::default() };
        let changed = StoredEntry { fingerprint: "b".into(), ..StoredEntry::default() };
        let disabled = StoredEntry { is_inert: true, ..changed.clone() };
        let extended = StoredEntry { has_additions: true, ..untouched.clone() };
        let equal = StoredEntry { is_equal: true, ..changed.clone() };
        let imported = ImportMark { fingerprint: Some("a".into()), ..ImportMark::default() };
        let half_updated = ImportMark { is_unfinished: true, ..imported.clone() };
        let half_created = ImportMark { is_unfinished: true, ..ImportMark::default() };
        let of_0_3 = ImportMark::default();
        for (stored, mark, step) in [
            (None, None, Write),
            (None, Some(&imported), Keep(REMOVED)),
            (None, Some(&half_updated), Keep(REMOVED)),
            (None, Some(&half_created), Write),
            (None, Some(&of_0_3), Keep(MAYBE_REMOVED)),
            (Some(&untouched), Some(&imported), Write),
            (Some(&extended), Some(&imported), Keep(EXTENDED)),
            (Some(&changed), Some(&imported), Keep(CHANGED)),
            (Some(&changed), Some(&half_updated), Keep(CHANGED)),
            (Some(&changed), Some(&of_0_3), Keep(UNRELATED)),
            (Some(&changed), None, Keep(UNRELATED)),
            (Some(&disabled), Some(&imported), Keep(CHANGED)),
            (Some(&disabled), Some(&half_updated), Write),
            (Some(&equal), None, Equal),
        ] {
            assert_eq!(decide(stored, mark, ImportMode::Merge), step, "{stored:?} {mark:?}");
            assert_eq!(decide(stored, mark, ImportMode::Compare), step);
            let forced = if step == Equal { Equal } else { Write };
            assert_eq!(decide(stored, mark, ImportMode::Overwrite), forced);
        }
    }
}
