//! Repeats the work on one version, and tells its own failure from one that stops the whole pass.

use std::time::Duration;

use objects::{Failure, StoreError};
use types::ErrorKind;

use crate::fault::{LinkOutage, SendError};
use crate::sink::LinkSink;

const ATTEMPTS_MAX: u32 = 3;
const PAUSE: Duration = Duration::from_millis(250);

fn may_pass(error: &SendError) -> bool {
    match error {
        SendError::Target(error) => error.is_passing(),
        SendError::Source(Failure::Store(StoreError::Body(_))) => true,
        SendError::Source(failure) => {
            [ErrorKind::Unavailable, ErrorKind::Unknown].contains(&failure.kind())
        }
        SendError::Impossible(_) | SendError::TargetUnreadable | SendError::Unversioned => false,
    }
}

impl LinkSink {
    /// The inner error is the version's own, after which a pass goes on.
    pub(crate) async fn persevere<T, F>(
        &self,
        attempt: impl Fn() -> F,
    ) -> Result<Result<T, SendError>, LinkOutage>
    where
        F: Future<Output = Result<T, SendError>>,
    {
        let mut attempts = 1;
        loop {
            let error = match Box::pin(attempt()).await {
                Ok(done) => return Ok(Ok(done)),
                Err(error) => error,
            };
            self.prober.require_working(&self.link, &error).await?;
            if may_pass(&error) && attempts < ATTEMPTS_MAX {
                self.link.clock.sleep(PAUSE * attempts).await;
                attempts += 1;
                continue;
            }
            return match error {
                SendError::Source(
                    failure @ (Failure::Fenced | Failure::Store(StoreError::Full)),
                ) => Err(failure.into()),
                error => Ok(Err(error)),
            };
        }
    }
}
