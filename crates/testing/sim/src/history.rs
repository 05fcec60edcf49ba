//! What clients were told, key by key, in the order of beginnings and ends.

use std::collections::BTreeMap;

use parking_lot::Mutex;
use registers::{Content, Event, What};

/// All events of a cluster.
#[derive(Default)]
pub(crate) struct History(Mutex<State>);

#[derive(Default)]
struct State {
    moment: u64,
    keys: BTreeMap<&'static str, Vec<Event>>,
}

impl History {
    /// The next moment: an operation begins.
    pub(crate) fn begin(&self) -> u64 {
        let mut state = self.0.lock();
        state.moment += 1;
        state.moment
    }

    /// An operation has ended as it was to.
    pub(crate) fn done(&self, key: &'static str, began: u64, what: What) {
        self.done_between(key, (began, self.begin()), what);
    }

    /// An operation has taken effect between these moments.
    pub(crate) fn done_between(&self, key: &'static str, (began, ended): (u64, u64), what: What) {
        self.add(key, Event { what, began, ended, is_certain: true });
    }

    /// An operation has ended, and nobody knows what came of it.
    pub(crate) fn maybe(&self, key: &'static str, began: u64, what: What) {
        self.add(key, Event { what, began, ended: u64::MAX, is_certain: false });
    }

    fn add(&self, key: &'static str, event: Event) {
        self.0.lock().keys.entry(key).or_default().push(event);
    }

    /// What may have been put there, so far.
    pub(crate) fn contents(&self, key: &str) -> Vec<Content> {
        let state = self.0.lock();
        let put = |event: &Event| match event.what {
            What::Put(content) | What::PutNew(content) => Some(content),
            _ => None,
        };
        state.keys.get(key).into_iter().flatten().filter_map(put).collect()
    }

    /// The events of each key.
    pub(crate) fn keys(&self) -> BTreeMap<&'static str, Vec<Event>> {
        self.0.lock().keys.clone()
    }
}
