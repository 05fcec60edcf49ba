//! Measures the rows. The servers of a row run side by side and take the load in turns, so that a
//! slow minute of the machine hits all of them.

use std::collections::BTreeSet;
use std::io::IsTerminal as _;
use std::time::{Duration, Instant};

use anyhow::Context as _;

use super::disk;
use super::load::BenchReport;
use super::plan::MeasurePlan;
use super::rows::{RateUnit, TableRow};
use super::servers::{RunningServer, ShardGeometry};
use super::table::{self, TableCell};

/// The length of the uncounted run that fills the caches.
const WARM_UP: &str = "500ms";
/// A round of large writes begins with fresh servers if the disk has less room.
const ROUND_MAX_BYTES: u64 = 20_000_000_000;

/// A column's server during the rows that share it.
struct ColumnServer {
    column: usize,
    /// `None` after a failure.
    server: Option<RunningServer>,
    prepared: BTreeSet<&'static str>,
}

/// A row with a cell for each program.
pub(super) struct MeasuredRow<'a> {
    pub(super) row: &'a TableRow,
    pub(super) cells: Vec<TableCell>,
}

/// Starts fresh servers for each stage, and prints each row as soon as it is measured. A server that
/// fails costs only its own cells.
pub(super) fn measure<'a>(
    plan: &MeasurePlan<'_>,
    stages: &[&'a [TableRow]],
) -> anyhow::Result<Vec<MeasuredRow<'a>>> {
    let in_row = |row: &TableRow| {
        plan.programs.iter().filter(|program| program.runs(row.setup, row.is_for_tables())).count()
    };
    let mut progress = TableProgress {
        began: Instant::now(),
        cells: stages.iter().copied().flatten().map(in_row).sum(),
        cells_begun: 0,
        repeating: Duration::ZERO,
    };
    println!("{}", table::head(&plan.programs));
    let mut servers: Vec<ColumnServer> = Vec::new();
    let mut measured = Vec::new();
    for &stage in stages {
        let geometry = restart(plan, &stage[0], &mut servers, &progress)?;
        for row in stage {
            let (cells, rounds) = measure_row(plan, row, &mut servers, &mut progress)?;
            let remark = match rounds < plan.args.rounds {
                true => format!(" ({rounds} of {} runs)", plan.args.rounds),
                false => String::new(),
            };
            progress.clear();
            println!("{}", table::line(row, geometry, &plan.programs, &cells, &remark));
            measured.push(MeasuredRow { row, cells });
        }
    }
    let method = format!(
        "A cell has the rate, the servers' processor time for a GiB or a request, and p99, as \
         medians of {} runs of {}; then the servers' peak resident memory, and the client's \
         processor time if that may limit the rate. Reads choose at random, and come from memory.",
        plan.args.rounds, plan.args.duration
    );
    println!("\n{}", table::notes(plan, &method));
    Ok(measured)
}

/// Replaces `servers` by those of `row`. The peers get the geometry that Undercroft chose.
fn restart(
    plan: &MeasurePlan<'_>,
    row: &TableRow,
    servers: &mut Vec<ColumnServer>,
    progress: &TableProgress,
) -> anyhow::Result<ShardGeometry> {
    let fresh = |column, server| ColumnServer { column, server, prepared: BTreeSet::new() };
    let runs = |column: usize| plan.programs[column].runs(row.setup, row.is_for_tables());
    progress.show("starting the servers");
    servers.clear();
    let first = plan.start(&plan.programs[0], row.setup, None, &[])?;
    let geometry = first.geometry()?;
    servers.push(fresh(0, Some(first)));
    for (column, program) in plan.programs.iter().enumerate().skip(1) {
        if runs(column) {
            let started = plan.start(program, row.setup, Some(geometry), &[]);
            progress.clear();
            servers.push(fresh(column, plan.tolerate(&program.title(), started)));
        }
    }
    Ok(geometry)
}

