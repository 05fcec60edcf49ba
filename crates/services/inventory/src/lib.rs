//! S3 Inventory: lists a bucket into CSV or Parquet files in AWS's layout, each day or week.
//!
//! `store.rs` keeps the configurations, `run.rs` is the job, `files.rs` encodes the rows, and `delivery.rs` writes the files
//! and the manifest. Not here: the XML of a configuration (`api-s3`).

mod config;
mod delivery;
mod files;
mod leftovers;
mod run;
mod store;

pub use config::{INVENTORY_FIELDS, InventoryConfig, InventoryFormat};
pub use leftovers::leftovers;
pub use store::{Inventories, InventoryError, InventoryRecord};
