//! The service's handle, and its answers.

use std::cmp::Reverse;
use std::collections::{BTreeMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use costs::{Money, PriceBook};
use kv::lease::BatchIds;
use kv::{Cursor, KeyRange, Kv, KvError, control};
use lifecycle::LifecycleRules;
use objects::{Engine, Failure};
use runtime::Runtime;
use tenancy::directory::{self, BucketEntry};
use tenancy::formats::is_format_3;
use tenancy::metering::RequestMeter;
use types::limits::KV_SCAN_MAX_ENTRIES;
use types::{AccountId, BucketId, BucketName, ErrorKind};
use usage::model::Hour;

use crate::advice::{ClassFacts, MovePlanner};
use crate::history::ReadHistory;
use crate::last_read::IDLE_MAX_DAYS;
use crate::recorder::ReadRecorder;
use crate::replies::{AdviceReport, BucketAdvice, IdlePrefix, IdleReport, ReadObject, TopReport};
use crate::sizes::{BucketSizes, PrefixSizes, outermost};
use crate::top::{ObjectName, ReadCount};

const LAST_WRITE_WAIT: Duration = Duration::from_secs(2);
const ROWS_DEFAULT: usize = 20;
const ROWS_MAX: usize = 1000;
const IDLE_DEFAULT_DAYS: u16 = 30;

/// The access patterns of a cluster. It is also the kind of job that measures prefixes.
#[derive(Clone)]
pub struct AccessPatterns {
    pub(crate) recorder: Arc<ReadRecorder>,
    pub(crate) engine: Engine,
}

/// The part of the cluster that an answer covers.
#[derive(Debug, Default)]
pub struct AccessScope {
    /// Only this tenant's buckets.
    pub tenant: Option<AccountId>,
    /// Only this bucket.
    pub bucket: Option<String>,
    /// The most rows, 20 by default.
    pub limit: Option<usize>,
}

/// A question on access patterns failed.
#[derive(Debug, thiserror::Error)]
pub enum AccessError {
    /// A number is 0 or too large.
    #[error("{0} must be between 1 and {1}")]
    OutOfRange(&'static str, usize),
    /// The bucket does not exist, or belongs to another tenant.
    #[error("there is no bucket {0:?}; `undercroft usage` lists the buckets")]
    NoSuchBucket(String),
    /// The class is no target of transitions.
    #[error("objects cannot move to the storage class {0:?}; choose one of {1}")]
    NoSuchTarget(String, String),
    /// The object engine failed.
    #[error(transparent)]
    Engine(#[from] Failure),
    /// The metadata store failed.
    #[error(transparent)]
    Store(#[from] KvError),
}

impl AccessError {
    /// The caller's next step.
    pub fn kind(&self) -> ErrorKind {
        match self {
            Self::OutOfRange(..) | Self::NoSuchTarget(..) => ErrorKind::Invalid,
            Self::NoSuchBucket(_) => ErrorKind::NotFound,
            Self::Engine(error) => error.kind(),
            Self::Store(error) => error.kind(),
        }
    }
}

/// A validated question, and the history that answers it.
struct OpenQuery {
    history: ReadHistory,
    sizes: KeyRange,
    limit: usize,
    notes: Vec<String>,
}

impl AccessPatterns {
    /// A handle that commits under the ids of `writer`.
    pub fn new(kv: Arc<dyn Kv>, runtime: Runtime, writer: BatchIds, engine: Engine) -> Self {
        let recorder = ReadRecorder::new(kv, runtime, writer, engine.lifecycle_day());
        Self { recorder: Arc::new(recorder), engine }
    }

    /// The receiver of this machine's requests.
    pub fn meter(&self) -> Arc<dyn RequestMeter> {
        self.recorder.clone()
    }

    /// Stores this machine's latest reads, before a clean stop.
    #[runtime::boxed]
    pub async fn finish(&self) {
        let (clock, store) = (&*self.recorder.runtime.clock, Box::pin(self.recorder.store()));
        if !matches!(runtime::timeout(clock, LAST_WRITE_WAIT, store).await, Some(Ok(_))) {
            tracing::info!(
                "the metadata took no write, so access patterns may lack this machine's last reads"
            );
        }
    }

    /// The most read objects.
    ///
    /// # Errors
    /// [`AccessError`].
    #[runtime::boxed]
    pub async fn top(&self, scope: &AccessScope) -> Result<TopReport, AccessError> {
        let OpenQuery { history, limit, notes, .. } = self.open(scope, None).await?;
        let (mut counts, mut objects) = (history.top.objects, Vec::new());
        counts.sort_by_key(|count| Reverse(count.min));
        for ReadCount { name: ObjectName(owner, bucket, key), min, max } in counts {
            if objects.len() < limit
                && min > 0
                && self.find(scope, &bucket).await?.is_some_and(|entry| entry.owner == owner)
            {
                objects.push(ReadObject { bucket, key, reads: min, reads_max: max });
            }
        }
        Ok(TopReport { objects, untracked_reads_max: history.top.others_max, notes })
    }

    /// The largest prefixes that had no read for `days`, 30 by default.
    ///
    /// # Errors
    /// [`AccessError`].
    #[runtime::boxed]
    pub async fn idle(
        &self,
        scope: &AccessScope,
        days: Option<u16>,
    ) -> Result<IdleReport, AccessError> {
        let days = days.unwrap_or(IDLE_DEFAULT_DAYS);
        let OpenQuery { history, sizes, limit, notes } = self.open(scope, Some(days)).await?;
        let (mut records, mut prefixes) = (Cursor::live(self.kv(), sizes), Vec::new());
        let covered = self.covered(scope).await?;
        while let Some(sizes) = next_bucket(&mut records, &covered).await? {
            let idle = self.idle_prefixes(&history, &sizes, days);
            prefixes.extend(outermost(&idle, |prefix, &(idle_days, below)| {
                Some(IdlePrefix {
                    bucket: sizes.bucket.clone(),
                    prefix: prefix.to_owned(),
                    idle_days,
                    objects: below.groups.iter().map(|group| group.objects).sum(),
                    size_bytes: below.bytes(),
                    last_write_ms: below.newest_ms.0,
                })
            }));
            prefixes.sort_by_key(|prefix| Reverse(prefix.size_bytes));
            prefixes.truncate(limit);
        }
        Ok(IdleReport { observed_days: history.observed_days(), prefixes, notes })
    }

    /// The rules that move the prefixes of [`Self::idle`] to `class`, or to the cheapest class that needs no restore.
    ///
    /// # Errors
    /// [`AccessError`].
    #[runtime::boxed]
    pub async fn advice(
        &self,
        scope: &AccessScope,
        days: Option<u16>,
        class: Option<&str>,
    ) -> Result<AdviceReport, AccessError> {
        let days = days.unwrap_or(IDLE_DEFAULT_DAYS);
        let OpenQuery { history, sizes, limit, mut notes } = self.open(scope, Some(days)).await?;
        let book = PriceBook::load(self.kv()).await?;
        let prices = book.at(Hour::of(self.recorder.runtime.clock.now()));
        let classes = ClassFacts::load(&self.engine).await?;
        let planner = MovePlanner::new(&classes, prices, class, days).map_err(|targets| {
            AccessError::NoSuchTarget(class.unwrap_or_default().to_owned(), targets.join(", "))
        })?;
        let (mut records, mut buckets) =
            (Cursor::live(self.kv(), sizes), Vec::<BucketAdvice>::new());
        let covered = self.covered(scope).await?;
        while let Some(sizes) = next_bucket(&mut records, &covered).await? {
            let idle = self.idle_prefixes(&history, &sizes, days);
            if idle.is_empty() {
                continue;
            }
            let Some(rules) = self.rules_of(&sizes).await? else { continue };
            match planner.advise(&sizes.bucket, &idle, rules) {
                Ok(advice) => buckets.extend(advice),
                Err(why) => notes.push(format!("{} takes no more rules. {why}", sizes.bucket)),
            }
            buckets.sort_by_key(|it| {
                Reverse(it.moves.iter().map(|it| it.monthly_saving).sum::<Money>())
            });
            buckets.truncate(limit);
        }
        let target = planner.target;
        Ok(AdviceReport {
            class: target.name.to_string(),
            tier: target.redundancy.tier.as_str().to_owned(),
            needs_restore: target.is_archive,
            setup: target.setup(),
            currency: book.currency,
            buckets,
            notes,
        })
    }

    pub(crate) fn kv(&self) -> &dyn Kv {
        &*self.recorder.kv
    }

    /// `None` if the bucket was deleted or its rules are damaged, which must not stop the other buckets.
    pub(crate) async fn rules_of(
        &self,
        of: &BucketSizes,
    ) -> Result<Option<LifecycleRules>, Failure> {
        match self.engine.lifecycle_rules(of.id).await {
            Err(Failure::NoSuchBucket | Failure::Damaged(_)) => Ok(None),
            other => other.map(Some),
        }
    }

    async fn open(&self, scope: &AccessScope, days: Option<u16>) -> Result<OpenQuery, AccessError> {
        let limit = scope.limit.unwrap_or(ROWS_DEFAULT);
        if !(1..=ROWS_MAX).contains(&limit) {
            return Err(AccessError::OutOfRange("limit", ROWS_MAX));
        }
        if days.is_some_and(|days| !(1..=IDLE_MAX_DAYS).contains(&days)) {
            return Err(AccessError::OutOfRange("days", IDLE_MAX_DAYS.into()));
        }
        let mut sizes = BucketSizes::range()?;
        if let Some(name) = &scope.bucket {
            self.find(scope, name).await?.ok_or_else(|| AccessError::NoSuchBucket(name.clone()))?;
            sizes = KeyRange::prefix(&BucketSizes::key(name)?);
        }
        let history = self.recorder.history().await?;
        let observed = history.observed_days();
        let note = if is_format_3(self.kv()).await? {
            days.filter(|days| observed < *days).map(|days| {
                format!("The cluster has recorded reads for only {observed} of the {days} days.")
            })
        } else {
            let text = "Only this machine's reads since its start are known: run `undercroft upgrade finalize`.";
            Some(text.to_owned())
        };
        Ok(OpenQuery { history, sizes, limit, notes: Vec::from_iter(note) })
    }

    /// The bucket of this name, if `scope` covers it.
    async fn find(&self, scope: &AccessScope, name: &str) -> Result<Option<BucketEntry>, KvError> {
        let is_covered = scope.bucket.as_deref().is_none_or(|only| only == name);
        let (true, Ok(name)) = (is_covered, BucketName::new(name)) else { return Ok(None) };
        let entry = directory::find(self.kv(), &name).await?.map(|(entry, _)| entry);
        Ok(entry.filter(|entry| scope.tenant.is_none_or(|only| only == entry.owner)))
    }

    /// The buckets that `scope` covers.
    async fn covered(&self, scope: &AccessScope) -> Result<HashSet<BucketId>, KvError> {
        if let Some(name) = &scope.bucket {
            return Ok(HashSet::from_iter(self.find(scope, name).await?.map(|entry| entry.id)));
        }
        let (mut ids, mut after) = (HashSet::new(), None);
        loop {
            let (mut page, has_more) =
                directory::list_all(self.kv(), after.as_ref(), KV_SCAN_MAX_ENTRIES).await?;
            let own =
                page.iter().filter(|(_, it)| scope.tenant.is_none_or(|only| only == it.owner));
            ids.extend(own.map(|(_, entry)| entry.id));
            after = page.pop().map(|(name, _)| name);
            if !has_more || after.is_none() {
                return Ok(ids);
            }
        }
    }

    /// The prefixes that were idle for `days`, with their idle days. None was idle before its oldest object existed.
    fn idle_prefixes<'a>(
        &self,
        history: &ReadHistory,
        sizes: &'a BucketSizes,
        days: u16,
    ) -> BTreeMap<String, (u16, &'a PrefixSizes)> {
        let now = self.recorder.runtime.clock.certain();
        let idle = sizes.prefixes.iter().filter_map(|(prefix, below)| {
            let age_days = now.0.saturating_sub(below.oldest_ms.0) / self.recorder.day_ms;
            let age_days = u16::try_from(age_days).unwrap_or(u16::MAX);
            let idle_days = history.idle_days(&sizes.bucket, prefix).min(age_days);
            (idle_days >= days).then(|| (prefix.clone(), (idle_days, below)))
        });
        idle.collect()
    }
}

/// Skips damaged records, which the next scan replaces, and those of other buckets.
async fn next_bucket(
    records: &mut Cursor<'_>,
    covered: &HashSet<BucketId>,
) -> Result<Option<BucketSizes>, KvError> {
    while let Some(record) = records.next().await? {
        tokio::task::yield_now().await;
        if let Some(sizes) = control::parse::<BucketSizes>(&record.value)
            && covered.contains(&sizes.id)
        {
            return Ok(Some(sizes));
        }
    }
    Ok(None)
}
