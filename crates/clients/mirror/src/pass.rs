//! One pass over a bucket: joins both listings by key, and hands each key to a task.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering};

use futures::stream::{BoxStream, StreamExt as _};
use parking_lot::Mutex;
use tokio::task::JoinSet;

use crate::fault::{FaultKind, MirrorFault, MirrorResult};
use crate::key::{KeyOutcome, KeyPair, KeyVersions};
use crate::plan::survey::BucketSurvey;
use crate::plan::{Harm, Refusal};
use crate::report::{BucketTally, Findings, Severity};
use crate::run::{BucketPair, MirrorJob};
use crate::stores::{KeyAddress, ListedEntry, ListedKey, ListedVersion, NULL_ID, UnknownKeys};
use crate::sweep::{EXTRA, ExtraList};

/// After this many calls in a row were given up, a side is down, and the pass ends.
const SILENT_CALLS_MAX: u32 = 32;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum PassMode {
    /// It compares what listings and headers show.
    Listings,
    /// It also reads both sides.
    Verify,
}

pub(crate) struct MirrorPass {
    pub(crate) mode: PassMode,
    pub(crate) findings: Mutex<Findings>,
    pub(crate) extras: Mutex<ExtraList>,
    doubt: Mutex<Option<String>>,
    is_unhealthy: AtomicBool,
    /// For the survey of the present bucket.
    overwrites: AtomicU64,
    silent_calls: AtomicU32,
}

/// The figures of a bucket whose listings have both ended.
pub(crate) struct BucketCounts {
    pub(crate) tally: BucketTally,
    pub(crate) survey: BucketSurvey,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Side {
    Source,
    Target,
}

/// A listing whose next key can be looked at. Keys lose their prefix.
struct KeyCursor<'a> {
    job: &'a MirrorJob,
    pass: &'a MirrorPass,
    pair: &'a BucketPair,
    side: Side,
    entries: BoxStream<'static, MirrorResult<ListedEntry>>,
    next: Option<ListedKey>,
    /// The target's unknown ranges that the join has not passed yet.
    unknown: VecDeque<UnknownKeys>,
}

struct KeyTask {
    key: String,
    versions: KeyVersions,
    /// Unset if a listing has left its order, so that the join may have missed the other side.
    is_in_order: bool,
    /// Set if the side has listed nothing at all. That spares the first copy a second look at each key.
    is_target_empty: bool,
    is_source_empty: bool,
}

impl<'a> KeyCursor<'a> {
    async fn open(
        job: &'a MirrorJob,
        pass: &'a MirrorPass,
        pair: &'a BucketPair,
        side: Side,
    ) -> MirrorResult<Self> {
        let entries = match side {
            Side::Source => job.source.clone().list(pair.from.clone()),
            Side::Target => job.target_store.clone().list(pair.to.clone()),
        };
        let mut cursor =
            Self { job, pass, pair, side, entries, next: None, unknown: VecDeque::new() };
        match cursor.advance().await {
            // A dry run creates no bucket.
            Err(fault) if fault.is_gone() && side == Side::Target && job.options.is_dry => {
                Ok(cursor)
            }
            first => first.map(|()| cursor),
        }
    }

    async fn advance(&mut self) -> MirrorResult<()> {
        let scope = if self.side == Side::Source { &self.pair.from } else { &self.pair.to };
        let prefix_len = scope.key.len();
        let relative = |key: &str| key.get(prefix_len..).unwrap_or_default().to_owned();
        while let Some(entry) = self.entries.next().await {
            match entry? {
                ListedEntry::Key(ListedKey { key, versions }) => {
                    self.next = Some(ListedKey { key: relative(&key), versions });
                    break;
                }
                ListedEntry::Unknown(UnknownKeys { prefix, cause }) => {
                    self.note_unknown(UnknownKeys { prefix: relative(&prefix), cause });
                }
            }
        }
        Ok(())
    }

