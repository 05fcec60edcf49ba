//! `bench s3`: maps the command line to the load generator and prints its report.

use std::io::Write as _;
use std::time::Duration;

use anyhow::Context;
use bench::{Credentials, Endpoint, Operation, Progress, Report, S3BenchConfig};
use clap::Args;
use runtime::Runtime;
use types::units::ByteSize;

use crate::bench_trust::TrustArgs;

/// Options of `bench s3`.
#[derive(Args)]
pub(crate) struct BenchS3Args {
    /// URL of the S3 endpoint.
    ///
    /// Repeat it to spread the connections over the machines of a cluster.
    #[arg(long, value_name = "URL", env = "AWS_ENDPOINT_URL", required = true)]
    endpoint: Vec<Endpoint>,
    #[command(flatten)]
    trust: TrustArgs,
    /// Bucket to use.
    ///
    /// The run creates it if needed, and deletes it afterwards unless you give --keep.
    #[arg(long, value_name = "NAME", default_value = "undercroft-bench")]
    bucket: String,
    /// Operation: put, get, list, delete or mixed.
    ///
    /// The mix is 70% get, 20% put and 10% delete.
    #[arg(long, value_name = "OPERATION")]
    op: Operation,
    /// Size of each object.
    #[arg(long, value_name = "SIZE", default_value = "4KiB")]
    size: ByteSize,
    /// Upload in parts of this size.
    ///
    /// With put, the connections share the parts of one object, and each part counts as a request.
    #[arg(long, value_name = "SIZE")]
    part_size: Option<ByteSize>,
    /// With get, read a random range of this size.
    #[arg(long, value_name = "SIZE")]
    range_size: Option<ByteSize>,
    /// Number of parallel connections.
    #[arg(long, value_name = "N", default_value_t = 32)]
    concurrency: usize,
    /// Length of the run.
    #[arg(long, value_name = "TIME", default_value = "10s", value_parser = crate::values::run_time)]
    duration: Duration,
    /// Number of objects to prepare, except for put.
    #[arg(long, value_name = "N", default_value_t = 1000)]
    objects: u64,
    /// Prefix of all object keys. [default: random]
    #[arg(long, value_name = "PREFIX")]
    prefix: Option<String>,
    /// Reuse the objects of an earlier run with --keep.
    ///
    /// Give the same --prefix, --size and --objects.
    #[arg(long, requires = "prefix")]
    prepared: bool,
    /// With put, store the objects that --prepared reads, from this number on.
    ///
    /// The run ends at --objects or after --duration. The next one continues from the sum of this number, the requests
    /// and the errors.
    #[arg(long, value_name = "N", requires_all = ["prefix", "keep"])]
    fill_from: Option<u64>,
    /// Scatter the keys, as hashes and UUIDs are.
    ///
    /// Otherwise the keys of each connection ascend. Give it also with --prepared.
    #[arg(long)]
    random_keys: bool,
    /// Keep the bucket and its objects.
    #[arg(long)]
    keep: bool,
    /// Sign the SHA-256 of each body.
    #[arg(long)]
    sign_payload: bool,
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
    /// Token of temporary credentials.
    #[arg(long, value_name = "TOKEN", env = "AWS_SESSION_TOKEN", hide_env_values = true)]
    session_token: Option<String>,
    /// Region to sign for.
    #[arg(long, value_name = "NAME", env = "AWS_REGION", default_value = "us-east-1")]
    region: String,
}

impl std::fmt::Debug for BenchS3Args {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("BenchS3Args").field("endpoint", &self.endpoint).finish_non_exhaustive()
    }
}

impl BenchS3Args {
    fn config(self) -> anyhow::Result<S3BenchConfig> {
        let (endpoint, more_endpoints) = self.trust.apply_to_all(self.endpoint)?;
        Ok(S3BenchConfig {
            endpoint,
            more_endpoints,
            bucket: self.bucket,
            op: self.op,
            size: self.size,
            part_size: self.part_size,
            range_size: self.range_size,
            concurrency: self.concurrency,
            duration: self.duration,
            credentials: Credentials {
                access_key_id: self.access_key_id,
                secret_access_key: self.secret_access_key,
                session_token: self.session_token,
            },
            region: self.region,
            objects: self.objects,
            prefix: self.prefix,
            prepared: self.prepared,
            fill_from: self.fill_from,
            random_keys: self.random_keys,
            histogram: self.histogram,
            keep: self.keep,
            sign_payload: self.sign_payload,
            server_pids: self.server_pids,
        })
    }
}

/// Measures, and prints what came out.
///
/// # Errors
/// When the measurement cannot be made; failed requests are in the report instead.
pub(crate) async fn run(args: BenchS3Args) -> anyhow::Result<()> {
    let json = args.json;
    let report = bench::run_s3(args.config()?, &Runtime::real(), &Progress::terminal()).await?;
    let text = render(&report, json)?;
    std::io::stdout().write_all(text.as_bytes()).context("the report cannot be printed")
}

fn render(report: &Report, json: bool) -> anyhow::Result<String> {
    if json { Ok(serde_json::to_string_pretty(report)? + "\n") } else { Ok(report.to_string()) }
}
