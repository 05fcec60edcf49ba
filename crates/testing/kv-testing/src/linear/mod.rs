//! Linearizability of what clients saw: a recorder of histories and a checker of them.
//!
//! A [`History`] is what concurrent clients asked of a store, when each call began and ended on one logical
//! clock, and what it answered. It is linearizable when there is one order of its operations that
//! * keeps each operation between its beginning and its end,
//! * explains every answer by the state that the operations before it leave behind, and
//! * has commits in the order of their revisions.
//!
//! [`check`] looks for that order: the algorithm of Wing and Gong (1993) with Lowe's memory of configurations
//! that were tried before (2017), first for each group of keys that operations tie together, as Porcupine
//! does, and then for all keys at once, because revisions are global. Two properties of our store keep the
//! search short: what only reads can be ordered as soon as it fits, and a commit that told its revision has
//! one place among the others. What is left to try are batches of unknown outcome whose revision nobody saw.
//!
//! An operation without an answer may have happened at any time after it began, or never. One that failed
//! must never have happened. Clients guess no revisions: a guard for one that no answer shows never holds.
//!
//! [`run`] drives random clients against one or more doors of one store, and panics with an explanation when
//! their history is not linearizable. Not here: watches, `PutStamped`, and time.

#[cfg(test)]
mod brute;
mod explain;
mod history;
mod outlook;
mod plan;
mod recorder;
mod search;
mod state;
#[cfg(test)]
mod tests;
mod workload;

use plan::{Plan, Scope};
use search::Found;

pub use history::{Call, History, Operation, Reply};
pub use recorder::{Options, Summary, record, run};

/// How much a search may cost before it gives up.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Budget {
    /// Operations put in order, those undone again included.
    pub steps: u64,
    /// Bytes of configurations remembered.
    pub memory_bytes: usize,
}

impl Default for Budget {
    fn default() -> Self {
        Self { steps: 4_000_000, memory_bytes: 256 << 20 }
    }
}

/// What a check came to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// There is an order.
    Linearizable,
    /// There is none; why, for people.
    Violation(String),
    /// The budget ran out. Counts as a failure: nothing was shown.
    Undecided(String),
}

/// Looks for an order that explains `history`, which begins with an empty store: none of its keys was ever
/// written before.
pub fn check(history: &History, budget: Budget) -> Verdict {
    check_as(history, budget, false)
}

/// In a sliced store, only the revisions of one group of keys have an order.
fn check_as(history: &History, budget: Budget, is_sliced: bool) -> Verdict {
    let scopes = match plan::groups(history) {
        Ok(groups) if is_sliced => groups.into_iter().map(Scope::Keys).collect(),
        Ok(groups) if groups.len() > 1 => {
            let mut scopes: Vec<Scope> = groups.into_iter().map(Scope::Keys).collect();
            scopes.push(Scope::Everything);
            scopes
        }
        Ok(_) => vec![Scope::Everything],
        Err(reason) => return Verdict::Violation(reason),
    };
    let mut undecided = None;
    for scope in &scopes {
        let plan = match Plan::new(history, scope) {
            Ok(plan) => plan,
            Err(reason) => return Verdict::Violation(reason),
        };
        match search::search(&plan, budget) {
            Found::Order => {}
            Found::None(longest) => {
                return Verdict::Violation(explain::violation(history, &plan, &longest));
            }
            Found::OutOfBudget(longest) => {
                undecided.get_or_insert(explain::undecided(history, &plan, &longest, budget));
            }
        }
    }
    undecided.map_or(Verdict::Linearizable, Verdict::Undecided)
}

/// Runs histories, each in a store of its own, until their clients have met with conflicts and with the end of their
/// session: how threads take turns is in no seed.
///
/// # Panics
/// When one is not linearizable, or none of many has all that.
pub async fn run_until_refused(mut store: impl FnMut() -> std::sync::Arc<dyn kv::Kv>) {
    for seed in 1..=20 {
        let summary = run(vec![store()], Options::new(seed)).await;
        assert!(summary.committed > 500, "{summary:?}");
        if summary.conflicts > 50 && summary.fenced > 0 {
            return;
        }
    }
    panic!("no client of any history was refused");
}
