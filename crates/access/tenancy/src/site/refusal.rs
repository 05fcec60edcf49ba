//! The answer of a site that takes no writes.

use std::fmt;

use kv::{Kv, KvError};
use serde::{Deserialize, Serialize};
use types::ErrorKind;

use super::{SiteRole, read};

/// This site is not the primary, and has changed nothing. Its text is meant for clients.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NotPrimary {
    /// What the site does instead. `Primary` stands for a [`WriteHold`](super::WriteHold).
    pub role: SiteRole,
    /// The S3 address of the other site.
    pub other_url: String,
}

impl NotPrimary {
    /// Whether the roles are changing. A face then answers 503, so that clients retry; otherwise it denies access.
    pub fn is_temporary(&self) -> bool {
        match self.role {
            SiteRole::Primary | SiteRole::HandingOver | SiteRole::TakingOver => true,
            SiteRole::Standby | SiteRole::Replaced => false,
        }
    }

    /// The caller's next step.
    pub fn kind(&self) -> ErrorKind {
        if self.is_temporary() { ErrorKind::Unavailable } else { ErrorKind::Denied }
    }
}

impl fmt::Display for NotPrimary {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let other = &self.other_url;
        match self.role {
            SiteRole::Standby => write!(
                f,
                "this site is a standby and takes no writes: send them to the primary at {other}"
            ),
            SiteRole::Replaced => write!(
                f,
                "this site was replaced and takes no writes: send them to the primary at {other}"
            ),
            SiteRole::HandingOver => write!(
                f,
                "this site takes no writes while {other} becomes the primary: try again in a few seconds"
            ),
            SiteRole::Primary => write!(
                f,
                "this server takes no writes until it has asked the other site for its role: try again in a few seconds"
            ),
            SiteRole::TakingOver => write!(
                f,
                "this site is becoming the primary and takes no writes yet: try again in a few seconds"
            ),
        }
    }
}

impl std::error::Error for NotPrimary {}

/// The answer to a client's write; `None` in an unpaired cluster and on a primary. It costs a read. Workers ask it to
/// find out whether they must rest.
///
/// # Errors
/// Those of the store.
#[runtime::boxed]
pub async fn refusal(kv: &dyn Kv) -> Result<Option<NotPrimary>, KvError> {
    Ok(read(kv).await?.and_then(|(record, _)| record.refusal()))
}
