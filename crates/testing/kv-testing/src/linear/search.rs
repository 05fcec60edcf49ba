//! The search for an order: depth first, without recursion, remembering where it has been.

use std::collections::{BTreeSet, HashSet};

use super::Budget;
use super::outlook::Outlook;
use super::plan::{Action, Plan, Step};
use super::state::{Cell, State, UNSEEN, Undo};

/// What a search came to.
pub(super) enum Found {
    /// There is an order.
    Order,
    /// There is none; the longest beginning of one.
    None(Vec<Placed>),
    /// The budget ran out; the longest beginning so far.
    OutOfBudget(Vec<Placed>),
}

/// A step in its place.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Placed {
    pub(super) step: usize,
    /// Of a change; [`UNSEEN`] when nobody saw it.
    pub(super) revision: u64,
}

/// Looks for an order of all steps that must have happened, and any of the others.
pub(super) fn search(plan: &Plan, budget: Budget) -> Found {
    Search::new(plan, budget).run()
}

/// Steps that must still be placed: a doubly linked list over the steps in the order they began.
struct Remaining {
    next: Vec<usize>,
    previous: Vec<usize>,
    end: usize,
}

impl Remaining {
    fn new(plan: &Plan) -> Self {
        let end = plan.steps.len();
        let mut list = Self { next: vec![end; end + 1], previous: vec![end; end + 1], end };
        let mut last = end;
        for (number, step) in plan.steps.iter().enumerate() {
            if step.must {
                list.set(last, number);
                last = number;
            }
        }
        list.set(last, end);
        list
    }

    /// Makes `b` follow `a`. The end is also before the first.
    fn set(&mut self, a: usize, b: usize) {
        if let Some(next) = self.next.get_mut(a) {
            *next = b;
        }
        if let Some(previous) = self.previous.get_mut(b) {
            *previous = a;
        }
    }

    fn after(&self, number: usize) -> usize {
        self.next.get(number).copied().unwrap_or(self.end)
    }

    fn before(&self, number: usize) -> usize {
        self.previous.get(number).copied().unwrap_or(self.end)
    }

    fn first(&self) -> usize {
        self.after(self.end)
    }

    fn is_empty(&self) -> bool {
        self.first() == self.end
    }

    fn unlink(&mut self, number: usize) {
        let (before, after) = (self.before(number), self.after(number));
        self.set(before, after);
    }

    /// Takes back the newest [`Self::unlink`] that was not taken back.
    fn relink(&mut self, number: usize) {
        let (before, after) = (self.before(number), self.after(number));
        self.set(before, number);
        self.set(number, after);
    }
}

/// A step that was placed, and how to take it back.
struct Done {
    placed: Placed,
    undo: usize,
    filled_slot: bool,
}

/// A place where several steps could be next.
struct Fork {
    choices: Vec<Placed>,
    tried: usize,
    /// How many steps were placed then.
    depth: usize,
}

/// Which steps are placed, and what the store holds then.
#[derive(PartialEq, Eq, Hash)]
struct Configuration {
    placed: Box<[u32]>,
    cells: Box<[Option<Cell>]>,
    floor: u64,
    ended: Box<[bool]>,
}

impl Configuration {
    fn bytes(&self) -> usize {
        128 + 4 * self.placed.len()
            + size_of::<Option<Cell>>() * self.cells.len()
            + self.ended.len()
    }
}

struct Search<'a> {
    plan: &'a Plan,
    outlook: Outlook,
    budget: Budget,
    state: State,
    undo: Vec<Undo>,
    remaining: Remaining,
    placed: Vec<bool>,
    /// Steps that need not have happened, by the time they began.
    optional: Vec<usize>,
    /// How many slots are filled.
    slot: usize,
    done: Vec<Done>,
    forks: Vec<Fork>,
    seen: HashSet<Configuration>,
    seen_bytes: usize,
    steps: u64,
    longest: Vec<Placed>,
}

