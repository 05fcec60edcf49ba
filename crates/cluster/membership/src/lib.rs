//! Who belongs to a cluster of machines, and how a machine comes to belong to it.
//!
//! [`nodes`] has a record for each node, [`authority`] the key that signs their certificates, and [`tokens`] lets a host
//! in, once each; [`version`] says which formats and messages all of them understand. All of these are control records in `kv`, read and written through [`Records`]. [`file`] understands
//! `cluster.toml`, in which a person writes down a cluster. With a [`secret`], a machine gets its token unattended.
//!
//! Not here: who is alive, which is observed and not recorded; connections; and files.

pub mod authority;
#[cfg(test)]
mod bed;
pub mod file;
pub mod nodes;
pub mod operators;
mod records;
pub mod secret;
pub mod sweeps;
pub mod tokens;
pub mod version;

pub use records::Records;
