//! The health of a server: [`ServerHealth`] gathers a [`Report`] of facts, [`assess`] judges it, and [`Health`] is the reply that operators read.

mod assessment;
mod backups;
mod census;
mod census_worker;
mod checks;
mod commit_speed;
mod devices;
mod gather;
mod horizon;
mod keyring;
mod lifecycle;
mod machine_files;
mod machines;
mod outlook;
mod queues;
mod redundancy;
pub mod repair_waits;
mod reply;
mod report;
mod scrub;
mod shares;
mod single_store;
pub mod tenant_work;
#[cfg(test)]
mod testing;
pub mod traffic;

pub use assessment::{Assessment, Status, assess};
pub use backups::BackupHealth;
pub use census_worker::CensusWorker;
pub use checks::{Findings, HealthCheck};
pub use commit_speed::CommitSpeed;
pub use devices::{DeviceAssessment, DeviceFailure};
pub(crate) use gather::PATIENCE;
pub use gather::ServerHealth;
pub use horizon::HorizonCheck;
pub use keyring::KeyringReport;
pub use lifecycle::LifecycleCheck;
pub use machines::MachinesReport;
pub use net::DriveState;
pub use outlook::{Readiness, readiness};
pub use queues::QueueCheck;
pub use redundancy::{Exposure, RedundancyReport};
pub use reply::{
    CacheHealth, DriveHealth, Health, HealthSummary, MetadataHealth, MetadataShard, NodeHealth,
    Replica,
};
pub use report::{
    DriveCondition, DriveReport, HealthSource, MemberReport, MetadataReport, NodeCondition,
    NodeReport, ReplicaState, Report, WorkerReports,
};
pub use scrub::ScrubCheck;
pub use single_store::SingleStoreCheck;
