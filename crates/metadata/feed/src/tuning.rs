//! The sizes and pauses of lanes.

use std::time::Duration;

/// The sizes and pauses of all lanes of a process.
#[derive(Clone, Copy, Debug)]
pub struct FeedTuning {
    /// A lane reads no further while it has this many undelivered entries.
    pub window_entries: usize,
    /// The entries, or the records of a scan, in one read.
    pub page_entries: usize,
    /// Caps the concurrency of each sink.
    pub concurrency_max: usize,
    /// So many stalled entries are a fault of the receiver, and further ones wait in the feed.
    pub stalled_max: u64,
    /// The longest pause before a quick delivery is retried.
    pub retry_pause_max: Duration,
    /// The same for a delivery that the receiver has refused.
    pub refused_pause_max: Duration,
    /// After a slow round of retries, these two limits grow up to this many times.
    pub stretch_max: u32,
    /// The time between two probes of an idle receiver.
    pub probe_interval: Duration,
    /// The time from the end of a comparison to the start of the next; zero turns them off.
    pub comparison_pause: Duration,
    /// The pause between two pages of a comparison.
    pub comparison_page_pause: Duration,
}

impl FeedTuning {
    /// For production.
    pub const STANDARD: Self = Self {
        window_entries: 4096,
        page_entries: 500,
        concurrency_max: usize::MAX,
        stalled_max: 100_000,
        retry_pause_max: Duration::from_secs(10),
        refused_pause_max: Duration::from_secs(60),
        stretch_max: 360,
        probe_interval: Duration::from_secs(30),
        comparison_pause: Duration::from_secs(24 * 3600),
        comparison_page_pause: Duration::from_secs(10),
    };

    /// For tests, which then fill windows and pages with few entries.
    pub const SMALL: Self = Self {
        window_entries: 8,
        page_entries: 4,
        concurrency_max: 4,
        retry_pause_max: Duration::from_millis(500),
        refused_pause_max: Duration::from_millis(500),
        stretch_max: 1,
        probe_interval: Duration::from_secs(1),
        comparison_page_pause: Duration::ZERO,
        ..Self::STANDARD
    };
}
