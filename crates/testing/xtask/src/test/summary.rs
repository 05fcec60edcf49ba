//! The end of a test run: the slowest tests, the budgets, the skipped tests, the panics and the verdict.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use anyhow::bail;

use crate::groups::{self, TestGroup};

/// The number of slow tests that a run names.
const SLOWEST_COUNT: usize = 20;

/// Begins the line that `soak::skip` prints.
const SKIP_MARK: &str = "skipped test ";

pub(super) struct JobOutcome {
    pub(super) name: String,
    pub(super) group: String,
    /// The number of tests in the job.
    pub(super) tests: usize,
    pub(super) passed: bool,
    pub(super) elapsed: Duration,
    /// The time of the test's process, and of the servers and clients that it has awaited.
    pub(super) processor: Duration,
    pub(super) output: String,
}

impl fmt::Display for JobOutcome {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let elapsed_s = self.elapsed.as_secs_f64();
        let processor_s = self.processor.as_secs_f64();
        write!(f, "{elapsed_s:5.1} s, processor {processor_s:5.1} s  {}", self.name)
    }
}

/// Lists the tests that took longest.
pub(super) fn slowest(outcomes: &[JobOutcome]) -> String {
    let mut sorted = Vec::from_iter(outcomes);
    sorted.sort_by_key(|outcome| Reverse(outcome.elapsed));
    let count: usize = outcomes.iter().map(|outcome| outcome.tests).sum();
    let mut text = format!("The slowest of {count} tests:\n");
    for outcome in sorted.iter().take(SLOWEST_COUNT) {
        text += &format!("  {outcome}\n");
    }
    text
}

/// Shows each group's processor time and its budget. An excess fails nothing, because machines differ in speed.
pub(super) fn budgets(groups: &[&TestGroup], outcomes: &[JobOutcome]) -> String {
    let mut text = String::from("group       tests  processor   budget\n");
    for TestGroup { name, budget_s, .. } in groups {
        let own = || outcomes.iter().filter(|outcome| outcome.group == *name);
        let tests: usize = own().map(|outcome| outcome.tests).sum();
        let used_s = own().map(|outcome| outcome.processor).sum::<Duration>().as_secs();
        text += &format!("{name:11} {tests:5}  {used_s:7} s  {budget_s:5} s");
        if used_s > *budget_s {
            text += &format!("  over: move tests or split the group, in {}", groups::FILE);
        }
        text.push('\n');
    }
    text
}

/// Lists the skipped tests, grouped by their reason.
pub(super) fn skipped(outcomes: &[JobOutcome]) -> String {
    let mut by_reason = BTreeMap::<&str, Vec<String>>::new();
    for outcome in outcomes {
        for skip in skips(&outcome.output) {
            let (test, reason) = skip.split_once(": ").unwrap_or((skip, "no reason was given"));
            let package = outcome.name.split("::").next().unwrap_or_default();
            by_reason.entry(reason).or_default().push(format!("  {package}::{test}\n"));
        }
    }
    let mut text = String::new();
    for (reason, tests) in &by_reason {
        text += &format!("Skipped because {reason}:\n{}", tests.concat());
    }
    text + &format!("{} test(s) skipped\n", count_skips(outcomes))
}

pub(super) fn count_skips(outcomes: &[JobOutcome]) -> usize {
    outcomes.iter().flat_map(|outcome| skips(&outcome.output)).count()
}

/// Prints the panics, and gives the verdict.
pub(super) fn conclude(
    outcomes: &[JobOutcome],
    no_skips: bool,
    seed: Option<u64>,
) -> anyhow::Result<()> {
    let skipped = count_skips(outcomes);
    let failed: Vec<_> = outcomes.iter().filter(|outcome| !outcome.passed).collect();
    if failed.is_empty() {
        if no_skips && skipped > 0 {
            bail!("{skipped} test(s) cannot run on this machine, and --no-skips forbids that");
        }
        return Ok(());
    }
    // The servers' logs bury the panics, so the summary repeats them.
    for failure in &failed {
        eprint!("{}{}", panics(&failure.output), exceptions(&failure.output));
    }
    if let Some(seed) = seed {
        eprintln!("repeat it with: make soak TEST_FLAGS=\"--seed {seed} NAME\"");
    }
    let names: Vec<_> = failed.into_iter().map(|failure| failure.name.as_str()).collect();
    bail!("these tests failed; `make check TEST_FLAGS=NAME` repeats one:\n  {}", names.join("\n  "))
}

/// Name and reason of each skipped test. The harness may have begun the line.
fn skips(output: &str) -> impl Iterator<Item = &str> {
    output.lines().filter_map(|line| Some(line.split_once(SKIP_MARK)?.1))
}

