//! The buckets' part in a pair of sites.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use kv::Kv;
use object_records::site::{KeepingCause, KeptBucket, SiteMark};
use objects::{Engine, SiteError};
use runtime::Runtime;
use standby::{
    CopyExamination, Kept, KeptCause, PartError, PartMode, SendProgress, Shortfall, SiteLink,
    SitePart,
};
use tenancy::site::SiteRecord;
use tokio::sync::Mutex;
use types::{AccountId, BucketName, ErrorKind};

use crate::backlog::Notes;
use crate::fault::part_error;
use crate::left_behind::left_behind;
use crate::line::{Handles, Line};
use crate::receiver::Receiver;
use crate::sender::Sender;
use crate::tuning::Tuning;
use crate::{search, wire};

/// The work of one call of [`SitePart::expire_kept`].
const EXPIRY_TIME: Duration = Duration::from_secs(1);
/// The pause between two searches for abandoned transfers.
const SWEEP_PAUSE: Duration = Duration::from_secs(3600);
/// The buckets that [`SitePart::contents`] names.
const CONTENTS_MAX: usize = 5;

/// Sends a primary's buckets with their settings and versions, and receives them at a standby.
pub struct BucketsPart {
    handles: Arc<Handles>,
    receiver: Receiver,
    sender: Mutex<Option<Sender>>,
    /// The next search for abandoned transfers, on the monotonic clock.
    sweeps_at: Mutex<Duration>,
}

impl BucketsPart {
    /// Consumers drop an event whose sequencer is below one that they have seen, also from the other site.
    async fn lift_sequencers(&self, mode: PartMode, site: &SiteRecord) -> Result<(), PartError> {
        let Handles { engine, kv, runtime, .. } = &*self.handles;
        let occasion = match mode {
            PartMode::Leading if site.epoch > 1 => format!("{}/{}", site.pair, site.epoch),
            PartMode::Alone => site.pair.clone(),
            PartMode::Leading | PartMode::Frozen | PartMode::Following => return Ok(()),
        };
        let lift = || async {
            let now = runtime.clock.timestamp();
            let batch = feed::takeover_batch(&**kv, &occasion, site.epoch, now).await?;
            let Some(batch) = batch else { return Ok(Some(())) };
            Ok::<_, kv::KvError>(
                kv::commit_known(&**kv, engine.next_batch_id(), batch).await?.map(drop),
            )
        };
        Ok(kv::transact(runtime, lift).await?)
    }

    /// For the buckets of `engine`, whose records are in `kv`.
    pub fn new(engine: Engine, kv: Arc<dyn Kv>, runtime: Runtime) -> Self {
        Self::tuned(engine, kv, runtime, Tuning::STANDARD)
    }

    pub(crate) fn tuned(engine: Engine, kv: Arc<dyn Kv>, runtime: Runtime, tuning: Tuning) -> Self {
        let handles = Arc::new(Handles::new(engine, kv, runtime, tuning));
        Self {
            receiver: Receiver::new(handles.clone()),
            handles,
            sender: Mutex::default(),
            sweeps_at: Mutex::default(),
        }
    }

    async fn find_kept(&self, kept: &Kept) -> Result<KeptBucket, PartError> {
        let all = self.handles.engine.kept_buckets().await?;
        all.into_iter()
            .find(|it| id_of(it) == kept.id)
            .ok_or_else(|| part_error(SiteError::NotKept))
    }
}

fn id_of(kept: &KeptBucket) -> String {
    format!("bucket-{}", kept.bucket)
}

fn shown(kept: &KeptBucket, size_bytes: u64) -> Kept {
    let cause = match kept.cause {
        _ if kept.goes_with_its_source() => KeptCause::Removed,
        KeepingCause::Deleted | KeepingCause::Removed => KeptCause::Deleted,
        KeepingCause::Unsent => KeptCause::Unsent,
    };
    Kept {
        id: id_of(kept),
        kind: "bucket".to_owned(),
        name: kept.shown_as.as_ref().unwrap_or(&kept.name).to_string(),
        account: kept.account,
        cause,
        size_bytes: Some(size_bytes),
        kept_at: kept.kept_at_ms,
        expires_at: kept.discard.as_ref().and_then(|it| it.again_at_ms).or(kept.expires_at_ms),
    }
}

