//! Explains the raw space of a cluster.
//!
//! The drives give exact totals with each report (`totals`). A worker counts the uses of the shards and samples the
//! growth into one record (`worker`, `record`). `RawSpace` divides the totals by that count, so its parts always add up.

mod raw;
mod record;
mod totals;
mod worker;

pub use raw::RawSpace;
pub(crate) use raw::ShardUses;
pub(crate) use record::SpaceRecord;
pub(crate) use totals::DriveTotals;
pub use worker::SpaceWorker;
