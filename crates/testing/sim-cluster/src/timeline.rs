//! What has happened in a run, for the person who reads its failure.

use std::cell::RefCell;
use std::collections::{BTreeMap, VecDeque};
use std::fmt::Display;

use sim_linux::World;

use crate::play::PrintLevel;
use crate::rare_paths::RARE_PATHS;

/// A failure shows this many of the last steps.
const STEPS_SHOWN: usize = 40;

pub(crate) struct Timeline {
    world: World,
    detail: PrintLevel,
    steps: RefCell<VecDeque<String>>,
    counts: RefCell<BTreeMap<String, u64>>,
}

impl Timeline {
    pub(crate) fn new(world: World, detail: PrintLevel) -> Self {
        Self { world, detail, steps: RefCell::default(), counts: RefCell::default() }
    }

    fn stamped(&self, text: impl Display) -> String {
        format!("{:>9.3}  {text}", self.world.now().as_secs_f64())
    }

    /// A fault, or a step of the operator.
    pub(crate) fn step(&self, text: impl Display) {
        let line = self.stamped(text);
        if self.detail >= PrintLevel::Timeline {
            println!("{line}");
        }
        let mut steps = self.steps.borrow_mut();
        if steps.len() == STEPS_SHOWN {
            steps.pop_front();
        }
        steps.push_back(line);
    }

    /// A line that only `--log` shows.
    pub(crate) fn detail(&self, text: impl Display) {
        if self.detail == PrintLevel::Logs {
            println!("{}", self.stamped(format_args!("    {text}")));
        }
    }

    /// A line of the log of `machine`.
    pub(crate) fn logged(&self, machine: impl Display, line: &str) {
        let is_stamped = line.starts_with(|first: char| first.is_ascii_digit());
        let text = line.split_once(' ').filter(|_| is_stamped).map_or(line, |(_, text)| text);
        self.detail(format_args!("{machine}: {}", text.trim_start()));
        for path in RARE_PATHS.iter().filter(|path| line.contains(path.sign)) {
            self.count(path.name);
        }
    }

    /// Records that the run has reached a rare path.
    pub(crate) fn count(&self, name: &str) {
        *self.counts.borrow_mut().entry(name.to_owned()).or_default() += 1;
    }

    pub(crate) fn counts(&self) -> BTreeMap<String, u64> {
        self.counts.borrow().clone()
    }

    pub(crate) fn last_steps(&self) -> Vec<String> {
        self.steps.borrow().iter().cloned().collect()
    }
}
