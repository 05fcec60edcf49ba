//! What the face is made of, and its limits.

use std::time::Duration;

use runtime::Runtime;
use tables::engine::Engine;
use tenancy::{Credentials, Gate};

/// What the face is made of.
pub struct Config {
    /// Where the tables are.
    pub engine: Engine,
    /// Has their backups; with `None` these operations answer "not implemented".
    pub backups: Option<table_backups::TableBackups>,
    /// Who may do what.
    pub gate: Gate,
    /// The access keys that may sign.
    pub credentials: Credentials,
    /// The region that tables report. Requests may be signed for any region.
    pub region: String,
    /// Clock and entropy.
    pub runtime: Runtime,
    /// How much at once.
    pub limits: Limits,
}

/// How much at once.
#[derive(Clone, Debug)]
pub struct Limits {
    /// Longest body of a request, in bytes (AWS: 16 MiB).
    pub body_max_bytes: usize,
    /// Memory for all requests under way, in bytes: what their bodies take, and what is made of them.
    pub memory_bytes: usize,
    /// How long a request may wait for memory.
    pub admission_wait: Duration,
    /// How long a body may take to arrive.
    pub body_wait: Duration,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            body_max_bytes: 16 << 20,
            memory_bytes: 512 << 20,
            admission_wait: Duration::from_secs(10),
            body_wait: Duration::from_secs(60),
        }
    }
}
