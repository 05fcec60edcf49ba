//! What a person is told of a history without an order.

use std::collections::BTreeSet;
use std::fmt::Write as _;

use super::Budget;
use super::history::{History, short, value};
use super::outlook::{Harm, Outlook};
use super::plan::{Plan, Slot, Step};
use super::search::Placed;
use super::state::{Cell, Mismatch, State, UNSEEN, Value};

/// Operations shown before the one that nothing explains.
const SHOWN: usize = 12;
/// Operations shown that could not be next.
const BLOCKED: usize = 8;

pub(super) fn violation(history: &History, plan: &Plan, longest: &[Placed]) -> String {
    let mut text = format!(
        "not linearizable: after {} of {} operations no order explains what comes next",
        longest.len(),
        plan.steps.len()
    );
    around(&mut text, history, plan, longest);
    text
}

pub(super) fn undecided(
    history: &History,
    plan: &Plan,
    longest: &[Placed],
    budget: Budget,
) -> String {
    let mut text = format!(
        "undecided within {} steps and {} bytes: neither an order was found nor that there is none; \
         the longest beginning has {} of {} operations",
        budget.steps,
        budget.memory_bytes,
        longest.len(),
        plan.steps.len()
    );
    around(&mut text, history, plan, longest);
    text
}

/// Writing to a `String` cannot fail.
fn line(text: &mut String, what: std::fmt::Arguments<'_>) {
    let _ = text.write_str("\n");
    let _ = text.write_fmt(what);
}

fn operation(history: &History, step: &Step) -> String {
    match history.operations.get(step.origin) {
        Some(operation) => format!("#{} {operation}", step.origin),
        None => format!("#{}", step.origin),
    }
}

/// The end of the longest beginning, what the store holds then, and what cannot be next.
fn around(text: &mut String, history: &History, plan: &Plan, longest: &[Placed]) {
    let mut state = State::new(plan.keys.len(), plan.sessions);
    let mut done = BTreeSet::new();
    line(text, format_args!("the last in the longest order found:"));
    for (index, placed) in longest.iter().enumerate() {
        let Some(step) = plan.steps.get(placed.step) else { continue };
        // It was applied before, in this order.
        let _ = state.apply(step, placed.revision, &mut Vec::new());
        done.insert(placed.step);
        if index + SHOWN >= longest.len() {
            let place = match placed.revision {
                UNSEEN if step.is_change() => " (at a revision that nobody saw)".to_owned(),
                _ => String::new(),
            };
            line(text, format_args!("  {}{place}", operation(history, step)));
        }
    }
    let left = |(number, step): &(usize, &Step)| step.must && !done.contains(number);
    let first_end = plan.steps.iter().enumerate().filter(left).map(|(_, s)| s.returned).min();
    let blocked: Vec<(usize, &Step)> = plan
        .steps
        .iter()
        .enumerate()
        .filter(left)
        .filter(|(_, step)| first_end.is_some_and(|end| step.invoked <= end))
        .collect();
    line(text, format_args!("then the store holds:"));
    let mut keys: BTreeSet<usize> = blocked.iter().flat_map(|(_, step)| step.keys()).collect();
    keys.retain(|key| *key < plan.keys.len());
    for key in keys {
        let held = state.cells.get(key).copied().flatten();
        line(text, format_args!("  {} = {}", name(plan, key), cell(plan, held)));
    }
    line(text, format_args!("and none of these can be next:"));
    let used = longest.iter().filter(|placed| placed.revision != UNSEEN);
    let filled = used.filter(|p| plan.steps.get(p.step).is_some_and(Step::is_change)).count();
    let next = plan.slots.get(filled);
    for (number, step) in blocked.iter().take(BLOCKED) {
        let mut why = reason(plan, &state, step, next);
        if let Some(harm) =
            why.is_none().then(|| harm(plan, &mut state, *number, next, &done)).flatten()
        {
            let observer = plan.steps.get(harm.observer).map(|step| operation(history, step));
            why = Some(format!(
                "{} must still be seen by\n      {}",
                name(plan, harm.key),
                observer.unwrap_or_default()
            ));
        }
        let why = why.unwrap_or_else(|| "nothing that follows would fit".to_owned());
        line(text, format_args!("  {}\n    because {why}", operation(history, step)));
    }
    let lost: Vec<&Step> = plan.steps.iter().filter(|step| !step.must).collect();
    if !lost.is_empty() {
        line(text, format_args!("{} batches without an answer need not have happened", lost.len()));
    }
}

fn name(plan: &Plan, key: usize) -> String {
    plan.keys.get(key).map_or_else(|| format!("key {key}"), |key| short(key.as_bytes()))
}

fn cell(plan: &Plan, cell: Option<Cell>) -> String {
    let Some(Cell { value: held, revision }) = cell else { return "absent".to_owned() };
    let held = match held {
        Value::Number(number) => number.to_string(),
        Value::Text(text) => {
            plan.texts.get(text as usize).map_or_else(|| format!("text {text}"), value)
        }
    };
    match revision {
        UNSEEN => format!("{held} at a revision that nobody saw"),
        revision => format!("{held} at {revision}"),
    }
}

/// Why a step cannot be next by what the store holds.
fn reason(plan: &Plan, state: &State, step: &Step, next: Option<&Slot>) -> Option<String> {
    let below = next.map_or(u64::MAX, |slot| slot.revision);
    if let Err(mismatch) = state.explains(step, below) {
        return Some(match mismatch {
            Mismatch::Cell(key) | Mismatch::NoNumber(key) => {
                let held = state.cells.get(key).copied().flatten();
                format!("{} is {}", name(plan, key), cell(plan, held))
            }
            Mismatch::Revision => {
                format!("the newest revision is at least {} and below {below}", state.floor)
            }
            Mismatch::GuardFails(index) => format!("its guard {index} does not hold"),
            Mismatch::GuardHolds(index) => format!("its guard {index} holds"),
            Mismatch::Ended => "its session has ended".to_owned(),
            Mismatch::Lives => "its session has not ended".to_owned(),
        });
    }
    let own = |slot: &&Slot| {
        slot.fillers
            .iter()
            .filter_map(|filler| plan.steps.get(*filler))
            .any(|filler| filler.origin == step.origin)
    };
    next.filter(|slot| step.is_change() && !own(slot)).map(|slot| {
        format!(
            "revision {} is another's and comes first, and the store is at {}",
            slot.revision, state.floor
        )
    })
}

/// Who would never see what it saw, if this step were next.
fn harm(
    plan: &Plan,
    state: &mut State,
    number: usize,
    next: Option<&Slot>,
    done: &BTreeSet<usize>,
) -> Option<Harm> {
    let (step, slot) = (plan.steps.get(number)?, next?);
    let mut changes = Vec::new();
    state.apply(step, slot.revision, &mut changes).ok()?;
    let harm = Outlook::new(plan).harm(state, &changes, number, |number| done.contains(&number));
    state.take_back(&mut changes, 0);
    harm
}
