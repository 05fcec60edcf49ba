//! What each tenant stores and requests, now and by the hour.
//!
//! `inventory` reads the engines' exact counters. Each process counts its requests in `meter`, and `flush` adds them to
//! the open hour. On one machine `close` turns that hour into records that never change, which `replay` sums.

mod calendar;
mod close;
mod flush;
mod grouping;
mod handle;
mod inventory;
mod meter;
pub mod model;
mod monitor;
mod page;
mod records;
mod recount;
mod replay;
mod report;
#[cfg(test)]
mod tests;

pub use calendar::{InvalidPeriod, parse_period};
pub use handle::{MachineProbe, Usage, UsageConfig, UsageError};
pub use inventory::{EngineInventory, Inventory};
pub use model::{
    Amount, ClassHolding, Holding, Hour, MachineLoad, Redundancy, Stored, Tags, Traffic, UsageRow,
};
pub use monitor::BucketMetrics;
pub use recount::RecountJob;
pub use report::{GroupBy, Step, UsageFigures, UsageGroup, UsagePoint, UsageQuery, UsageReport};
