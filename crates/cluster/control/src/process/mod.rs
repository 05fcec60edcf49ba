//! Operations on this process alone: its clock, its log filter, its settings and its workers.

pub mod clock;
pub mod logs;
pub mod machine;
pub mod workers;
