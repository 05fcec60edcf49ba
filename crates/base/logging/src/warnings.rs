//! The last warnings and errors of this process, kept in memory for the console, whatever the log's destination is.

use std::collections::VecDeque;
use std::sync::Arc;

use parking_lot::Mutex;
use runtime::Clock;
use tracing::{Event, Level, Subscriber};
use tracing_subscriber::Layer;
use tracing_subscriber::layer::Context;

use crate::fields::EventFields;

/// The number of different messages that a process keeps.
pub const WARNINGS_MAX: usize = 200;
/// A longer message is cut.
const TEXT_MAX_CHARS: usize = 2_000;

/// One message, with its repetitions.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LoggedWarning {
    /// The message and its fields.
    pub text: String,
    /// Unset for a warning.
    pub is_error: bool,
    /// How often it was logged.
    pub count: u64,
    /// When it was logged last, in milliseconds since 1970.
    pub last_at_ms: u64,
}

/// Collects the warnings. Clones share them.
#[derive(Clone)]
pub(crate) struct RecentWarnings {
    /// The newest first.
    kept: Arc<Mutex<VecDeque<LoggedWarning>>>,
    clock: Arc<dyn Clock>,
    /// Access lines are left out: any client could push the others out with them.
    access_targets: &'static [&'static str],
}

impl RecentWarnings {
    pub(crate) fn new(clock: Arc<dyn Clock>, access_targets: &'static [&'static str]) -> Self {
        Self { kept: Arc::default(), clock, access_targets }
    }

    pub(crate) fn list(&self) -> Vec<LoggedWarning> {
        self.kept.lock().iter().cloned().collect()
    }
}

impl<S: Subscriber> Layer<S> for RecentWarnings {
    fn on_event(&self, event: &Event<'_>, _: Context<'_, S>) {
        let about = event.metadata();
        if *about.level() > Level::WARN || self.access_targets.contains(&about.target()) {
            return;
        }
        // Before the lock, because the formatting of a field may log.
        let text: String = EventFields::of(event).text().chars().take(TEXT_MAX_CHARS).collect();
        let is_error = *about.level() == Level::ERROR;
        let last_at_ms = self.clock.now().0;
        let mut kept = self.kept.lock();
        let place = kept.iter().position(|it| it.text == text && it.is_error == is_error);
        let earlier = place.and_then(|place| kept.remove(place)).map_or(0, |it| it.count);
        kept.push_front(LoggedWarning { text, is_error, count: earlier + 1, last_at_ms });
        kept.truncate(WARNINGS_MAX);
    }
}

#[cfg(test)]
mod tests {
    use runtime::SimClock;
    use tracing_subscriber::layer::SubscriberExt as _;

    use super::*;

    fn kept_after(log: impl FnOnce()) -> Vec<LoggedWarning> {
        let warnings = RecentWarnings::new(Arc::new(SimClock::default()), &["face::access"]);
        tracing::subscriber::with_default(
            tracing_subscriber::registry().with(warnings.clone()),
            log,
        );
        warnings.list()
    }

    #[test]
    fn a_repetition_is_counted_and_pushes_nothing_out() {
        let kept = kept_after(|| {
            tracing::warn!(drive = 7, "nearly full");
            tracing::error!("gone");
            tracing::info!("all is well");
            tracing::warn!(target: "face::access", status = 500);
            (0..2 * WARNINGS_MAX).for_each(|_| tracing::warn!(drive = 7, "nearly full"));
        });
        let seen = Vec::from_iter(kept.iter().map(|it| (it.text.as_str(), it.is_error, it.count)));
        assert_eq!(seen, [("nearly full drive=7", false, 401), ("gone", true, 1)]);
    }

    #[test]
    fn only_the_beginnings_of_the_newest_messages_stay() {
        let long = "é".repeat(5_000);
        let kept = kept_after(|| (0..300).for_each(|number| tracing::warn!("{number} {long}")));
        assert_eq!(kept.len(), 200);
        assert!(kept[0].text.starts_with("299 é") && kept[199].text.starts_with("100 é"));
        assert_eq!(kept[0].text.chars().count(), 2_000);
    }
}
