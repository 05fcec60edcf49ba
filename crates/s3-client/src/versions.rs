//! ListObjectVersions.

use http::Method;
use quick_xml::Reader;
use quick_xml::events::Event;
use serde::Deserialize;
use types::percent;

use crate::{BucketClient, S3Error, parse_xml};

/// A page of versions and delete markers.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct RemotePage {
    /// In the server's order.
    pub versions: Vec<RemoteVersion>,
    /// The key and the version behind which the next page begins.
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
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct PageEnd {
    is_truncated: bool,
    next_key_marker: String,
    next_version_id_marker: String,
}

impl BucketClient {
    /// The page that begins behind a key and a version.
    ///
    /// # Errors
    /// [`S3Error`].
    pub async fn list_versions(
        &self,
        after: Option<&(String, String)>,
    ) -> Result<RemotePage, S3Error> {
        let mut request =
            self.bucket(Method::GET).query("versions", "").query("encoding-type", "url");
        if let Some((key, version)) = after {
            request = request.query("key-marker", key);
            if !version.is_empty() {
                request = request.query("version-id-marker", version);
            }
        }
        parse_page(&request.send().await?.body).ok_or(S3Error::Malformed)
    }
}

/// Versions and markers alternate, which serde's lists cannot read.
fn parse_page(body: &[u8]) -> Option<RemotePage> {
    let decode = |text: &str| percent::decode(&text.replace('+', " "));
    let (mut reader, mut versions) = (Reader::from_reader(body), Vec::new());
    loop {
        let begin = usize::try_from(reader.buffer_position()).ok()?;
        match reader.read_event().ok()? {
            Event::Start(tag)
                if [&b"Version"[..], b"DeleteMarker"].contains(&tag.name().as_ref()) =>
            {
                reader.read_to_end(tag.name()).ok()?;
                let element = body.get(begin..usize::try_from(reader.buffer_position()).ok()?)?;
                let version: RemoteVersion = parse_xml(element).ok()?;
                versions.push(RemoteVersion { key: decode(&version.key)?, ..version });
            }
            Event::Eof => break,
            _ => {}
        }
    }
    let end: PageEnd = parse_xml(body).ok()?;
    let next = (decode(&end.next_key_marker)?, end.next_version_id_marker);
    Some(RemotePage { versions, next: end.is_truncated.then_some(next) })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn versions_and_markers_keep_their_order() {
        let page = parse_page(
            b"<?xml version=\"1.0\"?>\n<ListVersionsResult><IsTruncated>true</IsTruncated>\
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
