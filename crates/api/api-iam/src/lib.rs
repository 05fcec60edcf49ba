//! The IAM and STS face: AWS's Query protocol in, calls of the identity engine out.
//! <https://docs.aws.amazon.com/IAM/latest/APIReference/>
//!
//! The face shares the S3 listener; `routing` decides which requests it takes. A request passes its signature, admission and its operation
//! in `ops` or `sts`. The engine asks the gate, so no operation here does.
//!
//! Not here: the rules of the operations (crate `iam`), signatures (crate `front`).

mod call;
mod error;
mod ops;
mod params;
mod routing;
mod service;
mod sts;
mod unbuilt;
mod xml;

pub use call::IamConfig;
pub use service::IamFace;

#[cfg(test)]
mod tests;
