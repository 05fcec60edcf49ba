//! The standard queues of SQS and the part of SNS that webhooks need, on the S3 listener: requests that are signed for
//! one of them.
//!
//! SQS has a JSON and a query protocol, SNS only the second. Operations take and give JSON, and `query` translates.
//! Every other operation of SNS answers "not implemented".

mod call;
mod error;
mod face;
mod query;
mod sns;
mod sqs;

pub use face::EventsFace;
pub use sqs::preview::{PreviewError, preview_attributes, preview_tags};
