//! Measures the rows. The servers of a row run side by side and take the load in turns, so that a
//! slow minute of the machine hits all of them.

use std::collections::BTreeSet;
use std::io::IsTerminal as _;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::bail;

use super::MeasureArgs;
use super::load::{BenchReport, bench};
use super::rows::{RateUnit, ServerSetup, TableRow};
use super::servers::{RunningServer, ServerProgram, ShardGeometry, start_undercroft};
use super::table::{self, TableCell};

/// Proves that a server is ready. SeaweedFS takes one object before it is.
const PROBE: &str = "s3 --op get --size 64KiB --objects 2 --concurrency 1 --duration 1ms --keep";
/// The length of the uncounted run that prepares a dataset and fills the caches.
const WARM_UP: &str = "500ms";

/// Everything that one table needs.
pub(super) struct MeasurePlan<'a> {
    pub(super) generator: &'a Path,
    /// Undercroft comes first.
    pub(super) programs: Vec<ServerProgram>,
    pub(super) rows: Vec<TableRow>,
    pub(super) dir: PathBuf,
    pub(super) args: &'a MeasureArgs,
}

/// A column's server during the rows that share it.
struct ColumnServer {
    column: usize,
    /// `None` after a failure.
    server: Option<RunningServer>,
    prepared: BTreeSet<&'static str>,
}

/// Prints each row as soon as it is measured. A server that fails costs only its own cells.
pub(super) fn measure(plan: &MeasurePlan<'_>) -> anyhow::Result<()> {
    let in_row = |row| plan.programs.iter().filter(|program| program.runs(row)).count();
    let mut progress = TableProgress {
        began: Instant::now(),
        cells: plan.rows.iter().map(in_row).sum(),
        cells_begun: 0,
        repeating: Duration::ZERO,
        failures: 0,
    };
    println!("{}", table::head(&plan.programs));
    let mut servers: Vec<ColumnServer> = Vec::new();
    // Fresh servers for each size bound the disk space, and keep one load's memory out of the next.
    for stage in plan.rows.chunk_by(|a, b| (a.setup, a.load.size) == (b.setup, b.load.size)) {
        let geometry = restart(plan, &stage[0], &mut servers, &mut progress)?;
        for row in stage {
            let (cells, rounds) = measure_row(plan, row, &mut servers, &mut progress);
            let remark = match rounds < plan.args.rounds {
                true => format!(" ({rounds} of {} runs)", plan.args.rounds),
                false => String::new(),
            };
            progress.clear();
            println!("{}", table::line(row, geometry, &plan.programs, &cells, &remark));
        }
    }
    println!("\n{}", table::notes(&plan.programs, plan.args, &plan.dir));
    if progress.failures > 0 {
        bail!("{} starts or runs had failures; the table marks their cells", progress.failures);
    }
    Ok(())
}

/// Replaces `servers` by those of `row`. The peers get the geometry that Undercroft chose.
fn restart(
    plan: &MeasurePlan<'_>,
    row: &TableRow,
    servers: &mut Vec<ColumnServer>,
    progress: &mut TableProgress,
) -> anyhow::Result<ShardGeometry> {
    let dir = |program: &ServerProgram| plan.dir.join(program.title().to_lowercase());
    let drives = row.setup.drives(plan.args.nodes);
    let tls = (row.setup == ServerSetup::Tls).then_some("--tls-self-signed");
    let flags = [plan.args.own_flags(), tls.as_slice()].concat();
    let ready = |server: RunningServer| {
        let probe: Vec<&str> = PROBE.split(' ').collect();
        server.process.retry(|| bench(plan.generator, &server, &probe))?;
        anyhow::Ok(server)
    };
    let fresh = |column, server| ColumnServer { column, server, prepared: BTreeSet::new() };
    progress.show("starting the servers");
    servers.retain(|kept| {
        let program = &plan.programs[kept.column];
        kept.server.is_some() && program.starts_slowly() && program.runs(row)
    });
    let first = ready(start_undercroft(plan.generator, &dir(&plan.programs[0]), drives, &flags)?)?;
    let geometry = first.geometry()?;
    servers.push(fresh(0, Some(first)));
    for (column, program) in plan.programs.iter().enumerate().filter(|(_, one)| one.runs(row)) {
        let started = match program {
            ServerProgram::Undercroft => continue,
            _ if servers.iter().any(|kept| kept.column == column) => continue,
            ServerProgram::Former(binary) => {
                start_undercroft(binary, &dir(program), drives, tls.as_slice())
            }
            ServerProgram::Peer(peer) => peer.start(&dir(program), geometry),
        };
        let fail = |error| progress.fail(&format!("{}: {error:#}", program.title()));
        servers.push(fresh(column, started.and_then(ready).map_err(fail).ok()));
    }
    Ok(geometry)
}

