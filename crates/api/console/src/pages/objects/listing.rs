//! Pages of objects and of versions, as S3 lists them.

use http::Method;
use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize};
use types::limits::LIST_PAGE_MAX_KEYS;
use types::percent;

use super::snapshots;
use crate::faces::{FaceCall, FaceClient};
use crate::problem::{Problem, UnlessDenied as _};
use crate::visit::Visit;

/// The keys to list.
#[derive(Clone, Copy)]
pub(super) struct KeyRange<'a> {
    pub(super) bucket: &'a str,
    /// Empty for the bucket as it is now. A snapshot lists no versions.
    pub(super) snapshot: &'a str,
    pub(super) prefix: &'a str,
    /// A slash to fold keys into folders, or else empty.
    pub(super) delimiter: &'a str,
    pub(super) after: &'a ListPosition,
    pub(super) max_keys: usize,
}

/// The last entry of a page. Without a version, the next page skips the rest of that key.
#[derive(Clone, Default, Serialize)]
pub(super) struct ListPosition {
    pub(super) key: String,
    pub(super) version: String,
}

/// An object, a version or a delete marker.
#[derive(Default, Deserialize, Serialize)]
#[serde(default, rename_all(deserialize = "PascalCase"))]
pub(super) struct ListedEntry {
    #[serde(deserialize_with = "url_text")]
    pub(super) key: String,
    /// Empty in a listing of objects.
    pub(super) version_id: String,
    pub(super) is_latest: bool,
    pub(super) last_modified: String,
    /// `None` for a delete marker.
    pub(super) size: Option<u64>,
    pub(super) storage_class: String,
}

pub(super) struct ListedPage {
    /// In the order of keys; a key's versions from the newest to the oldest.
    pub(super) entries: Vec<ListedEntry>,
    pub(super) folders: Vec<String>,
    pub(super) next: Option<ListPosition>,
}

/// The reply to ListObjects and to ListObjectVersions.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct ListDocument {
    is_truncated: bool,
    #[serde(alias = "NextKeyMarker", deserialize_with = "url_text")]
    next_marker: String,
    next_version_id_marker: String,
    #[serde(rename = "$value")]
    elements: Vec<ListElement>,
}

/// Versions and markers share one list, because their order matters.
#[derive(Deserialize)]
enum ListElement {
    #[serde(alias = "Version", alias = "DeleteMarker")]
    Contents(ListedEntry),
    CommonPrefixes {
        #[serde(rename = "Prefix", deserialize_with = "url_text")]
        prefix: String,
    },
    #[serde(other)]
    Other,
}

fn url_text<'de, D: Deserializer<'de>>(deserializer: D) -> Result<String, D::Error> {
    let text = String::deserialize(deserializer)?;
    percent::decode(&text).ok_or_else(|| D::Error::custom("a key is not URL-encoded"))
}

impl ListedEntry {
    pub(super) fn is_marker(&self) -> bool {
        self.size.is_none()
    }
}

impl KeyRange<'_> {
    /// Uses the first version of ListObjects, whose positions are keys and so make readable URLs.
    pub(super) async fn objects(self, client: &FaceClient) -> Result<ListedPage, Problem> {
        Ok(self.call(client).query("marker", &self.after.key).xml::<ListDocument>().await?.into())
    }

    pub(super) async fn versions(self, client: &FaceClient) -> Result<ListedPage, Problem> {
        let call = self.call(client).flag("versions").query("key-marker", &self.after.key);
        Ok(call.query("version-id-marker", &self.after.version).xml::<ListDocument>().await?.into())
    }

    fn call(self, client: &FaceClient) -> FaceCall<'_> {
        snapshots::reading(client.bucket(Method::GET, self.bucket), self.snapshot)
            .query("encoding-type", "url")
            .query("prefix", self.prefix)
            .query("delimiter", self.delimiter)
            .query("max-keys", &self.max_keys.to_string())
    }
}

impl ListedPage {
    /// Drops the longer keys that a listing by the prefix `key` also finds. They follow all versions of `key`.
    pub(super) fn only(mut self, key: &str) -> Self {
        self.entries.retain(|entry| entry.key == key);
        self.next.take_if(|next| next.key != key);
        self
    }
}

