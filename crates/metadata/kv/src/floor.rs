//! Lets the reads of one request share one proof of freshness.
//!
//! A linearizable read of replicas costs a round of messages. It shows all that was acknowledged before the request began, and
//! so does every later revision. The request's next reads are therefore linearizable at any replica that has this revision.

use types::Revision;

/// The oldest revision that a request may be shown; by default unknown. It holds only for the request whose read gave it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ReadFloor(Option<Revision>);

impl ReadFloor {
    /// For an engine: `revision` includes all that was acknowledged before the request began.
    pub fn at(revision: Revision) -> Self {
        Self(Some(revision))
    }

    /// `None`: the next read must find out.
    pub fn revision(self) -> Option<Revision> {
        self.0
    }

    /// A floor that also includes `revision`.
    #[must_use]
    pub fn including(self, revision: Revision) -> Self {
        Self(self.0.map(|floor| floor.max(revision)))
    }
}
