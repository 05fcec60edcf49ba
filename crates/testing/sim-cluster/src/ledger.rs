//! The answers that clients have got, and the verdict on them.
//!
//! Each object, item and message is a register. An acknowledged write that is lost, a deleted value that returns and a
//! stale read all make its history not linearizable.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::ops::Range;

use registers::{Content, Event, What};
use sim_linux::World;

use crate::{Checked, Finding};

/// Microseconds since the start.
pub(crate) type Moment = u64;

const NEVER: Moment = u64::MAX;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum RegisterKind {
    Object,
    Item,
    Message,
}

pub(crate) struct Ledger {
    world: World,
    histories: RefCell<BTreeMap<(RegisterKind, String), Vec<Event>>>,
    serial: Cell<u64>,
}

impl Ledger {
    pub(crate) fn new(world: World) -> Self {
        Self { world, histories: RefCell::default(), serial: Cell::new(0) }
    }

    pub(crate) fn now(&self) -> Moment {
        self.world.now().as_micros() as u64
    }

    /// A number that it has not given before.
    pub(crate) fn serial(&self) -> u64 {
        self.serial.set(self.serial.get() + 1);
        self.serial.get()
    }

    /// An operation has taken effect between `began` and now.
    pub(crate) fn done(&self, kind: RegisterKind, key: &str, began: Moment, what: What) {
        self.add(kind, key, Event { what, began, ended: self.now(), is_certain: true });
    }

    /// A write may take effect at any time after `began`, or never.
    pub(crate) fn unknown(&self, kind: RegisterKind, key: &str, began: Moment, what: What) {
        self.add(kind, key, Event { what, began, ended: NEVER, is_certain: false });
    }

    fn add(&self, kind: RegisterKind, key: &str, event: Event) {
        self.histories.borrow_mut().entry((kind, key.to_owned())).or_default().push(event);
    }

    pub(crate) fn history(&self, kind: RegisterKind, key: &str) -> Vec<Event> {
        self.histories.borrow().get(&(kind, key.to_owned())).cloned().unwrap_or_default()
    }

    pub(crate) fn keys(&self, kind: RegisterKind) -> Vec<String> {
        let histories = self.histories.borrow();
        histories.keys().filter(|(other, _)| *other == kind).map(|(_, key)| key.clone()).collect()
    }

    /// Records a listing of all keys of a kind, which was read from `began` until now.
    pub(crate) fn listed(
        &self,
        kind: RegisterKind,
        began: Moment,
        listing: &BTreeMap<String, Content>,
    ) {
        let absent = self.keys(kind).into_iter().filter(|key| !listing.contains_key(key));
        for key in absent.chain(listing.keys().cloned()) {
            self.done(kind, &key, began, What::Saw(listing.get(&key).copied()));
        }
    }

    /// The cluster has returned to a backup that was made within `backup`.
    pub(crate) fn roll_back(&self, backup: Range<Moment>) -> Checked {
        self.check()?;
        for events in self.histories.borrow_mut().values_mut() {
            let is_read =
                |what: &What| matches!(what, What::Saw(_) | What::SawAny | What::SawOther(_));
            events.retain(|it| {
                it.ended < backup.start || (it.began <= backup.end && !is_read(&it.what))
            });
            for event in events.iter_mut().filter(|event| event.ended >= backup.start) {
                event.ended = NEVER;
                event.is_certain = false;
            }
        }
        Ok(())
    }

    pub(crate) fn check(&self) -> Checked {
        for ((kind, key), events) in self.histories.borrow().iter() {
            registers::check(&format!("{kind:?} {key}"), events)
                .map_err(|events| Finding::new("histories are linearizable", events))?;
        }
        Ok(())
    }
}