/// Returns a cell for each program, and the number of rounds.
fn measure_row(
    plan: &MeasurePlan<'_>,
    row: &TableRow,
    servers: &mut Vec<ColumnServer>,
    progress: &mut TableProgress,
) -> anyhow::Result<(Vec<TableCell>, u16)> {
    let mut cells: Vec<TableCell> = plan.programs.iter().map(|_| TableCell::Absent).collect();
    progress.cells_begun += servers.len();
    for round in 0..plan.args.rounds {
        if round > 0 && plan.args.time_limit.is_some_and(|limit_s| progress.is_late(limit_s)) {
            return Ok((cells, round));
        }
        // Long runs of large writes would fill the disk.
        if row.writes_much() && disk::ensure_room(&plan.dir, ROUND_MAX_BYTES).is_err() {
            restart(plan, row, servers, progress)?;
            let turns = usize::from(round) % servers.len();
            servers.rotate_left(turns);
        }
        let began = Instant::now();
        for turn in servers.iter_mut() {
            let name = format!("{}: {}", row.title, plan.programs[turn.column].title());
            let outcome = run_once(plan, row, turn);
            progress.clear();
            let report = outcome.and_then(|outcome| plan.tolerate(&name, outcome));
            match &report {
                Some(report) => {
                    plan.tolerate(&name, report.ensure_no_errors());
                    progress.show(&format!("{name} {}", table::rate_text(row.load.unit, report)));
                }
                None => turn.server = None,
            }
            cells[turn.column].add(report);
        }
        if round > 0 {
            progress.repeating += began.elapsed();
        }
        // Each round begins with another server.
        servers.rotate_left(1);
    }
    Ok((cells, plan.args.rounds))
}

/// Runs the row's load once; `None` if the server has failed before.
fn run_once(
    plan: &MeasurePlan<'_>,
    row: &TableRow,
    turn: &mut ColumnServer,
) -> Option<anyhow::Result<BenchReport>> {
    let server = turn.server.as_ref()?;
    let report = match (row.transfer, row.load.dataset) {
        (Some(transfer), _) => plan
            .s5cmd
            .as_ref()
            .context("s5cmd is missing")
            .and_then(|s5cmd| transfer.run(s5cmd, server, &plan.args.duration)),
        (None, None) => {
            plan.bench(server, &format!("{} --duration {}", row.line, plan.args.duration))
        }
        (None, Some(dataset)) => {
            let prepared =
                if turn.prepared.insert(dataset) { prepare(plan, row, server) } else { Ok(()) };
            let line = format!("{} --duration {} --prepared", row.line, plan.args.duration);
            prepared.and_then(|()| preload(row, server)).and_then(|()| plan.bench(server, &line))
        }
    };
    server.settle();
    Some(report)
}

/// Stores the row's dataset and fills the server's own caches.
pub(super) fn prepare(
    plan: &MeasurePlan<'_>,
    row: &TableRow,
    server: &RunningServer,
) -> anyhow::Result<()> {
    plan.bench(server, &row.fill_line())?;
    // The machines of SeaweedFS learn of each other's objects later, and until then answer 404.
    let warm_up = format!("{} --duration {WARM_UP} --prepared", row.line);
    server.first().process.retry(|| plan.bench(server, &warm_up)?.ensure_no_errors())?;
    server.settle();
    Ok(())
}

/// Loads the row's objects into the page cache if they are large. Small ones were written through it.
pub(super) fn preload(row: &TableRow, server: &RunningServer) -> anyhow::Result<()> {
    if row.load.unit == RateUnit::Bytes { server.preload() } else { Ok(()) }
}

/// Keeps the schedule and shows it on standard error: one changing line on a terminal, else a line
/// for each step.
struct TableProgress {
    began: Instant,
    cells: usize,
    cells_begun: usize,
    /// The time in rounds after the first of each row.
    repeating: Duration,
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

    fn clear(&self) {
        if std::io::stderr().is_terminal() {
            eprint!("\r\x1b[K");
        }
    }
}
