//! Connections to servers that tenants or operators name: OIDC providers, LDAP servers and webhooks.
//!
//! Such a name must not reach this machine or the cloud's metadata service. The [`OutboundGuard`] resolves a name once, checks every
//! address, and connects to a checked one, so a name that changes its address gains nothing. The [`OutboundClient`] adds TLS, a deadline
//! and a limit for the reply. It follows no redirect and uses no proxy.
//!
//! Not here: retries and caches. Other clients share the unguarded parts: [`dial`], [`saved`], [`wire`] and
//! [`TrustedRoots`].

mod address;
mod client;
pub mod dial;
mod guard;
pub mod saved;
mod target;
#[cfg(test)]
mod tests;
mod trust;
pub mod wire;

pub use client::{CallLimits, OutboundClient, OutboundOptions, OutboundStream};
pub use guard::{AllowedHost, OutboundGuard};
pub use target::{Endpoint, MalformedTarget, TargetUrl};
pub use trust::TrustedRoots;
pub use wire::HttpReply;

/// A call was refused or failed. No message quotes the path or the query of a URL, which may hold a secret.
#[derive(Debug, thiserror::Error)]
pub enum OutboundError {
    /// The target has no TLS, and the operator has not listed it.
    #[error("{0} is named without TLS; use TLS, or list it with --allow-outbound {0}")]
    NotEncrypted(Endpoint),
    /// The target has an address of a forbidden kind, and the operator has not listed it.
    #[error("{0} has {1} address; an operator can list it with --allow-outbound {0}")]
    ForbiddenAddress(Endpoint, &'static str),
    /// The resolution, the connection, the handshake or the exchange failed.
    #[error("the call to {0} failed: {1}")]
    Failed(Endpoint, std::io::Error),
    /// The deadline passed.
    #[error("{0} did not answer in time")]
    TimedOut(Endpoint),
}

impl OutboundError {
    /// Whether the guard refused the target, so that a retry cannot help.
    pub fn is_refusal(&self) -> bool {
        matches!(self, Self::NotEncrypted(_) | Self::ForbiddenAddress(..))
    }
}
