//! One page of ListObjectVersions or ListObjectsV2.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use http::{HeaderMap, Method, StatusCode};
use quick_xml::Reader;
use quick_xml::events::Event;
use serde::Deserialize;
use types::{UnixMillis, percent};

use crate::{BucketClient, S3Error, parse_xml, root_element};

/// A page of 1,000 versions with the longest keys and metadata fits.
const PAGE_MAX_BYTES: usize = 32 << 20;
/// Google Cloud Storage lists versions under the root of ListObjects.
const ROOTS: [&str; 2] = ["ListVersionsResult", "ListBucketResult"];
/// Begins a version marker of Google Cloud Storage, which takes its markers under other names.
const GENERATION: &str = "generation ";

/// The part of a bucket to list.
#[derive(Clone, Debug, Default)]
pub struct VersionQuery {
    /// The beginning of the keys.
    pub prefix: String,
    /// The [`RemotePage::next`] of the page before.
    pub after: Option<(String, String)>,
    /// Asks for MinIO's metadata, which other servers do not send.
    pub has_metadata: bool,
    /// Lists only current objects.
    pub is_current: bool,
}

/// A page of versions and delete markers.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct RemotePage {
    /// By key; within a key the current one first, then by descending date.
    pub versions: Vec<RemoteVersion>,
    /// The key and the version behind which the next page begins; for current objects, a token and nothing.
    pub next: Option<(String, String)>,
}

/// A version or a delete marker in a listing.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct RemoteVersion {
    /// Its key.
    pub key: String,
    /// Its id, as the server spells it.
    pub version_id: String,
    /// Whether it is the current version.
    pub is_latest: bool,
    /// In ISO 8601.
    pub last_modified: String,
    /// Whether it is a delete marker.
    #[serde(skip)]
    pub is_marker: bool,
    /// In quotes.
    #[serde(rename = "ETag")]
    pub etag: String,
    /// In bytes.
    pub size: u64,
    /// Its headers and its lock, if the server has sent them.
    pub user_metadata: Option<BTreeMap<String, String>>,
    /// Its tags as a query, with [`Self::user_metadata`].
    pub user_tags: String,
}

impl RemoteVersion {
    /// Orders the versions of a key, because some servers list delete markers apart. Dates may be cut to seconds, so
    /// the sort must be stable.
    pub(crate) fn rank(&self) -> Reverse<(bool, Option<UnixMillis>)> {
        Reverse((self.is_latest, UnixMillis::parse_rfc3339(&self.last_modified)))
    }
}

impl BucketClient {
    /// One page.
    ///
    /// # Errors
    /// [`S3Error`].
    #[runtime::boxed]
    pub async fn list_versions(&self, query: &VersionQuery) -> Result<RemotePage, S3Error> {
        let (key, version) = query.after.clone().unwrap_or_default();
        let request = self.bucket(Method::GET).query("encoding-type", "url");
        let mut request = if query.is_current {
            request.query("list-type", "2")
        } else {
            request.query("versions", "")
        };
        let mut optional = match version.strip_prefix(GENERATION) {
            _ if query.is_current => vec![("continuation-token", key.as_str())],
            Some(generation) => vec![("marker", key.as_str()), ("generation-marker", generation)],
            None => vec![("key-marker", key.as_str()), ("version-id-marker", version.as_str())],
        };
        optional.push(("prefix", query.prefix.as_str()));
        optional.extend(query.has_metadata.then_some(("metadata", "true")));
        for (name, value) in optional {
            if !value.is_empty() {
                request = request.query(name, value);
            }
        }
        let body = request.open().await?.into_body().read_all(PAGE_MAX_BYTES).await?;
        let root = root_element(&body)
            .filter(|it| ROOTS.contains(&it.as_str()))
            .ok_or(S3Error::Malformed)?;
        // A server that ignores `versions` answers ListObjects, whose pages these markers cannot turn.
        if !query.is_current
            && root == "ListBucketResult"
            && body.windows(10).any(|it| it == b"<Contents>")
        {
            return Err(S3Error::of_reply(StatusCode::NOT_IMPLEMENTED, &HeaderMap::new(), &[]));
        }
        parse_page(&body).ok_or(S3Error::Malformed)
    }
}

