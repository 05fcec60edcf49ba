//! The repair of a lost drive in clusters of several sizes, and each machine's share of it.
//!
//! The time runs from `drive remove --forced` to the last repaired blob, so it includes the search
//! for the lost shards. The caps show whether the work divides, although all machines share a few cores.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context as _, anyhow, ensure};
use clap::Args;

use super::cpu_cap::CpuCap;
use super::load::BenchReport;
use super::plan::MeasurePlan;
use super::series::RunSeries;
use super::servers::{RunningServer, ServerProgram};
use super::table::{self, grouped};
use super::{admin, cluster, counters, disk};

const POLL: Duration = Duration::from_secs(1);
const METRICS: [&str; 2] = ["undercroft_repaired_blobs_total", "undercroft_repaired_bytes_total"];
const SMALL_BYTES: u64 = 64 << 10;
const LARGE_BYTES: u64 = 16 << 20;
/// Clients during a repair under load.
const LOAD: &str = "s3 --op put --size 64KiB --concurrency 32 --keep --duration 5s";

/// Options of `--repair`.
#[derive(Args, Clone)]
#[command(next_help_heading = "With --repair")]
pub(super) struct RepairArgs {
    /// The processor time of each machine during a repair without clients; at least 0.05.
    #[arg(long, value_name = "CORES", default_value_t = 0.15)]
    cpu_cap: f64,
    /// Objects of 64 KiB for each machine, so that a drive holds as much in a cluster of any size.
    #[arg(long, value_name = "N", default_value_t = 1000, value_parser = clap::value_parser!(u32).range(1..))]
    small_blobs: u32,
    /// Objects of 16 MiB for each machine.
    #[arg(long, value_name = "N", default_value_t = 20)]
    large_blobs: u32,
    /// Objects of 64 KiB for each machine in the repair under load, which has no cap.
    #[arg(long, value_name = "N", default_value_t = 8000, value_parser = clap::value_parser!(u32).range(1..))]
    loaded_blobs: u32,
    /// Ends a repair after this time, and reports how far it came.
    #[arg(long, value_name = "SECONDS", default_value_t = 180)]
    repair_time: u64,
}

/// One machine's counters.
#[derive(Clone, Copy, Default)]
struct MachineWork {
    blobs: f64,
    bytes: f64,
    cpu_seconds: f64,
}

/// The work of each machine since the loss of the drive.
struct RepairOutcome {
    lost_shards: f64,
    seconds: f64,
    /// The time before the first repaired blob.
    delay_seconds: f64,
    machines: Vec<MachineWork>,
}

/// Prints a line for each build in each size of cluster, then one under load in the first size.
pub(super) fn measure(plan: &MeasurePlan<'_>, sizes: &[u8]) -> anyhow::Result<()> {
    let cap = plan.args.loss.cpu_cap;
    ensure!((0.05..=1024.0).contains(&cap), "--cpu-cap is at least 0.05, the kernel's least quota");
    let figures = ["blobs", "time", "MB/s", "blobs/s", "shares in %", "cores, mean and most"];
    println!(
        "{}",
        table::head_of(
            [&["repair", "machines", "build"][..], &figures, &["clients keep"]].concat()
        )
    );
    let alone = sizes.iter().map(|&size| (size, false));
    for (size, has_clients) in alone.chain(sizes.first().map(|&size| (size, true))) {
        for program in &plan.programs {
            let name = match has_clients {
                true => "small blobs under load".to_owned(),
                false => format!("small and large blobs, {cap} cores each"),
            };
            let mut cells = vec![name, size.to_string(), program.title()];
            let measured = plan.tolerate(&program.title(), run(plan, program, size, has_clients));
            cells.extend(measured.unwrap_or_else(|| vec!["failed".to_owned()]));
            println!("{}", table::line_of(cells));
        }
    }
    let note = format!(
        "Each machine has two drives, at {}. The time runs from `drive remove --forced` to the last \
         repaired blob; MB/s counts the rebuilt shards. Under load, 32 connections PUT 64 KiB, and \
         no machine is capped.",
        cluster::GEOMETRY
    );
    println!("\n{}", table::notes(plan, &note));
    Ok(())
}

fn run(
    plan: &MeasurePlan<'_>,
    program: &ServerProgram,
    size: u8,
    has_clients: bool,
) -> anyhow::Result<Vec<String>> {
    let (args, binary) = (&plan.args.loss, program.binary().context("a peer has no such command")?);
    let (small_blobs, large_blobs) =
        if has_clients { (args.loaded_blobs, 0) } else { (args.small_blobs, args.large_blobs) };
    let fills = [(SMALL_BYTES, small_blobs, 32), (LARGE_BYTES, large_blobs, 4)]
        .map(|(bytes, count, streams)| (bytes, u64::from(count) * u64::from(size), streams));
    disk::ensure_room(&plan.dir, fills.iter().map(|(bytes, count, _)| 2 * bytes * count).sum())?;
    eprintln!("{}: filling {size} machines", program.title());
    let server = cluster::start(binary, &plan.new_dir(), size, &plan.flags(program))?;
    plan.await_ready(&server)?;
    for (bytes, count, streams) in fills.into_iter().filter(|&(_, count, _)| count > 0) {
        let objects = format!("--size {bytes} --objects {count} --concurrency {streams}");
        plan.bench(&server, &format!("s3 --op get {objects} --duration 1ms --keep"))?;
    }
    server.settle();
    let repair = || lose_and_repair(binary, &server, Duration::from_secs(args.repair_time));
    if !has_clients {
        let caps = server.pids().map(|pid| CpuCap::apply(pid, args.cpu_cap));
        let _caps = caps.collect::<anyhow::Result<Vec<_>>>()?;
        return Ok(repair()?.cells(String::new()));
    }
    let undisturbed = plan.bench(&server, LOAD)?.without_errors()?.total.requests_per_second;
    let is_over = AtomicBool::new(false);
    let (outcome, runs) = std::thread::scope(|scope| {
        let clients = scope.spawn(|| load_until(plan, &server, &is_over));
        let outcome = repair();
        is_over.store(true, Ordering::Relaxed);
        (outcome, clients.join())
    });
    let runs = runs.map_err(|_| anyhow!("the load panicked"))??;
    let (runs, outcome) = (RunSeries(&runs), outcome?);
    let kept = format!("{:.0} % of {}/s", 100.0 * runs.rate() / undisturbed, grouped(undisturbed));
    Ok(outcome.cells(match runs.sum(|run| run.total.errors as f64) {
        0.0 => kept,
        errors => format!("{kept}, {errors} errors"),
    }))
}