    fn note_unknown(&mut self, range: UnknownKeys) {
        let name = self.pair.from.join(range.prefix.trim_end_matches('/')).name(None);
        match self.side {
            Side::Source => {
                self.pass.note(range.cause.severity(), &range.cause.message, &name);
                self.pass.doubt(self.job, &format!("the source cannot list all of {name}"));
            }
            Side::Target => {
                self.pass.note(Severity::Differs, &in_target(&range.cause), &name);
                self.unknown.push_back(range);
            }
        }
    }

    /// The versions of `key`, if it is the next one.
    async fn take(&mut self, key: &str) -> MirrorResult<Vec<ListedVersion>> {
        let Some(listed) = self.next.take_if(|it| it.key == key) else { return Ok(Vec::new()) };
        self.advance().await?;
        Ok(listed.versions)
    }

    /// The reason why the target cannot list `key`.
    fn hides(&mut self, key: &str) -> Option<&MirrorFault> {
        let is_passed = |it: &UnknownKeys| it.prefix.as_str() < key && !key.starts_with(&it.prefix);
        while self.unknown.front().is_some_and(is_passed) {
            self.unknown.pop_front();
        }
        self.unknown.front().filter(|it| key.starts_with(&it.prefix)).map(|it| &it.cause)
    }
}

fn in_target(cause: &MirrorFault) -> String {
    format!("in the target, {cause}")
}

/// Waits until at most `running` tasks are left. Returns the sum of the others' results.
async fn drain(tasks: &mut JoinSet<u64>, running: usize) -> u64 {
    let mut sum = 0;
    while tasks.len() > running
        && let Some(ended) = tasks.join_next().await
    {
        sum += ended.unwrap_or_else(|error| std::panic::resume_unwind(error.into_panic()));
    }
    sum
}

impl MirrorPass {
    pub(crate) fn new(mode: PassMode) -> Self {
        Self {
            mode,
            findings: Mutex::default(),
            extras: Mutex::default(),
            doubt: Mutex::default(),
            is_unhealthy: AtomicBool::new(false),
            overwrites: AtomicU64::new(0),
            silent_calls: AtomicU32::new(0),
        }
    }

    pub(crate) fn note(&self, severity: Severity, cause: &str, name: &str) {
        self.findings.lock().add(severity, cause, name);
    }

    pub(crate) fn note_answer(&self) {
        self.silent_calls.store(0, Ordering::Relaxed);
    }

    pub(crate) fn note_fault(&self, fault: &MirrorFault, name: &str) {
        if fault.is_gone() {
            // The next pass sees what has become of it.
            return self.note(Severity::Changed, "it changed during the copy", name);
        }
        if fault.kind == FaultKind::Passing {
            self.silent_calls.fetch_add(1, Ordering::Relaxed);
        }
        self.note(fault.severity(), &fault.message, name);
    }

    pub(crate) fn note_refusal(&self, refusal: &Refusal, difference: &str, name: &str) {
        let needs_pass = matches!(refusal, Refusal::Postponed | Refusal::SourceHasIt);
        let severity = if needs_pass { Severity::Changed } else { Severity::Differs };
        self.note(severity, &refusal.explain(difference), name);
    }

    pub(crate) fn count_overwrite(&self) {
        self.overwrites.fetch_add(1, Ordering::Relaxed);
    }

    pub(crate) fn is_silent(&self) -> bool {
        self.silent_calls.load(Ordering::Relaxed) >= SILENT_CALLS_MAX
    }

    /// Records a sign that the source may hold more than it shows. The target loses nothing more in this pass.
    pub(crate) fn doubt(&self, job: &MirrorJob, reason: &str) {
        job.withhold_losses(self.doubt.lock().get_or_insert_with(|| reason.to_owned()));
    }

    pub(crate) fn first_doubt(&self) -> Option<String> {
        self.doubt.lock().clone()
    }

    pub(crate) fn is_source_healthy(&self) -> bool {
        !self.is_unhealthy.load(Ordering::Relaxed)
    }

