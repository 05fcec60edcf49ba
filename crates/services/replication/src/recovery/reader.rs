//! Tells what a recovery would get from a target. It sends only GET and HEAD, and commits nothing.

use futures::{StreamExt as _, TryStreamExt as _, stream};
use objects::LostVersion;

use crate::error::ReplicationError;
use crate::handle::{LinkStatus, Replication};
use crate::link::{OpenLink, RemoteFinding, SendError};
use crate::sink::CONCURRENCY;

const STEP: &str = "read the target";

/// One link, for reading only.
pub struct TargetReader(OpenLink);

impl Replication {
    /// Contacts no server.
    ///
    /// # Errors
    /// [`ReplicationError`], also if no enabled rule names the target.
    #[runtime::boxed]
    pub async fn read_target(&self, link: &LinkStatus) -> Result<TargetReader, ReplicationError> {
        self.open_listed(link).await.map(TargetReader)
    }
}

impl TargetReader {
    /// Whether a refill would find this version, judged by the target's headers.
    ///
    /// # Errors
    /// [`ReplicationError::Target`].
    #[runtime::boxed]
    pub async fn holds(&self, lost: &LostVersion) -> Result<bool, ReplicationError> {
        self.0.could_refill(lost).await.map_err(|error| ReplicationError::Target(STEP, error))
    }

    /// The number of versions and delete markers that a fetch would bring.
    ///
    /// # Errors
    /// [`ReplicationError`].
    #[runtime::boxed]
    pub async fn count_later(&self) -> Result<u64, ReplicationError> {
        let link = &self.0;
        let mut later = 0;
        let mut position = link.keeps_ids().then_some(None);
        while let Some(after) = position {
            let page = link.list_target(after).await;
            let page = page.map_err(|error| ReplicationError::Target(STEP, error))?;
            let looks =
                Vec::from_iter(page.versions.iter().map(|it| Box::pin(link.judge_remote(it))));
            let mut looks = stream::iter(looks).buffer_unordered(CONCURRENCY);
            while let Some(finding) = looks.try_next().await.map_err(unreadable)? {
                later += u64::from(matches!(finding, RemoteFinding::Later(_)));
            }
            position = page.next.clone().map(Some);
        }
        Ok(later)
    }
}

fn unreadable(error: SendError) -> ReplicationError {
    match error {
        SendError::Target(error) => ReplicationError::Target(STEP, error),
        SendError::Source(failure) => failure.into(),
        other => ReplicationError::invalid(other.to_string()),
    }
}
