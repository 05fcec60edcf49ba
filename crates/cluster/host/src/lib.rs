//! This machine: its drives, its metadata store, its peers and its secrets.
//!
//! [`cluster`] opens the drives and the store that [`metadata`] chooses; [`watch`] supervises the drives while the server runs. [`node`] connects the
//! machine to its peers and applies the cluster's changes to it. [`home`], [`secrets`] and [`keyring`] keep its own files, and [`clock`] decides whether
//! the machine's time can be trusted. [`limits`] reads how much memory and how many cores the process may use, and [`memory`]
//! divides that memory. [`forming`] joins or founds a cluster unattended, [`ephemeral`] prepares a gateway that keeps nothing,
//! [`unlock`] opens a keyring that shares hold, [`farewell`] limits how long a stop waits for other machines, and [`restart`] decides whether a start needs a sweep.
//!
//! Not here: the command line, HTTP, and what operators request (crate `control`).

pub mod clock;
pub mod cluster;
mod detached;
pub mod devices;
pub mod ephemeral;
pub mod farewell;
pub mod forming;
pub mod holders;
pub mod home;
pub mod keyring;
pub mod latest;
pub mod limits;
pub mod memory;
pub mod metadata;
mod mounts;
pub mod node;
pub mod places;
pub mod processor;
pub mod records;
pub mod recovery;
pub mod restart;
pub mod secrets;
mod small_file;
mod system_files;
pub mod unlock;
pub mod watch;

pub use small_file::write_path;
