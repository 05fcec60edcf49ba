//! Stores the lifecycle rules of buckets and applies them.
//!
//! `worker` chooses the bucket, `page` reads and judges its next records, and `apply` commits the due actions. Not here: the
//! meaning of rules (crate `lifecycle`), and the moving of bytes.

mod apply;
mod empty_filters;
mod page;
mod preview;
mod worker;

use lifecycle::{ExpiryDate, InvalidRules, LifecycleRules, RuleCalendar, VersionFacts};
use object_records::lifecycle_scan::{self, LifecycleScan};
use object_records::object::Object;
use object_records::setting::BucketSetting;
use object_records::{Home, Record as _};
use tenancy::Authorized;
use tenancy::action::{GetLifecycleConfiguration, PutLifecycleConfiguration};
use types::{StorageClass, UnixMillis};

pub(crate) use worker::LifecycleWorker;

use crate::engine::Engine;
use crate::error::Failure;
use crate::metadata::bucket_settings::{BucketState, SettingCache, SettingRecord};
use crate::metadata::ledger::Ledger;

/// The reason why lifecycle rules were not stored.
#[derive(Debug, thiserror::Error)]
pub enum PutLifecycleError {
    /// The rules contradict themselves or exceed a limit.
    #[error(transparent)]
    Invalid(#[from] InvalidRules),
    /// A transition names a class that no object can move to.
    #[error("objects cannot transition to the storage class {0}")]
    UnknownTarget(StorageClass),
    /// Any operation can fail in these ways.
    #[error(transparent)]
    Failure(#[from] Failure),
}

/// The rules that replies consult, by bucket.
pub(crate) type ExpiryState = SettingCache<LifecycleRules>;

impl SettingRecord for LifecycleRules {
    const SETTING: BucketSetting = BucketSetting::Lifecycle;

    fn cached_bytes(&self) -> usize {
        self.memory_bytes()
    }

    fn on_change(ledger: &mut Ledger, home: Home, exists: bool) {
        let key = lifecycle_scan::key(home.bucket());
        if exists { ledger.put(key, LifecycleScan::REQUESTED.encode()) } else { ledger.delete(key) }
    }
}

impl Engine {
    /// Replaces the lifecycle rules of a bucket. A rule with an empty id gets a random one.
    ///
    /// # Errors
    /// [`PutLifecycleError`].
    #[runtime::boxed]
    pub async fn put_lifecycle(
        &self,
        proof: Authorized<PutLifecycleConfiguration>,
        mut rules: LifecycleRules,
    ) -> Result<(), PutLifecycleError> {
        for rule in rules.rules.iter_mut().filter(|rule| rule.id.is_empty()) {
            rule.id = format!("{:032x}", self.inner.runtime.entropy.u128());
        }
        rules.validate()?;
        let classes = self.storage_classes().await?;
        let own: Vec<_> = classes.into_iter().map(|class| class.name).collect();
        if let Some(class) = rules.unknown_target(&own) {
            return Err(PutLifecycleError::UnknownTarget(class.clone()));
        }
        let home = Home::of(proof.into_resource().id);
        Ok(self.change_setting::<_, Failure>(home, |_| Ok(Some(rules.clone()))).await?)
    }

    /// Removes the lifecycle rules of a bucket, if it has any.
    ///
    /// # Errors
    /// [`Failure`].
    #[runtime::boxed]
    pub async fn delete_lifecycle(
        &self,
        proof: Authorized<PutLifecycleConfiguration>,
    ) -> Result<(), Failure> {
        let home = Home::of(proof.into_resource().id);
        self.change_setting::<LifecycleRules, Failure>(home, |_| Ok(None)).await
    }

    /// The lifecycle rules of a bucket.
    ///
    /// # Errors
    /// [`Failure`].
    #[runtime::boxed]
    pub async fn get_lifecycle(
        &self,
        proof: Authorized<GetLifecycleConfiguration>,
    ) -> Result<Option<LifecycleRules>, Failure> {
        Ok(self.read_setting(Home::of(proof.into_resource().id)).await?.1)
    }

    /// The expiry of a current object, for a reply. It never fails the request: a write has committed already.
    pub(crate) async fn expiry_of(
        &self,
        bucket: &BucketState,
        key: &str,
        object: &Object,
    ) -> Option<ExpiryDate> {
        let rules = self.inner.expiry.get(self, bucket).await.ok()??;
        rules.expiry(&listed_object(key, object), RuleCalendar::REAL)
    }

    /// As [`Self::expiry_of`], for an upload.
    pub(crate) async fn abort_date_of(
        &self,
        bucket: &BucketState,
        key: &str,
        initiated: UnixMillis,
    ) -> Option<ExpiryDate> {
        let rules = self.inner.expiry.get(self, bucket).await.ok()??;
        rules.abort(key, initiated, RuleCalendar::REAL)
    }

    fn rule_calendar(&self) -> RuleCalendar {
        RuleCalendar::with_day(self.inner.options.day)
    }
}

fn listed_object<'a>(key: &'a str, object: &'a Object) -> VersionFacts<'a> {
    let Object { last_modified: written, len, .. } = *object;
    VersionFacts { key, written, len, tags: &object.tags, class: Some(&object.class) }
}
