//! `--hot-functions`: samples the servers under the main loads, and writes the script with which the linker puts the
//! sampled functions side by side.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::process::Command;

use anyhow::{Context as _, anyhow, ensure};
use types::units::TimeSpan;

use super::plan::MeasurePlan;
use super::process::output;
use super::rows::{self, DatasetSizes, ServerSetup, TableRow};
use super::servers::RunningServer;
use super::turns;

/// The script's place in the workspace.
const SCRIPT: &str = "crates/app/undercroft/hot_functions.ld";
/// Each load adds the functions that those before it did not run, so the shortest requests come first.
const LOADS: [(ServerSetup, &str); 11] = [
    (ServerSetup::OneDrive, "table-get-1"),
    (ServerSetup::OneDrive, "table-put-1"),
    (ServerSetup::OneDrive, "get-4k-1"),
    (ServerSetup::OneDrive, "put-4k-1"),
    (ServerSetup::OneDrive, "table-query-1"),
    (ServerSetup::OneDrive, "table-transact-1"),
    (ServerSetup::OneDrive, "list"),
    (ServerSetup::Cluster, "get-4k-1"),
    (ServerSetup::Cluster, "put-4k-1"),
    (ServerSetup::Cluster, "get-64m"),
    (ServerSetup::Cluster, "put-64m"),
];
/// A function with fewer samples has probably run only for background work.
const SAMPLES_MIN: usize = 2;
/// The rest of a longer name only tells the instances of a generic function apart.
const PATTERN_MAX_BYTES: usize = 160;

/// The rows whose loads are sampled.
pub(super) fn rows(sizes: DatasetSizes) -> Vec<TableRow> {
    let place = |row: &TableRow| LOADS.iter().position(|&it| it == (row.setup, row.load.name));
    let mut rows = rows::comparison(&[ServerSetup::OneDrive, ServerSetup::Cluster], sizes);
    rows.retain(|row| place(row).is_some());
    rows.sort_by_key(place);
    rows
}

/// Replaces the script in the workspace at `root`.
pub(super) fn record(plan: &MeasurePlan<'_>, rows: &[TableRow], root: &Path) -> anyhow::Result<()> {
    let program = &plan.programs[0];
    let binary = program.binary().context("a peer cannot run this")?;
    let mut script = LinkerScript::default();
    for row in rows {
        let title = format!("{}: {}", row.setup.heading(plan.args.nodes), row.title);
        let server = plan.start(program, row.setup, None, &[])?;
        let patterns = hot_patterns(&sample(plan, row, &server)?, binary);
        ensure!(!patterns.is_empty(), "perf saw no function of the server: is it stripped?");
        eprintln!("{title}: {} functions", patterns.len());
        script.add(&title, patterns);
    }
    std::fs::write(root.join(SCRIPT), script.text())
        .with_context(|| format!("cannot write {SCRIPT}"))?;
    eprintln!("{SCRIPT} is new, and the next release build uses it");
    Ok(())
}

/// Runs the row's load once. Returns a line for each sample, with its address, symbol and file.
fn sample(
    plan: &MeasurePlan<'_>,
    row: &TableRow,
    server: &RunningServer,
) -> anyhow::Result<String> {
    let duration: TimeSpan = plan.args.duration.parse().context("cannot read --duration")?;
    let mut line = format!("{} --duration {}", row.line, plan.args.duration);
    if row.load.dataset.is_some() {
        turns::prepare(plan, row, server)?;
        turns::preload(row, server)?;
        line += " --prepared";
    }
    let samples = server.first().process.dir.join("samples");
    let pids: Vec<String> = server.pids().map(|pid| pid.to_string()).collect();
    let mut record = Command::new("perf");
    record.args(["record", "--no-buildid-cache", "--freq=15000", "--pid", &pids.join(",")]);
    record.arg("--output").arg(&samples);
    record.args(["--", "sleep", &duration.0.as_secs_f64().to_string()]);
    std::thread::scope(|scope| {
        let recording = scope.spawn(|| output(&mut record));
        plan.bench(server, &line)?.ensure_no_errors()?;
        recording.join().map_err(|_| anyhow!("the thread that runs perf has panicked"))?
    })?;
    let mut list = Command::new("perf");
    list.args(["script", "--no-demangle", "--fields=ip,sym,dso", "--input"]).arg(&samples);
    output(&mut list)
}

/// The patterns of the functions of `binary` that have enough samples.
fn hot_patterns(samples: &str, binary: &Path) -> BTreeSet<String> {
    let file = format!(" ({})", binary.display());
    let mut counts: BTreeMap<&str, usize> = BTreeMap::new();
    for line in samples.lines().filter_map(|line| line.strip_suffix(&file)) {
        if let Some(symbol) = line.split_whitespace().nth(1).filter(|it| it.chars().all(is_plain)) {
            *counts.entry(symbol).or_default() += 1;
        }
    }
    counts.retain(|_, count| *count >= SAMPLES_MIN);
    counts.into_keys().map(pattern).collect()
}

