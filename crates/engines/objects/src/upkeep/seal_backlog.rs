//! The worker `seal`: once an operator starts a scan, it gives new data keys to the versions that were stored in plain bytes, or to
//! those whose keys a theft has exposed.
//!
//! A version may move behind the scan's position, as when it becomes current again. So passes repeat until one finds nothing to
//! do. The scan for plain bytes rests while default encryption is off, and during the other scan. Each site of a pair seals its
//! own copies. Not here: sealing one version (`transition/seal.rs`).

use std::ops::ControlFlow;
use std::time::Duration;

use bucket_keys::BucketKeys;
use kv::{Batch, Key, control};
use object_records::seal::{EncryptionInfo, Seal};
use object_records::sealing_scan::{RewriteState, ScanKind, SealingScan};
use object_records::upload::{self, Upload};
use object_records::version::{self, Version};
use object_records::{Home, Kind, Place, Record as _, Undecodable, object};
use runtime::{Gauge, Progress, Urgency, Worker};
use tenancy::KeyGeneration;
use types::{BucketId, Revision, VersionId};

use crate::engine::Engine;
use crate::error::{Failure, SnapshotError};
use crate::metadata::scan::visit_piece;
use crate::sealing::SealError;
use crate::transition::{SealGoal, SealOutcome};

/// The pause between looks for an operator's order.
const POLL: Duration = Duration::from_secs(10);
/// A step ends after it has read this many records, or found this many versions or bytes that may need a key.
const STEP_RECORDS: u64 = 4096;
const STEP_VERSIONS: usize = 64;
const STEP_BYTES: u64 = 64 << 20;

impl Engine {
    /// Starts the scan that seals all unsealed versions, unless it is running.
    ///
    /// # Errors
    /// [`Failure::NotFinalized`] in format 1, and those of the store.
    #[runtime::boxed]
    pub async fn start_sealing(&self) -> Result<SealingScan, Failure> {
        self.require_format_2("encryption").await?;
        self.start_scan(ScanKind::Plain, None).await
    }

    /// Starts the scan that rewrites all versions whose data keys are older than `generation`, unless it is running. It replaces
    /// the scan for an earlier theft. Every machine must already use that generation, or its writes could escape the scan.
    ///
    /// # Errors
    /// Those of the store.
    #[runtime::boxed]
    pub async fn start_rewrite(&self, generation: KeyGeneration) -> Result<SealingScan, Failure> {
        let state = RewriteState { key_generation: generation.get(), ..RewriteState::default() };
        self.start_scan(ScanKind::Exposed, Some(state)).await
    }

    async fn start_scan(
        &self,
        kind: ScanKind,
        rewrite: Option<RewriteState>,
    ) -> Result<SealingScan, Failure> {
        let generation = |state: Option<RewriteState>| state.map(|it| it.key_generation);
        let does_the_work = |scan: &SealingScan| {
            scan.ended_at_ms.is_none() && generation(scan.rewrite) >= generation(rewrite)
        };
        kv::transact(&self.inner.runtime, || async {
            let [found] = self.look([kind.key()?]).await?;
            let former = found.as_ref().and_then(|found| SealingScan::decode(&found.value).ok());
            if let Some(running) = former.filter(does_the_work) {
                return Ok(Some(running));
            }
            let scan = SealingScan {
                v: control::FORMAT_VERSION,
                began_at_ms: self.now(),
                rewrite,
                ..SealingScan::default()
            };
            let is_saved = self.save_scan(kind, &scan, found.map(|found| found.revision)).await?;
            Ok(is_saved.then_some(scan))
        })
        .await
    }

    /// The running or the last scan of a kind; `None` if none was ever started.
    ///
    /// # Errors
    /// Those of the store.
    #[runtime::boxed]
    pub async fn sealing_progress(&self, kind: ScanKind) -> Result<Option<SealingScan>, Failure> {
        Ok(self.read_scan(kind).await?.map(|(scan, _)| scan))
    }

    async fn read_scan(&self, kind: ScanKind) -> Result<Option<(SealingScan, Revision)>, Failure> {
        Ok(control::read(&*self.inner.kv, &kind.key()?).await?)
    }

    /// `false` if another process has changed the record since it was `read`.
    async fn save_scan(
        &self,
        kind: ScanKind,
        scan: &SealingScan,
        read: Option<Revision>,
    ) -> Result<bool, Failure> {
        let mut batch = Batch::default();
        control::put(&mut batch, kind.key()?, read, scan)?;
        Ok(self.commit_once(batch).await?.is_committed())
    }
}