impl<'a> Search<'a> {
    fn new(plan: &'a Plan, budget: Budget) -> Self {
        let optional = (0..plan.steps.len())
            .filter(|number| plan.steps.get(*number).is_some_and(|step| !step.must))
            .collect();
        Self {
            plan,
            outlook: Outlook::new(plan),
            budget,
            state: State::new(plan.keys.len(), plan.sessions),
            undo: Vec::new(),
            remaining: Remaining::new(plan),
            placed: vec![false; plan.steps.len()],
            optional,
            slot: 0,
            done: Vec::new(),
            forks: Vec::new(),
            seen: HashSet::new(),
            seen_bytes: 0,
            steps: 0,
            longest: Vec::new(),
        }
    }

    fn run(mut self) -> Found {
        loop {
            self.absorb();
            if self.remaining.is_empty() {
                return Found::Order;
            }
            let choices = self.choices();
            if self.is_new(&choices) {
                self.forks.push(Fork { choices, tried: 0, depth: self.done.len() });
            } else {
                self.note();
            }
            if !self.advance() {
                return Found::None(self.longest);
            }
            if self.steps > self.budget.steps || self.seen_bytes > self.budget.memory_bytes {
                self.note();
                return Found::OutOfBudget(self.longest);
            }
        }
    }

    fn note(&mut self) {
        if self.done.len() > self.longest.len() {
            self.longest = self.done.iter().map(|done| done.placed).collect();
        }
    }

    /// Takes the next choice that is left, going back as far as need be. `false` when none is.
    fn advance(&mut self) -> bool {
        loop {
            let Some(fork) = self.forks.last_mut() else { return false };
            let (depth, choice) = (fork.depth, fork.choices.get(fork.tried).copied());
            fork.tried += 1;
            if self.done.len() > depth {
                self.note();
                self.go_back(depth);
            }
            match choice {
                Some(choice) => {
                    if self.place(choice) {
                        return true;
                    }
                }
                None => {
                    self.note();
                    self.forks.pop();
                }
            }
        }
    }

