//! Events that wait for their time.

use std::collections::BTreeMap;
use std::time::Duration;

/// Names an event, and orders it: by its time, and then by when it was set.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct TimerKey {
    at: Duration,
    number: u64,
}

pub(crate) struct Timers<T> {
    events: BTreeMap<TimerKey, T>,
    count: u64,
}

impl<T> Timers<T> {
    pub(crate) fn new() -> Self {
        Self { events: BTreeMap::new(), count: 0 }
    }

    pub(crate) fn set(&mut self, at: Duration, event: T) -> TimerKey {
        self.count += 1;
        let key = TimerKey { at, number: self.count };
        self.events.insert(key, event);
        key
    }

    pub(crate) fn cancel(&mut self, key: TimerKey) {
        self.events.remove(&key);
    }

    pub(crate) fn next_time(&self) -> Option<Duration> {
        self.events.first_key_value().map(|(key, _)| key.at)
    }

    pub(crate) fn pop_due(&mut self, now: Duration) -> Option<T> {
        let first = self.events.first_entry()?;
        (first.key().at <= now).then(|| first.remove())
    }
}
