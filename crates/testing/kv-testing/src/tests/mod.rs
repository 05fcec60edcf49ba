//! Tests of `kv` that need this crate or several engines.

mod memory;
mod remote;
#[cfg(target_os = "linux")]
mod small_disk;
mod transfer;