/// Whether the character means itself in a linker script.
fn is_plain(character: char) -> bool {
    character.is_ascii_alphanumeric() || matches!(character, '_' | '.')
}

/// A glob that matches the function's symbol in every build. Rust's symbols contain the hashes of crates, which change
/// with the compiler, the profile and the libraries, and references to earlier offsets, which change with those.
fn pattern(symbol: &str) -> String {
    let name = symbol.split('.').next().unwrap_or(symbol);
    if !name.starts_with("_R") {
        return name.to_owned();
    }
    let mut pattern = String::new();
    let mut rest = name;
    while !rest.is_empty() && pattern.len() < PATTERN_MAX_BYTES {
        let unstable = number_len(rest, "Cs", 11).or_else(|| number_len(rest, "B", 2));
        match unstable {
            Some(_) if pattern.ends_with('*') => {}
            Some(_) => pattern.push('*'),
            None => pattern.push_str(&rest[..1]),
        }
        rest = &rest[unstable.unwrap_or(1)..];
    }
    // Link-time optimisation may add a suffix.
    format!("{}*", pattern.trim_end_matches('*'))
}

/// The length of `tag`, a number in base 62 and its closing underscore, if `text` begins with those.
fn number_len(text: &str, tag: &str, digits_max: usize) -> Option<usize> {
    let digits = text.strip_prefix(tag)?.find('_').filter(|&digits| digits <= digits_max)?;
    Some(tag.len() + digits + 1)
}

#[derive(Default)]
struct LinkerScript {
    known: BTreeSet<String>,
    lines: Vec<String>,
}

impl LinkerScript {
    /// A load's patterns share one statement, because the linker walks all sections for each.
    fn add(&mut self, title: &str, patterns: BTreeSet<String>) {
        let new: Vec<_> =
            patterns.difference(&self.known).map(|it| format!(".text.{it}")).collect();
        if !new.is_empty() {
            self.lines.push(format!("/* {title} */ *("));
            self.lines.extend(new);
            self.lines.push(")".to_owned());
        }
        self.known.extend(patterns);
    }

    fn text(&self) -> String {
        format!(
            "/* Written by `cargo measure --hot-functions`. See build.rs. */\n\
             SECTIONS {{ .text.hot : {{\n{}\n}} }} INSERT BEFORE .text;\n",
            self.lines.join("\n")
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: &str = "_RNvMNtCsbjnHgqdU08y_6quanta7instantNtB2_7Instant3now";

    #[test]
    fn other_builds_of_a_function_have_the_same_pattern() {
        let optimised = "_RNvMNtCs7VmKAhBFSd_6quanta7instantNtB1a_7Instant3now.llvm.123";
        assert_eq!([NOW, optimised].map(pattern), ["_RNvMNt*6quanta7instantNt*7Instant3now*"; 2]);
        assert_eq!(pattern("_RNvCs1_5bytes5Bytes9from_pool"), "_RNv*5bytes5Bytes9from_pool*");
        assert_eq!(pattern("BN_add"), "BN_add");
        assert_eq!(pattern(&format!("_R{}", "x".repeat(500))).len(), PATTERN_MAX_BYTES + 1);
    }

    #[test]
    fn the_script_names_each_hot_function_of_the_server_once() {
        let samples = [
            format!(" 5f01 {NOW} (/my server)\n").repeat(2),
            " 5f02 rare (/my server)\n".to_owned(),
            " 5f03 [unknown] (/my server)\n 7f04 memcpy (/libc.so.6)\n".repeat(2),
        ];
        let first = hot_patterns(&samples.concat(), Path::new("/my server"));
        let mut script = LinkerScript::default();
        script.add("GET", first);
        script.add("PUT", BTreeSet::from([pattern(NOW), pattern("malloc")]));
        script.add("LIST", BTreeSet::from([pattern(NOW)]));
        let expected = [
            "/* GET */ *(",
            ".text._RNvMNt*6quanta7instantNt*7Instant3now*",
            ")",
            "/* PUT */ *(",
            ".text.malloc",
            ")",
        ];
        assert_eq!(script.lines, expected);
    }

    #[test]
    fn each_load_has_a_row() {
        let rows = rows(DatasetSizes { listed: 1, small: 1, large: 1 });
        assert_eq!(rows.iter().map(|row| (row.setup, row.load.name)).collect::<Vec<_>>(), LOADS);
    }
}
