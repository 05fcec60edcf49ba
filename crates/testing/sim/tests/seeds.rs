//! Clusters of a fixed range of seeds, and that equal seeds are equal lives.

use std::thread;

use sim::{Plan, replay, run};

/// Lives in `make test`, and in `make soak`.
const SEEDS: [u64; 2] = [75, 20_000];

#[test]
fn all_is_well() {
    let threads = thread::available_parallelism().map_or(1, usize::from);
    let count = soak::rounds(SEEDS[0], SEEDS[1]);
    // Seeds from 0 on stay the same lives; a soak adds others.
    let from = if soak::is_on() { soak::seed() } else { 0 };
    let failed = |first: usize| {
        let seeds = (from..from + count).skip(first).step_by(threads);
        seeds.filter_map(|seed| Some((seed, run(seed, Plan::default()).failure?))).collect()
    };
    let failed: Vec<(u64, sim::Failure)> = thread::scope(|scope| {
        let parts: Vec<_> =
            (0..threads).map(|first| scope.spawn(move || -> Vec<_> { failed(first) })).collect();
        parts.into_iter().flat_map(|part| part.join().expect("a panic is a failure")).collect()
    });
    let told: Vec<String> =
        failed.iter().map(|(seed, failure)| format!("{failure}\n  {}", replay(*seed))).collect();
    assert!(told.is_empty(), "{} seeds fail:\n{}", told.len(), told.join("\n"));
}

#[test]
fn snapshots_and_forks_are_exact() {
    for seed in 0..soak::size(25, 5000) {
        let failure = run(seed, Plan { has_snapshots: true, ..Plan::default() }).failure;
        assert_eq!(failure, None, "{} --snapshots", replay(seed));
    }
}

#[test]
fn all_is_well_with_sixteen_slices() {
    for seed in 0..soak::size(30, 5000) {
        let has_snapshots = seed % 3 == 0;
        let failure = run(seed, Plan { is_sliced: true, has_snapshots, ..Plan::default() }).failure;
        let flag = if has_snapshots { " --snapshots" } else { "" };
        assert_eq!(failure, None, "{} --sliced{flag}", replay(seed));
    }
}

#[test]
fn a_seed_is_a_life() {
    for seed in 0..soak::size(8, 20) {
        let [first, second] = [(); 2].map(|()| run(seed, Plan::default()));
        assert_eq!((first.steps, first.hash), (second.steps, second.hash), "seed {seed}");
    }
}
