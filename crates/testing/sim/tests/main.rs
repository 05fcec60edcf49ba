//! Whole simulated clusters: one program, so that everything is linked once.

mod seeds;
mod weaknesses;
