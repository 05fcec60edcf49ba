//! The peak memory of servers within a budget, and the writes of servers without clients.

use std::time::{Duration, Instant};

use anyhow::Context as _;

use super::plan::MeasurePlan;
use super::rows::{RateUnit, ServerSetup};
use super::servers::{RunningServer, ServerProgram};
use super::{counters, table};

/// Loads that follow each other on one server, so that each meets the caches of those before it.
#[rustfmt::skip]
const LOADS: [(&str, RateUnit, &str); 4] = [
    ("PUT 4 KiB, 32 connections", RateUnit::Requests, "--op put --size 4KiB --concurrency 32"),
    ("GET 64 MiB of one object, 32 streams", RateUnit::Bytes, "--op get --size 64MiB --concurrency 32 --objects 1"),
    ("GET 16 MiB of 64 objects, 32 streams", RateUnit::Bytes, "--op get --size 16MiB --concurrency 32 --objects 64"),
    ("PUT 8 MiB, 128 streams", RateUnit::Bytes, "--op put --size 8MiB --concurrency 128"),
];
/// A new server finishes its first rounds of background work within this time.
const FIRST_ROUNDS: Duration = Duration::from_secs(30);
const DAY: Duration = Duration::from_secs(86_400);

/// Prints the peak memory of each build under each load.
pub(super) fn memory(plan: &MeasurePlan<'_>, budget: &str) {
    let flag = format!("--memory={budget}");
    let title = format!("with `--memory {budget}`");
    println!("{}", table::head_of([&title, "drives", "build", "rate", "peak", "anonymous peak"]));
    for setup in plan.args.setups_or_dev() {
        for program in &plan.programs {
            let measured = load_within_budget(plan, program, setup, &flag);
            if plan.tolerate(&program.title(), measured).is_none() {
                println!("{}", table::line_of(["", "", &program.title(), "failed"]));
            }
        }
    }
    let note = format!(
        "The loads follow each other on one server, for {} each. The peak is `VmHWM`, which \
         includes mapped files such as the program; the anonymous peak is `RssAnon`, sampled 20 \
         times a second. A cluster shows its largest process.",
        plan.args.duration
    );
    println!("\n{}", table::notes(plan, &note));
}

fn load_within_budget(
    plan: &MeasurePlan<'_>,
    program: &ServerProgram,
    setup: ServerSetup,
    flag: &str,
) -> anyhow::Result<()> {
    let server = plan.start(program, setup, None, &[flag])?;
    let place = setup.label(server.geometry()?);
    let largest = |name| server.pids().filter_map(|pid| counters::memory_bytes(pid, name)).max();
    for (title, unit, load) in LOADS {
        server.pids().try_for_each(counters::reset_peak_memory)?;
        let line = format!("s3 {load} --keep --duration {}", plan.args.duration);
        let sample = || largest("RssAnon").unwrap_or(0);
        let (report, anonymous) = counters::peak_during(sample, || plan.bench(&server, &line));
        let (report, peak) = (report?, largest("VmHWM").context("the server has ended")?);
        let mut rate = table::rate_text(unit, &report);
        for (kind, count) in &report.errors_by_kind {
            rate += &format!(", {count} × {kind}");
        }
        // A server at its budget refuses requests by design.
        if report.errors_by_kind.keys().any(|kind| kind != "503 SlowDown") {
            plan.tolerate(title, report.ensure_no_errors());
        }
        let [peak, anonymous] = [peak, anonymous].map(|bytes| format!("{} MB", bytes / 1_000_000));
        println!("{}", table::line_of([title, &place, &program.title(), &rate, &peak, &anonymous]));
    }
    Ok(())
}

/// Watches all servers at once for `seconds`, and prints what each machine would write in a day.
pub(super) fn idle(plan: &MeasurePlan<'_>, seconds: u64) -> anyhow::Result<()> {
    let mut servers = Vec::new();
    for setup in plan.args.setups_or_dev() {
        let mut geometry = None;
        for program in plan.programs.iter().filter(|program| program.runs(setup, false)) {
            let server = plan.start(program, setup, geometry, &[])?;
            let chosen = geometry.map_or_else(|| server.geometry(), Ok)?;
            geometry = Some(chosen);
            servers.push((setup.label(chosen), program.title(), server));
        }
    }
    let watched = Duration::from_secs(seconds);
    eprintln!("all servers run; the table follows in {:?}", watched + watched.min(FIRST_ROUNDS));
    std::thread::sleep(watched.min(FIRST_ROUNDS));
    let read = |server: &RunningServer| {
        let written = server.pids().map(counters::written_bytes);
        anyhow::Ok((written.collect::<anyhow::Result<Vec<_>>>()?, server.cpu_seconds()))
    };
    let read_all =
        || servers.iter().map(|(.., server)| read(server)).collect::<Result<Vec<_>, _>>();
    let (before, began) = (read_all()?, Instant::now());
    std::thread::sleep(watched);
    let (after, watched) = (read_all()?, began.elapsed());
    let titles =
        ["idle", "program", "MB that each machine writes in a day", "% of a core, all machines"];
    println!("{}", table::head_of(titles));
    for ((place, title, _), (before, after)) in servers.iter().zip(before.iter().zip(&after)) {
        let daily = |(after, before): (f64, f64)| {
            table::grouped(DAY.div_duration_f64(watched) * (after - before) / 1e6)
        };
        let written: Vec<String> =
            after.0.iter().copied().zip(before.0.iter().copied()).map(daily).collect();
        let cpu = format!("{:.1}", 100.0 * (after.1 - before.1) / watched.as_secs_f64());
        println!("{}", table::line_of([place, title, &written.join("; "), &cpu]));
    }
    let note = format!(
        "The figures are extrapolated from {seconds} s, without the file system's journal."
    );
    println!("\n{}", table::notes(plan, &note));
    Ok(())
}