    /// One failure counts for the whole pass: a source that has recovered may have skipped keys in the meantime.
    pub(crate) async fn check_health(&self, job: &MirrorJob) {
        if self.is_source_healthy()
            && let Err(fault) = job.outages.check(job).await
        {
            self.doubt(job, "the source is incomplete or unhealthy");
            self.findings.lock().add_once(Severity::Failed, &fault.message);
            self.is_unhealthy.store(true, Ordering::Relaxed);
        }
    }

    /// Fails when a side cannot be listed, or has stopped.
    pub(crate) async fn bucket(
        self: &Arc<Self>,
        job: &Arc<MirrorJob>,
        pair: &BucketPair,
    ) -> MirrorResult<BucketCounts> {
        let mut tasks = JoinSet::new();
        let counts = self.spawn_keys(job, pair, &mut tasks).await;
        // Also after a failure, because a task may be in the middle of a replacement.
        let extras = drain(&mut tasks, 0).await;
        let overwrites = self.overwrites.swap(0, Ordering::Relaxed);
        let mut counts = counts?;
        counts.survey.overwrites = overwrites;
        counts.survey.extras += extras;
        Ok(counts)
    }

    async fn spawn_keys(
        self: &Arc<Self>,
        job: &Arc<MirrorJob>,
        pair: &BucketPair,
        tasks: &mut JoinSet<u64>,
    ) -> MirrorResult<BucketCounts> {
        let mut from = KeyCursor::open(job, self, pair, Side::Source).await?;
        let mut to = KeyCursor::open(job, self, pair, Side::Target).await?;
        let is_source_empty = from.next.is_none();
        // MinIO lists nothing below a prefix that is itself an object's key. Behind a proxy it passes for a plain S3.
        let may_hide_all = job.target_kind.may_be_minio() && !pair.to.key.is_empty();
        let is_target_empty = to.next.is_none() && to.unknown.is_empty() && !may_hide_all;
        let mut tally = BucketTally { name: pair.name(), ..BucketTally::default() };
        let mut survey = BucketSurvey { name: pair.name(), ..BucketSurvey::default() };
        let shared_pair = Arc::new(pair.clone());
        let mut highest = None::<String>;
        let mut previous = String::new();
        while let Some(key) = from.next.iter().chain(&to.next).map(|it| &it.key).min().cloned() {
            let versions = KeyVersions { from: from.take(&key).await?, to: to.take(&key).await? };
            tally.add(&versions.from, &versions.to);
            let is_folder = key.is_empty() || key.ends_with('/');
            survey.source_keys +=
                u64::from(versions.from.iter().any(|it| !is_folder || it.size > 0));
            let removable = if job.keeps_versions() { usize::MAX } else { 1 };
            survey.target_versions += versions.to.len().min(removable) as u64;
            if let Some(cause) = to.hides(&key) {
                self.note(cause.severity(), &in_target(cause), &pair.from.join(&key).name(None));
                continue;
            }
            let is_in_order = highest.as_ref().is_none_or(|it| *it < key);
            if is_in_order {
                highest = Some(key.clone());
            }
            // After a step back a key may come again, and must not meet its first task.
            let running = if previous < key { job.options.parallel - 1 } else { 0 };
            previous.clone_from(&key);
            survey.extras += drain(tasks, running).await;
            if self.is_silent() {
                let message = "a side has stopped answering, so the pass was given up";
                return Err(MirrorFault::new(FaultKind::Passing, message));
            }
            let task = KeyTask { key, versions, is_in_order, is_target_empty, is_source_empty };
            tasks.spawn(self.clone().key(job.clone(), shared_pair.clone(), task));
        }
        Ok(BucketCounts { tally, survey })
    }

