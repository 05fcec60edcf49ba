//! Runs guests' code on the real processor. All unsafe code of the crate is below this module.
//!
//! Guests are trusted as any program under test is: they share the host's address space, and a wild pointer can hit it.

#![allow(unsafe_code, reason = "this module loads machine code and jumps into it")]

pub(crate) mod clock;
mod loader;
mod memory;
mod shortcuts;
mod switch;

pub(crate) use loader::load;
pub(crate) use memory::{AddressSpace, GuestMemory, Plain, WINDOWS};
pub(crate) use shortcuts::CallShortcuts;
pub(crate) use switch::{GuestProcessor, StopReason, ThreadContext};
