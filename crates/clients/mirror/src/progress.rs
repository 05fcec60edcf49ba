//! Shows how far a run is: a bar on a terminal, and a line now and then elsewhere.

use std::sync::Arc;
use std::time::Duration;

use indicatif::{ProgressBar, ProgressStyle};
use parking_lot::Mutex;
use runtime::Clock;
use types::units::ByteSize;

use crate::pass::PassMode;
use crate::report::RunTotals;

const BAR_INTERVAL: Duration = Duration::from_millis(200);
const LINE_INTERVAL: Duration = Duration::from_secs(10);
/// On the bar, a version weighs as much as this many bytes.
const VERSION_WEIGHT: u64 = 64 << 10;

pub(crate) struct MirrorProgress {
    clock: Arc<dyn Clock>,
    started: Duration,
    bar: ProgressBar,
    state: Mutex<ProgressState>,
}

#[derive(Default)]
struct ProgressState {
    stage: String,
    /// Versions and bytes of the source: those that this pass has done, and all.
    done: (u64, u64),
    total: Option<(u64, u64)>,
    /// The bytes that were sent for keys which are not done yet.
    under_way: u64,
    sent: u64,
    /// Set from a question until the next pass, so that the bar does not erase what the operator types.
    is_paused: bool,
    totals: RunTotals,
}

impl MirrorProgress {
    pub(crate) fn new(clock: Arc<dyn Clock>) -> Self {
        let style = ProgressStyle::with_template("{bar:20} {percent:>3}% {wide_msg}")
            .unwrap_or_else(|_| ProgressStyle::default_bar());
        Self {
            started: clock.monotonic(),
            clock,
            bar: ProgressBar::no_length().with_style(style),
            state: Mutex::default(),
        }
    }

    /// Returns whether a bar waits for its length.
    pub(crate) fn begin_pass(&self, mode: PassMode) -> bool {
        let mut state = self.state.lock();
        state.totals.passes += 1;
        state.is_paused = false;
        let verb = if mode == PassMode::Verify { "verifying" } else { "pass" };
        (state.stage, state.done, state.under_way) =
            (format!("{verb} {}", state.totals.passes), (0, 0), 0);
        state.total.is_none() && !self.bar.is_hidden()
    }

    pub(crate) fn end_pass(&self) {
        let mut state = self.state.lock();
        state.total = Some(state.done);
    }

    pub(crate) fn begin_settings(&self) {
        "settings".clone_into(&mut self.state.lock().stage);
    }

    pub(crate) fn set_total(&self, versions: u64, bytes: u64) {
        self.state.lock().total = Some((versions, bytes));
    }

    pub(crate) fn add_sent(&self, bytes: u64) {
        let mut state = self.state.lock();
        (state.sent, state.under_way) = (state.sent + bytes, state.under_way + bytes);
    }

    pub(crate) fn add_compared(&self, versions: u64, bytes: u64) {
        let mut state = self.state.lock();
        (state.done, state.under_way) = (
            (state.done.0 + versions, state.done.1 + bytes),
            state.under_way.saturating_sub(bytes),
        );
    }

    pub(crate) fn add_copied(&self, bytes: u64) {
        let totals = &mut self.state.lock().totals;
        (totals.copied_versions, totals.copied_bytes) =
            (totals.copied_versions + 1, totals.copied_bytes + bytes);
    }

    pub(crate) fn add_removed(&self, name: &str) {
        self.state.lock().totals.removed_versions += 1;
        self.say(&format!("Removed {name}"));
    }

    pub(crate) fn changes(&self) -> u64 {
        let RunTotals { copied_versions, removed_versions, .. } = self.state.lock().totals;
        copied_versions + removed_versions
    }

    pub(crate) fn totals(&self) -> RunTotals {
        RunTotals {
            seconds: (self.clock.monotonic() - self.started).as_secs(),
            ..self.state.lock().totals
        }
    }

    pub(crate) fn say(&self, line: &str) {
        self.bar.suspend(|| eprintln!("{}", crate::report::printable(line)));
    }

    pub(crate) fn prompt(&self, question: &str) {
        self.state.lock().is_paused = true;
        self.say(question);
    }

    pub(crate) fn clear(&self) {
        self.bar.finish_and_clear();
    }

    pub(crate) async fn show(self: Arc<Self>) {
        let (interval, mut shown) =
            (if self.bar.is_hidden() { LINE_INTERVAL } else { BAR_INTERVAL }, String::new());
        loop {
            self.clock.sleep(interval).await;
            let (state, seconds) =
                (self.state.lock(), (self.clock.monotonic() - self.started).as_secs().max(1));
            if state.is_paused {
                continue;
            }
            let of = state.total.map(|(versions, _)| format!(" of {versions}")).unwrap_or_default();
            let (sent, copied) = (ByteSize(state.sent), state.totals.copied_versions);
            let counts = format!("{}{of} versions compared; {copied} copied, {sent}", state.done.0);
            let line = format!("{}: {counts} at {}/s", state.stage, ByteSize(state.sent / seconds));
            if !self.bar.is_hidden() {
                let weight = |(versions, bytes): (u64, u64)| versions * VERSION_WEIGHT + bytes;
                state.total.into_iter().for_each(|total| self.bar.set_length(weight(total)));
                self.bar.set_position(weight(state.done) + state.under_way);
                self.bar.set_message(line);
            } else if counts != shown {
                eprintln!("{line}");
            }
            shown = counts;
        }
    }
}