/// Versions and markers alternate, which serde's lists cannot read. A page that is cut short is refused.
fn parse_page(body: &[u8]) -> Option<RemotePage> {
    let mut reader = Reader::from_reader(body);
    let mut versions = Vec::new();
    let mut fields = BTreeMap::new();
    loop {
        match reader.read_event().ok()? {
            Event::Start(_) => break,
            Event::Eof => return None,
            _ => {}
        }
    }
    loop {
        let begin = usize::try_from(reader.buffer_position()).ok()?;
        let tag = match reader.read_event().ok()? {
            Event::Start(tag) => tag,
            Event::End(_) => break,
            Event::Eof => return None,
            _ => continue,
        };
        reader.read_to_end(tag.name()).ok()?;
        let element = body.get(begin..usize::try_from(reader.buffer_position()).ok()?)?;
        match tag.name().as_ref() {
            "Contents" => {
                versions.push(RemoteVersion { is_latest: true, ..parse_xml(element).ok()? })
            }
            "Version" => versions.push(parse_xml::<RemoteVersion>(element).ok()?),
            "DeleteMarker" => {
                versions.push(RemoteVersion { is_marker: true, ..parse_xml(element).ok()? })
            }
            name => drop(
                fields.insert(name.to_owned(), parse_xml::<String>(element).unwrap_or_default()),
            ),
        }
    }
    let is_encoded = fields.get("EncodingType").is_some_and(|it| it == "url");
    let decode = |text: String| {
        if is_encoded { percent::decode(&text.replace('+', " ")) } else { Some(text) }
    };
    for version in &mut versions {
        version.key = decode(std::mem::take(&mut version.key))?;
    }
    versions.sort_by(|a, b| a.key.cmp(&b.key).then_with(|| a.rank().cmp(&b.rank())));
    if !fields.remove("IsTruncated")?.trim().parse::<bool>().ok()? {
        return Some(RemotePage { versions, next: None });
    }
    let next = if let Some(token) = fields.remove("NextContinuationToken") {
        (token, String::new())
    } else if let Some(key) = fields.remove("NextKeyMarker") {
        (decode(key)?, fields.remove("NextVersionIdMarker").unwrap_or_default())
    } else {
        let generation = fields.remove("NextGenerationMarker")?;
        (decode(fields.remove("NextMarker")?)?, format!("{GENERATION}{generation}"))
    };
    Some(RemotePage { versions, next: Some(next) })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn versions_and_markers_keep_their_order() {
        let page = parse_page(
            b"<?xml version=\"1.0\"?>\n<ListVersionsResult><IsTruncated>true</IsTruncated><EncodingType>url</EncodingType>\
              <Version><Key>+a%2Bb</Key><VersionId>3</VersionId><IsLatest>true</IsLatest><Owner><ID>1</ID></Owner></Version>\
              <DeleteMarker><Key>c</Key><VersionId>2</VersionId></DeleteMarker><Version><Key>c</Key><VersionId>1</VersionId></Version>\
              <NextKeyMarker>c%20</NextKeyMarker><NextVersionIdMarker>1</NextVersionIdMarker></ListVersionsResult>",
        );
        let page = page.expect("a page");
        let rows = page.versions.iter().map(|it| (&*it.key, &*it.version_id, it.is_latest));
        assert_eq!(
            Vec::from_iter(rows),
            [(" a+b", "3", true), ("c", "2", false), ("c", "1", false)]
        );
        assert_eq!(page.next, Some(("c ".to_owned(), "1".to_owned())));
    }
}
