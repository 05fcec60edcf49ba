//! Long, resumable work.
