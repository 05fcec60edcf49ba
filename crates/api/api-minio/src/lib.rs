//! The part of MinIO's admin API that `mc admin` needs for identities, quotas and webhooks, on the S3 listener.
//!
//! It only translates. Identities are those of the caller's tenant, and `iam` decides each step by the caller's policies.
//! The cluster's settings go through `control`, and need an operator.
//!
//! Not here: MinIO's policy language and its encrypted bodies (crate `minio-forms`).

mod call;
mod error;
mod face;
mod identities;
mod ops;

pub use face::{MinioAdminConfig, MinioAdminFace};
