//! The tags of objects and buckets. The face validates keys and values; an object's tags lie in its record, a bucket's in a setting.

use bucket_rules::ChangeKind;
use object_records::bucket_tags::BucketTags;
use object_records::setting::{self, BucketSetting};
use object_records::version::VersionName;
use object_records::{Home, Record as _};
use tenancy::action::{
    Action, DeleteObjectTagging, GetBucketTagging, GetObjectTagging, PutBucketTagging,
    PutObjectTagging, S3ListTagsForResource, S3TagResource, S3UntagResource,
};
use tenancy::{Authorized, BucketRef};
use types::BucketId;
use types::limits::SMALL_BATCH_MAX_OPS;

use crate::engine::Engine;
use crate::error::{Failure, GetError};
use crate::metadata::bucket_settings::SettingRecord;
use crate::metadata::proof::{VersionProof, VersionTarget};
use crate::model::Tags;

/// The most tags of a bucket.
pub const BUCKET_TAGS_MAX: usize = 50;

/// An action that permits reading a bucket's tags.
pub trait ReadsBucketTags: Action<Resource = BucketRef> {}

impl ReadsBucketTags for GetBucketTagging {}
impl ReadsBucketTags for S3ListTagsForResource {}

/// Adding tags to a bucket failed.
#[derive(Debug, thiserror::Error)]
pub enum TagBucketError {
    /// The bucket would have more than [`BUCKET_TAGS_MAX`] tags.
    #[error("a bucket has at most {BUCKET_TAGS_MAX} tags")]
    TooMany,
    /// Shared conditions.
    #[error(transparent)]
    Failure(#[from] Failure),
}

impl From<kv::Contended> for TagBucketError {
    fn from(_: kv::Contended) -> Self {
        Failure::Contended.into()
    }
}

impl SettingRecord for BucketTags {
    const SETTING: BucketSetting = BucketSetting::Tags;
}

impl Engine {
    /// The tags of a version, and its name if the bucket has had versioning.
    ///
    /// # Errors
    /// Those of a read of the version.
    pub async fn object_tags(
        &self,
        proof: impl Into<VersionProof<GetObjectTagging>>,
    ) -> Result<(Tags, Option<VersionName>), GetError> {
        let found = self.find_permitted(&proof.into().into_target()).await?;
        let version = found.shown_name();
        Ok((found.object.tags, version))
    }

    /// Replaces the tags of a version, and gives its name.
    ///
    /// # Errors
    /// [`Failure::NotFinalized`], or those of a read of the version.
    pub async fn put_object_tags(
        &self,
        proof: impl Into<VersionProof<PutObjectTagging>>,
        tags: Tags,
    ) -> Result<Option<VersionName>, GetError> {
        self.replace_tags(proof.into().into_target(), tags).await
    }

    /// Removes the tags of a version, and gives its name.
    ///
    /// # Errors
    /// Those of a read of the version.
    pub async fn delete_object_tags(
        &self,
        proof: impl Into<VersionProof<DeleteObjectTagging>>,
    ) -> Result<Option<VersionName>, GetError> {
        self.replace_tags(proof.into().into_target(), Tags::new()).await
    }

    async fn replace_tags(
        &self,
        target: VersionTarget,
        tags: Tags,
    ) -> Result<Option<VersionName>, GetError> {
        if !tags.is_empty() {
            self.require_format_2("tagging").await?;
        }
        let kind = if tags.is_empty() { ChangeKind::Untagged } else { ChangeKind::Tagged };
        let changed = self.update_object(&target, kind, |object| {
            object.tags.clone_from(&tags);
            Ok(())
        });
        Ok(changed.await?.shown_name())
    }

    /// The tags of each of `buckets`, for services. A deleted bucket and a damaged record have none.
    ///
    /// # Errors
    /// The store's error.
    #[runtime::boxed]
    pub async fn tags_of_buckets(&self, buckets: &[BucketId]) -> Result<Vec<Tags>, Failure> {
        let mut all = Vec::with_capacity(buckets.len());
        for some in buckets.chunks(SMALL_BATCH_MAX_OPS) {
            let keys: Vec<_> =
                some.iter().map(|id| setting::key(Home::of(*id), BucketSetting::Tags)).collect();
            for found in self.inner.kv.multi_get(&keys).await? {
                let tags = found.and_then(|found| BucketTags::decode(&found.value).ok());
                all.push(tags.unwrap_or_default().0);
            }
        }
        Ok(all)
    }

    /// The tags of a bucket.
    ///
    /// # Errors
    /// The store's error.
    pub async fn bucket_tags<A: ReadsBucketTags>(
        &self,
        proof: Authorized<A>,
    ) -> Result<Tags, Failure> {
        let (_, found) = self.read_setting::<BucketTags>(Home::of(proof.resource().id)).await?;
        Ok(found.unwrap_or_default().0)
    }

    /// Replaces all tags of a bucket.
    ///
    /// # Errors
    /// [`Failure::NotFinalized`], or the store's error.
    #[runtime::boxed]
    pub async fn put_bucket_tags(
        &self,
        proof: Authorized<PutBucketTagging>,
        tags: Tags,
    ) -> Result<(), Failure> {
        let home = Home::of(proof.into_resource().id);
        self.change_setting(home, |_| Ok(BucketTags::unless_empty(tags.clone()))).await
    }

    /// Adds tags to a bucket, in place of those with the same keys.
    ///
    /// # Errors
    /// [`TagBucketError`].
    #[runtime::boxed]
    pub async fn tag_bucket(
        &self,
        proof: Authorized<S3TagResource>,
        added: Tags,
    ) -> Result<(), TagBucketError> {
        let home = Home::of(proof.into_resource().id);
        self.change_setting(home, |old: Result<Option<BucketTags>, Failure>| {
            let mut tags = old?.unwrap_or_default().0;
            tags.extend(added.clone());
            let fits = tags.len() <= BUCKET_TAGS_MAX;
            if fits { Ok(BucketTags::unless_empty(tags)) } else { Err(TagBucketError::TooMany) }
        })
        .await
    }

    /// Removes the tags with these keys from a bucket.
    ///
    /// # Errors
    /// The store's error.
    #[runtime::boxed]
    pub async fn untag_bucket(
        &self,
        proof: Authorized<S3UntagResource>,
        keys: &[&str],
    ) -> Result<(), Failure> {
        let home = Home::of(proof.into_resource().id);
        self.change_setting(home, |old: Result<Option<BucketTags>, Failure>| {
            let mut tags = old?.unwrap_or_default().0;
            tags.retain(|key, _| !keys.contains(&key.as_str()));
            Ok(BucketTags::unless_empty(tags))
        })
        .await
    }
}