    /// Returns the number of versions that only the target has.
    async fn key(
        self: Arc<Self>,
        job: Arc<MirrorJob>,
        buckets: Arc<BucketPair>,
        task: KeyTask,
    ) -> u64 {
        let pair = KeyPair {
            job: &job,
            pass: &self,
            from: buckets.from.join(&task.key),
            to: buckets.to.join(&task.key),
            is_versioned: buckets.is_versioned,
        };
        let count = task.versions.from.len() as u64;
        let bytes: u64 = task.versions.from.iter().map(|it| it.size).sum();
        let mut extras = 0;
        // The folder marker of a prefix has no key outside it.
        if !pair.from.key.is_empty() && !pair.to.key.is_empty() {
            match Box::pin(self.compare(&pair, task)).await {
                Ok(count) => extras = count,
                Err(fault) => self.note_fault(&fault, &pair.name(None)),
            }
        } else if bytes > 0 {
            let cause = "its key is the prefix itself, so it has no name in the target";
            self.note(Severity::Left, cause, &pair.name(None));
        }
        job.progress.add_compared(count, bytes);
        extras
    }

    async fn compare(&self, pair: &KeyPair<'_>, mut task: KeyTask) -> MirrorResult<u64> {
        if let Some(cause) = task.versions.to.iter().find_map(|it| it.unreadable.as_deref()) {
            self.note(Severity::Differs, &in_target(cause), &pair.name(None));
            return Ok(0);
        }
        // A key that comes once from each listing counts its extras only with the target's.
        let is_repeated = !task.is_in_order && task.versions.to.is_empty();
        Box::pin(self.look_again(pair, &mut task)).await?;
        let extras = if is_repeated { Vec::new() } else { pair.extras(&task.versions) };
        let outcome = Box::pin(pair.reconcile(task.versions)).await;
        if extras.is_empty() {
            return Ok(0);
        }
        let count = extras.len() as u64;
        let mandate = pair.job.mandate();
        let refusal = match (self.first_doubt(), mandate.judge(Harm::Loss)) {
            (Some(doubt), _) => Refusal::Withheld(doubt),
            _ if outcome == KeyOutcome::Incomplete => {
                Refusal::Withheld("another version of its key was not copied".to_owned())
            }
            // Advice to add `--delete` would be fatal with swapped arguments.
            (_, Err(Refusal::NeedsDelete)) if task.is_source_empty => Refusal::OnlyComparing,
            (_, Err(refusal)) if !mandate.seeks_losses() => refusal,
            _ => {
                let pushed = self.extras.lock().push(pair, extras);
                pushed.inspect_err(|fault| self.doubt(pair.job, &fault.message))?;
                return Ok(count);
            }
        };
        for id in &extras {
            self.note_refusal(&refusal, EXTRA, &pair.from.name(id.as_deref()));
        }
        Ok(count)
    }

    async fn look_again(&self, pair: &KeyPair<'_>, task: &mut KeyTask) -> MirrorResult<()> {
        let doubt_source = |fault: &MirrorFault| {
            if fault.kind != FaultKind::Impossible {
                let reason =
                    format!("the source does not confirm its listing of {}", pair.name(None));
                self.doubt(pair.job, &reason);
            }
        };
        if !task.is_in_order {
            pair.relist_source(&mut task.versions).await.inspect_err(doubt_source)?;
            if !task.is_target_empty {
                pair.relist_target(&mut task.versions).await?;
            }
        }
        let is_readable = task.versions.from.iter().all(|it| it.unreadable.is_none());
        if is_readable && !task.is_source_empty && self.first_doubt().is_none() {
            pair.confirm_extras(&mut task.versions).await.inspect_err(doubt_source)?;
        }
        if !task.is_target_empty {
            pair.confirm_missing(&mut task.versions).await?;
        }
        Ok(())
    }
}

impl KeyAddress {
    /// Such as `photos/a.jpg (version …)`.
    pub(crate) fn name(&self, id: Option<&str>) -> String {
        let Self { bucket, key } = self;
        let slash = if bucket.is_empty() { "" } else { "/" };
        match id {
            None | Some("" | NULL_ID) => format!("{bucket}{slash}{key}"),
            Some(id) => format!("{bucket}{slash}{key} (version {id})"),
        }
    }

    fn join(&self, rest: &str) -> Self {
        Self { bucket: self.bucket.clone(), key: [&self.key, rest].concat() }
    }
}
