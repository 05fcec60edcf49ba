//! Memory for long replies: listings, and the outcome of deletes. A page of 1000 long keys weighs megabytes, and a
//! client that does not read it keeps it here; so pages have places, from before they are made until their last byte
//! has gone to the connection. Not for objects: their bodies are never whole in memory.

use front::{Budget, Share};

use crate::error::{ApiResult, Code};
use crate::ops::Operation;
use crate::reply::{Reply, ReplyBody};

/// What is set aside before a page is made; most pages take less. 1000 keys of 1024 bytes that must all be escaped
/// take a little more than three times as much.
pub(crate) const PAGE_BYTES: usize = 2 << 20;

/// A place for one page.
pub(crate) struct Place(Share);

/// Whether `operation` makes a page from nothing but a request's head.
pub(crate) fn is_listing(operation: Operation) -> bool {
    matches!(
        operation,
        Operation::ListBuckets
            | Operation::ListObjects
            | Operation::ListObjectsV2
            | Operation::ListObjectVersions
            | Operation::GetObjectAttributes
            | Operation::ListParts
            | Operation::ListMultipartUploads
    )
}

impl Place {
    /// Waits for a place; `SlowDown` when there is none for too long.
    pub(crate) async fn reserve(memory: &Budget) -> ApiResult<Self> {
        memory.reserve(PAGE_BYTES).await.map(Self).map_err(|_| Code::SlowDown.into())
    }

    /// Gives back what `reply` does not need, and the rest when its body has gone.
    pub(crate) fn attach(self, reply: &mut Reply) {
        if let ReplyBody::Bytes(body) = &mut reply.body {
            *body = self.0.attach(std::mem::take(body));
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::time::Duration;

    use runtime::RealClock;

    use super::*;

    #[tokio::test]
    async fn a_page_keeps_its_place_until_it_has_gone() {
        let memory = Budget::new(PAGE_BYTES, Arc::new(RealClock::new()), Duration::ZERO);
        let refusal = async || Place::reserve(&memory).await.err().map(|error| error.code());
        let place = Place::reserve(&memory).await.expect("free");
        assert_eq!(refusal().await, Some(Code::SlowDown));

        let mut reply = Reply::xml(vec![b'x'; (10 << 10) + 1]);
        place.attach(&mut reply);
        let ReplyBody::Bytes(mut body) = reply.body else { panic!("a document") };
        let rest = body.split_off(10 << 10);
        drop(body);
        assert!(memory.reserve(PAGE_BYTES - (11 << 10)).await.is_ok());
        assert!(memory.reserve(PAGE_BYTES - (10 << 10)).await.is_err());
        drop(rest);

        let place = Place::reserve(&memory).await.expect("free");
        place.attach(&mut Reply::empty(http::StatusCode::OK));
        assert_eq!(refusal().await, None);
    }
}
