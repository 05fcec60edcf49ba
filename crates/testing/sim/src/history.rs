//! What clients were told, key by key, in the order of beginnings and ends.

use std::collections::BTreeMap;

use parking_lot::Mutex;

use crate::content::Content;

/// What was done to a key, or seen of it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum What {
    /// This was put.
    Put(Content),
    /// This was put, and nothing was there.
    PutNew(Content),
    /// One of these was put.
    PutOneOf(Vec<Content>),
    /// It was deleted; whether something was there, if that was told.
    Delete(Option<bool>),
    /// This was there, or nothing.
    Saw(Option<Content>),
    /// Something was there.
    SawAny,
}

/// One operation on one key.
#[derive(Clone, Debug)]
pub struct Event {
    /// What was asked, and answered.
    pub what: What,
    /// When it began, on any clock that all events share.
    pub began: u64,
    /// For ever (`u64::MAX`), when nobody knows whether it was done or ever will be.
    pub ended: u64,
    /// Whether it was certainly done.
    pub is_certain: bool,
}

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
