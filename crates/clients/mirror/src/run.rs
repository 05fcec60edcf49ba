//! A whole run: which buckets, how many passes, and what follows them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures::stream::StreamExt as _;
use outbound::OutboundClient;
use parking_lot::Mutex;
use runtime::Clock;
use s3_client::Uploader;
use s3_client::pace::BandwidthLimit;
use tokio::sync::{OnceCell, Semaphore};
use tokio::task::JoinSet;

use crate::content::ProvenCopies;
use crate::fault::{FaultKind, MirrorFault, MirrorResult, retry};
use crate::identities::{IdentityScope, carry_identities, transfer_identities};
use crate::outages::{self, SourceOutages};
use crate::pass::{BucketCounts, MirrorPass, PassMode};
use crate::plan::survey::{Clearance, LossBudget};
use crate::plan::{Mandate, overlaps};
use crate::progress::MirrorProgress;
use crate::replace::SwapTurns;
use crate::report::{BucketTally, Findings, MirrorReport, Severity};
use crate::settings::{AccountMove, BucketSettings, PendingSettings};
use crate::stores::location::locate;
use crate::stores::{KeyAddress, ListedEntry, MirrorPlace, MirrorTarget, ObjectStore, StoreKind};
use crate::sweep::Sweep;
use crate::terminal::Terminal;
use crate::watch::follow;
use crate::writer::TargetWriter;

/// A source that still changes after this many passes is in use, and the report says so.
const PASSES_MAX: u32 = 4;
const STREAMS_MAX: usize = 8;
const TROUBLE_INTERVAL: Duration = Duration::from_secs(5);
const EMPTY_DIRECTORY: &str =
    "the directory is empty: is it mounted? --allow-empty-source accepts it";
/// The code of the fault that ends even a watch.
pub(crate) const OVERLAP: &str = "PlacesOverlap";

/// The operator's choices.
#[derive(Clone, Debug)]
pub struct MirrorOptions {
    /// Changes nothing, and only compares.
    pub is_dry: bool,
    /// With `is_dry` and `verifies`, one exception: it replaces copies that have wrong bytes.
    pub repairs: bool,
    /// Removes and overwrites what only the target has, or has newer.
    pub deletes: bool,
    /// Accepts a source without objects, even if that empties the target.
    pub allows_empty_source: bool,
    /// The most versions that a run, or one pass of a watch, may remove.
    pub max_removals: Option<u64>,
    /// Asks on the terminal before it removes a large share of a bucket.
    pub asks: bool,
    /// Compares the bytes too.
    pub verifies: bool,
    /// The sources whose identities are carried over.
    pub identities: IdentityScope,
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
    /// The reading side of `target`.
    pub(crate) target_store: Arc<dyn ObjectStore>,
    pub(crate) writer: Arc<dyn TargetWriter>,
    pub(crate) target_kind: StoreKind,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) limit: Option<Arc<BandwidthLimit>>,
    pub(crate) uploader: Uploader,
    /// Limits the large files that are written at once.
    pub(crate) streams: Semaphore,
    pub(crate) progress: Arc<MirrorProgress>,
    pub(crate) proven: ProvenCopies,
    pub(crate) pending_settings: PendingSettings,
    pub(crate) accounts: OnceCell<Option<AccountMove>>,
    pub(crate) outages: SourceOutages,
    pub(crate) terminal: Terminal,
    pub(crate) budget: Mutex<LossBudget>,
    pub(crate) swaps: SwapTurns,
    /// The findings that only the copy shows, and no later pass.
    pub(crate) remarks: Mutex<Findings>,
    mandate: Mutex<Mandate>,
    /// The names of the buckets whose two sides are known not to overlap.
    apart: Mutex<BTreeSet<String>>,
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
pub(crate) struct PassOutcome {
    pub(crate) findings: Findings,
    buckets: Vec<BucketOutcome>,
    identities: BTreeMap<&'static str, usize>,
    /// The buckets for which new keys and roles wait.
    unprotected: Vec<String>,
}

struct BucketOutcome {
    pair: BucketPair,
    tally: BucketTally,
    /// Whether all its objects are in the target.
    is_complete: bool,
}

