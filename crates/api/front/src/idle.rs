//! Notices that the other side has gone silent.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use runtime::Clock;

/// Notices that a client has gone silent.
pub struct Idle {
    clock: Arc<dyn Clock>,
    limit: Duration,
    last: Duration,
    sleep: Option<Pin<Box<dyn Future<Output = ()> + Send>>>,
}

impl Idle {
    /// Ready when nothing was heard for `limit`.
    pub fn new(clock: Arc<dyn Clock>, limit: Duration) -> Self {
        let last = clock.monotonic();
        Self { clock, limit, last, sleep: None }
    }

    /// Something was heard.
    pub fn touch(&mut self) {
        self.last = self.clock.monotonic();
    }

    /// Ready when the limit has passed. One timer lasts for many touches: it looks at the time when it fires.
    pub fn poll(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        loop {
            let sleep = match &mut self.sleep {
                Some(sleep) => sleep,
                None => {
                    let quiet = self.clock.monotonic().saturating_sub(self.last);
                    let Some(rest) = self.limit.checked_sub(quiet).filter(|r| !r.is_zero()) else {
                        return Poll::Ready(());
                    };
                    let clock = self.clock.clone();
                    self.sleep.insert(Box::pin(async move { clock.sleep(rest).await }))
                }
            };
            ready!(sleep.as_mut().poll(cx));
            self.sleep = None;
        }
    }
}
