//! Measures tables by DynamoDB's API, ours or another's.

use std::collections::BTreeMap;
use std::fmt;
use std::str::FromStr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use http::Method;
use runtime::Runtime;
use serde::Serialize;
use serde_json::{Value, json};
use tokio::task::JoinSet;
use types::units::ByteSize;

use crate::config::{InvalidText, named};
use crate::connection::{Call, Connection, Take};
use crate::load::{SplitMix, scatter};
use crate::payload::Payload;
use crate::process::Watch;
use crate::report::{Measured, ServerUse, Tally, write_failures, write_head, write_server};
use crate::run::{server_use, while_ticking};
use crate::{BenchError, Credentials, Endpoint, Failure, Progress};

/// Items of a partition: what a query finds.
const PARTITION: u64 = 100;
/// Most parts that a table can be scanned in.
const SEGMENTS_MAX: u64 = 1_000_000;
/// Items that are prepared at once: as many as a request may have.
const BATCH: u64 = 25;
/// How often a request of the preparation is tried.
const TRIES: u32 = 5;
/// A new table is described this often until it is active, for at most [`ACTIVE_WAIT_MAX`].
const DESCRIBE_EVERY: Duration = Duration::from_millis(200);
const ACTIVE_WAIT_MAX: Duration = Duration::from_secs(120);

/// One measurement of one endpoint.
#[derive(Clone, Debug)]
pub struct TablesBenchConfig {
    /// Where the service listens.
    pub endpoint: Endpoint,
    /// Further addresses of the same service. Connections take all addresses in turn.
    pub more_endpoints: Vec<Endpoint>,
    /// The table to use. Made, and then removed again unless [`Self::keep`].
    pub table: String,
    /// What to do.
    pub op: TablesOperation,
    /// About the size of every item.
    pub size: ByteSize,
    /// Connections, each with one request at a time; at least 1.
    pub concurrency: usize,
    /// How long new requests are begun.
    pub duration: Duration,
    /// Who asks.
    pub credentials: Credentials,
    /// Region that requests are signed for.
    pub region: String,
    /// Items to prepare for reads; at least 1.
    pub items: u64,
    /// The items stand there from an earlier run with [`Self::keep`].
    pub prepared: bool,
    /// With `put`, stores the items that [`Self::prepared`] reads, from this number on, and ends
    /// early at [`Self::items`].
    pub fill_from: Option<u64>,
    /// Gives each item a partition of its own, in scattered order. Only for `put` and `get`.
    pub random_keys: bool,
    /// Leave the table behind.
    pub keep: bool,
    /// Adds the count of each latency to the report, so that runs can be merged.
    pub histogram: bool,
    /// Processes of the server on this machine, whose processor time and memory are reported too.
    pub server_pids: Vec<u32>,
}

impl TablesBenchConfig {
    fn check(&self) -> Result<(), &'static str> {
        if self.concurrency == 0 || self.items == 0 {
            return Err("concurrency and the number of items are at least 1");
        }
        if self.fill_from.is_some() && self.op != TablesOperation::Put {
            return Err("only put fills a table");
        }
        if self.random_keys && !matches!(self.op, TablesOperation::Put | TablesOperation::Get) {
            return Err("only put and get take random keys");
        }
        Ok(())
    }
}

/// What is measured.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum TablesOperation {
    /// PutItem of new items.
    Put,
    /// GetItem of prepared items, chosen at random.
    Get,
    /// Query of prepared partitions, 100 items each, chosen at random.
    Query,
    /// Query of 100 entries of an index that has one partition for each hundredth of the items, from anywhere in it.
    Index,
    /// Scan of up to 100 items, from anywhere.
    Scan,
    /// UpdateItem that adds one to one item, from all connections.
    Count,
    /// TransactWriteItems of two new items.
    Transact,
}

impl TablesOperation {
    /// All of them, with their names.
    pub const ALL: [(&'static str, Self); 7] = [
        ("put", Self::Put),
        ("get", Self::Get),
        ("query", Self::Query),
        ("index", Self::Index),
        ("scan", Self::Scan),
        ("count", Self::Count),
        ("transact", Self::Transact),
    ];

    fn reads(self) -> bool {
        matches!(self, Self::Get | Self::Query | Self::Index | Self::Scan)
    }
}

impl FromStr for TablesOperation {
    type Err = InvalidText;

    fn from_str(text: &str) -> Result<Self, InvalidText> {
        named(&Self::ALL, text, "one of put, get, query, index, scan, count, transact")
    }
}

impl fmt::Display for TablesOperation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(Self::ALL.iter().find(|(_, op)| op == self).map_or("", |(name, _)| name))
    }
}

