//! Operations on the machines and drives of a cluster, and on the version that they run.

pub mod authority;
pub mod classes;
pub mod dedication;
pub mod drives;
pub(crate) mod layout;
pub mod losses;
pub mod nodes;
mod quorum;
pub mod tokens;
pub mod upgrade;
