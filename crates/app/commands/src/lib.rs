//! The operators' commands: their flags, the search for the store or server that they mean, and their output.
//!
//! The operations themselves are in `control`. The binary adds the commands that run a server.

pub mod backup_source;
pub mod check;
mod fetched_backup;
pub mod help;
pub mod machine;
pub mod meta;
pub mod mirror;
pub mod operator;
pub mod output;
mod pipes;
pub mod places;
pub mod process;
pub mod recover;
pub mod running;
pub mod secret;
mod store;
pub mod values;
