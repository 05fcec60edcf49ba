//! A whole run: which buckets, how many passes, and what follows them.

use std::collections::BTreeSet;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt as _;
use futures::stream::StreamExt as _;
use outbound::OutboundClient;
use parking_lot::Mutex;
use runtime::Clock;
use s3_client::pace::BandwidthLimit;
use tokio::sync::Semaphore;
use tokio::task::JoinSet;

use crate::fault::{FaultKind, MirrorFault, MirrorResult, retry};
use crate::identities::carry_identities;
use crate::pass::{MirrorPass, PassMode};
use crate::progress::MirrorProgress;
use crate::report::{BucketTally, Findings, MirrorReport, Severity};
use crate::settings::BucketSettings;
use crate::stores::{KeyAddress, MirrorPlace, MirrorTarget, ObjectStore, StoreKind};

/// A source that still changes after this many passes is in use, and the report says so.
const PASSES_MAX: u32 = 4;
const STREAMS_MAX: usize = 8;
const TROUBLE_INTERVAL: Duration = Duration::from_secs(5);

/// The operator's choices.
#[derive(Clone, Debug)]
pub struct MirrorOptions {
    /// Changes nothing, and only compares.
    pub is_dry: bool,
    /// Removes and overwrites what only the target has, or has newer.
    pub deletes: bool,
    /// Compares the bytes too.
    pub verifies: bool,
    /// Carries MinIO's identities over.
    pub has_identities: bool,
    /// The pause between passes, which go on until a signal ends the run.
    pub watch: Option<Duration>,
    /// Bytes a second.
    pub bandwidth: Option<u64>,
    /// Keys at once; at least 1.
    pub parallel: usize,
}

/// The handles of a run.
pub(crate) struct MirrorJob {
    pub(crate) options: MirrorOptions,
    pub(crate) source: Arc<dyn ObjectStore>,
    pub(crate) target: MirrorTarget,
    pub(crate) target_kind: StoreKind,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) limit: Option<Arc<BandwidthLimit>>,
    pub(crate) streams: Semaphore,
    pub(crate) progress: Arc<MirrorProgress>,
    /// The storage classes that the target has refused.
    pub(crate) missing_classes: Mutex<BTreeSet<String>>,
    /// The findings that only the copy shows, and no later pass.
    remarks: Mutex<Findings>,
    scopes: [Option<KeyAddress>; 2],
}

/// A bucket, or a prefix of one, on both sides.
#[derive(Clone)]
pub(crate) struct BucketPair {
    pub(crate) from: KeyAddress,
    pub(crate) to: KeyAddress,
    pub(crate) is_versioned: bool,
}

impl BucketPair {
    pub(crate) fn name(&self) -> String {
        let KeyAddress { bucket, key } =
            if self.from.bucket.is_empty() { &self.to } else { &self.from };
        Some(format!("{bucket}/{key}").trim_matches('/').to_owned())
            .filter(|it| !it.is_empty())
            .unwrap_or(".".to_owned())
    }

    /// Whether the bucket's settings fit the target.
    pub(crate) fn is_whole(&self) -> bool {
        self.from.key.is_empty() && self.to.key.is_empty()
    }
}

/// The result of one pass over all buckets.
#[derive(Default)]
struct PassOutcome {
    findings: Findings,
    /// Each bucket, and whether all its objects are there.
    buckets: Vec<(BucketPair, BucketTally, bool)>,
    identities: std::collections::BTreeMap<&'static str, usize>,
}

/// Copies and compares. With [`MirrorOptions::watch`], the last passes begin when `ended` resolves.
///
/// # Errors
/// When a side cannot be opened, or the source's buckets cannot be listed. All other failures are in the report.
pub async fn run(
    [from, to]: [MirrorPlace; 2],
    options: MirrorOptions,
    (client, clock): (OutboundClient, Arc<dyn Clock>),
    ended: impl Future<Output = ()>,
) -> Result<MirrorReport, MirrorFault> {
    let (scopes, mut remarks) = ([from.scope(), to.scope()], Findings::default());
    let [reader, writer] = [(); 2].map(|()| client.for_service(client.guard().clone()));
    let source = Box::pin(from.open_source(&reader, &clock, &mut remarks)).await?;
    if options.deletes && source.kind() == StoreKind::Folder && source.buckets().await?.is_empty() {
        let message = "the directory is empty, so --delete would empty the target. Nothing was changed: is it mounted?";
        return Err(MirrorFault::new(FaultKind::Refused, message));
    }
    let target = Box::pin(to.open_target(&writer, &clock)).await?;
    let job = Arc::new(MirrorJob {
        target_kind: target.store().kind(),
        limit: options.bandwidth.map(|rate| Arc::new(BandwidthLimit::new(rate, clock.clone()))),
        streams: Semaphore::new(STREAMS_MAX.min(options.parallel)),
        progress: Arc::new(MirrorProgress::new(clock.clone())),
        missing_classes: Mutex::default(),
        remarks: Mutex::new(remarks),
        options,
        source,
        target,
        clock,
        scopes,
    });
    let mut display = JoinSet::new();
    display.spawn(job.progress.clone().show());
    display.spawn(job.clone().tell_troubles());
    if let Some(pause) = job.options.watch {
        let mut ended = pin!(ended);
        tokio::select! {
            () = Box::pin(job.follow(pause)) => {}
            () = &mut ended => job.progress.say("Finishing: the last passes, and the settings."),
        }
    }
    let report = Box::pin(job.converge()).await;
    display.shutdown().await;
    job.progress.clear();
    report
}

