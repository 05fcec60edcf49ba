//! Reads and changes records for operations and workers: versions, locks, the ledger, commits and scans.

pub(crate) mod bucket_settings;
pub(crate) mod changes;
pub(crate) mod commit;
pub(crate) mod counts;
pub(crate) mod formats;
pub(crate) mod last_copies;
pub(crate) mod layout_guard;
pub(crate) mod ledger;
pub(crate) mod lock;
pub(crate) mod new_keys;
pub(crate) mod pass_cost;
pub(crate) mod pending;
pub(crate) mod proof;
pub(crate) mod read_horizon;
pub(crate) mod retention_clock;
pub(crate) mod scan;
pub(crate) mod share;
pub(crate) mod snapshots;
pub(crate) mod spans;
pub(crate) mod versions;