    fn step(&self, number: usize) -> Option<&'a Step> {
        self.plan.steps.get(number)
    }

    /// The revision of the next slot.
    fn below(&self) -> u64 {
        self.plan.slots.get(self.slot).map_or(u64::MAX, |slot| slot.revision)
    }

    /// Steps that may be next by their times: those that began before any other ended. And when that was.
    fn window(&self) -> (Vec<usize>, u64) {
        let (mut found, mut first_end) = (Vec::new(), u64::MAX);
        let mut number = self.remaining.first();
        while let Some(step) = self.step(number) {
            if step.invoked > first_end {
                break;
            }
            found.push(number);
            first_end = first_end.min(step.returned);
            number = self.remaining.after(number);
        }
        (found, first_end)
    }

    /// Places what only reads and fits. No order is lost by that: it may be next, and changes nothing.
    fn absorb(&mut self) {
        loop {
            let (window, _) = self.window();
            let mut absorbed = false;
            for number in window {
                let Some(step) = self.step(number) else { continue };
                let pure = match &step.action {
                    Action::Observe { at, .. } => at.is_none_or(|at| at == self.state.floor),
                    Action::Conflict { .. } | Action::Fenced { .. } => true,
                    Action::Commit { .. } | Action::End { .. } => false,
                };
                if pure && self.state.explains(step, self.below()).is_ok() {
                    absorbed |= self.place(Placed { step: number, revision: UNSEEN });
                }
            }
            if !absorbed {
                return;
            }
        }
    }

    /// What may be next, the likeliest first.
    fn choices(&self) -> Vec<Placed> {
        let (window, first_end) = self.window();
        let below = self.below();
        let fits = |number: usize| {
            self.step(number).is_some_and(|step| self.state.explains(step, below).is_ok())
        };
        let mut choices = Vec::new();
        // What saw a revision of the gap before the next slot comes before that slot, the lowest first.
        let at = |number: &usize| match self.step(*number).map(|step| &step.action) {
            Some(Action::Observe { at: Some(at), .. }) if *at < below => Some(*at),
            _ => None,
        };
        let raising = window.iter().copied().filter(|number| at(number).is_some());
        if let Some(number) = raising.min_by_key(at) {
            if fits(number) {
                choices.push(Placed { step: number, revision: UNSEEN });
            }
        } else if let Some(slot) = self.plan.slots.get(self.slot) {
            for &number in &slot.fillers {
                let free = !self.placed.get(number).copied().unwrap_or(true);
                let begun = self.step(number).is_some_and(|step| step.invoked <= first_end);
                if free && begun && slot.revision > self.state.floor && fits(number) {
                    choices.push(Placed { step: number, revision: slot.revision });
                }
            }
        }
        if self.state.floor + 1 < below {
            // First those that concern what waits.
            let waiting: BTreeSet<usize> = window
                .iter()
                .filter_map(|number| self.step(*number))
                .flat_map(Step::keys)
                .collect();
            let mut others = Vec::new();
            for &number in &self.optional {
                let free = !self.placed.get(number).copied().unwrap_or(true);
                let Some(step) = self.step(number).filter(|_| free) else { continue };
                if step.invoked > first_end {
                    break;
                }
                if fits(number) && self.is_felt(step) {
                    let concerns = step.keys().iter().any(|key| waiting.contains(key));
                    let place = if concerns { &mut choices } else { &mut others };
                    place.push(Placed { step: number, revision: UNSEEN });
                }
            }
            choices.append(&mut others);
        }
        choices
    }

    /// Whether a step that nobody needs to have happened changes anything now.
    fn is_felt(&self, step: &Step) -> bool {
        match &step.action {
            Action::Commit { .. } => {
                let (mut state, mut undo) = (self.state.clone(), Vec::new());
                let applied = state.apply(step, UNSEEN, &mut undo);
                applied.is_ok() && state.cells != self.state.cells
            }
            _ => true,
        }
    }

    /// Places a step unless it does not fit.
    fn place(&mut self, placed: Placed) -> bool {
        let Some(step) = self.step(placed.step) else { return false };
        let undo = self.undo.len();
        self.steps += 1;
        if self.state.apply(step, placed.revision, &mut self.undo).is_err() {
            return false;
        }
        let changes = self.undo.get(undo..).unwrap_or_default();
        let is_placed = |number: usize| self.placed.get(number).copied().unwrap_or(false);
        if self.outlook.harm(&self.state, changes, placed.step, is_placed).is_some() {
            self.state.take_back(&mut self.undo, undo);
            return false;
        }
        let filled_slot = step.is_change() && placed.revision != UNSEEN;
        self.slot += usize::from(filled_slot);
        if step.must {
            self.remaining.unlink(placed.step);
        }
        if let Some(flag) = self.placed.get_mut(placed.step) {
            *flag = true;
        }
        self.done.push(Done { placed, undo, filled_slot });
        true
    }

    /// Takes back all but the first `depth` placements.
    fn go_back(&mut self, depth: usize) {
        for Done { placed, undo, filled_slot } in self.done.drain(depth..).rev() {
            self.state.take_back(&mut self.undo, undo);
            self.slot -= usize::from(filled_slot);
            if self.plan.steps.get(placed.step).is_some_and(|step| step.must) {
                self.remaining.relink(placed.step);
            }
            if let Some(flag) = self.placed.get_mut(placed.step) {
                *flag = false;
            }
        }
    }

    /// Whether this configuration was never tried. One with a single way on is as good as that way.
    fn is_new(&mut self, choices: &[Placed]) -> bool {
        if choices.len() < 2 && self.optional.is_empty() {
            return true;
        }
        if choices.is_empty() {
            return false;
        }
        let configuration = self.configuration();
        let bytes = configuration.bytes();
        let new = self.seen.insert(configuration);
        if new {
            self.seen_bytes += bytes;
        }
        new
    }

    fn configuration(&self) -> Configuration {
        // All before the first that remains are placed, but for those that need not be.
        let first = self.remaining.first();
        let mut placed = vec![first as u32];
        let is_placed = |number: usize| self.placed.get(number).copied().unwrap_or(false);
        let before = self.optional.iter().copied().take_while(|number| *number < first);
        placed.extend(before.filter(|number| is_placed(*number)).map(|number| number as u32));
        // No step begins behind the end of one that remains, so the rest is not far.
        let (_, first_end) = self.window();
        let mut number = first;
        while let Some(step) = self.step(number) {
            if step.invoked > first_end && first_end != u64::MAX {
                break;
            }
            if is_placed(number) {
                placed.push(number as u32);
            }
            number += 1;
        }
        Configuration {
            placed: placed.into(),
            cells: self.state.cells.clone().into(),
            floor: self.state.floor,
            ended: self.state.ended.clone().into(),
        }
    }
}