impl MirrorJob {
    pub(crate) fn now_ns(&self) -> i128 {
        i128::from(self.clock.now().0) * 1_000_000
    }

    /// Whether versions keep their identity. Files have none, and become ordinary uploads.
    pub(crate) fn keeps_versions(&self) -> bool {
        self.target_kind.takes_versions() && self.source.kind() != StoreKind::Folder
    }

    /// Whether an earlier pass of this run has ended.
    pub(crate) fn has_copied(&self) -> bool {
        self.progress.passes() > 1 || self.options.is_dry
    }

    pub(crate) fn remark(&self, severity: Severity, cause: &str, name: &str) {
        self.remarks.lock().add(severity, cause, name);
    }

    async fn follow(self: &Arc<Self>, pause: Duration) {
        let mut last = String::new();
        loop {
            let before = self.progress.changes();
            let line = match self.pass(PassMode::Listings).await {
                Ok(PassOutcome { findings, .. }) => match (findings.first(Severity::Failed), self.progress.changes() - before) {
                    (Some(failure), _) => format!("A pass has failed, and is repeated: {failure}"),
                    (None, 0) => "The target is up to date. Stop the source's writers, then end this with Ctrl-C.".to_owned(),
                    (None, _) => String::new(),
                },
                Err(fault) => format!("A pass has failed, and is repeated: {fault}"),
            };
            if line != last && !line.is_empty() {
                self.progress.say(&line);
            }
            last = line;
            self.clock.sleep(pause).await;
        }
    }

    async fn converge(self: &Arc<Self>) -> MirrorResult<MirrorReport> {
        let MirrorOptions { is_dry, verifies, .. } = self.options;
        let (mut mode, mut left) =
            (if is_dry && verifies { PassMode::Verify } else { PassMode::Listings }, PASSES_MAX);
        let PassOutcome { mut findings, buckets, identities } = loop {
            let outcome = self.pass(mode).await?;
            let (has_changed, has_stopped) =
                (outcome.findings.has(Severity::Changed), outcome.findings.has_stopped);
            left -= u32::from(has_changed);
            if is_dry
                || has_stopped
                || left == 0
                || (!has_changed && (mode == PassMode::Verify || !verifies))
            {
                break outcome;
            }
            mode = if has_changed { PassMode::Listings } else { PassMode::Verify };
        };
        self.progress.begin_settings();
        for (pair, _, is_complete) in &buckets {
            if findings.has_stopped {
                break;
            }
            let finished = BucketSettings { job: self, pair, findings: &mut findings }
                .finish(*is_complete)
                .await;
            finished.err().into_iter().for_each(|fault| findings.stop(&fault, &pair.name()));
        }
        if self.source.kind() == StoreKind::Minio {
            findings.add_once(Severity::Note, "MinIO lists no key such as a/b while an object a exists: only a copy from its drives finds those");
        }
        findings.append(std::mem::take(&mut *self.remarks.lock()));
        let buckets = buckets.into_iter().map(|(_, tally, _)| tally).collect();
        Ok(MirrorReport::new(
            buckets,
            identities,
            findings,
            self.progress.totals(),
            (is_dry, mode == PassMode::Verify),
        ))
    }

    /// The buckets to copy. A directory stands for whatever the other side names.
    async fn pairs(&self) -> MirrorResult<Vec<BucketPair>> {
        let whole = |bucket: &str| KeyAddress { bucket: bucket.into(), key: String::new() };
        let [is_from_folder, is_to_folder] =
            [self.source.kind(), self.target_kind].map(|it| it == StoreKind::Folder);
        let (from, to) = match self.scopes.clone() {
            [Some(from), Some(to)] => (from, to),
            [Some(from), None] if is_to_folder => (from, whole("")),
            [Some(from), None] => (from.clone(), from),
            [None, Some(to)] if is_from_folder => (whole(""), to),
            // Drives cannot name a bucket, so the target does.
            [None, Some(to)]
                if self.source.kind() == StoreKind::Drives
                    && self.source.buckets().await?.iter().any(|it| **it == *to.bucket) =>
            {
                (to.clone(), to)
            }
            [None, Some(to)] => {
                let message = format!(
                    "the target names the bucket {}: name a bucket of the source too, or none on either side",
                    to.bucket
                );
                return Err(MirrorFault::new(FaultKind::Refused, message));
            }
            [None, None] if is_from_folder && is_to_folder => (whole(""), whole("")),
            [None, None] => {
                let names = retry(&*self.clock, || self.source.buckets()).await?;
                return Ok(names
                    .iter()
                    .map(|it| BucketPair { from: whole(it), to: whole(it), is_versioned: false })
                    .collect());
            }
        };
        Ok(vec![BucketPair { from, to, is_versioned: false }])
    }

