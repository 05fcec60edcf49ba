//! A start that loses the metadata's quorum begins again, and so waits for that quorum like any other start.

use std::sync::atomic::Ordering;

use kv::KvError;

use super::Start;

/// Marks the error of such a start.
#[derive(Debug, thiserror::Error)]
#[error(
    "the metadata stopped answering during the start, so this machine starts again and waits for it"
)]
pub(super) struct QuorumLost;

/// Adds [`QuorumLost`] to the error that has ended a server, if that is its cause.
pub(super) async fn name_lost_quorum(error: anyhow::Error, start: &Start<'_>) -> anyhow::Error {
    // A machine without peers has no quorum to wait for.
    if start.has_served.load(Ordering::Relaxed) || !start.cluster.has_others() {
        return error;
    }
    let is_named = |cause: &(dyn std::error::Error + 'static)| {
        matches!(cause.downcast_ref(), Some(KvError::Unavailable(_)))
    };
    // Not every step keeps the type of its cause.
    let is_lost = error.chain().any(is_named)
        || matches!(start.cluster.kv.revision().await, Err(KvError::Unavailable(_)));
    if is_lost { error.context(QuorumLost) } else { error }
}
