//! Runs unchanged Linux programs on simulated machines, in one thread and from one seed.
//!
//! The *host* is the process that uses this crate, and a *guest* is a program that it runs. Each guest is loaded into a
//! part of the host's address space, and runs natively until it makes a system call. The [`World`] answers that call from
//! its models of threads, clocks, disks and the network, and then chooses the thread that runs next. Guests reach no real
//! file or socket, except that they read their own program and its libraries.
//!
//! Computing takes almost no simulated time, and the clock jumps when all threads wait. The same seed and the same
//! program give the same run, because nothing else reaches a guest: not the time, the processor's counter and random
//! numbers, or the addresses that the real kernel would choose.
//!
//! Threads switch only in system calls, so races between two instructions stay hidden. A system call that has no model
//! ends the run with a panic that names it. The crate is empty on systems other than Linux on x86-64.

#![cfg(all(target_os = "linux", target_arch = "x86_64"))]

mod calls;
mod cpu;
mod dice;
mod disk;
mod kernel;
mod machine;
mod net;
mod object;
mod process;
mod timers;
mod world;

pub use dice::Dice;
pub use disk::{DiskFault, DiskId, DiskImage, DiskModel, FileSummary, NameOrder};
pub use kernel::SchedulingOdds;
pub use machine::{MachineId, PROGRAM_PATH};
pub use net::NetworkLine;
pub use process::{GuestCommand, ProcessExit, ProcessId};
pub use world::{TaskSocket, World};
