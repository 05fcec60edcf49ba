//! Minutes of writes into one store, and reads of the aged store from a warm and a cold cache.
//!
//! The programs run one after the other, because the disk may hold only one store. A fill is a
//! series of short runs, between which it shows its progress and checks the free space.

use std::str::FromStr;

use anyhow::{Context as _, ensure};
use clap::Args;

use super::disk;
use super::load::BenchReport;
use super::plan::MeasurePlan;
use super::rows::{RateUnit, ServerSetup};
use super::series::RunSeries;
use super::servers::{RunningServer, ServerProgram, ShardGeometry};
use super::table::{self, TableCell, grouped};

const CONNECTIONS: u32 = 32;
const DEFAULT_SECONDS: u32 = 180;
/// No store takes less space for each byte, with its parity and its metadata.
const STORED_MIN: u64 = 2;

/// Options of `--sustained`.
#[derive(Args, Clone)]
#[command(next_help_heading = "With --sustained")]
pub(super) struct SustainedArgs {
    /// Ends each fill at this many objects or items.
    #[arg(long, requires = "sustained", value_parser = clap::value_parser!(u64).range(1..))]
    objects: Option<u64>,
    /// Ends each fill after this time. [default: 180, or none with --objects]
    #[arg(long, requires = "sustained", value_name = "SECONDS", value_parser = clap::value_parser!(u32).range(1..))]
    fill_time: Option<u32>,
    /// The same for the former builds. [default: --fill-time]
    #[arg(long, requires = "sustained", value_name = "SECONDS", value_parser = clap::value_parser!(u32).range(1..))]
    former_time: Option<u32>,
    /// The same for the peers. [default: --fill-time]
    #[arg(long, requires = "sustained", value_name = "SECONDS", value_parser = clap::value_parser!(u32).range(1..))]
    peer_time: Option<u32>,
    /// The length of each step of a fill.
    #[arg(long, value_name = "SECONDS", default_value_t = 10, value_parser = clap::value_parser!(u32).range(1..))]
    interval: u32,
}

impl SustainedArgs {
    fn limit_s(&self, program: &ServerProgram) -> u32 {
        let own = match program {
            ServerProgram::Undercroft(_) => None,
            ServerProgram::Former(_) => self.former_time,
            ServerProgram::Peer(_) => self.peer_time,
        };
        own.or(self.fill_time).unwrap_or(self.objects.map_or(DEFAULT_SECONDS, |_| u32::MAX))
    }
}

/// Objects or table items of one size.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct SustainedLoad {
    is_table: bool,
    kib: u32,
}

impl FromStr for SustainedLoad {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let parse = || {
            let (kind, size) = text.split_once('-')?;
            let kib = size.strip_suffix('k')?.parse().ok().filter(|&kib| kib > 0)?;
            matches!(kind, "put" | "table").then_some(Self { is_table: kind == "table", kib })
        };
        parse().ok_or("expected a kind and a size in KiB, such as put-4k or table-32k")
    }
}

impl SustainedLoad {
    fn bytes(self) -> u64 {
        u64::from(self.kib) * 1024
    }

    /// The arguments of `undercroft bench` for a store of `count` objects or items.
    fn line(self, op: &str, count: u64) -> String {
        let store = if self.is_table {
            "tables --table aged --items"
        } else {
            "s3 --prefix aged/ --objects"
        };
        format!(
            "{store} {count} --op {op} --size {}KiB --concurrency {CONNECTIONS} --keep",
            self.kib
        )
    }
}

/// One program's column.
struct AgedStore {
    runs: Vec<BenchReport>,
    /// The limit that ended the fill before `--objects`, as a remark.
    ending: &'static str,
    /// `None` if the file system has no device that counts them.
    written_bytes: Option<f64>,
    stored_bytes: f64,
    warm: TableCell,
    cold: TableCell,
}

/// Prints a table for each load in each setup.
pub(super) fn measure(plan: &MeasurePlan<'_>, loads: &[SustainedLoad]) -> anyhow::Result<()> {
    let largest = loads.iter().map(|load| load.bytes()).max().unwrap_or(0);
    let objects = plan.args.fill.objects.unwrap_or(0);
    if plan.args.fill.fill_time.is_none() {
        disk::ensure_room(&plan.dir, objects.saturating_mul(largest * STORED_MIN))?;
    }
    for setup in plan.args.setups_or_dev() {
        for &load in loads {
            let (mut columns, mut geometry) = (Vec::new(), None);
            for program in plan.programs.iter().filter(|one| one.runs(setup, load.is_table)) {
                let aged = age(plan, program, setup, load, &mut geometry);
                columns.push((program, plan.tolerate(&program.title(), aged)));
            }
            let request = if load.is_table { "PutItem" } else { "PUT" };
            let place = geometry.map_or_else(String::new, |geometry| setup.label(geometry));
            let title = format!("{request} {} KiB, {CONNECTIONS} connections, {place}", load.kib);
            println!("{}\n", render(&title, load, &columns));
        }
    }
    println!("{}", table::notes(plan, NOTE));
    Ok(())
}

