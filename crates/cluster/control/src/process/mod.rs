//! Operations on this process alone: its clock, its log filter and its workers.

pub mod clock;
pub mod logs;
pub mod workers;
