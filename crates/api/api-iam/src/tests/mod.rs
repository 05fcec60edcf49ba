//! The face over an engine in memory.

mod callers;
mod logins;
mod matrix;
mod records;
mod support;
