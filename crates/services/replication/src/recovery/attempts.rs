//! Repeats the work on one version, and tells its own failure from one that stops the whole pass.

use std::time::Duration;

use objects::{Failure, StoreError};
use types::ErrorKind;

use crate::link::SendError;
use crate::sink::LinkSink;

const ATTEMPTS_MAX: u32 = 3;
const PAUSE: Duration = Duration::from_millis(250);

/// The work on one version has failed.
pub(super) enum VersionFault {
    /// The pass notes this cause, and goes on.
    Own(String),
    /// The target or this site fails all versions alike, so the pass repeats its page later.
    Outage(String),
}

fn may_pass(error: &SendError) -> bool {
    match error {
        SendError::Target(error) => error.is_passing(),
        SendError::Source(Failure::Store(StoreError::Body(_))) => true,
        SendError::Source(failure) => {
            [ErrorKind::Unavailable, ErrorKind::Unknown].contains(&failure.kind())
        }
        SendError::Impossible(_) | SendError::TargetUnreadable => false,
    }
}

impl LinkSink {
    pub(super) async fn persevere<T, F>(&self, attempt: impl Fn() -> F) -> Result<T, VersionFault>
    where
        F: Future<Output = Result<T, SendError>>,
    {
        let mut attempts = 1;
        loop {
            let error = match Box::pin(attempt()).await {
                Ok(done) => return Ok(done),
                Err(error) => error,
            };
            self.prober.require_working(&self.link, &error).await.map_err(VersionFault::Outage)?;
            if may_pass(&error) && attempts < ATTEMPTS_MAX {
                self.link.clock.sleep(PAUSE * attempts).await;
                attempts += 1;
                continue;
            }
            return Err(match error {
                SendError::Source(Failure::Fenced | Failure::Store(StoreError::Full)) => {
                    VersionFault::Outage(error.to_string())
                }
                _ => VersionFault::Own(error.to_string()),
            });
        }
    }
}
