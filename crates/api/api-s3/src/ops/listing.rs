//! What listings have in common: parameters, limits, encoding, opaque tokens, owners.

use base64::Engine as _;
use objects::{
    ChecksumAlgorithm, ChecksumKind, Failure, ListPage, ListRequest, ListedObject, ListedVersion,
    VersionPage,
};
use tenancy::BucketRef;
use types::{AccountId, BucketName, UnixMillis, limits};
use xml::Writer;

use super::listed_metadata;
use crate::address::clip;
use crate::call::Call;
use crate::dates::{iso8601, iso8601_millis};
use crate::error::{ApiError, ApiResult};
use crate::features::{acl, restore};
use crate::headers::{checksum_kind_name, checksum_name};
use crate::mapping;
use crate::query::{Query, encode_url};
use crate::reply::Reply;

/// The parameters that the listings of objects, versions and uploads share.
pub(super) struct Listing {
    pub(super) encoding: Encoding,
    /// Most entries of a page.
    pub(super) max: usize,
    pub(super) prefix: String,
    pub(super) delimiter: Option<String>,
    shows_restores: bool,
    has_details: bool,
}

/// A page of objects or of versions.
pub(super) trait ListingPage {
    type Entry;

    /// Its entries, its common prefixes, and whether more follows.
    fn parts(&self) -> (&[Self::Entry], &[String], bool);
}

impl ListingPage for ListPage {
    type Entry = ListedObject;

    fn parts(&self) -> (&[ListedObject], &[String], bool) {
        (&self.objects, &self.prefixes, self.next.is_some())
    }
}

impl ListingPage for VersionPage {
    type Entry = ListedVersion;

    fn parts(&self) -> (&[ListedVersion], &[String], bool) {
        (&self.versions, &self.prefixes, self.next.is_some())
    }
}

impl Listing {
    /// `limit` names the parameter that bounds a page.
    pub(super) fn read(call: &Call, limit: &'static str) -> ApiResult<Self> {
        let (query, most) = (&call.query, limits::LIST_PAGE_MAX_KEYS);
        Ok(Self {
            encoding: Encoding::read(query)?,
            max: parse_limit(query, limit, 0, most, most)?,
            prefix: query.get("prefix").unwrap_or_default().to_owned(),
            delimiter: query.nonempty("delimiter").map(str::to_owned),
            shows_restores: restore::is_wanted_in_listing(&call.headers),
            has_details: false,
        })
    }

    /// The same listing, with the metadata of its objects if the query asks for it.
    pub(super) fn with_metadata(self, query: &Query) -> Self {
        match query.get("metadata") == Some("true") {
            true => {
                Self { has_details: true, max: self.max.min(listed_metadata::PAGE_MAX), ..self }
            }
            false => self,
        }
    }

    /// The engine's request for the keys that follow `after`.
    pub(super) fn request(&self, after: Option<String>) -> ListRequest {
        let (prefix, delimiter) = (self.prefix.clone(), self.delimiter.clone());
        ListRequest { prefix, delimiter, after, max: self.max, has_details: self.has_details }
    }

    /// Awaits the engine's page, unless the page can only be empty.
    pub(super) async fn fetch<P: Default>(
        &self,
        page: impl Future<Output = Result<P, Failure>>,
    ) -> ApiResult<P> {
        if !self.has_room() {
            return Ok(P::default());
        }
        page.await.map_err(mapping::failure)
    }

    /// Whether any key can be on the page.
    pub(super) fn has_room(&self) -> bool {
        self.max > 0 && !beyond_every_key(&self.prefix)
    }

