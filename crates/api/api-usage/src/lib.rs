//! A tenant's own usage and costs over HTTP: `GET /usage`, `/costs`, `/prices`, `/idle` and `/advice` on the S3 listener, signed for
//! the service `ce`.
//!
//! No parameter names a tenant. The figures are those of the account in the gate's proof.

mod error;
mod face;
mod patterns;
mod question;

pub use face::{UsageFace, UsageFaceConfig};
