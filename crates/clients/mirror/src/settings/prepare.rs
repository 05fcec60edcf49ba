//! Before the objects: creates the target's bucket, and finds the settings that it still awaits.

use std::collections::BTreeSet;

use futures::StreamExt as _;
use http::Method;
use s3_client::Observed;
use xml::Element;

use super::BucketSettings;
use super::document::{Setting, SettingDocument};
use super::target::TargetBucket;
use crate::fault::{MirrorResult, retry};
use crate::plan::{Harm, Permit};
use crate::report::{Findings, Severity};
use crate::stores::{MirrorTarget, StoreKind};

/// The features that a bucket needs for the source's versions.
#[derive(Clone, Copy)]
struct BucketNeeds {
    lock: bool,
    versioning: bool,
}

impl BucketSettings<'_> {
    /// Creates the target's bucket, ready for the source's versions. Returns whether it has versioning.
    pub(crate) async fn prepare(&mut self) -> MirrorResult<bool> {
        let job = self.job;
        let pair = self.pair;
        let permit = job.mandate().judge(Harm::None);
        let bucket = match &job.target {
            MirrorTarget::Folder(_) if permit.is_err() => return Ok(false),
            MirrorTarget::Folder(folder) => {
                job.source.require(&pair.from).await?;
                return folder.ensure_folder(&pair.to).map(|()| false);
            }
            MirrorTarget::Server(server) => TargetBucket { server, name: &pair.to.bucket },
        };
        let lock = self.source_has(Setting::ObjectLock).await?;
        let versioning =
            lock || (job.keeps_versions() && self.source_has(Setting::Versioning).await?);
        let needs = BucketNeeds { lock, versioning };
        let client = bucket.server.client(bucket.name);
        let exists = match bucket.server.send(|| client.bucket(Method::HEAD)).await {
            Err(fault) if fault.is_gone() => false,
            found => found.map(|_| true)?,
        };
        let Ok(permit) = permit else {
            if !exists {
                self.note(Severity::Differs, "the target lacks the bucket");
                return Ok(false);
            }
            job.pending_settings.add(bucket.name, []);
            return Ok(bucket.require_known(Setting::Versioning).await?.is_some());
        };
        let known = job.pending_settings.of(bucket.name);
        if !exists {
            Box::pin(self.create(bucket, needs)).await?;
        } else if known.is_none() && self.copies_settings() {
            let pending = Box::pin(self.find_pending(bucket)).await?;
            job.pending_settings.add(bucket.name, pending);
        }
        Box::pin(self.close_if_new(bucket, &permit)).await?;
        let is_versioned = Box::pin(self.enable(bucket, needs, &permit)).await?;
        if self.copies_settings() && job.pending_settings.of(bucket.name) != known {
            Box::pin(self.begin(bucket, &permit)).await?;
        }
        Ok(is_versioned)
    }

    /// An unknown setting turns nothing on.
    async fn source_has(&mut self, setting: Setting) -> MirrorResult<bool> {
        let found = self.read_source(setting).await?;
        // For a whole bucket, `finish` names it.
        if let Observed::Unknown(cause) = &found
            && !self.copies_settings()
        {
            self.note_unknown(setting.name(), cause);
        }
        Ok(matches!(found, Observed::Present(_)))
    }

    async fn create(&self, bucket: TargetBucket<'_>, needs: BucketNeeds) -> MirrorResult<()> {
        self.job.source.require(&self.pair.from).await?;
        // This comes first, because a signal may end the pass during the request.
        self.job.pending_settings.add(bucket.name, Setting::ALL);
        let client = bucket.server.client(bucket.name);
        let attempt = || async {
            client
                .create_bucket(|request| {
                    request.header("x-amz-bucket-object-lock-enabled", needs.lock.to_string())
                })
                .await
                .map_err(|error| bucket.server.fault(error))
        };
        match retry(&*self.job.clock, attempt).await {
            Err(fault) if fault.code == "BucketAlreadyOwnedByYou" => Ok(()),
            outcome => outcome,
        }
    }

    /// An empty bucket may be new, or emptied by an owner who has also removed its policy or its lifecycle rules. So it
    /// awaits only its encryption, which must precede the objects.
    async fn find_pending(&self, bucket: TargetBucket<'_>) -> MirrorResult<BTreeSet<Setting>> {
        let mut pending = bucket.read_pending().await?;
        let awaits_objects =
            self.job.target.store().list(self.pair.to.clone()).next().await.is_none()
                && matches!(
                    self.job.source.clone().list(self.pair.from.clone()).next().await,
                    Some(Ok(_))
                );
        if awaits_objects {
            pending.insert(Setting::Encryption);
        }
        Ok(pending)
    }

    /// Turns on versioning and the lock where they are needed. Returns whether the bucket has versioning.
    async fn enable(
        &self,
        bucket: TargetBucket<'_>,
        needs: BucketNeeds,
        permit: &Permit,
    ) -> MirrorResult<bool> {
        let stored = bucket.require_known(Setting::Versioning).await?;
        let is_suspended = stored.as_ref().is_some_and(|it| it.at("Status") != "Enabled");
        // MinIO takes versions only while versioning is enabled.
        let must_resume = is_suspended && (needs.lock || bucket.server.kind == StoreKind::Minio);
        if needs.versioning && (stored.is_none() || must_resume) {
            // At the end it takes the source's status.
            self.job.pending_settings.add(bucket.name, [Setting::Versioning]);
            bucket
                .put(Setting::Versioning, &SettingDocument::versioning("Enabled"), permit)
                .await?;
            if must_resume {
                let cause =
                    "its suspended versioning was enabled, so that the target takes versions";
                self.job.remark(Severity::Note, cause, &self.pair.name());
            }
        }
        if needs.lock && bucket.require_known(Setting::ObjectLock).await?.is_none() {
            let root = Element::branch(
                "ObjectLockConfiguration",
                [Element::leaf("ObjectLockEnabled", "Enabled")],
            );
            self.job.pending_settings.add(bucket.name, [Setting::ObjectLock]);
            bucket.put(Setting::ObjectLock, &SettingDocument::Xml(root), permit).await?;
        }
        Ok(needs.versioning || stored.is_some())
    }

    /// Records the pending settings for a run that follows a kill, and copies the encryption.
    async fn begin(&self, bucket: TargetBucket<'_>, permit: &Permit) -> MirrorResult<()> {
        let pending = self.job.pending_settings.of(bucket.name).unwrap_or_default();
        if !pending.is_empty() {
            bucket.store_pending(&pending, permit).await?;
        }
        // `finish` compares the encryption again, and reports.
        let mut findings = Findings::default();
        let mut quiet = BucketSettings { job: self.job, pair: self.pair, findings: &mut findings };
        quiet.carry(bucket, Setting::Encryption).await.map(drop)
    }
}