/// Copies and compares. With [`MirrorOptions::watch`], the last passes begin when `ended` resolves.
///
/// # Errors
/// When a side cannot be opened, the sides overlap, or the source's buckets cannot be listed. All other
/// failures are in the report.
pub async fn run(
    [from, to]: [MirrorPlace; 2],
    options: MirrorOptions,
    (client, clock): (OutboundClient, Arc<dyn Clock>),
    ended: impl Future<Output = ()>,
) -> Result<MirrorReport, MirrorFault> {
    let scopes = [from.scope(), to.scope()];
    let mut remarks = Findings::default();
    let [reader, writer] = [(); 2].map(|()| client.for_service(client.guard().clone()));
    let source = Box::pin(from.open_source(&reader, &clock, &mut remarks)).await?;
    if options.deletes
        && !options.allows_empty_source
        && source.kind() == StoreKind::Folder
        && source.buckets().await?.iter().all(|name| name.starts_with('.'))
    {
        let message = format!("{EMPTY_DIRECTORY}. Nothing was changed");
        return Err(MirrorFault::new(FaultKind::Refused, message));
    }
    let target = Box::pin(to.open_target(&writer, &clock)).await?;
    let has_identities = source.kind().is_minios() || source.kind() == StoreKind::Undercroft;
    let takes_identities =
        target.store().kind() == StoreKind::Undercroft && scopes.iter().all(Option::is_none);
    if options.identities == IdentityScope::Any && !(has_identities && takes_identities) {
        let message = "--users needs a whole Undercroft or MinIO as the source, and a whole Undercroft as the target. Nothing was changed";
        return Err(MirrorFault::new(FaultKind::Refused, message));
    }
    let job = Arc::new(MirrorJob::new(source, target, scopes, options, clock));
    job.remarks.lock().append(remarks);
    let mut background = JoinSet::new();
    background.spawn(job.progress.clone().show());
    background.spawn(job.clone().tell_troubles());
    if job.mandate().seeks_losses() {
        background.spawn(outages::monitor(job.clone()));
    }
    let report = Box::pin(job.follow_and_converge(ended)).await;
    background.shutdown().await;
    job.progress.clear();
    report
}

impl MirrorOptions {
    fn first_mandate(&self) -> Mandate {
        match self {
            Self { repairs: true, .. } => Mandate::Repair,
            Self { is_dry: true, .. } => Mandate::Compare,
            Self { deletes: true, .. } => Mandate::Unsurveyed,
            _ => Mandate::Add,
        }
    }
}

impl MirrorJob {
    pub(crate) fn new(
        source: Arc<dyn ObjectStore>,
        target: MirrorTarget,
        scopes: [Option<KeyAddress>; 2],
        options: MirrorOptions,
        clock: Arc<dyn Clock>,
    ) -> Self {
        let limit =
            options.bandwidth.map(|rate| Arc::new(BandwidthLimit::new(rate, clock.clone())));
        Self {
            target_store: target.store(),
            writer: Arc::new(target.clone()),
            target_kind: target.store().kind(),
            uploader: Uploader::new(STREAMS_MAX.min(options.parallel), limit.clone()),
            limit,
            streams: Semaphore::new(STREAMS_MAX.min(options.parallel)),
            progress: Arc::new(MirrorProgress::new(clock.clone())),
            proven: ProvenCopies::default(),
            pending_settings: PendingSettings::default(),
            accounts: OnceCell::new(),
            outages: SourceOutages::default(),
            terminal: Terminal::default(),
            budget: Mutex::new(LossBudget::new(options.max_removals)),
            swaps: SwapTurns::default(),
            remarks: Mutex::default(),
            mandate: Mutex::new(options.first_mandate()),
            apart: Mutex::default(),
            options,
            source,
            target,
            clock,
            scopes,
        }
    }

    pub(crate) fn now_ns(&self) -> i128 {
        i128::from(self.clock.now().0) * 1_000_000
    }

    /// Whether versions keep their identity. Files have none, and become ordinary uploads.
    pub(crate) fn keeps_versions(&self) -> bool {
        self.target_kind.takes_versions() && self.source.kind() != StoreKind::Folder
    }

    /// Whether the run copies the identities of an Undercroft.
    pub(crate) fn moves_identities(&self) -> bool {
        self.options.identities == IdentityScope::Any && self.source.kind() == StoreKind::Undercroft
    }

