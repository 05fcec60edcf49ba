//! Operations on encryption at rest, and on its keys.

pub mod exposed;
pub mod kms;
pub mod rewrite;
pub mod rotations;
pub mod sealing;
pub mod shares;
pub mod switch;