const NOTE: &str = "Bytes written are those that the device got until the last reply, from all \
    processes. Reads choose among all that was stored. The cold reads follow a \
    restart and the eviction of the servers' files from the page cache; inodes stay cached.";

fn age(
    plan: &MeasurePlan<'_>,
    program: &ServerProgram,
    setup: ServerSetup,
    load: SustainedLoad,
    geometry: &mut Option<ShardGeometry>,
) -> anyhow::Result<AgedStore> {
    let mut server = plan.start(program, setup, *geometry, &[])?;
    if geometry.is_none() {
        *geometry = Some(server.geometry()?);
    }
    let stored_before = server.stored_bytes()?;
    let written_before = disk::device_written_bytes(&plan.dir);
    let (runs, ending) = fill(plan, program, &server, load)?;
    let written = disk::device_written_bytes(&plan.dir).zip(written_before);
    let written_bytes = written.map(|(after, before)| (after - before) as f64);
    server.settle();
    let stored_bytes = server.stored_bytes()? - stored_before;
    let count = RunSeries(&runs).requests() as u64;
    let line = format!("{} --prepared --duration {}", load.line("get", count), plan.args.duration);
    let read = |server: &RunningServer| {
        let report = plan.bench_regardless(server, &line)?;
        plan.tolerate(&program.title(), report.ensure_no_errors());
        anyhow::Ok(report)
    };
    let cell = |report| {
        let mut cell = TableCell::Absent;
        cell.add(plan.tolerate(&program.title(), report));
        cell
    };
    let warm = cell(read(&server));
    let cold = cell(server.restart_cold().and_then(|()| {
        let first = format!("{} --prepared --duration 1ms", load.line("get", 1));
        server
            .first()
            .process
            .retry(|| plan.bench_regardless(&server, &first)?.without_errors())?;
        read(&server)
    }));
    Ok(AgedStore { runs, ending, written_bytes, stored_bytes, warm, cold })
}

/// Writes until a limit, and returns the runs and the remark for an early end.
fn fill(
    plan: &MeasurePlan<'_>,
    program: &ServerProgram,
    server: &RunningServer,
    load: SustainedLoad,
) -> anyhow::Result<(Vec<BenchReport>, &'static str)> {
    let (args, title) = (&plan.args.fill, program.title());
    let (count, limit_s) = (args.objects.unwrap_or(u64::MAX / 2), f64::from(args.limit_s(program)));
    let (mut runs, mut next, mut seconds) = (Vec::new(), 0, 0.0);
    while next < count {
        if seconds >= limit_s {
            return Ok((runs, if args.objects.is_some() { " (time limit)" } else { "" }));
        }
        if let Err(error) = disk::ensure_room(&plan.dir, 0) {
            ensure!(next > 0, error);
            eprintln!("{title} stops early: {error}");
            return Ok((runs, " (disk full)"));
        }
        let step_ms = (1e3 * f64::from(args.interval).min(limit_s - seconds)).ceil();
        let made = if runs.is_empty() { "" } else { " --prepared" };
        let line = load.line("put", count);
        let line = format!("{line} --fill-from {next} --duration {step_ms}ms --histogram{made}");
        let run = plan.bench_regardless(server, &line).with_context(|| format!("after {next}"))?;
        (next, seconds) = (next + run.total.requests + run.total.errors, seconds + run.seconds);
        let (rate, p99) = (run.total.requests_per_second, run.total.latency_ms.p99);
        eprintln!("[{seconds:.0} s] {title}: {next} written, {rate:.0}/s, p99 {p99:.0} ms");
        plan.tolerate(&title, run.ensure_no_errors());
        ensure!(run.total.requests > 0, "no write succeeds after {next}");
        runs.push(run);
    }
    Ok((runs, ""))
}

fn render(
    title: &str,
    load: SustainedLoad,
    columns: &[(&ServerProgram, Option<AgedStore>)],
) -> String {
    let builds = columns.iter().filter(|(program, _)| program.binary().is_some());
    let reached = builds.filter_map(|(_, aged)| Some(RunSeries(&aged.as_ref()?.runs).requests()));
    let common = reached.reduce(f64::min).unwrap_or(0.0);
    let figures: Vec<_> =
        columns.iter().map(|(_, aged)| Some(figures(aged.as_ref()?, load, common))).collect();
    let titles = columns.iter().map(|(program, _)| program.title());
    let mut lines = vec![table::head_of([title.to_owned()].into_iter().chain(titles))];
    for (row, (name, _)) in figures.iter().flatten().next().into_iter().flatten().enumerate() {
        let cells =
            figures.iter().map(|column| column.as_ref().map_or("failed", |all| &all[row].1));
        lines.push(table::line_of([name.as_str()].into_iter().chain(cells)));
    }
    lines.join("\n")
}