/// See the module.
pub(crate) struct BacklogSealer {
    engine: Engine,
    gauge: Gauge,
}

/// A scan that has not ended, as it was read.
struct RunningScan {
    kind: ScanKind,
    scan: SealingScan,
    revision: Revision,
}

/// Decides from a record alone whether its body may need a key.
struct SealFilter<'a> {
    goal: SealGoal,
    keys: &'a BucketKeys,
}

impl SealFilter<'_> {
    /// A seal under a bucket key that is not cached passes. Its examination loads that key for the following steps.
    fn passes(&self, bucket: BucketId, seal: Option<&Seal>) -> bool {
        match (self.goal, seal) {
            (SealGoal::Plain, seal) => seal.is_none(),
            (SealGoal::ExposedBefore(_), None) => false,
            (SealGoal::ExposedBefore(generation), Some(seal)) => {
                let cached = self.keys.cached_generation(bucket, &seal.wrapped);
                seal.encryption != EncryptionInfo::Customer
                    && cached.is_none_or(|own| own < generation)
            }
        }
    }
}

/// One step's part of the key space.
#[derive(Default)]
struct ScanPage {
    records: u64,
    examined: u64,
    damaged: u64,
    versions: Vec<(BucketId, String, VersionId)>,
    version_bytes: u64,
    uploads: Vec<(BucketId, Seal)>,
    next: Option<Key>,
}

impl ScanPage {
    fn examine(
        &mut self,
        filter: &SealFilter<'_>,
        kind: Kind,
        key: &[u8],
        value: &[u8],
    ) -> ControlFlow<()> {
        let is_full = self.versions.len() >= STEP_VERSIONS || self.version_bytes >= STEP_BYTES;
        if is_full || self.records >= STEP_RECORDS {
            self.next = Key::new(key.to_vec()).ok();
            return ControlFlow::Break(());
        }
        self.records += 1;
        let noted = match kind {
            Kind::Upload => self.note_upload(filter, key, value),
            _ => self.note_version(filter, kind, key, value),
        };
        if let Err(error) = noted {
            tracing::warn!(record = %key.escape_ascii(), %error, "a version gets no new key");
            self.damaged += 1;
        }
        ControlFlow::Continue(())
    }

    fn note_version(
        &mut self,
        filter: &SealFilter<'_>,
        kind: Kind,
        key: &[u8],
        value: &[u8],
    ) -> Result<(), Undecodable> {
        self.examined += 1;
        let Version::Object(object) = Version::decode(value)? else { return Ok(()) };
        let place = match kind {
            Kind::Current => object::parse_key(key).map(|(bucket, key)| (bucket, key.to_owned())),
            _ => version::parse_key(key, kind).map(|(bucket, key, _)| (bucket, key)),
        };
        if let Some((bucket, key)) = place
            && filter.passes(bucket, object.seal.as_ref())
        {
            self.versions.push((bucket, key, object.version));
            self.version_bytes += object.len;
        }
        Ok(())
    }

    fn note_upload(
        &mut self,
        filter: &SealFilter<'_>,
        key: &[u8],
        value: &[u8],
    ) -> Result<(), Undecodable> {
        let Upload { seal, is_closed, .. } = Upload::decode(value)?;
        if let Some(seal) = seal.filter(|_| !is_closed)
            && let Some((bucket, ..)) = upload::parse_key(key)
            && filter.passes(bucket, Some(&seal))
        {
            self.uploads.push((bucket, seal));
        }
        Ok(())
    }
}

impl BacklogSealer {
    pub(crate) fn new(engine: Engine) -> Self {
        Self { engine, gauge: Gauge { unit: "versions", ..Gauge::default() } }
    }

