//! The HTTP client of the whole program, and connections to other outside servers.
//!
//! The [`OutboundClient`] has a pool, TLS, proxies, streamed bodies and deadlines. It follows no redirect. The
//! [`webhook`] sender builds on it.
//!
//! A name that a tenant chooses must not reach this machine or the cloud's metadata service. The [`OutboundGuard`]
//! resolves it once, checks every address, and connects to a checked one, also through a proxy. So a name that changes
//! its address gains nothing.
//!
//! Not here: back-off and caches. Other protocols share the unguarded parts: [`dial`], [`saved`], [`wire`] and
//! [`TrustedRoots`].

mod address;
mod body;
mod client;
mod connection;
mod connector;
pub mod dial;
mod guard;
mod options;
mod pool;
mod private_roots;
mod proxy;
pub mod saved;
mod target;
#[cfg(test)]
mod tests;
mod trust;
pub mod webhook;
pub mod wire;

pub use body::{ReplyBody, RequestBody};
pub use client::{CallLimits, HttpReply, OutboundClient, OutboundStream};
pub use guard::{AllowedHost, OutboundGuard};
pub use options::OutboundOptions;
pub use private_roots::{HostCheck, PrivateRoots};
pub use proxy::ProxyRules;
pub use target::{Endpoint, MalformedTarget, TargetUrl};
pub use trust::TrustedRoots;

/// A call was refused or failed. No message quotes the path or the query of a URL, which may hold a secret.
#[derive(Debug, thiserror::Error)]
pub enum OutboundError {
    /// The target has no TLS, and the operator has not listed it.
    #[error("{0} is named without TLS; use TLS, or list it with --allow-outbound {0}")]
    NotEncrypted(Endpoint),
    /// The target has an address of a forbidden kind, and the operator has not listed it.
    #[error("{0} has {1} address; an operator can list it with --allow-outbound {0}")]
    ForbiddenAddress(Endpoint, &'static str),
    /// The request has no usable URL.
    #[error(transparent)]
    Malformed(#[from] MalformedTarget),
    /// The resolution, the connection or the proxy's tunnel failed.
    #[error("cannot connect to {0}: {1}")]
    Unreachable(Endpoint, std::io::Error),
    /// The handshake or the exchange failed.
    #[error("the call to {0} failed: {1}")]
    Failed(Endpoint, std::io::Error),
    /// The deadline passed.
    #[error("{0} did not answer in time")]
    TimedOut(Endpoint),
}

impl OutboundError {
    /// Whether the client refused the target, so that a retry cannot help.
    pub fn is_refusal(&self) -> bool {
        matches!(self, Self::NotEncrypted(_) | Self::ForbiddenAddress(..) | Self::Malformed(_))
    }
}

/// The messages of hyper leave the reason to their sources.
fn with_causes(error: &(dyn std::error::Error + 'static)) -> std::io::Error {
    let causes = std::iter::successors(Some(error), |error| error.source());
    std::io::Error::other(causes.map(ToString::to_string).collect::<Vec<_>>().join(": "))
}
