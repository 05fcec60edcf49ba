//! Checks the files of an export against its `manifest-files.json`, so that no import takes a part for the whole.

use std::collections::BTreeSet;

use futures::TryStreamExt as _;
use objects::{GetError, GetRequest};
use serde::Deserialize;
use tenancy::action::GetObject;
use tenancy::policy::KeyValues;

use crate::TableBackups;
use crate::error::{ACCESS_DENIED, BackupError, INCOMPLETE_EXPORT};
use crate::store::object_key;
use crate::transfer::{BucketFolder, Transfer};

const EXPORTS_FOLDER: &str = "AWSDynamoDB/";
/// Enough for 300,000 files.
const MANIFEST_MAX_BYTES: u64 = 64 << 20;
const PAGE_KEYS: usize = 1000;

/// One line of the manifest.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct ManifestLine {
    item_count: u64,
    data_file_s3_key: String,
}

/// The start of `key` up to `AWSDynamoDB/ID/`, if it lies in an export.
pub(crate) fn export_folder(key: &str) -> Option<&str> {
    let (_, within) = key.rsplit_once(EXPORTS_FOLDER)?;
    let (_, name) = within.split_once('/')?;
    key.strip_suffix(name)
}

/// The files with items. The export may have been copied to `folder` from another place.
fn expected_keys(manifest: &[u8], folder: &str) -> serde_json::Result<BTreeSet<String>> {
    let mut keys = BTreeSet::new();
    for line in serde_json::Deserializer::from_slice(manifest).into_iter::<ManifestLine>() {
        let ManifestLine { item_count, data_file_s3_key: key } = line?;
        if let Some(first_folder) = export_folder(&key).filter(|_| item_count > 0) {
            keys.insert(format!("{folder}{}", &key[first_folder.len()..]));
        }
    }
    Ok(keys)
}

fn incomplete(cause: &str) -> BackupError {
    let advice = "complete the export, or delete its manifest-files.json to import what is there";
    BackupError::Failed(INCOMPLETE_EXPORT, format!("{cause}; {advice}"))
}

impl TableBackups {
    /// Fails if the manifest in `folder` names a file under the import's prefix that is missing or empty.
    pub(crate) async fn check_manifest(
        &self,
        transfer: &Transfer,
        from: &BucketFolder,
        folder: &str,
    ) -> Result<(), BackupError> {
        let key = format!("{folder}manifest-files.json");
        let manifest = match self.read_manifest(transfer, from, &key).await {
            Ok(manifest) => manifest,
            // As on AWS, the right to read the data files is enough for an import.
            Err(error) if error.permanent().is_some_and(|(code, _)| code == ACCESS_DENIED) => None,
            Err(error) => return Err(error.in_file(&key)),
        };
        let Some(manifest) = manifest else { return Ok(()) };
        let mut missing = runtime::off_the_runtime(|| expected_keys(&manifest, folder))
            .map_err(|error| incomplete(&format!("line {} of {key} is damaged", error.line())))?;
        missing.retain(|key| key.starts_with(&from.prefix));
        let mut after = Some(folder.to_owned());
        while after.as_ref().is_some_and(|key| key.starts_with(folder)) && !missing.is_empty() {
            let page = self.list_files(transfer, from, after, PAGE_KEYS).await?;
            for object in page.objects.iter().filter(|object| object.len > 0) {
                missing.remove(&object.key);
            }
            after = page.next;
        }
        let Some(first) = missing.first() else { return Ok(()) };
        let first = &first[..first.floor_char_boundary(1024)];
        Err(incomplete(&format!("the export's file {first} is missing or empty")))
    }

    async fn read_manifest(
        &self,
        transfer: &Transfer,
        from: &BucketFolder,
        key: &str,
    ) -> Result<Option<Vec<u8>>, BackupError> {
        let place = (from.bucket.clone(), object_key(key)?);
        let proof = self.authorize_s3::<GetObject>(transfer, place, &KeyValues::new()).await?;
        let mut found = match Box::pin(self.objects.get_object(proof, GetRequest::default())).await
        {
            Err(GetError::NoSuchKey | GetError::DeleteMarker { .. }) => return Ok(None),
            found => found?,
        };
        if found.info.len > MANIFEST_MAX_BYTES {
            return Err(incomplete("the manifest is longer than 64 MiB"));
        }
        let mut manifest = Vec::new();
        while let Some(piece) = found.body.try_next().await.map_err(objects::Failure::from)? {
            manifest.extend_from_slice(&piece);
        }
        Ok(Some(manifest))
    }
}
