//! The answers of [`crate::AccessPatterns`], in their JSON form.

use costs::{Currency, Money};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The most read objects. All counts halve once a day, rounded down.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct TopReport {
    /// The most read first.
    pub objects: Vec<ReadObject>,
    /// The most reads that an object may have without being tracked.
    pub untracked_reads_max: u64,
    /// Sentences on what the answer lacks.
    pub notes: Vec<String>,
}

/// An object that clients have read. It may have been deleted since.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct ReadObject {
    /// Its bucket.
    pub bucket: String,
    /// Its key.
    pub key: String,
    /// A lower bound of its reads.
    pub reads: u64,
    /// An upper bound of its reads.
    pub reads_max: u64,
}

/// The prefixes without reads.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct IdleReport {
    /// Whole days for which the cluster has recorded reads.
    pub observed_days: u16,
    /// The largest first; none lies below another.
    pub prefixes: Vec<IdlePrefix>,
    /// Sentences on what the answer lacks.
    pub notes: Vec<String>,
}

/// A prefix without reads, and its current objects at the last daily scan.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct IdlePrefix {
    /// Its bucket.
    pub bucket: String,
    /// Empty for the whole bucket.
    pub prefix: String,
    /// A lower bound of the days since the last read.
    pub idle_days: u16,
    /// The number of objects.
    pub objects: u64,
    /// Their size.
    pub size_bytes: u64,
    /// The time of the newest, in milliseconds since 1970.
    pub last_write_ms: u64,
}

/// Lifecycle rules that would lower the cost of idle prefixes.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct AdviceReport {
    /// The storage class that the objects would move to.
    pub class: String,
    /// Its tier.
    pub tier: String,
    /// Whether moved objects need a restore before each read.
    pub needs_restore: bool,
    /// The step that must come first, if the tier lacks drives.
    pub setup: Option<String>,
    /// The currency of the savings.
    pub currency: Currency,
    /// The greatest saving first.
    pub buckets: Vec<BucketAdvice>,
    /// Sentences on what the answer lacks.
    pub notes: Vec<String>,
}

/// The advice for one bucket.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct BucketAdvice {
    /// Its name.
    pub bucket: String,
    /// One for each new rule.
    pub moves: Vec<PrefixMove>,
    /// The present and the new rules, as JSON text for the AWS CLI; `null` while `setup` is set.
    pub lifecycle: Option<String>,
    /// The shell command with which the bucket's owner applies `lifecycle`.
    pub command: Option<String>,
}

/// The effect of one advised rule.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct PrefixMove {
    /// Empty for the whole bucket.
    pub prefix: String,
    /// A lower bound of the days since the last read.
    pub idle_days: u16,
    /// The objects that the rule would move at once.
    pub objects: u64,
    /// Their size.
    pub size_bytes: u64,
    /// The saving at today's prices.
    pub monthly_saving: Money,
}