    /// The reply for a page of objects or versions. `positions` writes where the page begins and ends; `entry` writes one object.
    pub(super) fn reply<P: ListingPage>(
        &self,
        root: &str,
        bucket: &BucketName,
        page: &P,
        positions: impl FnOnce(&mut Writer),
        entry: impl Fn(&mut Writer, &P::Entry),
    ) -> Reply {
        let (mut xml, encoding) = (Writer::new(), self.encoding);
        let (entries, prefixes, is_truncated) = page.parts();
        xml.open_root(root);
        xml.text("Name", bucket.as_str());
        encoding.write(&mut xml, "Prefix", &self.prefix);
        positions(&mut xml);
        xml.number("MaxKeys", self.max as u64);
        encoding.write_optional(&mut xml, "Delimiter", self.delimiter.as_deref());
        xml.flag("IsTruncated", is_truncated);
        encoding.declare(&mut xml);
        for object in entries {
            entry(&mut xml, object);
        }
        encoding.prefixes(&mut xml, prefixes);
        xml.close(root);
        Reply::xml(xml.finish())
    }

    /// In whole seconds, as on AWS. MinIO's listing with metadata has milliseconds.
    pub(super) fn date(&self, at: UnixMillis) -> String {
        if self.has_details { iso8601_millis(at) } else { iso8601(at) }
    }

    /// Writes an object as both versions of ListObjects show it.
    pub(super) fn contents(
        &self,
        xml: &mut Writer,
        object: &ListedObject,
        owners_of: Option<&BucketRef>,
    ) {
        xml.open("Contents");
        self.encoding.write(xml, "Key", &object.key);
        self.attributes(xml, object, owners_of);
        xml.close("Contents");
    }

    /// Writes the elements that follow the key of a listed object or version.
    pub(super) fn attributes(
        &self,
        xml: &mut Writer,
        object: &ListedObject,
        owners_of: Option<&BucketRef>,
    ) {
        xml.text("LastModified", &self.date(object.last_modified));
        xml.etag(&object.etag);
        checksum(xml, object.checksum);
        xml.number("Size", object.len);
        if let Some(bucket) = owners_of {
            acl::write_owner(xml, "Owner", object.owner.account(bucket));
        }
        xml.text("StorageClass", object.class.as_str());
        if let Some(state) = object.restore.filter(|_| self.shows_restores) {
            restore::write_status(xml, state);
        }
        listed_metadata::write(xml, object);
    }
}

/// A numeric parameter of a listing: `default` when it is not there, `most` when it is more.
pub(super) fn parse_limit(
    query: &Query,
    name: &'static str,
    least: usize,
    most: usize,
    default: usize,
) -> ApiResult<usize> {
    let Some(text) = query.nonempty(name) else { return Ok(default) };
    match text.parse::<i32>().ok().and_then(|n| usize::try_from(n).ok()) {
        Some(number) if number >= least => Ok(number.min(most)),
        _ => Err(ApiError::argument(
            name,
            clip(text),
            format!("Argument {name} must be an integer between {least} and {}", i32::MAX),
        )),
    }
}

/// How names are written: as they are, or URL-encoded for clients whose XML cannot hold every character.
#[derive(Clone, Copy)]
pub(super) struct Encoding {
    url: bool,
}

impl Encoding {
    /// `encoding-type`.
    pub(super) fn read(query: &Query) -> ApiResult<Self> {
        match query.nonempty("encoding-type") {
            None => Ok(Self { url: false }),
            Some("url") => Ok(Self { url: true }),
            Some(other) => Err(ApiError::argument(
                "encoding-type",
                clip(other),
                "Invalid Encoding Method specified in Request",
            )),
        }
    }

    /// Writes a name.
    pub(super) fn write(self, xml: &mut Writer, element: &str, name: &str) {
        if self.url {
            xml.text(element, &encode_url(name));
        } else {
            xml.text(element, name);
        }
    }

    /// Writes a name, if there is one.
    pub(super) fn write_optional(self, xml: &mut Writer, element: &str, name: Option<&str>) {
        if let Some(name) = name {
            self.write(xml, element, name);
        }
    }

    /// Says which encoding it is.
    pub(super) fn declare(self, xml: &mut Writer) {
        if self.url {
            xml.text("EncodingType", "url");
        }
    }

