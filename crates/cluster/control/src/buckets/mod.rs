//! Operations on the services of buckets: events, functions, replication and snapshots.

pub mod deliveries;
pub mod event_targets;
pub mod functions;
pub mod link_recovery;
pub mod links;
pub mod snapshot_jobs;
pub mod snapshots;
