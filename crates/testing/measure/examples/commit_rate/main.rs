//! Durable commits per second and the latency of point reads, by engine, value size and clients, as a table in
//! Markdown. Beside every engine, in the same run, stands a plain loop over the library without guards, sessions
//! or watchers: how much of it an engine reaches is what can be compared between machines.
//!
//! `cargo measure commit-rate [--dir DIR] [--seconds N] [--clients 1,8,32,128]
//! [--values 250,4096] [--object] ENGINE...`
//!
//! An engine is `loop`, `lsm`, `raft:1`, `raft:3`, `raft:5` (replicas in this process, all on the disk of DIR),
//! `postgres://...` or `etcd://...`. The address of a server may end in `#PID,PID`: then the bytes that these
//! processes and their children write are counted, and their processor time. Every client waits for its commit
//! before the next. A batch is one put, or with `--object` what a small object needs: four guards, seven writes.
#![allow(clippy::disallowed_methods, reason = "an example measures real time")]

mod engines;
mod figures;
mod plain_loop;

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use bytes::Bytes;
use runtime::{Entropy, RealEntropy};

use engines::{Engine, Store};
use figures::{Latencies, Process, Row};

/// What is asked for on the command line.
struct Arguments {
    dir: PathBuf,
    seconds: f64,
    clients: Vec<usize>,
    values: Vec<usize>,
    object: bool,
    engines: Vec<Engine>,
}

fn numbers(text: &str) -> Vec<usize> {
    text.split(',').map(|part| part.parse().expect("a list of numbers")).collect()
}

fn arguments() -> Arguments {
    let mut found = Arguments {
        dir: std::env::temp_dir(),
        seconds: 3.0,
        clients: vec![1, 8, 32, 128],
        values: vec![250, 4096],
        object: false,
        engines: Vec::new(),
    };
    let mut rest = std::env::args().skip(1);
    while let Some(argument) = rest.next() {
        let mut value = || rest.next().expect("the option has a value");
        match argument.as_str() {
            "--dir" => found.dir = value().into(),
            "--seconds" => found.seconds = value().parse().expect("a number"),
            "--clients" => found.clients = numbers(&value()),
            "--values" => found.values = numbers(&value()),
            "--object" => found.object = true,
            engine => found.engines.push(Engine::parse(engine)),
        }
    }
    if !found.engines.contains(&Engine::Loop) {
        found.engines.insert(0, Engine::Loop);
    }
    if found.engines.len() == 1 {
        found.engines.push(Engine::Lsm);
    }
    found
}

/// One figure under way: what all clients share.
struct Bench {
    store: Box<dyn Store>,
    value: Bytes,
    object: bool,
    number: AtomicU64,
    ends: Instant,
}

impl Bench {
    async fn commits(self: Arc<Self>) -> Latencies {
        let mut latencies = Latencies::default();
        while Instant::now() < self.ends {
            let number = self.number.fetch_add(1, Ordering::Relaxed);
            let begun = Instant::now();
            self.store.commit(number, &self.value, self.object).await;
            latencies.push(begun.elapsed());
        }
        latencies
    }

    /// Of those that were written, any.
    async fn gets(self: Arc<Self>, ends: Instant, client: u64) -> Latencies {
        let (mut latencies, mut turn) = (Latencies::default(), client);
        let written = self.number.load(Ordering::Relaxed).max(1);
        while Instant::now() < ends {
            turn = turn.wrapping_mul(0x9e37_79b9_7f4a_7c15).wrapping_add(client + 1);
            let begun = Instant::now();
            let found = self.store.get(turn % written).await;
            assert!(found, "a value that was committed is missing");
            latencies.push(begun.elapsed());
        }
        latencies
    }
}

async fn all(tasks: Vec<tokio::task::JoinHandle<Latencies>>) -> Latencies {
    let mut latencies = Latencies::default();
    for task in tasks {
        latencies.append(task.await.expect("a client does not fail"));
    }
    latencies
}

async fn measure(arguments: &Arguments, engine: &Engine, size: usize, clients: usize) -> Row {
    let place = tempfile::tempdir_in(&arguments.dir).expect("a directory");
    let store = engine.open(place.path()).await;
    let mut value = vec![0; size];
    RealEntropy.fill(&mut value);
    let length = Duration::from_secs_f64(arguments.seconds);
    let processes = Process::of(engine.processes());
    let (before, begun) = (Process::sum(&processes), Instant::now());
    let (value, number) = (Bytes::from(value), AtomicU64::new(0));
    let object = arguments.object;
    let bench = Arc::new(Bench { store, value, object, number, ends: begun + length });
    let tasks = (0..clients).map(|_| tokio::spawn(bench.clone().commits())).collect();
    let mut commits = all(tasks).await;
    let (elapsed, after) = (begun.elapsed(), Process::sum(&processes));
    let ends = Instant::now() + length / 2;
    let tasks = (0..clients as u64).map(|client| tokio::spawn(bench.clone().gets(ends, client)));
    let mut gets = all(tasks.collect()).await;
    let done = commits.len();
    let row = Row {
        engine: engine.name(),
        size,
        clients,
        commits_per_second: done as f64 / elapsed.as_secs_f64(),
        commit: [commits.percentile(50.0), commits.percentile(99.0)],
        get: [gets.percentile(50.0), gets.percentile(99.0)],
        written_per_byte: (after.written - before.written) as f64 / (done * size).max(1) as f64,
        cpu_us_per_commit: (after.cpu - before.cpu).as_secs_f64() * 1e6 / done.max(1) as f64,
        counts_all: engine.counts_all(),
    };
    bench.store.close().await;
    row
}

#[tokio::main]
async fn main() {
    let arguments = arguments();
    println!("{}", figures::HEAD);
    for &size in &arguments.values {
        for &clients in &arguments.clients {
            let mut reference = None;
            for engine in &arguments.engines {
                let row = measure(&arguments, engine, size, clients).await;
                let of = *reference.get_or_insert(row.commits_per_second);
                println!("{}", row.line(of));
            }
        }
    }
}