    /// Writes common prefixes.
    pub(super) fn prefixes(self, xml: &mut Writer, prefixes: &[String]) {
        for prefix in prefixes {
            xml.open("CommonPrefixes");
            self.write(xml, "Prefix", prefix);
            xml.close("CommonPrefixes");
        }
    }
}

/// Where a listing goes on. Opaque to clients: what is in it may change.
pub(super) struct Token;

impl Token {
    const VERSION: u8 = 1;

    /// `continuation-token`.
    pub(super) fn read(query: &Query) -> ApiResult<Option<String>> {
        let Some(text) = query.get("continuation-token") else { return Ok(None) };
        let wrong = || {
            ApiError::argument(
                "continuation-token",
                clip(text),
                "The continuation token provided is incorrect",
            )
        };
        let bytes = base64::engine::general_purpose::URL_SAFE_NO_PAD.decode(text).ok();
        let bytes = bytes.ok_or_else(wrong)?;
        match bytes.split_first() {
            Some((&Self::VERSION, after)) if !after.is_empty() => {
                String::from_utf8(after.to_vec()).map(Some).map_err(|_| wrong())
            }
            _ => Err(wrong()),
        }
    }

    /// The token that goes on behind `after`.
    pub(super) fn write(after: &str) -> String {
        let mut bytes = vec![Self::VERSION];
        bytes.extend_from_slice(after.as_bytes());
        base64::engine::general_purpose::URL_SAFE_NO_PAD.encode(bytes)
    }
}

/// Whether a listing with this prefix can hold nothing, because no key is that long.
fn beyond_every_key(prefix: &str) -> bool {
    prefix.len() > limits::OBJECT_KEY_MAX_BYTES
}

/// A position that a client chose. Longer than any key, it is refused.
pub(super) fn parse_position(query: &Query, name: &'static str) -> ApiResult<Option<String>> {
    match query.nonempty(name) {
        Some(text) if beyond_every_key(text) => Err(ApiError::argument(
            name,
            clip(text),
            format!("Argument {name} must be at most {} bytes", limits::OBJECT_KEY_MAX_BYTES),
        )),
        text => Ok(text.map(str::to_owned)),
    }
}

/// An account as an owner.
pub(super) fn owner(xml: &mut Writer, element: &str, account: AccountId) {
    acl::write_owner(xml, element, Some(account));
}

/// A checksum's algorithm and kind.
pub(super) fn checksum(xml: &mut Writer, checksum: Option<(ChecksumAlgorithm, ChecksumKind)>) {
    if let Some((algorithm, kind)) = checksum {
        xml.text("ChecksumAlgorithm", checksum_name(algorithm));
        xml.text("ChecksumType", checksum_kind_name(kind));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::error::Code;

    fn query(text: &str) -> Query {
        Query::parse(Some(text)).expect("a query")
    }

    #[test]
    fn limits_clamp_and_refuse() {
        let limit =
            |text| parse_limit(&query(text), "max-keys", 0, 1000, 1000).map_err(|e| e.code());
        assert_eq!(limit(""), Ok(1000));
        assert_eq!(limit("max-keys="), Ok(1000));
        assert_eq!(limit("max-keys=0"), Ok(0));
        assert_eq!(limit("max-keys=7"), Ok(7));
        assert_eq!(limit("max-keys=2147483647"), Ok(1000));
        for bad in ["max-keys=-1", "max-keys=x", "max-keys=2147483648", "max-keys=1.5"] {
            assert_eq!(limit(bad), Err(Code::InvalidArgument), "{bad}");
        }
    }

    #[test]
    fn tokens_round_trip_and_are_checked() {
        for after in ["a", "a/b c", "🦀", "\u{1}"] {
            let token = Token::write(after);
            let read = Token::read(&query(&format!("continuation-token={token}")));
            assert_eq!(read.expect("valid").as_deref(), Some(after));
        }
        for bad in ["", "!", "AA", "AQ", "Af8"] {
            assert!(Token::read(&query(&format!("continuation-token={bad}"))).is_err(), "{bad}");
        }
        assert!(Token::read(&query("")).expect("none").is_none());
    }
}
