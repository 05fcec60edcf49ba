//! Finds stored rules whose filter is an empty `And`. They act on the whole bucket, which their authors rarely meant.

use kv::{Cursor, KeyRange, KvError, control};
use lifecycle::LifecycleRules;
use object_records::bucket::{self, Bucket};
use object_records::setting::{self, BucketSetting};
use object_records::{Home, Record as _, lifecycle_scan};
use types::{BucketId, BucketName};

use crate::engine::Engine;
use crate::error::Failure;

impl Engine {
    /// The buckets that have lifecycle rules.
    ///
    /// # Errors
    /// Those of the store.
    #[runtime::boxed]
    pub async fn buckets_with_rules(&self) -> Result<Vec<BucketId>, KvError> {
        let all = KeyRange::prefix(&control::LIFECYCLE_SCAN.prefix(&[])?);
        let (mut cursor, mut buckets) = (Cursor::live(&*self.inner.kv, all), Vec::new());
        while let Some(entry) = cursor.next().await? {
            buckets.extend(lifecycle_scan::parse_key(entry.key.as_bytes()));
        }
        Ok(buckets)
    }

    /// The bucket's name and the id of each of its enabled rules with an empty `And`. Damaged records give none.
    ///
    /// # Errors
    /// Those of the store.
    #[runtime::boxed]
    pub async fn rules_with_empty_and(
        &self,
        id: BucketId,
    ) -> Result<Vec<(BucketName, String)>, Failure> {
        let home = Home::of(id);
        let [bucket, rules] =
            self.look([bucket::key(home), setting::key(home, BucketSetting::Lifecycle)]).await?;
        let bucket = bucket.and_then(|it| Bucket::decode(&it.value).ok());
        let rules = rules.and_then(|it| LifecycleRules::decode(&it.value).ok());
        let Some((bucket, LifecycleRules { mut rules, .. })) = bucket.zip(rules) else {
            return Ok(Vec::new());
        };
        rules.retain(|rule| rule.is_enabled && rule.filter.is_empty_conjunction());
        Ok(rules.into_iter().map(|rule| (bucket.name.clone(), rule.id)).collect())
    }
}
