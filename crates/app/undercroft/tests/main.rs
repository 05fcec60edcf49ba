//! The binary as a person runs it: one program, so that everything is linked once.

mod check;
mod cli;
mod process;
