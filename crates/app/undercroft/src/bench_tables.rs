//! `bench tables`: maps the command line to the load generator and prints its report.

use std::io::Write as _;
use std::time::Duration;

use anyhow::Context as _;
use bench::{Credentials, Endpoint, Progress, TablesBenchConfig, TablesOperation};
use clap::Args;
use runtime::Runtime;
use types::units::ByteSize;

use crate::bench_trust::TrustArgs;

/// Options of `bench tables`.
#[derive(Args)]
pub(crate) struct BenchTablesArgs {
    /// URL of the DynamoDB endpoint.
    ///
    /// Repeat it to spread the connections over the machines of a cluster.
    #[arg(long, value_name = "URL", env = "AWS_ENDPOINT_URL_DYNAMODB", required = true)]
    endpoint: Vec<Endpoint>,
    #[command(flatten)]
    trust: TrustArgs,
    /// Table to create.
    ///
    /// The run deletes it afterwards unless you give --keep.
    #[arg(long, value_name = "NAME", default_value = "undercroft-bench")]
    table: String,
    /// Operation: put, get, query, index, scan, count or transact.
    ///
    /// `query`, `index` and `scan` read 100 items from a partition, a global index and the table. `count` updates one
    /// item from all connections, and `transact` writes two new items at once.
    #[arg(long, value_name = "OPERATION")]
    op: TablesOperation,
    /// Approximate size of each item.
    #[arg(long, value_name = "SIZE", default_value = "200")]
    size: ByteSize,
    /// Number of parallel connections.
    #[arg(long, value_name = "N", default_value_t = 32)]
    concurrency: usize,
    /// Length of the run.
    #[arg(long, value_name = "TIME", default_value = "10s", value_parser = crate::values::run_time)]
    duration: Duration,
    /// Number of items to prepare for get and query.
    #[arg(long, value_name = "N", default_value_t = 10_000)]
    items: u64,
    /// Reuse the items of an earlier run with --keep.
    ///
    /// Give the same --table and --items.
    #[arg(long)]
    prepared: bool,
    /// With put, store the items that --prepared reads, from this number on.
    ///
    /// The run ends at --items or after --duration. The next one continues from the sum of this number, the requests
    /// and the errors.
    #[arg(long, value_name = "N")]
    fill_from: Option<u64>,
    /// Scatter the keys, as hashes and UUIDs are.
    ///
    /// Otherwise each 100 prepared items share a partition. Give it also with --prepared.
    #[arg(long)]
    random_keys: bool,
    /// Keep the table.
    #[arg(long)]
    keep: bool,
    /// Also report this local process's CPU time and memory.
    #[arg(long = "server-pid", value_name = "PID")]
    server_pids: Vec<u32>,
    /// Print JSON.
    #[arg(long)]
    json: bool,
    /// Add the count of each latency to the JSON.
    #[arg(long, requires = "json")]
    histogram: bool,
    /// Access key id.
    #[arg(long, value_name = "ID", env = "AWS_ACCESS_KEY_ID")]
    access_key_id: String,
    /// Secret access key.
    #[arg(long, value_name = "SECRET", env = "AWS_SECRET_ACCESS_KEY", hide_env_values = true)]
    secret_access_key: String,
    /// Region to sign for.
    #[arg(long, value_name = "NAME", env = "AWS_REGION", default_value = "us-east-1")]
    region: String,
}

impl std::fmt::Debug for BenchTablesArgs {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("BenchTablesArgs").field("endpoint", &self.endpoint).finish_non_exhaustive()
    }
}

/// Measures, and prints what came out.
///
/// # Errors
/// When the measurement cannot be made; failed requests are in the report instead.
pub(crate) async fn run(args: BenchTablesArgs) -> anyhow::Result<()> {
    let json = args.json;
    let (endpoint, more_endpoints) = args.trust.apply_to_all(args.endpoint)?;
    let config = TablesBenchConfig {
        endpoint,
        more_endpoints,
        table: args.table,
        op: args.op,
        size: args.size,
        concurrency: args.concurrency,
        duration: args.duration,
        credentials: Credentials {
            access_key_id: args.access_key_id,
            secret_access_key: args.secret_access_key,
            session_token: None,
        },
        region: args.region,
        items: args.items,
        prepared: args.prepared,
        fill_from: args.fill_from,
        random_keys: args.random_keys,
        histogram: args.histogram,
        keep: args.keep,
        server_pids: args.server_pids,
    };
    let report = bench::run_tables(config, &Runtime::real(), &Progress::terminal()).await?;
    let text = match json {
        true => serde_json::to_string_pretty(&report)? + "\n",
        false => report.to_string(),
    };
    std::io::stdout().write_all(text.as_bytes()).context("the report cannot be printed")
}
