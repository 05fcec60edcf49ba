//! Lists versions with all their facts, for an inventory.

use object_records::object::Object;
use object_records::version::VersionName;
use object_records::{Home, Place, Record as _, bucket};
use tenancy::Authorized;
use tenancy::action::ReadAllVersions;
use types::UnixMillis;

use crate::bodies::selection::Selected;
use crate::engine::Engine;
use crate::error::Failure;
use crate::metadata::bucket_settings::BucketState;
use crate::metadata::versions::StoredObject;
use crate::model::ObjectInfo;
use crate::ops::list_versions::{VersionEntry, VersionsRequest, read_page};

/// A version in an inventory.
pub struct InventoryVersion {
    /// Its key.
    pub key: String,
    /// Its name.
    pub name: VersionName,
    /// Whether it is the current version of its key.
    pub is_latest: bool,
    /// The time of the write or the delete.
    pub last_modified: UnixMillis,
    /// `None` for a delete marker.
    pub object: Option<ObjectInfo>,
}

/// A page of an inventory, at one revision.
pub struct InventoryPage {
    /// In order of key, and the newest of a key first.
    pub versions: Vec<InventoryVersion>,
    /// As [`crate::VersionPage::next`].
    pub next: Option<(String, Option<VersionName>)>,
}

impl Engine {
    /// A page of a bucket's current objects, or with `has_versions` of all its versions and delete markers.
    ///
    /// # Errors
    /// [`Failure`].
    #[runtime::boxed]
    pub async fn inventory_page(
        &self,
        proof: &Authorized<ReadAllVersions>,
        request: VersionsRequest,
        has_versions: bool,
    ) -> Result<InventoryPage, Failure> {
        let (home, request) = (Home::of(proof.resource().id), &request);
        kv::read_snapshot(&*self.inner.kv, |reader| async move {
            let bucket = BucketState::from_look_up(home, reader.get(&bucket::key(home)).await?)?;
            let mut page = read_page(&*reader, home, request).await?;
            page.versions.retain(|it| {
                has_versions || (it.is_latest && matches!(it.entry, VersionEntry::Object(_)))
            });
            let keys = page.versions.iter().map(|it| {
                let place = Place { home, key: it.key() };
                if it.is_latest { place.current_key() } else { place.noncurrent_key(it.id) }
            });
            let (keys, mut versions) = (Vec::from_iter(keys), Vec::new());
            let records =
                if keys.is_empty() { Vec::new() } else { reader.multi_get(&keys).await? };
            for (listed, record) in page.versions.iter().zip(records) {
                let (key, name, is_latest) =
                    (listed.key().to_owned(), listed.name, listed.is_latest);
                let (last_modified, object) = match (&listed.entry, record) {
                    (VersionEntry::Marker { last_modified, .. }, _) => (*last_modified, None),
                    (VersionEntry::Object(_), None) => return Err(Failure::Damaged(Object::NAME)),
                    (VersionEntry::Object(_), Some(record)) => {
                        let object = Object::decode(&record.value)?;
                        let (whole, checksum) =
                            (Selected::whole(object.len), object.checksum.clone());
                        let found = StoredObject {
                            bucket,
                            object,
                            revision: record.revision,
                            is_head: is_latest,
                            beside: None,
                        };
                        let info =
                            self.info(Place { home, key: &key }, found, whole, checksum).await;
                        (info.last_modified, Some(info))
                    }
                };
                versions.push(InventoryVersion { key, name, is_latest, last_modified, object });
            }
            Ok(InventoryPage { versions, next: page.next })
        })
        .await
    }
}
