//! A part's calls to its counterpart at the standby.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use serde::Serialize;
use serde::de::DeserializeOwned;
use types::ErrorKind;

use crate::part::PartError;

/// The largest body of a call or a reply.
pub const BODY_BYTES_MAX: usize = 16 << 20;

/// Carries the calls of parts. Tests implement it to hand a call directly to [`SitePart::receive`](crate::SitePart::receive).
#[async_trait::async_trait]
pub trait PartCalls: Send + Sync + 'static {
    /// See [`SiteLink::call`].
    async fn call(&self, part: &str, name: &str, body: Bytes) -> Result<Bytes, LinkError>;

    /// See [`SiteLink::other_parts`]. By default nothing is known.
    fn other_parts(&self, _part: &str) -> OtherParts {
        OtherParts::default()
    }
}

/// How far the other parts have come in this epoch and copy.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct OtherParts {
    /// The earliest of their [`SendProgress::complete_at`](crate::SendProgress::complete_at).
    pub complete_at: Option<Duration>,
    /// Set while one has exceptions to that, which the standby may serve in a former state.
    pub has_stale_data: bool,
}

/// The line to the standby, for one epoch and copy. It carries many calls at once.
#[derive(Clone)]
pub struct SiteLink(Arc<dyn PartCalls>);

impl SiteLink {
    /// A link over `calls`.
    pub fn new(calls: Arc<dyn PartCalls>) -> Self {
        Self(calls)
    }

    /// Calls `name` of the standby's `part`. A name has only lower-case letters, digits and hyphens.
    ///
    /// # Errors
    /// After any error, the call may have been applied, or may still be.
    pub async fn call(&self, part: &str, name: &str, body: Bytes) -> Result<Bytes, LinkError> {
        self.0.call(part, name, body).await
    }

    /// The progress of all parts but `part`, for a change that must not overtake theirs.
    pub fn other_parts(&self, part: &str) -> OtherParts {
        self.0.other_parts(part)
    }

    /// Like [`SiteLink::call`], with bodies in JSON.
    ///
    /// # Errors
    /// See [`SiteLink::call`].
    pub async fn call_json<R: DeserializeOwned>(
        &self,
        part: &str,
        name: &str,
        request: &(impl Serialize + Sync),
    ) -> Result<R, LinkError> {
        let body = encode(request).map_err(LinkError::Part)?;
        decode(&self.call(part, name, body).await?).map_err(LinkError::Part)
    }
}

/// A call brought no reply of the part.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum LinkError {
    /// The line or the other site is down, slow or busy.
    #[error("the other site does not answer: {0}")]
    Unreachable(String),
    /// The other site takes no calls from this one at present.
    #[error("the other site refuses: {0}")]
    Refused(String),
    /// The error of the other site's part.
    #[error("at the other site: {0}")]
    Part(PartError),
    /// This site cannot record the call or its reply.
    #[error("at the primary: {0}")]
    Local(PartError),
}

impl LinkError {
    /// The caller's next step.
    pub fn kind(&self) -> ErrorKind {
        match self {
            Self::Unreachable(_) | Self::Refused(_) | Self::Local(_) => ErrorKind::Unavailable,
            Self::Part(error) => error.kind,
        }
    }
}

/// The body of a call or a reply in JSON.
///
/// # Errors
/// If `value` has no JSON form.
pub fn encode(value: &impl Serialize) -> Result<Bytes, PartError> {
    match serde_json::to_vec(value) {
        Ok(body) => Ok(body.into()),
        Err(error) => Err(PartError::new(ErrorKind::Internal, error)),
    }
}

/// Reads a body that [`encode`] made.
///
/// # Errors
/// If it is malformed. The message quotes none of it, because it may hold secrets.
pub fn decode<T: DeserializeOwned>(body: &[u8]) -> Result<T, PartError> {
    serde_json::from_slice(body).map_err(|error| {
        let message =
            format!("a message between the sites is malformed at byte {}", error.column());
        PartError::new(ErrorKind::Invalid, message)
    })
}