    async fn advance(&mut self) -> Result<Progress, Failure> {
        let Some(RunningScan { kind, mut scan, revision }) = self.next_scan().await? else {
            self.gauge.round = None;
            return Ok(Progress::Idle(POLL));
        };
        let goal = match scan.rewrite {
            Some(rewrite) => SealGoal::ExposedBefore(KeyGeneration::new(rewrite.key_generation)),
            None => SealGoal::Plain,
        };
        let page = self.read_page(goal, scan.position()).await?;
        for (bucket, key, id) in &page.versions {
            self.seal(Place { home: Home::of(*bucket), key }, *id, goal, &mut scan).await?;
        }
        if let Some(rewrite) = &mut scan.rewrite {
            self.count_uploads(&page, rewrite).await?;
        }
        scan.failed += page.damaged;
        scan.examined += page.examined;
        scan.advance(page.next.as_ref(), self.engine.now());
        if self.engine.save_scan(kind, &scan, Some(revision)).await? && scan.ended_at_ms.is_some() {
            tracing::info!(
                ?kind,
                sealed = scan.sealed,
                failed = scan.failed,
                "the sealing scan has ended"
            );
        }
        // The total is an estimate, from the last census.
        let census = self.engine.metrics_snapshot();
        let total = census.objects + census.noncurrent;
        self.gauge.round = Some((scan.examined, total.max(scan.examined + 1)));
        self.gauge.done += page.examined;
        Ok(Progress::More)
    }

    /// The scan that may work now.
    async fn next_scan(&self) -> Result<Option<RunningScan>, Failure> {
        for kind in [ScanKind::Exposed, ScanKind::Plain] {
            let found = self.engine.read_scan(kind).await?;
            if let Some((scan, revision)) = found.filter(|(scan, _)| scan.ended_at_ms.is_none()) {
                let rests = kind == ScanKind::Plain && self.engine.is_encryption_off().await?;
                return Ok((!rests).then_some(RunningScan { kind, scan, revision }));
            }
        }
        Ok(None)
    }

    async fn read_page(&self, goal: SealGoal, from: Option<Key>) -> Result<ScanPage, Failure> {
        let inner = &self.engine.inner;
        let _turn = inner.throttle.turn(Urgency::Upkeep).await;
        let filter = SealFilter { goal, keys: &inner.keys };
        let mut page = ScanPage::default();
        let mut visit = |kind, key: &[u8], value: &[u8], _| page.examine(&filter, kind, key, value);
        let mut kinds = vec![Kind::Current, Kind::Noncurrent, Kind::Kept];
        if goal != SealGoal::Plain {
            kinds.push(Kind::Upload);
        }
        let piece = visit_piece(&*inner.kv, &kinds, from.as_ref(), &mut visit).await?;
        page.next = page.next.or(piece);
        Ok(page)
    }

    /// A version that cannot be read or written is counted and skipped. Any other failure repeats the step.
    async fn seal(
        &self,
        place: Place<'_>,
        id: VersionId,
        goal: SealGoal,
        scan: &mut SealingScan,
    ) -> Result<(), Failure> {
        match self.engine.seal_version(place, id, goal).await {
            Ok(SealOutcome::Sealed(len)) => {
                scan.sealed += 1;
                scan.sealed_bytes += len;
                scan.needs_pass = true;
            }
            Ok(SealOutcome::Changed) | Err(Failure::Contended) => scan.needs_pass = true,
            Ok(SealOutcome::Needless) | Err(Failure::NoSuchBucket) => {}
            Err(
                failure @ (Failure::Read(_)
                | Failure::Store(_)
                | Failure::Damaged(_)
                | Failure::Snapshot(SnapshotError::ForkFailed)
                | Failure::Seal(SealError::TooManyKeys(_) | SealError::NoSuchKey(_))),
            ) => {
                let (bucket, key) = (place.home.bucket(), place.key);
                tracing::warn!(%bucket, key, version = %id, %failure, "a version gets no new key");
                scan.failed += 1;
            }
            Err(failure) => return Err(failure),
        }
        Ok(())
    }

    /// An upload keeps its data key, which its stored parts need. So the scan can only report it.
    async fn count_uploads(
        &self,
        page: &ScanPage,
        rewrite: &mut RewriteState,
    ) -> Result<(), Failure> {
        let generation = KeyGeneration::new(rewrite.key_generation);
        for (bucket, seal) in &page.uploads {
            match self.engine.exposed_key(*bucket, seal, generation).await {
                Ok(None) => {}
                Ok(Some(_)) | Err(Failure::Damaged(_)) => rewrite.uploads += 1,
                Err(failure) => return Err(failure),
            }
        }
        Ok(())
    }
}

#[async_trait::async_trait]
impl Worker for BacklogSealer {
    fn name(&self) -> &'static str {
        "seal"
    }

    fn about(&self) -> &'static str {
        "gives objects new data keys, after `undercroft upgrade seal` or `undercroft key rewrite`"
    }

    async fn step(&mut self) -> Result<Progress, String> {
        self.advance().await.map_err(|failure| failure.to_string())
    }

    fn gauge(&self) -> Gauge {
        self.gauge
    }
}