    async fn pass(self: &Arc<Self>, mode: PassMode) -> MirrorResult<PassOutcome> {
        let (pairs, pass, mut outcome) =
            (self.pairs().await?, Arc::new(MirrorPass::new(mode)), PassOutcome::default());
        let mut counting = JoinSet::new();
        if self.progress.begin_pass(mode) {
            counting.spawn(self.clone().count(pairs.clone()));
        }
        if self.scopes.iter().all(Option::is_none) {
            self.identities(&mut outcome).await;
            self.name_other_buckets(&pairs, &mut outcome.findings).await;
        }
        for mut pair in pairs {
            let mut tally = BucketTally { name: pair.name(), ..BucketTally::default() };
            let copied = async {
                pair.is_versioned =
                    BucketSettings { job: self, pair: &pair, findings: &mut outcome.findings }
                        .prepare()
                        .await?;
                pass.bucket(self, &pair, &mut tally).await
            };
            let (copied, mut findings) =
                (copied.boxed().await, std::mem::take(&mut *pass.findings.lock()));
            copied.as_ref().err().into_iter().for_each(|fault| findings.stop(fault, &tally.name));
            let is_complete = !findings.has(Severity::Failed);
            outcome.findings.append(findings);
            outcome.buckets.extend(copied.is_ok().then_some((pair, tally, is_complete)));
            if outcome.findings.has_stopped {
                break;
            }
        }
        self.progress.end_pass();
        Ok(outcome)
    }

    /// A mirror removes no bucket: the target may have others for good reasons.
    async fn name_other_buckets(&self, pairs: &[BucketPair], findings: &mut Findings) {
        let MirrorTarget::Server(server) = &self.target else { return };
        let severity = if self.options.deletes { Severity::Differs } else { Severity::Note };
        match retry(&*self.clock, || server.buckets()).await {
            Ok(names) => {
                for name in
                    names.iter().filter(|name| pairs.iter().all(|it| *it.to.bucket != **name))
                {
                    findings.add(
                        severity,
                        "only the target has this bucket, and a mirror removes none",
                        name,
                    );
                }
            }
            Err(fault) => findings.stop(&fault, ""),
        }
    }

    /// Says why nothing moves, while calls are repeated.
    async fn tell_troubles(self: Arc<Self>) {
        let mut last = None;
        loop {
            self.clock.sleep(TROUBLE_INTERVAL).await;
            let trouble = self.source.take_trouble().or_else(|| self.target.store().take_trouble());
            if let Some(trouble) = trouble.filter(|it| last.as_ref() != Some(it)) {
                self.progress.say(&format!("Trying again: {trouble}"));
                last = Some(trouble);
            }
        }
    }

    async fn identities(&self, PassOutcome { findings, identities, .. }: &mut PassOutcome) {
        let origin = self.source.kind();
        if self.options.has_identities
            && origin.is_minios()
            && self.target_kind == StoreKind::Undercroft
        {
            match Box::pin(carry_identities(self, findings)).await {
                Ok(counts) => *identities = counts,
                Err(fault) => {
                    findings.add(
                        fault.severity(),
                        &format!("{fault}; --no-users leaves them out"),
                        "users, groups, policies and keys",
                    );
                }
            }
            findings.add_once(Severity::Note, "MinIO's server settings, such as LDAP, OIDC, tiers and event targets, are not copied");
        } else if origin != StoreKind::Folder && self.target_kind != StoreKind::Folder {
            findings.add_once(Severity::Note, "users, groups, policies and keys are not copied");
        }
    }

    /// Finds the length of the first progress bar, by a listing that runs ahead.
    async fn count(self: Arc<Self>, pairs: Vec<BucketPair>) {
        let (mut versions, mut bytes) = (0, 0);
        for pair in pairs {
            let mut keys = self.source.clone().list(pair.from);
            while let Some(Ok(key)) = keys.next().await {
                versions += key.versions.len() as u64;
                bytes += key.versions.iter().map(|it| it.size).sum::<u64>();
            }
        }
        self.progress.set_total(versions, bytes);
    }
}
