//! The spans of a request's trace that concern metadata. Without a collector each costs one comparison.

use runtime::SPANS;
use tracing::{Span, info_span};

/// Records are read.
pub(crate) fn metadata_read() -> Span {
    info_span!(target: SPANS, "metadata.read")
}

/// A batch is committed.
pub(crate) fn metadata_commit() -> Span {
    info_span!(target: SPANS, "metadata.commit")
}
