//! Whole runs against real engines and faces over a store in memory.

mod bed;
mod files;
mod judge;
mod pairs;
mod runs;