    /// The changes that the planner allows at present.
    pub(crate) fn mandate(&self) -> Mandate {
        self.mandate.lock().clone()
    }

    pub(crate) fn withhold_losses(&self, reason: &str) {
        self.mandate.lock().withhold(reason);
    }

    pub(crate) fn grant_losses(&self, clearance: Clearance) {
        self.budget.lock().accept(&clearance);
        self.mandate.lock().grant(clearance);
    }

    pub(crate) fn remark(&self, severity: Severity, cause: &str, name: &str) {
        self.remarks.lock().add(severity, cause, name);
    }

    async fn follow_and_converge(
        self: &Arc<Self>,
        ended: impl Future<Output = ()>,
    ) -> MirrorResult<MirrorReport> {
        if let Some(pause) = self.options.watch {
            tokio::select! {
                fault = Box::pin(follow(self, pause)) => return Err(fault),
                () = ended => self.progress.say("Finishing: the last passes, and the settings."),
            }
        }
        Box::pin(self.converge()).await
    }

    /// Repeats passes until one changes nothing. Only such a pass can show that the sides are equal.
    pub(crate) async fn converge(self: &Arc<Self>) -> MirrorResult<MirrorReport> {
        let MirrorOptions { is_dry, verifies, .. } = self.options;
        let only_compares = self.mandate() == Mandate::Compare;
        let first_mode = if is_dry && verifies { PassMode::Verify } else { PassMode::Listings };
        let mut mode = first_mode;
        let mut left = PASSES_MAX;
        let mut has_surveyed = false;
        let mut outcome = loop {
            let outcome = Box::pin(self.pass(mode)).await?;
            let has_changed = outcome.findings.has(Severity::Changed);
            let is_settled = !has_changed && (mode == PassMode::Verify || !verifies);
            let awaits_overwrites =
                self.mandate().allows_losses() && self.budget.lock().has_overwrites();
            // One pass that has only counted overwrites does not show that the source is in use.
            left -= u32::from(has_changed && (has_surveyed || !awaits_overwrites));
            has_surveyed |= awaits_overwrites;
            if only_compares || outcome.findings.has_stopped || left == 0 || is_settled {
                break outcome;
            }
            if !has_changed {
                mode = PassMode::Verify;
            } else if !awaits_overwrites {
                mode = first_mode;
            }
        };
        Box::pin(self.finish_settings(&mut outcome)).await;
        let PassOutcome { mut findings, buckets, identities, .. } = outcome;
        if self.source.kind() == StoreKind::Minio {
            let cause = "MinIO lists no key a/b while it has a version of a. To find such keys, \
                         stop it, and compare its drives with --dry-run";
            findings.add_once(Severity::Note, cause);
            findings.may_miss_keys = true;
        }
        findings.append(std::mem::take(&mut *self.remarks.lock()));
        Ok(MirrorReport::new(
            buckets.into_iter().map(|it| it.tally).collect(),
            identities,
            findings,
            self.progress.totals(),
            (only_compares, mode == PassMode::Verify),
        ))
    }

