//! Work that runs ahead of a consumer, in a task of its own.

use std::pin::Pin;
use std::task::{Context, Poll};

use futures::{FutureExt as _, StreamExt as _, TryStreamExt as _, stream};
use tokio::task::JoinHandle;
use tracing::Instrument as _;

use crate::OutputStream;
use crate::error::ReadError;

/// Begins a lazy read now, so that its first bytes are here when the consumer reaches it. Dropping the stream stops it.
pub fn prefetch(mut lazy: OutputStream) -> OutputStream {
    let begun = Task::spawn(async move {
        let first = lazy.next().await;
        stream::iter(first).chain(lazy)
    });
    Box::pin(stream::once(begun).try_flatten())
}

/// Dropping it stops the work.
pub(crate) struct Task<T>(JoinHandle<T>);

impl<T: Send + 'static> Task<T> {
    pub(crate) fn spawn(work: impl Future<Output = T> + Send + 'static) -> Self {
        Self(tokio::spawn(work.in_current_span()))
    }
}

impl<T> Future for Task<T> {
    type Output = Result<T, ReadError>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        // The runtime is shutting down, or a panic that the hook has reported.
        self.0.poll_unpin(cx).map_err(|_| ReadError::Unavailable)
    }
}

impl<T> Drop for Task<T> {
    fn drop(&mut self) {
        self.0.abort();
    }
}