/// Returns a cell for each program, and the number of rounds.
fn measure_row(
    plan: &MeasurePlan<'_>,
    row: &TableRow,
    servers: &mut [ColumnServer],
    progress: &mut TableProgress,
) -> (Vec<TableCell>, u16) {
    let mut cells: Vec<TableCell> = plan.programs.iter().map(|_| TableCell::Absent).collect();
    progress.cells_begun += servers.len();
    for round in 0..plan.args.rounds {
        if round > 0 && plan.args.time_limit.is_some_and(|limit_s| progress.is_late(limit_s)) {
            return (cells, round);
        }
        let began = Instant::now();
        for turn in servers.iter_mut() {
            let name = format!("{}: {}", row.title, plan.programs[turn.column].title());
            let outcome = run_once(plan, row, turn);
            match &outcome {
                Some(Ok(report)) if report.total.errors > 0 => {
                    progress.fail(&format!("{name}: {:?}", report.errors_by_kind));
                }
                Some(Ok(report)) => {
                    progress.show(&format!("{name} {}", table::rate_text(row.load.unit, report)));
                }
                Some(Err(error)) => {
                    progress.fail(&format!("{name}: {error:#}"));
                    turn.server = None;
                }
                None => {}
            }
            cells[turn.column].add(outcome.and_then(Result::ok));
        }
        if round > 0 {
            progress.repeating += began.elapsed();
        }
        // Each round begins with another server.
        servers.rotate_left(1);
    }
    (cells, plan.args.rounds)
}

/// Runs the row's load once; `None` if the server has failed before.
fn run_once(
    plan: &MeasurePlan<'_>,
    row: &TableRow,
    turn: &mut ColumnServer,
) -> Option<anyhow::Result<BenchReport>> {
    let server = turn.server.as_ref()?;
    let run = |more: &[&str]| {
        let arguments: Vec<&str> = row.arguments.iter().map(String::as_str).collect();
        let report = bench(plan.generator, server, &[&arguments, more].concat());
        server.process.settle();
        report
    };
    let duration = plan.args.duration.as_str();
    let Some(dataset) = row.load.dataset else { return Some(run(&["--duration", duration])) };
    if turn.prepared.insert(dataset) {
        // A listing has few streams, but many connections store its objects faster.
        let prepared = match row.load.unit {
            RateUnit::Keys => bench(plan.generator, server, &row.fill_arguments()),
            RateUnit::Bytes | RateUnit::Requests => run(&["--duration", WARM_UP]),
        };
        if prepared.is_err() {
            return Some(prepared);
        }
    }
    Some(run(&["--duration", duration, "--prepared"]))
}

/// Keeps the schedule and shows it on standard error: one changing line on a terminal, else a line
/// for each step.
struct TableProgress {
    began: Instant,
    cells: usize,
    cells_begun: usize,
    /// The time in rounds after the first of each row.
    repeating: Duration,
    failures: usize,
}

impl TableProgress {
    /// Whether one round for each remaining cell, at the pace so far, needs all the time left.
    fn is_late(&self, limit_s: u32) -> bool {
        let first_rounds = self.began.elapsed().saturating_sub(self.repeating);
        let all_first_rounds = first_rounds.mul_f64(self.cells as f64 / self.cells_begun as f64);
        all_first_rounds + self.repeating >= Duration::from_secs(limit_s.into())
    }

    fn show(&self, text: &str) {
        self.clear();
        let end = if std::io::stderr().is_terminal() { "" } else { "\n" };
        let seconds = self.began.elapsed().as_secs();
        eprint!("[{}/{} cells, {seconds} s] {text}{end}", self.cells_begun, self.cells);
    }

    fn fail(&mut self, text: &str) {
        self.clear();
        self.failures += 1;
        eprintln!("failed: {text}");
    }

    fn clear(&self) {
        if std::io::stderr().is_terminal() {
            eprint!("\r\x1b[K");
        }
    }
}