    /// Carries the remaining settings over, and then the keys and roles that have waited for a policy.
    async fn finish_settings(&self, outcome: &mut PassOutcome) {
        self.progress.begin_settings();
        let findings = &mut outcome.findings;
        for BucketOutcome { pair, is_complete, .. } in &outcome.buckets {
            if findings.has_stopped {
                break;
            }
            let mut settings = BucketSettings { job: self, pair, findings };
            let finished = Box::pin(settings.finish(*is_complete)).await;
            finished.unwrap_or_else(|fault| findings.stop(&fault, &pair.name()));
        }
        if !outcome.unprotected.is_empty() && !findings.has_stopped && !self.options.is_dry {
            self.identities(outcome).await;
        }
        for bucket in &outcome.unprotected {
            let cause = "the target's policy lacks a Deny of the source's, so no new key or role is copied, and earlier copies are not bound by it";
            outcome.findings.add(Severity::Differs, cause, bucket);
        }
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

    pub(crate) async fn pass(self: &Arc<Self>, mode: PassMode) -> MirrorResult<PassOutcome> {
        let pass = Arc::new(MirrorPass::new(mode));
        let started = self.clock.monotonic();
        // Checks of the health enclose each listing, that of the buckets too.
        pass.check_health(self).await;
        let pairs = self.pairs().await?;
        let names = BTreeSet::from_iter(pairs.iter().map(BucketPair::name));
        self.apart.lock().retain(|name| names.contains(name));
        let mut counting = JoinSet::new();
        if self.progress.begin_pass(mode) {
            counting.spawn(self.clone().count(pairs.clone()));
        }
        let mut outcome = PassOutcome::default();
        let is_whole = self.scopes.iter().all(Option::is_none);
        if is_whole {
            self.name_other_buckets(&pass, &pairs, &mut outcome.findings).await;
        }
        let mut surveys = Vec::new();
        for mut pair in pairs {
            let counts = Box::pin(self.bucket(&pass, &mut pair, &mut outcome.findings)).await;
            pass.check_health(self).await;
            let findings = std::mem::take(&mut *pass.findings.lock());
            let is_complete = pass.is_source_healthy() && !findings.has(Severity::Failed);
            outcome.findings.append(findings);
            match counts {
                Ok(BucketCounts { tally, survey }) => {
                    outcome.buckets.push(BucketOutcome { pair, tally, is_complete });
                    surveys.push(survey);
                }
                Err(fault) if fault.code == OVERLAP => return Err(fault),
                Err(fault) => outcome.findings.stop(&fault, &pair.name()),
            }
            if outcome.findings.has_stopped {
                break;
            }
        }
        if let Some(cause) = self.objection_to_emptiness()
            && surveys.len() == names.len()
            && surveys.iter().all(|it| it.source_keys == 0)
        {
            outcome.findings.add_once(Severity::Differs, &cause);
        }
        if outcome.findings.has_stopped {
            pass.doubt(self, "a side has stopped answering");
        }
        if pass.first_doubt().is_none() && surveys.iter().all(|it| it.losses() == 0) {
            self.outages.forget_before(started);
        }
        let swept = Box::pin(Sweep { job: self, pass: &pass }.run(surveys)).await;
        swept.unwrap_or_else(|fault| outcome.findings.stop(&fault, ""));
        outcome.findings.append(std::mem::take(&mut *pass.findings.lock()));
        // Only now is it known whether the target may lose anything.
        if is_whole && !outcome.findings.has_stopped {
            self.identities(&mut outcome).await;
        }
        self.progress.end_pass();
        Ok(outcome)
    }

    /// An empty bucket is ordinary. An empty directory or prefix is more likely a mistake, and must not pass as equal.
    fn objection_to_emptiness(&self) -> Option<String> {
        let [from, to] = &self.scopes;
        let scope = match self.source.kind() {
            _ if self.options.allows_empty_source => return None,
            StoreKind::Folder => return Some(EMPTY_DIRECTORY.to_owned()),
            StoreKind::Drives => to,
            _ => from,
        };
        let prefix = scope.as_ref().filter(|it| !it.key.is_empty())?.name(None);
        Some(format!(
            "the source has no object under {prefix}. A prefix names a folder, not an object or the \
             start of a name; --allow-empty-source accepts an empty one"
        ))
    }

    async fn bucket(
        self: &Arc<Self>,
        pass: &Arc<MirrorPass>,
        pair: &mut BucketPair,
        findings: &mut Findings,
    ) -> MirrorResult<BucketCounts> {
        let unfinished = format!("the comparison of {} has failed", pair.name());
        let prepared = self.prepare(pass, pair, findings).await;
        pair.is_versioned = prepared.inspect_err(|fault| {
            // A file among the folders of a directory is no bucket, and hides nothing.
            if fault.kind != FaultKind::Impossible {
                pass.doubt(self, &unfinished);
            }
        })?;
        pass.bucket(self, pair).await.inspect_err(|_| pass.doubt(self, &unfinished))
    }

    /// Refuses places that overlap, and creates the target's bucket. Returns whether that has versioning.
    async fn prepare(
        &self,
        pass: &MirrorPass,
        pair: &BucketPair,
        findings: &mut Findings,
    ) -> MirrorResult<bool> {
        if self.source.kind() == StoreKind::Folder {
            self.source.require(&pair.from).await?;
        }
        let is_checked = self.apart.lock().contains(&pair.name());
        if !is_checked {
            let BucketPair { from, to, .. } = pair;
            let only_compares = self.mandate() == Mandate::Compare;
            let places =
                Box::pin(locate(&*self.source, from, &*self.target_store, to, only_compares))
                    .await?;
            if let Some(source) = places.sources.iter().find(|it| overlaps(it, &places.target)) {
                let message = format!(
                    "the source and the target overlap: {source} and {} lie inside each other. \
                     Neither was changed; copy through a third place",
                    places.target
                );
                let fault = MirrorFault::new(FaultKind::Refused, message);
                return Err(MirrorFault { code: OVERLAP.to_owned(), ..fault });
            }
            self.apart.lock().insert(pair.name());
        }
        let mut settings = BucketSettings { job: self, pair, findings };
        if self.mandate().seeks_losses()
            && let Some(reason) = settings.sign_of_swap().await?
        {
            pass.doubt(self, &reason);
        }
        self.writer.prepare_bucket(&mut settings).await
    }

    /// A mirror removes no bucket: the target may have others for good reasons.
    async fn name_other_buckets(
        &self,
        pass: &MirrorPass,
        pairs: &[BucketPair],
        findings: &mut Findings,
    ) {
        if self.target_kind == StoreKind::Folder {
            return;
        }
        let names = match retry(&*self.clock, || self.target_store.buckets()).await {
            Ok(names) => names,
            Err(fault) => return findings.stop(&fault, ""),
        };
        if pairs.is_empty() && !names.is_empty() && !self.options.allows_empty_source {
            let cause = "the source has no buckets: check the order of the arguments";
            pass.doubt(self, cause);
            findings.add_once(Severity::Differs, cause);
        }
        let severity = if self.options.deletes { Severity::Differs } else { Severity::Note };
        for name in names.iter().filter(|name| pairs.iter().all(|it| *it.to.bucket != **name)) {
            findings.add(
                severity,
                "only the target has this bucket, and a mirror removes none",
                name,
            );
        }
    }

    /// Says why nothing moves, while calls are repeated.
    async fn tell_troubles(self: Arc<Self>) {
        let mut last = None;
        loop {
            self.clock.sleep(TROUBLE_INTERVAL).await;
            let trouble = self.source.take_trouble().or_else(|| self.target_store.take_trouble());
            if let Some(trouble) = trouble.filter(|it| last.as_ref() != Some(it)) {
                self.progress.say(&format!("Trying again: {trouble}"));
                last = Some(trouble);
            }
        }
    }

    async fn identities(&self, outcome: &mut PassOutcome) {
        let PassOutcome { findings, identities, unprotected, .. } = outcome;
        let origin = self.source.kind();
        let scope = self.options.identities;
        let carried = if scope != IdentityScope::None
            && origin.is_minios()
            && self.target_kind == StoreKind::Undercroft
        {
            findings.add_once(Severity::Note, "MinIO's server settings, such as LDAP, OIDC, tiers and event targets, are not copied");
            let carried = Box::pin(carry_identities(self, findings)).await;
            carried.map_err(|fault| (fault, "; --no-users leaves them out"))
        } else if scope == IdentityScope::Any {
            let carried = Box::pin(transfer_identities(self, findings, unprotected)).await;
            carried.map_err(|fault| (fault, ""))
        } else {
            if origin != StoreKind::Folder && self.target_kind != StoreKind::Folder {
                findings
                    .add_once(Severity::Note, "users, groups, policies and keys are not copied");
            }
            return;
        };
        match carried {
            Ok(counts) => *identities = counts,
            Err((fault, advice)) => {
                let cause = format!("{fault}{advice}");
                findings.add(fault.severity(), &cause, "users, groups, policies and keys");
            }
        }
    }

    /// Finds the length of the first progress bar, by a listing that runs ahead.
    async fn count(self: Arc<Self>, pairs: Vec<BucketPair>) {
        let (mut versions, mut bytes) = (0, 0);
        for pair in pairs {
            let mut keys = self.source.clone().list(pair.from);
            while let Some(Ok(entry)) = keys.next().await {
                let ListedEntry::Key(key) = entry else { continue };
                versions += key.versions.len() as u64;
                bytes += key.versions.iter().map(|it| it.size).sum::<u64>();
            }
        }
        self.progress.set_total(versions, bytes);
    }
}
