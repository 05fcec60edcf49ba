//! `undercroft recover`: the way back after the loss of a site.
//!
//! [`RecoveryPlan`] rebuilds the cluster on one stopped machine, from a backup and the keyring. The operator starts it and
//! joins the other machines. [`finish_recovery`] then brings the objects back, from old drives and from replication targets.
//! [`Drill`] rehearses both in a spare directory.
//!
//! Not here: setting a cluster back that still has its machines (`restore.rs`).

mod backup;
mod drill;
mod finish;
mod keyring;
mod lost;
mod note;
mod old_drives;
mod pair;
mod plan;

pub use drill::{Drill, DrillReport};
pub use finish::{
    DoubtfulVersions, ExamineTableBackups, GetRecovery, LaterVersions, ListMissing, Recovered,
    RecoveryStatus, SearchDrives, finish_recovery, recovery_status,
};
pub use keyring::{KeyringSources, Keyrings};
pub use lost::{MissingVersion, OnMissing};
pub use note::RecoveryNote;
pub use pair::OtherSiteOfPair;
pub use plan::{Founded, RecoveryPlan, RootKeys};
