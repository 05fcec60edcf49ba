//! That the checks can fail: what is wrong on purpose is noticed by some seed, and by the check that it is for.

use sim::{Plan, Weakness, run};

const SEEDS: u64 = 400;

fn is_noticed(weakness: Weakness, checks: &[&'static str]) {
    is_noticed_from(0, weakness, checks);
}

/// Begins with a seed that is known to notice. A change to the simulator may spoil it, so all other seeds follow.
fn is_noticed_from(first_seed: u64, weakness: Weakness, checks: &[&'static str]) {
    // Each by itself: whoever looks first would hide the others.
    let notices = |seed| {
        let plan = |check| Plan { weakness, only: Some(check), ..Plan::default() };
        checks.iter().any(|check| run(seed, plan(*check)).failure.is_some())
    };
    let mut seeds = (first_seed..SEEDS).chain(0..first_seed);
    assert!(seeds.any(notices), "no seed notices {weakness:?}");
}

#[test]
fn guards_that_are_ignored() {
    is_noticed_from(63, Weakness::ForgottenRevisions, &["linear"]);
    is_noticed_from(4, Weakness::ForgottenRevisions, &["kept", "records"]);
}

#[test]
fn batches_that_are_done_twice() {
    is_noticed(Weakness::RepeatedBatches, &["linear", "records", "kept"]);
}

#[test]
fn a_collector_that_does_not_wait() {
    is_noticed(Weakness::ForgottenReads, &["whole", "readable"]);
}

#[test]
fn disks_that_lie() {
    is_noticed(Weakness::LyingDisks, &["kept"]);
}

#[test]
fn nobody_who_repairs() {
    is_noticed(Weakness::NoRepair, &["comes right"]);
}

#[test]
fn nobody_who_looks_for_strays() {
    is_noticed(Weakness::NoScrub, &["comes right"]);
}
