//! One pass over a bucket: joins both listings by key, and hands each key to a task.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

use futures::stream::{BoxStream, StreamExt as _};
use parking_lot::Mutex;
use tokio::task::JoinSet;

use crate::fault::{FaultKind, MirrorFault, MirrorResult, retry};
use crate::key::{KeyPair, id_in_target};
use crate::report::{BucketTally, Findings, Severity};
use crate::run::{BucketPair, MirrorJob};
use crate::stores::{self, KeyAddress, ListedKey, ListedVersion, NULL_ID, StoreKind};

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
    silent_calls: AtomicU32,
}

/// A listing whose next key can be looked at. A bucket that does not exist is empty.
struct KeyCursor {
    keys: BoxStream<'static, MirrorResult<ListedKey>>,
    prefix_len: usize,
    next: Option<ListedKey>,
}

impl KeyCursor {
    /// Returns the key that was next. Keys lose their prefix.
    async fn advance(&mut self) -> MirrorResult<Option<ListedKey>> {
        let mut next = self.keys.next().await.transpose()?;
        next.iter_mut()
            .for_each(|it| it.key = it.key.get(self.prefix_len..).unwrap_or_default().to_owned());
        Ok(std::mem::replace(&mut self.next, next))
    }
}

/// Both sides' versions of one key.
struct KeyTask {
    key: String,
    from: Vec<ListedVersion>,
    to: Vec<ListedVersion>,
    /// Unset if a listing has left its order, so that the join may have missed the other side.
    is_in_order: bool,
}

impl MirrorPass {
    pub(crate) fn new(mode: PassMode) -> Self {
        Self { mode, findings: Mutex::default(), silent_calls: AtomicU32::new(0) }
    }

    pub(crate) fn note_answer(&self) {
        self.silent_calls.store(0, Ordering::Relaxed);
    }

    pub(crate) fn note_fault(&self, fault: &MirrorFault, name: &str) {
        if fault.kind == FaultKind::Passing {
            self.silent_calls.fetch_add(1, Ordering::Relaxed);
        }
        self.findings.lock().add(fault.severity(), &fault.message, name);
    }

    /// Fails when a side cannot be listed, or has stopped.
    pub(crate) async fn bucket(
        self: &Arc<Self>,
        job: &Arc<MirrorJob>,
        pair: &BucketPair,
        tally: &mut BucketTally,
    ) -> MirrorResult<()> {
        let mut tasks = JoinSet::new();
        let outcome = self.spawn_keys(job, pair, &mut tasks, tally).await;
        if outcome.is_ok() {
            tasks.join_all().await;
        }
        outcome
    }

    async fn spawn_keys(
        self: &Arc<Self>,
        job: &Arc<MirrorJob>,
        pair: &BucketPair,
        tasks: &mut JoinSet<()>,
        tally: &mut BucketTally,
    ) -> MirrorResult<()> {
        let cursor = |store: Arc<dyn stores::ObjectStore>, at: &KeyAddress| KeyCursor {
            keys: store.list(at.clone()),
            prefix_len: at.key.len(),
            next: None,
        };
        let (mut from, mut to) =
            (cursor(job.source.clone(), &pair.from), cursor(job.target.store(), &pair.to));
        from.advance().await?;
        match to.advance().await {
            Err(fault) if fault.is_gone() && job.options.is_dry => {}
            first => drop(first?),
        }
        let (mut highest, pair) = (None::<String>, Arc::new(pair.clone()));
        while let Some(key) =
            [&from.next, &to.next].into_iter().flatten().map(|it| it.key.clone()).min()
        {
            let mut task = KeyTask {
                is_in_order: highest.as_ref().is_none_or(|it| *it < key),
                key,
                from: Vec::new(),
                to: Vec::new(),
            };
            for (cursor, versions) in [(&mut from, &mut task.from), (&mut to, &mut task.to)] {
                if cursor.next.as_ref().is_some_and(|it| it.key == task.key) {
                    *versions = cursor.advance().await?.map(|it| it.versions).unwrap_or_default();
                }
            }
            if task.is_in_order {
                highest = Some(task.key.clone());
                tally.add(&task.from, &task.to);
            }
            // A key that comes again waits for its first task.
            while tasks.len() >= if task.is_in_order { job.options.parallel } else { 1 } {
                tasks
                    .join_next()
                    .await
                    .transpose()
                    .unwrap_or_else(|error| std::panic::resume_unwind(error.into_panic()));
            }
            if self.silent_calls.load(Ordering::Relaxed) >= SILENT_CALLS_MAX {
                return Err(MirrorFault::new(
                    FaultKind::Passing,
                    "a side has stopped answering, so the pass was given up",
                ));
            }
            let (pass, job, pair) = (self.clone(), job.clone(), pair.clone());
            tasks.spawn(async move { pass.key(&job, &pair, task).await });
        }
        Ok(())
    }

    async fn key(&self, job: &MirrorJob, buckets: &BucketPair, mut task: KeyTask) {
        let (from, to) = (buckets.from.join(&task.key), buckets.to.join(&task.key));
        let pair = KeyPair { job, pass: self, from, to, is_versioned: buckets.is_versioned };
        let (count, bytes) = (task.from.len() as u64, task.from.iter().map(|it| it.size).sum());
        // The folder marker of a prefix has no key outside it.
        if !pair.from.key.is_empty() && !pair.to.key.is_empty() {
            match Box::pin(self.look_again(&pair, &mut task)).await {
                Ok(true) => pair.reconcile(task.from, task.to).await,
                Ok(false) => {
                    let cause = "MinIO has it but does not list it, so it was not compared";
                    self.findings.lock().add(Severity::Note, cause, &pair.name(None));
                }
                Err(fault) => self.note_fault(&fault, &pair.name(None)),
            }
        }
        job.progress.add_compared(count, bytes);
    }

    /// Lists one key again before the target loses anything, because a listing is no snapshot. Returns whether both
    /// sides list the key: MinIO hides `a/b` while the object `a` exists.
    async fn look_again(&self, pair: &KeyPair<'_>, task: &mut KeyTask) -> MirrorResult<bool> {
        let (job, is_server) =
            (pair.job, |kind| !matches!(kind, StoreKind::Drives | StoreKind::Folder));
        if is_server(job.source.kind())
            && (!task.is_in_order || pair.has_extras(&task.from, &task.to))
        {
            task.from = stores::versions_of(job.source.clone(), &pair.from).await?;
        }
        if is_server(job.target_kind) && !task.is_in_order {
            task.to = stores::versions_of(job.target.store(), &pair.to).await?;
        }
        let (store, at, others) = match (task.from.is_empty(), task.to.is_empty()) {
            (true, false) => (job.source.clone(), &pair.from, &task.to),
            (false, true) if job.has_copied() => (job.target.store(), &pair.to, &task.from),
            _ => return Ok(true),
        };
        let may_hide = store.kind() == StoreKind::Minio && at.key.contains('/');
        let Some(other) = others.iter().find(|it| may_hide && !it.is_marker) else {
            return Ok(true);
        };
        let id = if job.keeps_versions() {
            id_in_target(&other.id, StoreKind::S3, StoreKind::Minio)
        } else {
            NULL_ID.to_owned()
        };
        let version = ListedVersion { id, ..other.clone() };
        match retry(&*job.clock, || store.describe(at, &version)).await {
            Err(fault) if fault.is_gone() => Ok(true),
            found => found.map(|_| false),
        }
    }
}

impl KeyAddress {
    fn join(&self, rest: &str) -> Self {
        Self { bucket: self.bucket.clone(), key: [&self.key, rest].concat() }
    }
}
