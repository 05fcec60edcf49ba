//! Whole runs of the real passes and the real planner, between two stores in memory.

mod mistakes;
mod model;
mod property;