/// The names and texts of a column. Every build has stored `common` objects.
fn figures(aged: &AgedStore, load: SustainedLoad, common: f64) -> Vec<(String, String)> {
    let all = RunSeries(&aged.runs);
    let (first, last) = (RunSeries(&aged.runs[..1]), all.last_tenth());
    let (rate, bytes) =
        (|rate| format!("{}/s", grouped(rate)), all.requests() * load.bytes() as f64);
    let fifths: Vec<String> = all.parts(5).map(|part| grouped(part.rate())).collect();
    let peak_bytes = aged.runs.iter().map(|run| run.server.rss_peak_bytes).max().unwrap_or(0);
    let up_to_common = format!("rate up to {}", grouped(common));
    let cpu_ms = 1e3 * all.sum(|run| run.server.cpu_seconds) / all.requests();
    let client_cores = all.sum(|run| run.client_cores * run.seconds) / all.seconds();
    let figures = [
        ("stored", format!("{} in {:.0} s{}", grouped(all.requests()), all.seconds(), aged.ending)),
        ("errors", grouped(all.sum(|run| run.total.errors as f64))),
        ("rate", format!("**{}**", rate(all.rate()))),
        (
            &up_to_common,
            if all.requests() < common { String::new() } else { rate(all.rate_up_to(common)) },
        ),
        ("rate of the first step", rate(first.rate())),
        ("rate of each fifth", fifths.join("; ")),
        (
            "rate of the last tenth",
            format!(
                "{}, {:.0} % of the first",
                rate(last.rate()),
                100.0 * last.rate() / first.rate()
            ),
        ),
        ("p99", format!("{:.0} ms", all.p99_ms())),
        ("p99 of the last tenth", format!("{:.0} ms", last.p99_ms())),
        (
            "bytes written for each byte",
            aged.written_bytes
                .map_or("unknown".to_owned(), |written| format!("{:.1}", written / bytes)),
        ),
        ("bytes stored for each byte", format!("{:.1}", aged.stored_bytes / bytes)),
        ("processor time for each request", format!("{cpu_ms:.2} ms")),
        ("peak memory", format!("{} MB", peak_bytes / 1_000_000)),
        ("load generator", format!("{client_cores:.2} cores")),
        ("reads afterwards", aged.warm.text(RateUnit::Requests)),
        ("reads from a cold cache", aged.cold.text(RateUnit::Requests)),
    ];
    figures.into_iter().map(|(name, text)| (name.to_owned(), text)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn loads_have_a_kind_and_a_size() {
        assert_eq!("table-32k".parse(), Ok(SustainedLoad { is_table: true, kib: 32 }));
        for text in ["", "put", "put-4", "put-0k", "get-4k", "put--4k"] {
            assert!(text.parse::<SustainedLoad>().is_err(), "{text}");
        }
    }

    #[test]
    fn builds_are_compared_where_all_have_arrived() {
        let aged = |requests: &[u64], ending| {
            let run = |&requests| {
                let mut run = BenchReport { seconds: 10.0, ..BenchReport::default() };
                run.total.requests = requests;
                run
            };
            let (runs, warm, cold) =
                (requests.iter().map(run).collect(), TableCell::Absent, TableCell::Failed);
            Some(AgedStore {
                runs,
                ending,
                written_bytes: Some(409_600_000.0),
                stored_bytes: 0.0,
                warm,
                cold,
            })
        };
        let (ours, former) =
            (ServerProgram::Undercroft("new".into()), ServerProgram::Former("/old".into()));
        let columns = [
            (&ours, aged(&[15_000, 5000], "")),
            (&former, aged(&[10_000], " (time limit)")),
            (&former, None),
        ];
        let text = render("PUT", "put-4k".parse().expect("a load"), &columns);
        for line in [
            "| PUT | Undercroft | old | old |",
            "| stored | 20,000 in 20 s | 10,000 in 10 s (time limit) | failed |",
            "| rate up to 10,000 | 1,500/s | 1,000/s | failed |",
            "| bytes written for each byte | 5.0 | 10.0 | failed |",
        ] {
            assert!(text.lines().any(|found| found == line), "{line} is missing:\n{text}");
        }
    }
}
