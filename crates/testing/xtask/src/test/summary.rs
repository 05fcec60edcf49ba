//! The end of a test run: the slowest tests, the skipped ones, the panics and the verdict.

use std::collections::BTreeMap;

use anyhow::bail;

/// The number of slow tests that a run names.
const SLOWEST_COUNT: usize = 20;

/// Begins the line that `soak::skip` prints.
const SKIP_MARK: &str = "skipped test ";

pub(super) struct ProgramOutcome {
    pub(super) name: String,
    pub(super) passed: bool,
    pub(super) output: String,
}

/// The duration of one test.
struct TestTime<'a> {
    program: &'a str,
    test: &'a str,
    seconds: f64,
}

impl<'a> TestTime<'a> {
    /// Reads a line of the harness, such as `test a::b ... ok <1.500s>`.
    fn parse(program: &'a str, line: &'a str) -> Option<Self> {
        let (test, result) = line.strip_prefix("test ")?.split_once(" ... ")?;
        let (_, seconds) = result.strip_suffix("s>")?.rsplit_once('<')?;
        Some(Self { program, test, seconds: seconds.parse().ok()? })
    }
}

/// Lists the tests that took longest.
pub(super) fn slowest(outcomes: &[ProgramOutcome]) -> String {
    let mut times = Vec::new();
    for ProgramOutcome { name, output, .. } in outcomes {
        times.extend(output.lines().filter_map(|line| TestTime::parse(name, line)));
    }
    times.sort_by(|a, b| b.seconds.total_cmp(&a.seconds));
    let mut text = format!("The slowest of {} tests:\n", times.len());
    for TestTime { program, test, seconds } in times.iter().take(SLOWEST_COUNT) {
        text += &format!("{seconds:7.1} s  {program} {test}\n");
    }
    text
}

/// Lists the skipped tests, grouped by their reason.
pub(super) fn skipped(outcomes: &[ProgramOutcome]) -> String {
    let mut by_reason = BTreeMap::<&str, Vec<String>>::new();
    for outcome in outcomes {
        for skip in skips(&outcome.output) {
            let (test, reason) = skip.split_once(": ").unwrap_or((skip, "no reason was given"));
            by_reason.entry(reason).or_default().push(format!("  {} {test}\n", outcome.name));
        }
    }
    let mut text = String::new();
    for (reason, tests) in &by_reason {
        text += &format!("Skipped because {reason}:\n{}", tests.concat());
    }
    text + &format!("{} test(s) skipped\n", count_skips(outcomes))
}

pub(super) fn count_skips(outcomes: &[ProgramOutcome]) -> usize {
    outcomes.iter().flat_map(|outcome| skips(&outcome.output)).count()
}

/// Prints the panics, and gives the verdict.
pub(super) fn conclude(
    outcomes: &[ProgramOutcome],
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
        eprintln!("repeat it with: cargo xtask test --soak --seed {seed}");
    }
    let names: Vec<_> = failed.into_iter().map(|failure| failure.name.as_str()).collect();
    bail!("tests failed in {}", names.join(", "))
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
        let passes = |passed, output: &str, no_skips| {
            let outcome =
                ProgramOutcome { name: "a".to_owned(), passed, output: output.to_owned() };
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

    fn passed(output: String) -> [ProgramOutcome; 1] {
        [ProgramOutcome { name: "kv/kv".to_owned(), passed: true, output }]
    }

    #[test]
    fn the_twenty_slowest_tests_come_slowest_first() {
        let lines: Vec<_> = (1..=25).map(|n| format!("test a::t{n} ... ok <{n}.500s>")).collect();
        let text = slowest(&passed(lines.join("\ntest b has been running for over 60 seconds\n")));
        assert!(text.starts_with("The slowest of 25 tests:\n   25.5 s  kv/kv a::t25\n"), "{text}");
        assert!(text.ends_with("    6.5 s  kv/kv a::t6\n"), "{text}");
    }

    #[test]
    fn skips_are_grouped_by_reason() {
        let lines = ["a::b: x", "c: y", "d: x"].map(|skip| format!("{SKIP_MARK}{skip}\n"));
        assert_eq!(
            skipped(&passed(lines.concat())),
            "Skipped because x:\n  kv/kv a::b\n  kv/kv d\nSkipped because y:\n  kv/kv c\n3 test(s) skipped\n"
        );
    }
}
