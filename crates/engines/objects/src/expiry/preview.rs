//! Gives services the facts that rules decide on, so that they can predict a rule's effect. It checks no permission.

use std::time::Duration;

use erasure::Geometry;
use kv::Direction;
use lifecycle::{LifecycleRules, VersionFacts};
use object_records::version::Version;
use object_records::{Home, Record as _, object};
use placement::DriveTier;
use types::{BucketId, StorageClass};

use super::listed_object;
use crate::engine::Engine;
use crate::error::Failure;

const PAGE_OBJECTS: usize = 1000;

impl Engine {
    /// The length of a day of lifecycle rules.
    pub fn lifecycle_day(&self) -> Duration {
        self.inner.options.day
    }

    /// The rules of a bucket, which may be none.
    ///
    /// # Errors
    /// [`Failure`].
    #[runtime::boxed]
    pub async fn lifecycle_rules(&self, bucket: BucketId) -> Result<LifecycleRules, Failure> {
        Ok(self.read_setting::<LifecycleRules>(Home::of(bucket)).await?.1.unwrap_or_default())
    }

    /// The tier and the geometry that a transition to `class` gives, and whether reads then need a restore.
    ///
    /// # Errors
    /// [`Failure::NoSuchClass`], and those of the metadata.
    #[runtime::boxed]
    pub async fn transition_target(
        &self,
        class: &StorageClass,
    ) -> Result<(DriveTier, Geometry, bool), Failure> {
        // A named class does not depend on the bucket.
        let asked = self.choose_class(Home::of(BucketId::new(0)), Some(class.clone())).await?.asked;
        Ok((asked.tier, self.topology().wanted(asked), self.is_archive(class)))
    }

    /// Visits a page of the current objects whose keys follow `after`, except damaged records. Returns the `after` of the
    /// next page, or `None` at the end.
    ///
    /// # Errors
    /// [`Failure`].
    #[runtime::boxed]
    pub async fn visit_current(
        &self,
        bucket: BucketId,
        after: &str,
        visit: &mut (dyn FnMut(&VersionFacts<'_>) + Send),
    ) -> Result<Option<String>, Failure> {
        let home = Home::of(bucket);
        let start = object::raw_key(home, after.as_bytes()).successor();
        let Some(range) = object::range(home, "").starting_at(start) else { return Ok(None) };
        let page = self.inner.kv.scan(&range, PAGE_OBJECTS, Direction::Forward).await?;
        let mut last = None;
        for entry in &page.entries {
            let Some((_, key)) = object::parse_key(entry.key.as_bytes()) else { continue };
            if let Ok(Version::Object(object)) = Version::decode(&entry.value) {
                visit(&listed_object(key, &object));
            }
            last = Some(key);
        }
        Ok(last.filter(|_| page.more).map(str::to_owned))
    }
}
