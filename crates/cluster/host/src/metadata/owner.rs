//! The owner of a writer session: which node opened it.
//!
//! A session's record has room for one text, its label. That begins with the owner, in a form that every release writes and
//! reads, and goes on with words for people: `node 00000000000000a1: undercroft serve, process 7`. Only this module makes
//! such labels and takes them apart.

use kv::SessionInfo;
use types::NodeId;

const NODE: &str = "node ";
const BETWEEN: &str = ": ";
/// For people: the session under which a start or an operator changes control records. A process that is no node yet has
/// this alone as its label.
const CONTROL: &str = "control";
/// The label that [`kv::transfer::Copy`] gives its session.
const COPY: &str = "copy of the metadata";

/// The process that opened a writer session.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SessionOwner {
    /// A node of the cluster.
    Node(NodeId),
    /// The first start of a machine, which has no id before the cluster is made.
    FirstStart,
    /// A copy of the records, for the moment in which it takes over the last changes.
    Copy,
    /// Another program.
    Other,
}

impl SessionOwner {
    /// The owner of an open or ended session.
    pub fn of(session: &SessionInfo) -> Self {
        Self::of_label(&session.label)
    }

    /// The inverse of [`Self::label`].
    pub(crate) fn of_label(label: &str) -> Self {
        let node = label.strip_prefix(NODE).and_then(|rest| rest.split_once(BETWEEN));
        match node.and_then(|(id, _)| id.parse().ok()) {
            Some(id) => Self::Node(id),
            None if label == CONTROL => Self::FirstStart,
            None if label == COPY => Self::Copy,
            None => Self::Other,
        }
    }

    /// Whether it falls to this owner to end `session` if that was left open. Short sessions that name no node fall to
    /// every owner.
    pub(crate) fn may_end(self, session: &SessionInfo) -> bool {
        [self, Self::FirstStart, Self::Copy].contains(&Self::of(session))
    }

    /// The label of a session of this owner; `purpose` is for people.
    pub fn label(self, purpose: &str) -> String {
        match self {
            Self::Node(id) => format!("{NODE}{id}{BETWEEN}{purpose}"),
            Self::FirstStart | Self::Copy | Self::Other => purpose.to_owned(),
        }
    }

    /// The label of a session that changes control records.
    pub(crate) fn control_label(self) -> String {
        self.label(CONTROL)
    }
}

#[cfg(test)]
mod tests {
    use kv::Kv as _;
    use kv::memory::Memory;
    use runtime::Runtime;
    use types::{Revision, SessionId, UnixMillis};

    use super::*;
    use crate::metadata::copy_at_rest;

    fn owner_of(label: &str) -> SessionOwner {
        SessionOwner::of(&SessionInfo {
            id: SessionId::new(1),
            label: label.to_owned(),
            opened_at: UnixMillis(0),
            oldest_read: Revision(0),
            ended: None,
            last_sequence: 0,
        })
    }

    /// Nodes of every release end each other's sessions by this form.
    #[test]
    fn the_stored_form_is_golden() {
        let node = SessionOwner::Node(NodeId::new(0xa1));
        assert_eq!(node.control_label(), "node 00000000000000a1: control");
        assert_eq!(SessionOwner::FirstStart.control_label(), "control");
    }

    #[test]
    fn the_owner_is_read_from_the_whole_form_alone() {
        let node = SessionOwner::Node(NodeId::new(0xa1));
        for purpose in ["", "undercroft serve, process 7", "node 00000000000000b2: x"] {
            assert_eq!(owner_of(&node.label(purpose)), node);
        }
        assert_eq!(owner_of(&SessionOwner::FirstStart.control_label()), SessionOwner::FirstStart);
        for other in [
            "",
            "node",
            "node 00000000000000a1",
            "node a1: x",
            "node 00000000000000a10: x",
            "my node 00000000000000a1: x",
        ] {
            assert_eq!(owner_of(other), SessionOwner::Other, "{other}");
        }
    }

    #[tokio::test]
    async fn the_session_of_a_copy_is_recognized() {
        let source = Memory::new();
        let runtime = Runtime::real();
        let copied = copy_at_rest(source.clone(), Memory::new(), &runtime, &mut |_| Ok(())).await;
        copied.expect("a copy");
        let sessions = source.sessions().await.expect("a list");
        assert_eq!(Vec::from_iter(sessions.iter().map(SessionOwner::of)), [SessionOwner::Copy]);
    }
}
