//! The face over an engine in memory.

mod matrix;
mod records;
mod support;
