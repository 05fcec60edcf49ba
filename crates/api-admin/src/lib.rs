//! The admin listener: health as JSON, metrics in Prometheus' text format, the background workers, and the operators' API.
//!
//! It serves operators and their tools on an address of its own, on loopback unless told otherwise. Without a token it
//! reads figures and steers background workers, and nothing else: no object, no key, no secret. Whoever has the operators'
//! token may change what the cluster is made of ([`Operator`]). What is reported comes through [`Source`], so that this
//! knows neither drives nor the metadata store.

mod api;
mod bounded;
mod health;
mod metrics;
mod operator;
mod report;
mod server;
mod starting;
mod workers;

pub use api::code_of;
pub use health::{Assessment, Readiness, Status, assess, health_json, readiness};
pub use metrics::{InstallError, MetricsHandle, Upkeep};
pub use operator::{Ask, Operator, Refused, Wanted, Whose};
pub use report::{
    DriveReport, DriveState, MemberReport, MetadataReport, NodeReport, NodeState, Order,
    RedundancyReport, Report, Source, WorkerReports,
};
pub use server::{AdminFace, AdminServer, ServeError};
pub use workers::workers_json;

/// The body of a reply.
pub use axum::body::Body;
