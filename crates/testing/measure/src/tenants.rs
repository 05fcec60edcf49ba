//! The share that a tenant keeps next to a greedy one, and the time that `undercroft usage` takes for many buckets.

use std::path::Path;
use std::process::Command;
use std::time::Instant;

use anyhow::{Context as _, anyhow, ensure};
use serde_json::Value;

use super::MeasureArgs;
use super::load::bench_as;
use super::process::output;
use super::servers::{AccessKey, RunningServer};
use super::table::median;

const MODEST_CONNECTIONS: u16 = 4;
const GREEDY_CONNECTIONS: u16 = 64;

/// Loads the server with each of two tenants alone, and then with both.
pub(super) fn neighbour(
    binary: &Path,
    server: &RunningServer,
    args: &MeasureArgs,
) -> anyhow::Result<()> {
    let made = operate(binary, server, &["key", "create", "--root", "--tenant=modest"])?;
    let made: Value = serde_json::from_str(&made)?;
    let field = |name: &str| made[name].as_str().map(str::to_owned).context("no key was printed");
    let key = AccessKey { id: field("access_key_id")?, secret: field("secret_access_key")? };
    let rate = |key: &AccessKey, connections: u16, flags: &str| {
        let line = format!(
            "s3 --bucket=of-{connections} --concurrency={connections} --objects=250 --keep --duration={} {flags}",
            args.duration
        );
        let report = bench_as(binary, server, key, &line.split(' ').collect::<Vec<_>>())?;
        anyhow::Ok(report.without_errors()?.total.requests_per_second)
    };
    let modest = |flags| rate(&key, MODEST_CONNECTIONS, flags);
    let greedy = |flags| rate(&server.key, GREEDY_CONNECTIONS, flags);
    modest("--op=get --prefix=read/")?;
    greedy("--op=get --prefix=read/")?;
    println!(
        "Requests a second of tenants with {MODEST_CONNECTIONS} and {GREEDY_CONNECTIONS} connections."
    );
    println!(
        "The share is half of the greedy tenant's rate alone, or the modest one's if that is less.\n"
    );
    println!(
        "| 4 KiB | modest alone | greedy alone | modest together | greedy together | share kept |"
    );
    println!("|---|---|---|---|---|---|");
    for (name, flags) in [("GET", "--op=get --prefix=read/ --prepared"), ("PUT", "--op=put")] {
        let mut rounds = Vec::new();
        for _ in 0..args.rounds {
            let (alone, whole) = (modest(flags)?, greedy(flags)?);
            let (kept, rest) = std::thread::scope(|scope| {
                let rest = scope.spawn(|| greedy(flags));
                (modest(flags), rest.join())
            });
            rounds.push([alone, whole, kept?, rest.map_err(|_| anyhow!("the load panicked"))??]);
        }
        let [alone, whole, kept, rest] =
            [0, 1, 2, 3].map(|at| median(rounds.iter().map(|round| round[at]).collect()));
        let percent = 100.0 * kept / alone.min(whole / 2.0);
        println!("| {name} | {alone:.0} | {whole:.0} | {kept:.0} | {rest:.0} | {percent:.0} % |");
    }
    Ok(())
}

/// Makes `buckets` buckets with one object each, and times the whole command.
pub(super) fn usage(
    binary: &Path,
    server: &RunningServer,
    buckets: u32,
    rounds: u16,
) -> anyhow::Result<()> {
    for (key, body) in [("", ""), ("/object", "bytes")] {
        let mut curl = Command::new("curl");
        curl.args([
            "--no-progress-meter",
            "--fail",
            "--fail-early",
            "--parallel",
            "--noproxy",
            "*",
        ]);
        curl.args(["--aws-sigv4", "aws:amz:us-east-1:s3", "--user"]);
        curl.arg(format!("{}:{}", server.key.id, server.key.secret));
        curl.args(["-X", "PUT", "-H", "x-amz-content-sha256: UNSIGNED-PAYLOAD", "--data", body]);
        output(curl.arg(format!("{}/measured-[1-{buckets}]{key}", server.first().s3)))?;
    }
    let mut seconds = Vec::new();
    for _ in 0..rounds {
        let began = Instant::now();
        let report = operate(binary, server, &["usage"])?;
        seconds.push(began.elapsed().as_secs_f64());
        let listed = report.matches("measured-").count();
        ensure!(listed >= buckets as usize, "usage lists only {listed} of {buckets} buckets");
    }
    println!(
        "usage of {buckets} buckets: {:.3} s, the median of {seconds:.3?}",
        median(seconds.clone())
    );
    Ok(())
}

/// Runs an operator's command against the server, and returns its JSON.
fn operate(binary: &Path, server: &RunningServer, arguments: &[&str]) -> anyhow::Result<String> {
    output(Command::new(binary).args(arguments).args(["--json", "--dir"]).arg(server.data_dir()))
}
