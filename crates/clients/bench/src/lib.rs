//! A load generator for S3 and DynamoDB endpoints, ours or another's.
//!
//! It knows no server's inside: everything goes over HTTP/1.1 with SigV4 of its own making, on one
//! persistent connection per worker, with as little work per request as it can, because it often
//! shares its processors with the server that it measures. Not here: the command line (the binary
//! owns it).

mod config;
mod connection;
mod discard;
mod endpoint;
mod error;
mod load;
mod multipart;
mod payload;
mod process;
mod progress;
mod report;
mod run;
mod sign;
mod store;
mod tables;

pub use config::{InvalidText, Operation, S3BenchConfig};
pub use endpoint::{Endpoint, InvalidEndpoint};
pub use error::{BenchError, Failure};
pub use progress::Progress;
pub use report::{Latency, Measured, Report, ServerUse};
pub use run::run_s3;
pub use s3_client::Credentials;
pub use tables::{TablesBenchConfig, TablesOperation, TablesReport, run_tables};
