//! Runs jobs side by side in their order, and shows the progress.

use std::collections::BTreeMap;
use std::sync::mpsc;
use std::time::{Duration, Instant};

use super::jobs::TestJob;
use super::summary::JobOutcome;

/// A heavy job counts as this many jobs. Several of them together starve each other, and miss their deadlines.
const HEAVY_SLOTS: usize = 4;

/// A job that passes faster than this gets no line.
const NOTABLE: Duration = Duration::from_secs(2);

/// After this long without a finished job, the pool names the running ones.
const SILENCE: Duration = Duration::from_secs(60);

/// Runs up to `width` jobs at a time. The outcomes are in the order in which the jobs ended.
pub(super) fn run(
    jobs: &[TestJob<'_>],
    width: usize,
    execute: impl Fn(&TestJob<'_>) -> JobOutcome + Sync,
) -> Vec<JobOutcome> {
    let total: usize = jobs.iter().map(|job| job.paths.len()).sum();
    eprintln!("Running {total} tests, the longest first");
    let slots = |index: usize| match jobs[index].place.row.is_heavy {
        true => HEAVY_SLOTS.min(width),
        false => 1,
    };
    let mut waiting = Vec::from_iter(0..jobs.len());
    let mut running = BTreeMap::new();
    let mut free_slots = width;
    let mut done = 0;
    let mut outcomes = Vec::new();
    let (sender, ended) = mpsc::channel();
    std::thread::scope(|threads| {
        while outcomes.len() < jobs.len() {
            // Light jobs may pass a heavy one that does not fit. It then gets the slots of the heavy one before it.
            while let Some(at) = waiting.iter().position(|index| slots(*index) <= free_slots) {
                let index = waiting.remove(at);
                free_slots -= slots(index);
                running.insert(index, Instant::now());
                let sender = sender.clone();
                let execute = &execute;
                threads.spawn(move || sender.send((index, execute(&jobs[index]))).is_ok());
            }
            let Ok((index, outcome)) = ended.recv_timeout(SILENCE) else {
                for (index, started) in &running {
                    let seconds = started.elapsed().as_secs();
                    eprintln!("still running after {seconds} s: {}", jobs[*index].name());
                }
                continue;
            };
            running.remove(&index);
            free_slots += slots(index);
            done += outcome.tests;
            if !outcome.passed {
                eprintln!("[{done:4}/{total}] FAILED {outcome}\n{}", outcome.output);
            } else if outcome.elapsed >= NOTABLE {
                eprintln!("[{done:4}/{total}] {outcome}");
            }
            outcomes.push(outcome);
        }
    });
    outcomes
}
