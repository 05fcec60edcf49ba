//! The circumstances of a request, on which a decision may depend.

use std::net::IpAddr;

use types::{AccountId, UnixMillis};

/// What the gate knows about a request besides its caller, action and resource. The default is a call from within the process.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RequestContext {
    /// The client's address, behind any trusted proxies (`aws:SourceIp`).
    pub source: Option<IpAddr>,
    /// Whether the client used TLS (`aws:SecureTransport`).
    pub is_secure: bool,
    /// When the request arrived (`aws:CurrentTime`).
    pub time: UnixMillis,
    /// The caller's own condition (`x-amz-expected-bucket-owner`): the gate denies access to a resource of any other account.
    pub expected_owner: Option<AccountId>,
}

impl RequestContext {
    /// For a request that arrived at `time` from an unknown address, without TLS.
    pub fn at(time: UnixMillis) -> Self {
        Self { time, ..Self::default() }
    }

    /// The same context with another expected owner.
    #[must_use]
    pub fn expecting(self, expected_owner: Option<AccountId>) -> Self {
        Self { expected_owner, ..self }
    }
}
