//! Measures whether the work of one table divides among shards. Needs root, for the caps.
//!
//! `cargo measure shard-rate STORE... [--rows put,get,index,bucket,cold] [--cap CORES] [--seconds N] [--rounds N]`, where a store is a number of
//! shards of MongoDB, `postgres` or `embedded`. Two gateways take the load. Only the processes of the store are capped.
//! `index` puts into a table with a global index, `bucket` into one slice, and `cold` gets from a table that no shard can cache.
#![allow(clippy::disallowed_methods, clippy::print_stdout, clippy::expect_used)] // A benchmark has a clock, files and output.

use std::time::Instant;

use clap::Parser;
use conformance::{Machine, Place, ROOT, Scratch, Server, undercroft};
use measure::CpuCap;
use servers::{MongoCluster, Postgres};

#[derive(Parser)]
struct Args {
    stores: Vec<String>,
    #[arg(long, value_delimiter = ',', default_value = "put,get,index,bucket,cold")]
    rows: Vec<String>,
    #[arg(long, default_value_t = 0.15)]
    cap: f64,
    #[arg(long, default_value_t = 30)]
    seconds: u32,
    #[arg(long, default_value_t = 3)]
    rounds: usize,
    /// The connections of the load.
    #[arg(long, default_value_t = 1024)]
    connections: usize,
}

/// The processor time of a process and its children, in seconds.
fn cpu_seconds(pid: u32) -> f64 {
    let read = |file: String| std::fs::read_to_string(file).unwrap_or_default();
    let stat = read(format!("/proc/{pid}/stat"));
    let ticks = stat
        .rsplit(") ")
        .next()
        .unwrap_or_default()
        .split(' ')
        .skip(11)
        .take(4)
        .filter_map(|it| it.parse::<f64>().ok());
    let children = read(format!("/proc/{pid}/task/{pid}/children"));
    ticks.sum::<f64>() / 100.0
        + children
            .split_whitespace()
            .filter_map(|pid| pid.parse().ok())
            .map(cpu_seconds)
            .sum::<f64>()
}

fn bench(gateways: &[Server], words: &str) -> serde_json::Value {
    let endpoint = |server: &Server| {
        format!(
            "--endpoint {}",
            if words.starts_with("s3") { server.s3() } else { server.tables() }
        )
    };
    let endpoints = Vec::from_iter(gateways.iter().map(endpoint)).join(" ");
    let keys = format!(
        "--access-key-id {} --secret-access-key {}",
        ROOT.access_key_id, ROOT.secret_access_key
    );
    let line = format!("bench {words} {endpoints} {keys} --keep --json");
    undercroft(&Scratch::new(), &Vec::from_iter(line.split(' '))).json()
}

fn measure(args: &Args, store: &str) {
    let mongo = store.parse().ok().map(|shards| MongoCluster::start(&vec![1; shards], 2));
    let postgres = (store == "postgres").then(Postgres::start);
    let url =
        mongo.as_ref().map(|it| it.url("rate")).or(postgres.as_ref().map(|it| it.url("rate")));
    let start = |machine: &Machine| {
        url.iter()
            .fold(machine.launch.clone(), |launch, url| launch.arg(format!("--metadata={url}")))
            .start()
    };
    let first = Machine::first(Place::Here);
    let holder = start(&first).expect("it starts");
    let machines = [(); 2].map(|()| first.invite_gateway(Place::Here));
    let gateways =
        Vec::from_iter(machines.iter().map(|machine| start(machine).expect("it starts")));
    let (shards, routers) = match (&mongo, &postgres) {
        (Some(mongo), _) => mongo.process_ids(),
        (_, Some(postgres)) => (vec![postgres.process_id()], Vec::new()),
        _ => (vec![holder.pid()], Vec::new()),
    };
    bench(
        &gateways,
        "tables --table plain --op get --items 20000 --random-keys --duration 1ms --concurrency 96",
    );
    bench(&gateways, "tables --table indexed --op index --items 1000 --duration 1ms");
    let watched =
        [shards.clone(), routers.clone(), gateways.iter().map(Server::pid).collect()].concat();
    for row in &args.rows {
        let words = match row.as_str() {
            "index" => "tables --table indexed --op put --prepared --items 1000".to_owned(),
            "bucket" => "s3 --op put --size 200 --random-keys".to_owned(),
            "cold" => {
                let table =
                    "tables --table large --op get --items 150000 --size 1000 --random-keys";
                bench(&gateways, &format!("{table} --duration 1ms --concurrency 96"));
                mongo.iter().for_each(|mongo| mongo.set_cache(24));
                format!("{table} --prepared")
            }
            op => format!("tables --table plain --op {op} --prepared --items 20000 --random-keys"),
        };
        let words =
            format!("{words} --duration {}s --concurrency {}", args.seconds, args.connections);
        let _caps =
            Vec::from_iter(shards.iter().map(|pid| CpuCap::apply(*pid, args.cap).expect("a cap")));
        let mut runs = Vec::from_iter((0..args.rounds).map(|_| {
            let (before, began) =
                (Vec::from_iter(watched.iter().copied().map(cpu_seconds)), Instant::now());
            let total = bench(&gateways, &words)["total"].clone();
            let used = watched
                .iter()
                .zip(before)
                .map(|(pid, before)| (cpu_seconds(*pid) - before) / began.elapsed().as_secs_f64());
            (
                total["requests_per_second"].as_f64().expect("a rate"),
                Vec::from_iter(used),
                total["errors"].clone(),
            )
        }));
        runs.sort_by(|one, other| one.0.total_cmp(&other.0));
        let (rate, cores, _) = &runs[runs.len() / 2];
        let (own, rest) = cores.split_at(shards.len());
        let ([own_sum, routers, gateways], most) = (
            [own, &rest[..routers.len()], &rest[routers.len()..]].map(|it| it.iter().sum::<f64>()),
            own.iter().copied().fold(0.0, f64::max),
        );
        let all =
            Vec::from_iter(runs.iter().map(|(rate, _, errors)| format!("{rate:.0} ({errors})")))
                .join(", ");
        println!(
            "| {store} | {row} | {rate:.0} | {own_sum:.2} | {:.0} % | {routers:.2} | {gateways:.2} | {all} |",
            100.0 * most / own_sum
        );
    }
}

fn main() {
    let args = Args::parse();
    println!(
        "| store | row | requests a second | cores of the store | busiest shard | routers | gateways | runs (errors) |"
    );
    args.stores.iter().for_each(|store| measure(&args, store));
}
