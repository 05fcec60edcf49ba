//! Settings that a bucket stores and the engine never acts on: request payment, acceleration, analytics, metrics and
//! intelligent tiering. Each is a set of documents by id; the face validates them and gives them their meaning.

use std::collections::BTreeMap;
use std::marker::PhantomData;

use bytes::Bytes;
use object_records::documents::SettingDocuments;
use object_records::setting::BucketSetting;
use object_records::{Home, Record, Undecodable};
use tenancy::action::{self, Action};
use tenancy::{Authorized, BucketRef};

use crate::engine::Engine;
use crate::error::Failure;
use crate::metadata::bucket_settings::SettingRecord;

/// The most documents in one setting, as on AWS.
const DOCUMENTS_MAX: usize = 1000;
/// The most bytes in the ids and documents of one setting.
const SETTING_MAX_BYTES: usize = 256 << 10;

/// A stored setting, named by the action that changes it.
pub trait StoredSetting: Action<Resource = BucketRef> {
    /// The action that reads it.
    type Read: Action<Resource = BucketRef>;
    /// Its record.
    const SETTING: BucketSetting;
}

macro_rules! stored_settings {
    ($($setting:ident: $change:ident, $read:ident;)*) => {$(
        impl StoredSetting for action::$change {
            type Read = action::$read;
            const SETTING: BucketSetting = BucketSetting::$setting;
        }
    )*};
}

stored_settings! {
    RequestPayment: PutBucketRequestPayment, GetBucketRequestPayment;
    Accelerate: PutAccelerateConfiguration, GetAccelerateConfiguration;
    Analytics: PutAnalyticsConfiguration, GetAnalyticsConfiguration;
    Metrics: PutMetricsConfiguration, GetMetricsConfiguration;
    IntelligentTiering: PutIntelligentTieringConfiguration, GetIntelligentTieringConfiguration;
}

/// A stored setting was not changed.
#[derive(Debug, thiserror::Error)]
pub enum StoredSettingError {
    /// The document to remove does not exist.
    #[error("the setting has no document of this id")]
    NoSuchDocument,
    /// The setting would exceed its limits.
    #[error(
        "A bucket keeps up to {DOCUMENTS_MAX} configurations of one kind, of {SETTING_MAX_BYTES} bytes in all. Delete some."
    )]
    Full,
    /// The engine failed.
    #[error(transparent)]
    Failure(#[from] Failure),
}

impl From<kv::Contended> for StoredSettingError {
    fn from(_: kv::Contended) -> Self {
        Failure::Contended.into()
    }
}

/// The record of setting `S`.
struct DocumentsOf<S>(SettingDocuments, PhantomData<S>);

impl<S> Record for DocumentsOf<S> {
    const NAME: &'static str = SettingDocuments::NAME;

    fn encode(&self) -> Bytes {
        self.0.encode()
    }

    fn decode(value: &[u8]) -> Result<Self, Undecodable> {
        Ok(Self(SettingDocuments::decode(value)?, PhantomData))
    }
}

impl<S: StoredSetting> SettingRecord for DocumentsOf<S> {
    const SETTING: BucketSetting = S::SETTING;
}

impl Engine {
    /// The documents of a setting, by id.
    ///
    /// # Errors
    /// [`Failure`].
    pub async fn stored_documents<S: StoredSetting>(
        &self,
        proof: Authorized<S::Read>,
    ) -> Result<BTreeMap<String, String>, Failure> {
        let (_, found) = self.read_setting::<DocumentsOf<S>>(Home::of(proof.resource().id)).await?;
        Ok(found.map(|found| found.0.by_id).unwrap_or_default())
    }

    /// Replaces one document of a setting; `None` removes it.
    ///
    /// # Errors
    /// [`StoredSettingError`].
    pub async fn store_document<S: StoredSetting>(
        &self,
        proof: Authorized<S>,
        id: &str,
        document: Option<&str>,
    ) -> Result<(), StoredSettingError> {
        self.change_setting::<DocumentsOf<S>, _>(Home::of(proof.resource().id), |old| {
            let mut documents = old?.map(|old| old.0).unwrap_or_default();
            apply(&mut documents.by_id, id, document)?;
            Ok((!documents.by_id.is_empty()).then_some(DocumentsOf(documents, PhantomData)))
        })
        .await
    }
}

fn apply(
    by_id: &mut BTreeMap<String, String>,
    id: &str,
    document: Option<&str>,
) -> Result<(), StoredSettingError> {
    let Some(document) = document else {
        return by_id.remove(id).map(drop).ok_or(StoredSettingError::NoSuchDocument);
    };
    by_id.insert(id.to_owned(), document.to_owned());
    let bytes: usize = by_id.iter().map(|(id, document)| id.len() + document.len()).sum();
    let fits = by_id.len() <= DOCUMENTS_MAX && bytes <= SETTING_MAX_BYTES;
    if fits { Ok(()) } else { Err(StoredSettingError::Full) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_setting_is_bounded_in_documents_and_bytes() {
        let is_full = |result| matches!(result, Err(StoredSettingError::Full));
        let mut by_id = (0..DOCUMENTS_MAX).map(|id| (id.to_string(), String::new())).collect();
        assert!(apply(&mut by_id, "0", Some("replaced")).is_ok());
        assert!(is_full(apply(&mut by_id, "new", Some(""))));
        assert!(is_full(apply(&mut BTreeMap::new(), "a", Some(&"x".repeat(SETTING_MAX_BYTES)))));
    }
}
