//! The control socket, through which commands reach a running server.

pub(crate) mod backup_stream;
pub mod client;
pub mod locked;
pub(crate) mod protocol;
pub mod registry;
mod socket;
pub mod sockets;
