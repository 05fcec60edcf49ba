//! Stores a bucket's CORS rules and website, and caches them for the faces that apply them.

use std::sync::Arc;

use bucket_web::{CorsRules, WebsiteRules};
use object_records::Home;
use object_records::setting::BucketSetting;
use tenancy::action::{
    DeleteBucketWebsite, GetBucketCors, GetBucketWebsite, PutBucketCors, PutBucketWebsite,
    ReadOwnSettings,
};
use tenancy::{Authorized, BucketRef};

use crate::engine::Engine;
use crate::error::Failure;
use crate::metadata::bucket_settings::{SettingCache, SettingRecord};

/// The decoded rules, by bucket.
#[derive(Default)]
pub(crate) struct WebCaches {
    cors: SettingCache<CorsRules>,
    website: SettingCache<WebsiteRules>,
}

/// Short strings take several times their stored length in memory.
fn memory_bytes(rules: &impl prost::Message) -> usize {
    256 + 8 * rules.encoded_len()
}

impl SettingRecord for CorsRules {
    const SETTING: BucketSetting = BucketSetting::Cors;

    fn cached_bytes(&self) -> usize {
        memory_bytes(self)
    }
}

impl SettingRecord for WebsiteRules {
    const SETTING: BucketSetting = BucketSetting::Website;

    fn cached_bytes(&self) -> usize {
        memory_bytes(self)
    }
}

impl Engine {
    /// Replaces the CORS rules by valid ones; `None` removes them.
    ///
    /// # Errors
    /// [`Failure`].
    #[runtime::boxed]
    pub async fn set_cors(
        &self,
        proof: Authorized<PutBucketCors>,
        rules: Option<CorsRules>,
    ) -> Result<(), Failure> {
        self.change_setting(Home::of(proof.resource().id), |_| Ok(rules.clone())).await
    }

    /// The CORS rules, for a caller who may read them.
    ///
    /// # Errors
    /// [`Failure`].
    #[runtime::boxed]
    pub async fn get_cors(
        &self,
        proof: Authorized<GetBucketCors>,
    ) -> Result<Option<Arc<CorsRules>>, Failure> {
        self.current_rules(&self.inner.web.cors, proof.resource()).await
    }

    /// The CORS rules, for the server to apply.
    ///
    /// # Errors
    /// [`Failure`].
    #[runtime::boxed]
    pub async fn applied_cors(
        &self,
        proof: &Authorized<ReadOwnSettings>,
    ) -> Result<Option<Arc<CorsRules>>, Failure> {
        self.current_rules(&self.inner.web.cors, proof.resource()).await
    }

    /// Replaces the website by a valid one.
    ///
    /// # Errors
    /// [`Failure`].
    #[runtime::boxed]
    pub async fn put_website(
        &self,
        proof: Authorized<PutBucketWebsite>,
        rules: WebsiteRules,
    ) -> Result<(), Failure> {
        self.change_setting(Home::of(proof.resource().id), |_| Ok(Some(rules.clone()))).await
    }

    /// Removes the website, if the bucket has one.
    ///
    /// # Errors
    /// [`Failure`].
    #[runtime::boxed]
    pub async fn delete_website(
        &self,
        proof: Authorized<DeleteBucketWebsite>,
    ) -> Result<(), Failure> {
        self.change_setting::<WebsiteRules, _>(Home::of(proof.resource().id), |_| Ok(None)).await
    }

    /// The website, for a caller who may read it.
    ///
    /// # Errors
    /// [`Failure`].
    #[runtime::boxed]
    pub async fn get_website(
        &self,
        proof: Authorized<GetBucketWebsite>,
    ) -> Result<Option<Arc<WebsiteRules>>, Failure> {
        self.current_rules(&self.inner.web.website, proof.resource()).await
    }

    /// The website, for the server to serve.
    ///
    /// # Errors
    /// [`Failure`].
    #[runtime::boxed]
    pub async fn applied_website(
        &self,
        proof: &Authorized<ReadOwnSettings>,
    ) -> Result<Option<Arc<WebsiteRules>>, Failure> {
        self.current_rules(&self.inner.web.website, proof.resource()).await
    }

    async fn current_rules<T: SettingRecord>(
        &self,
        cache: &SettingCache<T>,
        bucket: &BucketRef,
    ) -> Result<Option<Arc<T>>, Failure> {
        cache.get(self, &self.read_bucket_even_if_filling(Home::of(bucket.id)).await?).await
    }
}
