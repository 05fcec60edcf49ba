//! The worker `seal`: once an operator starts it, it scans all versions and seals those that were stored in plain bytes.
//!
//! A version may move behind the scan's position, as when it becomes current again. So passes repeat until one finds nothing to
//! do. It rests while default encryption is off. Each site of a pair seals its own copies.
//! Not here: sealing one version (`transition/seal.rs`).

use std::ops::ControlFlow;
use std::time::Duration;

use kv::{Batch, Key, control};
use object_records::sealing_scan::{self, SealingScan};
use object_records::version::{self, Version};
use object_records::{Home, Kind, Place, Record as _, object};
use runtime::{Gauge, Progress, Urgency, Worker};
use types::{BucketId, Revision, VersionId};

use crate::engine::Engine;
use crate::error::Failure;
use crate::metadata::scan::visit_piece;

/// The pause between looks for an operator's order.
const POLL: Duration = Duration::from_secs(10);
/// A step ends after it has examined this many versions, or found this many unsealed versions or bytes.
const STEP_EXAMINED: u64 = 4096;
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
        kv::transact(&self.inner.runtime, || async {
            let [found] = self.look([sealing_scan::key()?]).await?;
            let former = found.as_ref().and_then(|found| SealingScan::decode(&found.value).ok());
            if let Some(running) = former.filter(|scan| scan.ended_at_ms.is_none()) {
                return Ok(Some(running));
            }
            let (v, began_at_ms) = (control::FORMAT_VERSION, self.now());
            let scan = SealingScan { v, began_at_ms, ..SealingScan::default() };
            let is_saved = self.save_sealing(&scan, found.map(|found| found.revision)).await?;
            Ok(is_saved.then_some(scan))
        })
        .await
    }

    /// The running or the last scan; `None` if none was ever started.
    ///
    /// # Errors
    /// Those of the store.
    #[runtime::boxed]
    pub async fn sealing_progress(&self) -> Result<Option<SealingScan>, Failure> {
        Ok(self.read_sealing().await?.map(|(scan, _)| scan))
    }

    async fn read_sealing(&self) -> Result<Option<(SealingScan, Revision)>, Failure> {
        Ok(control::read(&*self.inner.kv, &sealing_scan::key()?).await?)
    }

    /// `false` if another process has changed the record since it was `read`.
    async fn save_sealing(
        &self,
        scan: &SealingScan,
        read: Option<Revision>,
    ) -> Result<bool, Failure> {
        let mut batch = Batch::default();
        control::put(&mut batch, sealing_scan::key()?, read, scan)?;
        Ok(self.commit_once(batch).await?.is_committed())
    }
}

/// See the module.
pub(crate) struct BacklogSealer {
    engine: Engine,
    gauge: Gauge,
}

/// One step's part of the key space.
#[derive(Default)]
struct ScanPage {
    examined: u64,
    damaged: u64,
    unsealed: Vec<(BucketId, String, VersionId)>,
    unsealed_bytes: u64,
    next: Option<Key>,
}

impl ScanPage {
    fn examine(&mut self, kind: Kind, key: &[u8], value: &[u8]) -> ControlFlow<()> {
        let is_full = self.unsealed.len() >= STEP_VERSIONS || self.unsealed_bytes >= STEP_BYTES;
        if is_full || self.examined >= STEP_EXAMINED {
            self.next = Key::new(key.to_vec()).ok();
            return ControlFlow::Break(());
        }
        self.examined += 1;
        let place = || match kind {
            Kind::Current => object::parse_key(key).map(|(bucket, key)| (bucket, key.to_owned())),
            _ => version::parse_key(key, kind).map(|(bucket, key, _)| (bucket, key)),
        };
        match Version::decode(value) {
            Ok(Version::Object(object)) if object.seal.is_none() => {
                self.unsealed.extend(place().map(|(bucket, key)| (bucket, key, object.version)));
                self.unsealed_bytes += object.len;
            }
            Ok(_) => {}
            Err(error) => {
                tracing::warn!(record = %key.escape_ascii(), %error, "a version stays unsealed");
                self.damaged += 1;
            }
        }
        ControlFlow::Continue(())
    }
}

impl BacklogSealer {
    pub(crate) fn new(engine: Engine) -> Self {
        Self { engine, gauge: Gauge { unit: "versions", ..Gauge::default() } }
    }

    async fn advance(&mut self) -> Result<Progress, Failure> {
        let found = self.engine.read_sealing().await?;
        let Some((mut scan, revision)) = found.filter(|(scan, _)| scan.ended_at_ms.is_none())
        else {
            self.gauge.round = None;
            return Ok(Progress::Idle(POLL));
        };
        if self.engine.is_encryption_off().await? {
            self.gauge.round = None;
            return Ok(Progress::Idle(POLL));
        }
        let page = self.read_page(scan.position()).await?;
        for (bucket, key, id) in &page.unsealed {
            self.seal(Place { home: Home::of(*bucket), key }, *id, &mut scan).await?;
        }
        scan.failed += page.damaged;
        scan.examined += page.examined;
        scan.advance(page.next.as_ref(), self.engine.now());
        if self.engine.save_sealing(&scan, Some(revision)).await? && scan.ended_at_ms.is_some() {
            tracing::info!(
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

    async fn read_page(&self, from: Option<Key>) -> Result<ScanPage, Failure> {
        let inner = &self.engine.inner;
        let _turn = inner.throttle.turn(Urgency::Upkeep).await;
        let mut page = ScanPage::default();
        let mut visit = |kind, key: &[u8], value: &[u8], _| page.examine(kind, key, value);
        let kinds = [Kind::Current, Kind::Noncurrent, Kind::Kept];
        let piece = visit_piece(&*inner.kv, &kinds, from.as_ref(), &mut visit).await?;
        page.next = page.next.or(piece);
        Ok(page)
    }

    /// A version that cannot be read or written is counted and skipped. Any other failure repeats the step.
    async fn seal(
        &self,
        place: Place<'_>,
        id: VersionId,
        scan: &mut SealingScan,
    ) -> Result<(), Failure> {
        match self.engine.seal_version(place, id).await {
            Ok(Some(len)) => {
                scan.sealed += 1;
                scan.sealed_bytes += len;
                scan.needs_pass = true;
            }
            Ok(None) | Err(Failure::Contended) => scan.needs_pass = true,
            Err(Failure::NoSuchBucket) => {}
            Err(failure @ (Failure::Read(_) | Failure::Store(_) | Failure::Damaged(_))) => {
                let (bucket, key) = (place.home.bucket(), place.key);
                tracing::warn!(%bucket, key, version = %id, %failure, "a version stays unsealed");
                scan.failed += 1;
            }
            Err(failure) => return Err(failure),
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
        "seals the objects that were stored without encryption, after `undercroft upgrade seal`"
    }

    async fn step(&mut self) -> Result<Progress, String> {
        self.advance().await.map_err(|failure| failure.to_string())
    }

    fn gauge(&self) -> Gauge {
        self.gauge
    }
}
