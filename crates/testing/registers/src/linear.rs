//! What clients were told of a key must be what some order of their requests would have told them, none of them against the
//! clock. So an acknowledged write is read until another takes its place, and what was deleted never returns.

use std::collections::HashSet;

use crate::{Content, Event, What};

/// Events of one key that can be checked.
const EVENTS_MAX: usize = 128;

type Value = Option<Content>;

/// Looks for an order that explains what clients were told of `key`, where nothing was at first.
///
/// # Errors
/// The events, for people, when there is none.
///
/// # Panics
/// When there are more than 128.
pub fn check(key: &str, events: &[Event]) -> Result<(), String> {
    assert!(events.len() <= EVENTS_MAX, "too many events of {key}");
    let mut events = events.to_vec();
    events.sort_by_key(|event| event.began);
    let certain = events.iter().enumerate().filter(|(_, event)| event.is_certain);
    let all = certain.fold(0, |all, (at, _)| all | 1 << at);
    let mut search = Search { events: &events, all, known: HashSet::new() };
    if search.goes_on(0, None) {
        return Ok(());
    }
    let lines: Vec<String> = events.iter().map(told).collect();
    Err(format!("no order of these explains what was told of {key}:\n{}", lines.join("\n")))
}

fn told(event: &Event) -> String {
    let Event { what, began, ended, is_certain } = event;
    match is_certain {
        true => format!("  {began:>5} to {ended:<5} {what:?}"),
        false => format!("  {began:>5} to ever  {what:?}, perhaps"),
    }
}

/// A search for an order (Wing and Gong 1993, with the memory of Lowe 2017).
struct Search<'a> {
    events: &'a [Event],
    /// The events that must be in it.
    all: u128,
    /// Sets of events and what was there after them, from which there is no way on.
    known: HashSet<(u128, Value)>,
}

impl Search<'_> {
    /// Whether an order exists of what is not `done`, when `value` is there.
    fn goes_on(&mut self, done: u128, value: Value) -> bool {
        if done & self.all == self.all {
            return true;
        }
        if !self.known.insert((done, value)) {
            return false;
        }
        let left = || self.events.iter().enumerate().filter(|(at, _)| done & 1 << at == 0);
        let first_end = left().map(|(_, event)| event.ended).min().unwrap_or(u64::MAX);
        let next: Vec<(usize, Vec<Value>)> = left()
            .take_while(|(_, event)| event.began <= first_end)
            .map(|(at, event)| (at, after(value, &event.what)))
            .collect();
        // Whoever only looks, and sees what is there, may as well do so now.
        let looks = |(at, after): &&(usize, Vec<Value>)| {
            matches!(self.events[*at].what, What::Saw(_) | What::SawAny | What::SawOther(_))
                && !after.is_empty()
        };
        if let Some((at, _)) = next.iter().find(looks) {
            return self.goes_on(done | 1 << at, value);
        }
        next.into_iter()
            .any(|(at, after)| after.into_iter().any(|value| self.goes_on(done | 1 << at, value)))
    }
}

/// What may be there after an event; nothing, when it cannot have been like that.
fn after(value: Value, what: &What) -> Vec<Value> {
    match what {
        What::Put(content) => vec![Some(*content)],
        What::PutNew(content) if value.is_none() => vec![Some(*content)],
        What::PutOneOf(contents) => contents.iter().copied().map(Some).collect(),
        What::Delete(told) if told.is_none_or(|told| told == value.is_some()) => vec![None],
        What::Saw(seen) if *seen == value => vec![value],
        What::SawAny if value.is_some() => vec![value],
        What::Replace(old, new) if value == Some(*old) => vec![Some(*new)],
        What::SawOther(absent) if value != Some(*absent) => vec![value],
        _ => Vec::new(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn event(what: What, began: u64, ended: u64) -> Event {
        Event { what, began, ended, is_certain: ended < u64::MAX }
    }

    #[test]
    fn orders_are_found_and_missed() {
        let (one, two) = (Content(1), Content(2));
        let put = |content, began, ended| event(What::Put(content), began, ended);
        let saw = |content, began, ended| event(What::Saw(content), began, ended);
        let holds = |events: &[Event]| check("key", events).is_ok();
        assert!(holds(&[put(one, 1, 4), put(two, 2, 3), saw(Some(one), 5, 6)]));
        assert!(!holds(&[put(one, 1, 2), put(two, 3, 4), saw(Some(one), 5, 6)]));
        // What nobody was told of may come late, or never, and does not go back.
        let late = put(two, 3, u64::MAX);
        let first = [put(one, 1, 2), late.clone(), saw(Some(one), 5, 6)];
        assert!(holds(&first));
        assert!(holds(&[&first[..], &[saw(Some(two), 7, 8)]].concat()));
        assert!(!holds(&[&first[..], &[saw(Some(two), 7, 8), saw(Some(one), 9, 10)]].concat()));
        let gone = event(What::Delete(Some(true)), 3, 4);
        assert!(!holds(&[put(one, 1, 2), gone.clone(), saw(Some(one), 5, 6)]));
        assert!(holds(&[put(one, 1, 2), gone, saw(None, 5, 6)]));
        assert!(!holds(&[event(What::Delete(Some(true)), 1, 2)]));
        let replace = |new| event(What::Replace(one, new), 3, 4);
        let refused = event(What::SawOther(one), 3, 4);
        assert!(holds(&[put(one, 1, 2), replace(two), refused.clone()]));
        assert!(!holds(&[put(one, 1, 2), replace(two), replace(Content(3))]));
        assert!(!holds(&[put(one, 1, 2), refused]));
    }
}
