//! Test tools for engines of [`kv::Kv`]. A dev-dependency only: the product does not link this crate.
//!
//! * [`conformance`]: the suite that every engine passes, called in one line.
//! * [`linear`]: records histories of concurrent clients and checks that they are linearizable.
//! * `powercut`: rebuilds the states that a disk may have after a power cut, from recorded system calls.
//! * [`Doors`]: a lossy network between remote clients and stores.
//!
//! The tests of this crate also cover the parts of `kv` that need these tools, because `kv` cannot depend on it.

pub mod conformance;
mod doors;
pub mod linear;
#[cfg(all(target_os = "linux", target_arch = "x86_64"))]
pub mod powercut;
#[cfg(test)]
mod tests;

pub use doors::Doors;