/// The result of one measurement.
#[derive(Clone, Debug, Serialize)]
pub struct TablesReport {
    /// The endpoint that was measured.
    pub endpoint: Endpoint,
    /// What was measured.
    pub op: TablesOperation,
    /// About the size of every item in bytes.
    pub size_bytes: u64,
    /// Connections.
    pub concurrency: usize,
    /// Items that were prepared.
    pub items: u64,
    /// From the first request to the end of the last one, in seconds.
    pub seconds: f64,
    /// What came out; bytes are those of replies.
    pub total: Measured,
    /// Successful requests by their latency in microseconds, if the configuration asks for it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub histogram_us: Option<BTreeMap<u64, u64>>,
    /// Failed requests by what went wrong.
    pub errors_by_kind: BTreeMap<String, u64>,
    /// What the server used, when its processes were named.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub server: Option<ServerUse>,
}

impl fmt::Display for TablesReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let size = ByteSize(self.size_bytes);
        let Self { op, concurrency, endpoint, seconds, .. } = self;
        writeln!(
            f,
            "{op} of items of {size} on {concurrency} connections to {endpoint}, {seconds:.1} s"
        )?;
        write_head(f, &self.total)?;
        write_failures(f, &self.errors_by_kind)?;
        write_server(f, self.server.as_ref())
    }
}

struct Shared {
    config: TablesBenchConfig,
    runtime: Runtime,
    /// What new items begin with, so that runs do not meet.
    run: u64,
    /// What fills an item up.
    padding: String,
    /// The table's name as JSON has it.
    table: String,
    next: AtomicU64,
}

/// Measures, and returns what came out. As [`crate::run_s3`] otherwise.
///
/// # Errors
/// When the endpoint, the table, the preparation or the processes to watch stand in the way.
pub async fn run_tables(
    config: TablesBenchConfig,
    runtime: &Runtime,
    progress: &Progress,
) -> Result<TablesReport, BenchError> {
    config.check().map_err(BenchError::OutOfRange)?;
    let watch = Watch::new(config.server_pids.clone());
    watch.cpu()?;
    let run = runtime.entropy.nonzero_u64();
    // Random letters: a store that compresses would shrink a run of one letter to nothing.
    let letter = |at: u64| char::from(b'a' + (scatter(run ^ at) % 26) as u8);
    let padding = (0..config.size.0.saturating_sub(40)).map(letter).collect();
    let (runtime, next) = (runtime.clone(), AtomicU64::new(config.fill_from.unwrap_or(0)));
    let table = json!(config.table).to_string();
    let shared = Arc::new(Shared { config, runtime, run, padding, table, next });
    let config = &shared.config;
    let mut connection = shared.connection(0);
    let connected = connection.connect().await;
    let endpoint = config.endpoint.clone();
    connected.map_err(|source| BenchError::Connect { endpoint, source })?;
    if !config.prepared {
        let made = make_table(&mut connection, &shared).await;
        made.map_err(|failure| BenchError::Prepare { what: "make the table", failure })?;
    }
    let outcome = match prepare(&shared, progress).await {
        Ok(()) => measure(&shared, &watch, progress).await,
        Err(failure) => Err(BenchError::Prepare { what: "store items to measure with", failure }),
    };
    progress.finish();
    if !config.keep {
        let table = json!({ "TableName": config.table });
        let removed = ask(&mut connection, "DeleteTable", table.to_string()).await;
        removed.map_err(|failure| BenchError::Prepare { what: "remove the table", failure })?;
    }
    outcome
}

impl Shared {
    fn connection(&self, number: usize) -> Connection {
        let TablesBenchConfig { endpoint, credentials, region, .. } = &self.config;
        let endpoint = endpoint.in_turn(&self.config.more_endpoints, number);
        let clock = self.runtime.clock.clone();
        Connection::for_tables(endpoint, credentials.clone(), region, clock)
    }

    fn schema(&self) -> Value {
        let mut schema = json!({
            "TableName": self.config.table,
            "AttributeDefinitions": [
                { "AttributeName": "pk", "AttributeType": "S" },
                { "AttributeName": "sk", "AttributeType": "N" },
            ],
            "KeySchema": [
                { "AttributeName": "pk", "KeyType": "HASH" },
                { "AttributeName": "sk", "KeyType": "RANGE" },
            ],
            "BillingMode": "PAY_PER_REQUEST",
        });
        if self.config.op == TablesOperation::Index {
            schema["GlobalSecondaryIndexes"] = json!([{
                "IndexName": "by-sk",
                "KeySchema": [
                    { "AttributeName": "sk", "KeyType": "HASH" },
                    { "AttributeName": "pk", "KeyType": "RANGE" },
                ],
                "Projection": { "ProjectionType": "KEYS_ONLY" },
            }]);
        }
        schema
    }