#[async_trait::async_trait]
impl SitePart for BucketsPart {
    fn name(&self) -> &'static str {
        wire::PART
    }

    async fn set_mode(&self, mode: PartMode, site: &SiteRecord) -> Result<(), PartError> {
        let Handles { engine, runtime, .. } = &*self.handles;
        let mark = match mode {
            PartMode::Alone => SiteMark::Alone,
            PartMode::Leading => SiteMark::Leading,
            PartMode::Frozen => SiteMark::Frozen,
            PartMode::Following => SiteMark::Following,
        };
        // Before the marks let a client write.
        self.lift_sequencers(mode, site).await?;
        // After a switchover both sites are equal. After a promotion the copy rises, which voids these notes.
        let in_step = Notes { compared_at_ms: Some(runtime.clock.now()), ..Notes::new(site) };
        let in_step =
            serde_json::to_value(in_step).map_err(|it| PartError::new(ErrorKind::Internal, it))?;
        engine.mark_buckets(mark, site, &in_step).await.map_err(part_error)?;
        if matches!(mode, PartMode::Alone | PartMode::Following)
            && let Ok(mut sender) = self.sender.try_lock()
        {
            *sender = None;
        }
        match mode {
            // No later call of `expire_kept` is certain.
            PartMode::Alone => engine.sweep_stages().await.map_err(part_error)?,
            PartMode::Leading => *self.sweeps_at.lock().await = Duration::ZERO,
            PartMode::Frozen | PartMode::Following => {}
        }
        Ok(())
    }

    async fn send(&self, link: &SiteLink, site: &SiteRecord) -> Result<SendProgress, PartError> {
        let mut sender = self.sender.lock().await;
        sender.take_if(|sender| !sender.serves(site));
        let line = Line {
            handles: self.handles.clone(),
            link: link.clone(),
            site: Arc::new(site.clone()),
        };
        sender.get_or_insert_with(|| Sender::new(site.clone())).step(&line).await
    }

    async fn receive(
        &self,
        site: &SiteRecord,
        call: &str,
        body: Bytes,
    ) -> Result<Bytes, PartError> {
        self.receiver.receive(site, call, body).await
    }

    async fn spot_check(&self, time: Duration) -> Result<(), PartError> {
        self.handles.engine.spot_check(time).await.map_err(part_error)
    }

    async fn examine(&self) -> Result<Option<CopyExamination>, PartError> {
        search::examine(&self.handles).await.map(Some)
    }

    async fn left_behind(&self) -> Result<Vec<Shortfall>, PartError> {
        left_behind(&self.handles.engine, &*self.handles.kv).await.map_err(part_error)
    }

    async fn contents(&self) -> Result<Vec<String>, PartError> {
        let survey = self.handles.engine.survey_buckets().await.map_err(part_error)?;
        let names = survey.buckets.iter().map(|bucket| &bucket.name).chain(&survey.damaged);
        Ok(names.take(CONTENTS_MAX).map(|name| format!("bucket {name}")).collect())
    }

    async fn kept(&self) -> Result<Vec<Kept>, PartError> {
        let engine = &self.handles.engine;
        let all = engine.kept_buckets().await?;
        let mut listed: Vec<Kept> = Vec::new();
        for of_source in all.chunk_by(|one, other| one.source == other.source) {
            let whole = of_source.first().filter(|it| it.number == 0).map(|_| listed.len());
            for kept in of_source {
                let size_bytes = engine.kept_bytes(kept).await.map_err(part_error)?;
                let kept = shown(kept, size_bytes);
                // Collected removals come back, and go, with their deleted bucket.
                match whole
                    .filter(|_| kept.cause == KeptCause::Removed)
                    .and_then(|at| listed.get_mut(at))
                {
                    Some(whole) => whole.size_bytes = whole.size_bytes.map(|own| own + size_bytes),
                    None => listed.push(kept),
                }
            }
        }
        Ok(listed)
    }

    async fn hide_leftovers(&self, site: &SiteRecord, account: AccountId) -> Result<(), PartError> {
        let engine = &self.handles.engine;
        for bucket in engine.survey_buckets().await.map_err(part_error)?.buckets {
            // The primary knows neither a recovered bucket nor an unfinished fork, so it drops neither.
            let is_own = bucket.flags.site.mark == SiteMark::Aside || bucket.flags.is_filling;
            if bucket.owner == account && is_own {
                let dropped = engine.drop_followed(site, &bucket.name, bucket.identity());
                dropped.await.map_err(part_error)?;
            }
        }
        Ok(())
    }

    async fn expire_kept(&self, site: &SiteRecord) -> Result<(), PartError> {
        let engine = &self.handles.engine;
        let now = self.handles.now();
        let is_due = {
            let mut sweeps_at = self.sweeps_at.lock().await;
            let is_due = *sweeps_at <= now;
            if is_due {
                *sweeps_at = now + SWEEP_PAUSE;
            }
            is_due
        };
        if is_due {
            engine.sweep_stages().await.map_err(part_error)?;
        }
        let expired = engine.expire_kept_buckets(EXPIRY_TIME).await.map_err(part_error);
        // The job that does this at a primary rests here, because it also fills forks.
        if site.refusal().is_some() {
            engine.free_deleted_snapshots(EXPIRY_TIME).await.map_err(part_error)?;
        }
        expired
    }

    async fn recover(&self, kept: &Kept, name: &str) -> Result<(), PartError> {
        let name =
            BucketName::new(name).map_err(|error| PartError::new(ErrorKind::Invalid, error))?;
        self.handles
            .engine
            .recover_bucket(&self.find_kept(kept).await?, &name)
            .await
            .map_err(part_error)
    }

    async fn discard(&self, kept: &Kept) -> Result<(), PartError> {
        self.handles.engine.discard_bucket(&self.find_kept(kept).await?).await.map_err(part_error)
    }
}
