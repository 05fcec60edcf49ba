//! Bodies as a client sends them.

use bytes::Bytes;
use futures::stream;
use objects::BodyStream;
pub(crate) use registers::Content;

/// The body in two pieces.
pub(crate) fn stream(content: Content) -> BodyStream {
    let all = Bytes::from(content.bytes(0, content.0));
    let half = all.len() / 2;
    Box::pin(stream::iter([Ok(all.slice(..half)), Ok(all.slice(half..))]))
}
