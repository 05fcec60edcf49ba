//! The part of the marker that the copies need. `metadata/marker.rs` has its whole format.

use serde::Deserialize;

/// The kind of store that a marker names.
#[derive(Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(tag = "engine", rename_all = "kebab-case")]
pub(super) enum MarkedStore {
    Single,
    Replicas,
    BeginningAgain,
    Outside,
}

impl MarkedStore {
    /// `None` if the marker is damaged.
    pub(super) fn of(marker: &str) -> Option<Self> {
        serde_json::from_str(marker).ok()
    }
}

/// Whether a move of the metadata, or its undoing, may have turned the marker `known` into `found`.
pub(super) fn may_be_move(known: &str, found: &str) -> bool {
    let Some(found) = MarkedStore::of(found) else { return false };
    found == MarkedStore::Outside || MarkedStore::of(known) == Some(MarkedStore::Outside)
}
