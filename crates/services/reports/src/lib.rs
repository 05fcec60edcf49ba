//! Delivery of usage, costs and load to a bucket, PostgreSQL or a webhook.
//!
//! A report is one record with a sink and a cursor. The cursor passes a closed hour only after the sink has taken all
//! its rows, so each row arrives at least once. A row's key names the cluster, the hour and the subject, and no
//! revision or sequence number: a repetition has the same key after a crash, on another machine, and after a restore
//! of the metadata.

mod dataset;
mod delivery;
mod encode;
mod error;
mod handle;
mod record;
mod rows;
mod sinks;
mod worker;

pub use error::{ReportError, SinkError};
pub use handle::{NewReport, Reports};
pub use record::{DeliveryFailure, FileFormat, HistoryGap, Report};
pub use worker::ReportWorker;