fn load_until(
    plan: &MeasurePlan<'_>,
    server: &RunningServer,
    is_over: &AtomicBool,
) -> anyhow::Result<Vec<BenchReport>> {
    let mut reports = Vec::new();
    while !is_over.load(Ordering::Relaxed) {
        reports.push(plan.bench(server, LOAD)?);
    }
    Ok(reports)
}

/// Erases and removes the last machine's last drive, and follows the repair.
fn lose_and_repair(
    binary: &std::path::Path,
    server: &RunningServer,
    limit: Duration,
) -> anyhow::Result<RepairOutcome> {
    let victim = server.machines.last().context("no machine")?;
    let path = victim.process.dir.join(cluster::DRIVES[1]).canonicalize()?;
    let health = admin::json(victim, "GET", "/health")?;
    let nodes = health["nodes"].as_array().into_iter().flatten();
    let mut drives = nodes.filter_map(|node| node["drives"].as_array()).flatten();
    let drive = drives.find(|drive| drive["path"].as_str() == path.to_str());
    let drive = drive.and_then(|drive| drive["id"].as_str().zip(drive["shards"].as_f64()));
    let (id, lost_shards) = drive.context("/health lacks the drive")?;
    let before = work_of(server)?;
    victim.process.retry(|| Ok(std::fs::remove_dir_all(&path)?))?;
    let began = Instant::now();
    let remove = format!("drive remove {id} --forced");
    victim.process.retry(|| cluster::operate(binary, victim, &remove))?;
    let mut delay_seconds = 0.0;
    loop {
        std::thread::sleep(POLL);
        let machines = work_of(server)?.into_iter().zip(&before).map(|(now, before)| MachineWork {
            blobs: now.blobs - before.blobs,
            bytes: now.bytes - before.bytes,
            cpu_seconds: now.cpu_seconds - before.cpu_seconds,
        });
        let seconds = began.elapsed().as_secs_f64();
        let outcome =
            RepairOutcome { lost_shards, seconds, delay_seconds, machines: machines.collect() };
        if outcome.total().blobs >= lost_shards || began.elapsed() >= limit {
            return Ok(outcome);
        }
        if outcome.total().blobs == 0.0 {
            delay_seconds = seconds;
        }
    }
}

fn work_of(server: &RunningServer) -> anyhow::Result<Vec<MachineWork>> {
    let work = |machine| {
        let [blobs, bytes] = admin::metrics(machine, METRICS)?;
        let cpu_seconds = counters::cpu_seconds(machine.process.id()).context("a machine ended")?;
        Ok(MachineWork { blobs, bytes, cpu_seconds })
    };
    server.machines.iter().map(work).collect()
}

impl RepairOutcome {
    fn total(&self) -> MachineWork {
        self.machines.iter().fold(MachineWork::default(), |sum, one| MachineWork {
            blobs: sum.blobs + one.blobs,
            bytes: sum.bytes + one.bytes,
            cpu_seconds: sum.cpu_seconds + one.cpu_seconds,
        })
    }

    fn cells(&self, clients: String) -> Vec<String> {
        let (total, seconds) = (self.total(), self.seconds);
        let share = |one: &MachineWork| format!("{:.0}", 100.0 * one.blobs / total.blobs.max(1.0));
        let most = self.machines.iter().map(|one| one.cpu_seconds).fold(0.0, f64::max);
        let mean = total.cpu_seconds / self.machines.len() as f64;
        vec![
            match total.blobs < self.lost_shards {
                true => format!(
                    "{} of {} (time limit)",
                    grouped(total.blobs),
                    grouped(self.lost_shards)
                ),
                false => grouped(total.blobs),
            },
            format!("{seconds:.0} s, the first after {:.0}", self.delay_seconds),
            format!("**{:.1}**", total.bytes / 1e6 / seconds),
            grouped(total.blobs / seconds),
            self.machines.iter().map(share).collect::<Vec<_>>().join(", "),
            format!("{:.2}, {:.2}", mean / seconds, most / seconds),
            clients,
        ]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_has_rates_shares_and_an_early_end() {
        let work = |blobs: f64, cpu_seconds| MachineWork { blobs, bytes: blobs * 1e4, cpu_seconds };
        let machines = vec![work(1500.0, 3.0), work(500.0, 2.0), work(0.0, 1.0)];
        let mut outcome =
            RepairOutcome { lost_shards: 2000.0, seconds: 10.0, delay_seconds: 2.0, machines };
        let cells =
            ["2,000", "10 s, the first after 2", "**2.0**", "200", "75, 25, 0", "0.20, 0.30", ""];
        assert_eq!(outcome.cells(String::new()), cells);
        outcome.lost_shards = 3000.0;
        assert_eq!(outcome.cells(String::new())[0], "2,000 of 3,000 (time limit)");
    }
}
