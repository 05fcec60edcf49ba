//! The face over an engine in memory.

mod logins;
mod matrix;
mod records;
mod support;
