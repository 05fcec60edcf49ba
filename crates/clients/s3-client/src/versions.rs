//! ListObjectVersions, and ListObjectsV2 for servers that lack it.

use std::collections::BTreeMap;

use http::Method;
use quick_xml::Reader;
use quick_xml::events::Event;
use serde::Deserialize;
use types::percent;

use crate::{BucketClient, S3Error, parse_xml};

/// A page of 1,000 versions with the longest keys and metadata fits.
const PAGE_MAX_BYTES: usize = 32 << 20;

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
    /// In the server's order.
    pub versions: Vec<RemoteVersion>,
    /// The key and the version behind which the next page begins; for current objects, a token and nothing.
    pub next: Option<(String, String)>,
}

/// A version or a delete marker in a listing.
#[derive(Debug, Default, PartialEq, Eq, Deserialize)]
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

impl BucketClient {
    /// One page.
    ///
    /// # Errors
    /// [`S3Error`].
    #[runtime::boxed]
    pub async fn list_versions(&self, query: &VersionQuery) -> Result<RemotePage, S3Error> {
        let (key, version) = query.after.clone().unwrap_or_default();
        let request = self.bucket(Method::GET).query("encoding-type", "url");
        let (request, marker) = match query.is_current {
            true => (request.query("list-type", "2"), "continuation-token"),
            false => (request.query("versions", ""), "key-marker"),
        };
        let metadata = if query.has_metadata { "true" } else { "" };
        let optional = [
            ("prefix", &*query.prefix),
            (marker, &key),
            ("version-id-marker", &version),
            ("metadata", metadata),
        ];
        let optional = optional.into_iter().filter(|(_, value)| !value.is_empty());
        let reply = optional
            .fold(request, |request, (name, value)| request.query(name, value))
            .open()
            .await?;
        parse_page(&reply.into_body().read_all(PAGE_MAX_BYTES).await?).ok_or(S3Error::Malformed)
    }
}

/// Versions and markers alternate, which serde's lists cannot read. A page that is cut short is refused.
fn parse_page(body: &[u8]) -> Option<RemotePage> {
    let (mut reader, mut versions, mut fields) =
        (Reader::from_reader(body), Vec::new(), BTreeMap::new());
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
            b"Version" | b"Contents" => versions.push(parse_xml::<RemoteVersion>(element).ok()?),
            b"DeleteMarker" => {
                versions.push(RemoteVersion { is_marker: true, ..parse_xml(element).ok()? })
            }
            name => drop(fields.insert(
                String::from_utf8_lossy(name).into_owned(),
                parse_xml::<String>(element).unwrap_or_default(),
            )),
        }
    }
    let is_encoded = fields.get("EncodingType").is_some_and(|it| it == "url");
    let decode = |text: String| {
        if is_encoded { percent::decode(&text.replace('+', " ")) } else { Some(text) }
    };
    for version in &mut versions {
        version.key = decode(std::mem::take(&mut version.key))?;
    }
    let is_truncated = fields.remove("IsTruncated")? == "true";
    let key =
        fields.remove("NextContinuationToken").or_else(|| decode(fields.remove("NextKeyMarker")?));
    let next = (key.unwrap_or_default(), fields.remove("NextVersionIdMarker").unwrap_or_default());
    Some(RemotePage { versions, next: is_truncated.then_some(next) })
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