/// The first lines of each panic in the output of a test program.
fn panics(output: &str) -> String {
    const LINES: usize = 4;
    let lines: Vec<_> = output.lines().collect();
    let starts = (0..lines.len()).filter(|at| lines[*at].contains(" panicked at "));
    let panic = |at: usize| lines[at..].iter().take(LINES).take_while(|line| !line.is_empty());
    starts.flat_map(panic).map(|line| clipped(line)).collect()
}

/// The innermost place and the message of each Python traceback. The first lines of its panic show neither.
fn exceptions(output: &str) -> String {
    let mut text = String::new();
    for traceback in output.split("Traceback (most recent call last):\n").skip(1) {
        let frames = traceback.lines().take_while(|line| line.starts_with(' '));
        let place = frames.filter(|line| line.starts_with("  File ")).last();
        let message = traceback.lines().find(|line| !line.starts_with(' '));
        text.extend(place.into_iter().chain(message).map(clipped));
    }
    text
}

fn clipped(line: &str) -> String {
    const CHARACTERS: usize = 400;
    line.chars().take(CHARACTERS).chain(['\n']).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_skip_fails_the_run_only_with_no_skips() {
        let output = format!("test a ... {SKIP_MARK}a: no root\nok\nran 3 failed 0 skipped 0\n");
        assert_eq!(skips(&output).collect::<Vec<_>>(), ["a: no root"]);
        let passes = |has_passed, output: &str, no_skips| {
            let outcome = JobOutcome { passed: has_passed, ..passed("a", 1, output) };
            conclude(&[outcome], no_skips, None).is_ok()
        };
        assert!(passes(true, &output, false) && passes(true, "", true));
        assert!(!passes(true, &output, true) && !passes(false, "", false));
    }

    #[test]
    fn the_summary_has_each_panic_and_no_log() {
        let panic = "thread 'a::b' panicked at a.rs:1:1:\nleft != right\n";
        assert_eq!(panics(&format!("a log line\n{panic}\nanother\n{panic}")), panic.repeat(2));
        assert_eq!(panics("test a::b ... ok\n"), "");
    }

    #[test]
    fn the_summary_has_the_place_and_the_message_of_an_exception() {
        let end =
            "  File \"b.py\", line 2, in inner\n    fail()\nAssertionError: in vain\na log line\n";
        let output = format!(
            "F\nTraceback (most recent call last):\n  File \"a.py\", line 1\n    inner()\n{end}"
        );
        assert_eq!(
            exceptions(&output),
            "  File \"b.py\", line 2, in inner\nAssertionError: in vain\n"
        );
        assert_eq!(exceptions("test a::b ... ok\n"), "");
    }

    fn passed(name: &str, seconds: u64, output: &str) -> JobOutcome {
        JobOutcome {
            name: name.to_owned(),
            group: "core".to_owned(),
            tests: 1,
            passed: true,
            elapsed: Duration::from_secs(seconds),
            processor: Duration::from_secs(seconds) / 2,
            output: output.to_owned(),
        }
    }

    #[test]
    fn the_twenty_slowest_tests_come_slowest_first() {
        let outcomes: Vec<_> = (1..=25).map(|n| passed(&format!("kv::t{n}"), n, "")).collect();
        let text = slowest(&outcomes);
        let first = "The slowest of 25 tests:\n   25.0 s, processor  12.5 s  kv::t25\n";
        assert!(text.starts_with(first), "{text}");
        assert!(text.ends_with("    6.0 s, processor   3.0 s  kv::t6\n"), "{text}");
    }

    #[test]
    fn each_group_shows_its_own_processor_time_and_its_budget() {
        let table = groups::GroupTable::parse("group core budget 9\ngroup far budget 4").unwrap();
        let far = JobOutcome { group: "far".to_owned(), ..passed("c", 10, "") };
        let outcomes = [passed("a", 8, ""), passed("b", 10, ""), far];
        let text = budgets(&Vec::from_iter(&table.groups), &outcomes);
        let lines: Vec<_> = text.lines().collect();
        assert_eq!(lines[1], "core            2        9 s      9 s");
        assert!(lines[2].starts_with("far             1        5 s      4 s  over"), "{text}");
    }

    #[test]
    fn skips_are_grouped_by_reason() {
        let lines = ["a::b: x", "c: y", "d: x"].map(|skip| format!("{SKIP_MARK}{skip}\n"));
        assert_eq!(
            skipped(&[passed("kv::a", 1, &lines.concat())]),
            "Skipped because x:\n  kv::a::b\n  kv::d\nSkipped because y:\n  kv::c\n3 test(s) skipped\n"
        );
    }
}
