//! The sizes and pauses of the sender.

use std::time::Duration;

use runtime::Backoff;

#[derive(Clone, Copy, Debug)]
pub(crate) struct Tuning {
    /// The most bytes of one version in one call. It must exceed the limit of inline bodies.
    pub(crate) piece_bytes: u64,
    /// The versions in one page of a comparison.
    pub(crate) page_rows: usize,
    /// A bucket's feed is not read further while it has opened this many slots.
    pub(crate) window_slots: usize,
    /// The failed slots of a bucket that are remembered by name. Further ones are counted, and found again by a comparison.
    pub(crate) failed_max: usize,
    /// The pauses after failures of a slot or a round.
    pub(crate) first_pause: Duration,
    /// The least time between two commits of a bucket's progress.
    pub(crate) save_pause: Duration,
    /// From the end of a bucket's comparison to the start of the next.
    pub(crate) comparison_pause: Duration,
    /// The same while some failed slots are only counted.
    pub(crate) repair_pause: Duration,
    /// Between two pages of either.
    pub(crate) page_pause: Duration,
}

impl Tuning {
    pub(crate) const STANDARD: Self = Self {
        piece_bytes: 8 << 20,
        page_rows: 1000,
        window_slots: 2048,
        failed_max: 128,
        first_pause: Duration::from_millis(200),
        save_pause: Duration::from_secs(1),
        comparison_pause: Duration::from_secs(24 * 3600),
        repair_pause: Duration::from_secs(60),
        page_pause: Duration::from_secs(1),
    };

    /// The pause after this many failures in a row: up to 25 first pauses, or 300 if a person must act.
    pub(crate) fn pause_after(&self, failures: u32, is_lasting: bool) -> Duration {
        let longest = self.first_pause * if is_lasting { 300 } else { 25 };
        Backoff::new(self.first_pause, longest).nth_pause(failures.saturating_sub(1))
    }
}

const _: () = assert!(2 * Tuning::STANDARD.piece_bytes <= standby::BODY_BYTES_MAX as u64);