impl From<ListDocument> for ListedPage {
    fn from(document: ListDocument) -> Self {
        let (mut entries, mut folders) = (Vec::new(), Vec::new());
        for element in document.elements {
            match element {
                ListElement::Contents(entry) => entries.push(entry),
                ListElement::CommonPrefixes { prefix } => folders.push(prefix),
                ListElement::Other => {}
            }
        }
        // Without a delimiter, ListObjects names no marker.
        let key = match entries.last() {
            Some(last) if document.next_marker.is_empty() => last.key.clone(),
            _ => document.next_marker,
        };
        let next = ListPosition { key, version: document.next_version_id_marker };
        Self { entries, folders, next: document.is_truncated.then_some(next) }
    }
}

/// All objects under a prefix, in the bucket or snapshot of a URL, a page at a time.
pub(super) struct FolderWalk<'a> {
    bucket: &'a str,
    snapshot: &'a str,
    prefix: &'a str,
    next: Option<ListPosition>,
}

impl<'a> FolderWalk<'a> {
    pub(super) fn new(visit: &'a Visit, prefix: &'a str) -> Self {
        let bucket = visit.path.text("bucket");
        Self {
            bucket,
            snapshot: visit.query.text("snapshot"),
            prefix,
            next: Some(ListPosition::default()),
        }
    }

    pub(super) async fn next(
        &mut self,
        client: &FaceClient,
    ) -> Result<Option<Vec<ListedEntry>>, Problem> {
        let Some(after) = self.next.take() else { return Ok(None) };
        let Self { bucket, snapshot, prefix, .. } = *self;
        let max_keys = LIST_PAGE_MAX_KEYS;
        let range = KeyRange { bucket, snapshot, prefix, delimiter: "", after: &after, max_keys };
        let page = Box::pin(range.objects(client)).await?;
        self.next = page.next;
        Ok(Some(page.entries))
    }
}

/// `Enabled`, `Suspended`, `Never`, or `Unknown` if the user may not ask.
pub(super) async fn versioning(client: &FaceClient, bucket: &str) -> Result<String, Problem> {
    #[derive(Deserialize)]
    struct VersioningDocument {
        #[serde(rename = "Status")]
        status: Option<String>,
    }
    let call = client.bucket(Method::GET, bucket).flag("versioning");
    Ok(match call.xml::<VersioningDocument>().await.unless_denied()? {
        Some(document) => document.status.unwrap_or_else(|| "Never".to_owned()),
        None => "Unknown".to_owned(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(xml: &str) -> ListedPage {
        quick_xml::de::from_str::<ListDocument>(xml).expect("valid").into()
    }

    #[test]
    fn versions_and_markers_keep_their_order() {
        let page = parse(
            "<R><Name>b</Name><Prefix/><NextKeyMarker>a%0A2</NextKeyMarker><IsTruncated>true</IsTruncated>\
             <DeleteMarker><Key>a%0A</Key><IsLatest>true</IsLatest></DeleteMarker>\
             <Version><Key>a%0A</Key><Size>0</Size><Owner><ID>1</ID></Owner></Version>\
             <DeleteMarker><Key>a%0A2</Key></DeleteMarker>\
             <CommonPrefixes><Prefix>a%2B/</Prefix></CommonPrefixes></R>",
        );
        let markers: Vec<_> = page.entries.iter().map(ListedEntry::is_marker).collect();
        assert_eq!((markers, &*page.folders[0]), (vec![true, false, true], "a+/"));
        assert_eq!(page.next.as_ref().expect("truncated").key, "a\n2");
        let own = page.only("a\n");
        assert!(own.entries.len() == 2 && own.next.is_none());
    }

    #[test]
    fn the_last_key_stands_in_for_a_missing_marker() {
        let page = parse("<R><IsTruncated>true</IsTruncated><Contents><Key>k</Key></Contents></R>");
        assert_eq!(page.next.expect("truncated").key, "k");
    }
}
