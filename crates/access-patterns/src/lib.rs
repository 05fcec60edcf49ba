//! The most read objects and the idle prefixes.