    /// The members of an item that say which it is. Written out, as all that follows: a client that builds documents would measure itself.
    fn key(partition: impl fmt::Display, number: u64) -> String {
        format!(r#""pk":{{"S":"{partition}"}},"sk":{{"N":"{number}"}}"#)
    }

    fn prepared_key(&self, item: u64) -> String {
        match self.config.random_keys {
            true => Self::key(format_args!("{:016x}", scatter(item)), 0),
            false => Self::key(item / PARTITION, item % PARTITION),
        }
    }

    fn new_key(&self, number: u64) -> String {
        Self::key(format_args!("{:016x}-{number}", self.run), 0)
    }

    fn item(&self, key: &str) -> String {
        let padding = &self.padding;
        format!(r#"{{{key},"data":{{"S":"{padding}"}}}}"#)
    }

    /// The operation and the body of the next request; `None` at the end of a fill.
    fn request(&self, random: &mut SplitMix) -> Option<(&'static str, String)> {
        let table = &self.table;
        Some(match self.config.op {
            TablesOperation::Put => {
                let number = self.next.fetch_add(1, Ordering::Relaxed);
                let item = self.item(&match self.config.fill_from {
                    Some(_) if number >= self.config.items => return None,
                    Some(_) => self.prepared_key(number),
                    None => self.new_key(number),
                });
                ("PutItem", format!(r#"{{"TableName":{table},"Item":{item}}}"#))
            }
            TablesOperation::Get => {
                let key = self.prepared_key(random.below(self.config.items));
                ("GetItem", format!(r#"{{"TableName":{table},"Key":{{{key}}}}}"#))
            }
            TablesOperation::Query => {
                let partition = random.below(self.config.items.div_ceil(PARTITION));
                let condition = r#""KeyConditionExpression":"pk = :pk""#;
                let values =
                    format!(r#""ExpressionAttributeValues":{{":pk":{{"S":"{partition}"}}}}"#);
                ("Query", format!(r#"{{"TableName":{table},{condition},{values}}}"#))
            }
            TablesOperation::Index => {
                let item = random.below(self.config.items);
                let (partition, sort) = (item % PARTITION, item / PARTITION);
                let condition = r#""IndexName":"by-sk","KeyConditionExpression":"sk = :sk AND pk >= :pk","Limit":100"#;
                let values = format!(
                    r#""ExpressionAttributeValues":{{":sk":{{"N":"{partition}"}},":pk":{{"S":"{sort}"}}}}"#
                );
                ("Query", format!(r#"{{"TableName":{table},{condition},{values}}}"#))
            }
            TablesOperation::Scan => {
                let segments = self.config.items.div_ceil(PARTITION).min(SEGMENTS_MAX);
                let segment = random.below(segments);
                let part = format!(r#""TotalSegments":{segments},"Segment":{segment},"Limit":100"#);
                ("Scan", format!(r#"{{"TableName":{table},{part}}}"#))
            }
            TablesOperation::Count => {
                let (key, update) = (Self::key("count", 0), r#""UpdateExpression":"ADD n :one""#);
                let values = r#""ExpressionAttributeValues":{":one":{"N":"1"}}"#;
                (
                    "UpdateItem",
                    format!(r#"{{"TableName":{table},"Key":{{{key}}},{update},{values}}}"#),
                )
            }
            TablesOperation::Transact => {
                let number = self.next.fetch_add(2, Ordering::Relaxed);
                let [first, second] = [number, number + 1].map(|number| {
                    let item = self.item(&self.new_key(number));
                    format!(r#"{{"Put":{{"TableName":{table},"Item":{item}}}}}"#)
                });
                ("TransactWriteItems", format!(r#"{{"TransactItems":[{first},{second}]}}"#))
            }
        })
    }
}

fn call_of(what: &str, body: String) -> Call {
    Call {
        method: Method::POST,
        path: "/".to_owned(),
        body: Payload::text(body),
        target: Some(format!("DynamoDB_20120810.{what}")),
        ..Call::default()
    }
}

async fn ask(connection: &mut Connection, what: &str, body: String) -> Result<u64, Failure> {
    connection.call(&call_of(what, body), Take::Length).await.map(|reply| reply.len)
}

/// Creates the table, and waits until it takes requests.
async fn make_table(connection: &mut Connection, shared: &Shared) -> Result<(), Failure> {
    ask(connection, "CreateTable", shared.schema().to_string()).await?;
    let describe = call_of("DescribeTable", format!(r#"{{"TableName":{}}}"#, shared.table));
    let clock = &shared.runtime.clock;
    let deadline = clock.monotonic() + ACTIVE_WAIT_MAX;
    while clock.monotonic() < deadline {
        let reply = connection.call(&describe, Take::Bytes).await?;
        let description: Value = serde_json::from_slice(&reply.bytes).unwrap_or_default();
        if description["Table"]["TableStatus"] == "ACTIVE" {
            return Ok(());
        }
        clock.sleep(DESCRIBE_EVERY).await;
    }
    Err(Failure::Unfinished)
}

/// Stores what is read afterwards, on all connections at once.
async fn prepare(shared: &Arc<Shared>, progress: &Progress) -> Result<(), Failure> {
    let (config, clock) = (&shared.config, shared.runtime.clock.clone());
    if config.prepared || !config.op.reads() {
        return Ok(());
    }
    progress.phase("preparing", config.items);
    let mut workers: JoinSet<Result<(), Failure>> =
        (0..config.concurrency).map(|number| store_items(shared.clone(), number)).collect();
    let all = async {
        while let Some(done) = workers.join_next().await {
            done.unwrap_or(Err(Failure::Unfinished))?;
        }
        Ok(())
    };
    let tick = || progress.at(shared.next.load(Ordering::Relaxed).min(config.items));
    while_ticking(clock.as_ref(), all, tick).await
}

async fn store_items(shared: Arc<Shared>, number: usize) -> Result<(), Failure> {
    let (mut connection, items) = (shared.connection(number), shared.config.items);
    loop {
        let first = shared.next.fetch_add(BATCH, Ordering::Relaxed);
        if first >= items {
            return Ok(());
        }
        let put = |item: u64| {
            let item = shared.item(&shared.prepared_key(item));
            format!(r#"{{"PutRequest":{{"Item":{item}}}}}"#)
        };
        let puts: Vec<String> = (first..items.min(first + BATCH)).map(put).collect();
        let request = format!(r#"{{"RequestItems":{{{}:[{}]}}}}"#, shared.table, puts.join(","));
        let mut tries = 1;
        while let Err(failure) = ask(&mut connection, "BatchWriteItem", request.clone()).await {
            if tries == TRIES {
                return Err(failure);
            }
            tries += 1;
        }
    }
}

async fn measure(
    shared: &Arc<Shared>,
    watch: &Watch,
    progress: &Progress,
) -> Result<TablesReport, BenchError> {
    let (config, clock) = (&shared.config, &shared.runtime.clock);
    progress.phase("measuring", u64::try_from(config.duration.as_millis()).unwrap_or(u64::MAX));
    let done = Arc::new(AtomicU64::new(0));
    let cpu_before = watch.cpu()?;
    let began = clock.monotonic();
    let deadline = began + config.duration;
    let workers: JoinSet<_> = (0..config.concurrency)
        .map(|number| work(shared.clone(), number, deadline, done.clone()))
        .collect();
    let mut rss_peak_bytes = watch.resident_bytes();
    let outcomes = while_ticking(clock.as_ref(), workers.join_all(), || {
        rss_peak_bytes = rss_peak_bytes.max(watch.resident_bytes());
        let elapsed = clock.monotonic().saturating_sub(began);
        progress.rate(elapsed, done.load(Ordering::Relaxed), 0);
    })
    .await;
    let seconds = clock.monotonic().saturating_sub(began).as_secs_f64();
    let cpu = watch.cpu().map(|after| after.saturating_sub(cpu_before));
    let (mut all, mut errors_by_kind) = (Tally::default(), BTreeMap::<String, u64>::new());
    for (tally, failures) in outcomes {
        all.merge(&tally);
        for failure in failures {
            *errors_by_kind.entry(failure.to_string()).or_default() += 1;
        }
    }
    let total = all.measured(seconds);
    let server = match watch.is_empty() {
        true => None,
        false => Some(server_use(cpu?, rss_peak_bytes, &total)),
    };
    Ok(TablesReport {
        endpoint: config.endpoint.clone(),
        op: config.op,
        size_bytes: config.size.0,
        concurrency: config.concurrency,
        items: config.items,
        seconds,
        total,
        histogram_us: config.histogram.then(|| all.histogram_us()),
        errors_by_kind,
        server,
    })
}

async fn work(
    shared: Arc<Shared>,
    number: usize,
    deadline: Duration,
    done: Arc<AtomicU64>,
) -> (Tally, Vec<Failure>) {
    let clock = shared.runtime.clock.clone();
    let mut random = SplitMix(shared.runtime.entropy.nonzero_u64());
    let (mut connection, mut tally) = (shared.connection(number), Tally::default());
    let mut failures = Vec::new();
    let mut began = clock.monotonic();
    while began < deadline {
        let Some((what, body)) = shared.request(&mut random) else { break };
        match ask(&mut connection, what, body).await {
            Ok(len) => {
                tally.success(clock.monotonic().saturating_sub(began), len);
                done.fetch_add(1, Ordering::Relaxed);
            }
            Err(failure) => {
                tally.errors += 1;
                failures.push(failure);
                // A server in trouble is not stormed.
                clock.sleep(Duration::from_millis(10)).await;
            }
        }
        began = clock.monotonic();
    }
    (tally, failures)
}
