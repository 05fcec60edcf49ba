//! A tenant's own usage and costs over HTTP: `GET /usage` and `GET /costs` on the S3 listener, signed for the service `ce`.
//!
//! No parameter names a tenant. The figures are those of the account in the gate's proof.

mod error;
mod face;
mod question;

pub use face::{UsageFace, UsageFaceConfig};
