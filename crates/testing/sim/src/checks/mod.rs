//! What must hold, one file for each promise. Each says what is wrong, or nothing.

pub(crate) mod clean;
pub(crate) mod kept;
pub(crate) mod records;
pub(crate) mod redundant;
pub(crate) mod spare;
pub(crate) mod whole;
