//! The headers, the tags and the lock of a version, in one form for all stores.

use std::collections::BTreeMap;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use http::HeaderMap;
use s3_client::Observed;
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;
use types::percent;

pub(crate) const USER_PREFIX: &str = "x-amz-meta-";
/// The stored headers. Listings show all but the last two.
pub(crate) const HEADERS: [&str; 7] = [
    "content-type",
    "content-encoding",
    "content-disposition",
    "content-language",
    "cache-control",
    "expires",
    "x-amz-website-redirect-location",
];
const CHECKSUMS: [&str; 5] = ["crc32", "crc32c", "crc64nvme", "sha1", "sha256"];
/// The types of an object that was given none.
const DEFAULT_TYPES: [&str; 2] = ["binary/octet-stream", "application/octet-stream"];

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct VersionDetails {
    /// Those of [`HEADERS`], and user metadata, as they are sent.
    pub(crate) headers: BTreeMap<String, Vec<u8>>,
    /// Never present and empty.
    pub(crate) tags: Observed<BTreeMap<String, String>>,
    /// Set if it also has tags that begin with `aws:`, which no client may write.
    pub(crate) has_reserved_tags: bool,
    pub(crate) retention: Observed<VersionRetention>,
    /// Present while its legal hold is on.
    pub(crate) hold: Observed<()>,
    pub(crate) class: Option<String>,
    /// `AES256`, or `aws:kms`.
    pub(crate) encryption: Option<String>,
    pub(crate) checksum: Option<VersionChecksum>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct VersionRetention {
    pub(crate) mode: String,
    /// Since 1970, cut to milliseconds.
    pub(crate) until_ns: i128,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct VersionChecksum {
    /// In lower case.
    pub(crate) algorithm: &'static str,
    /// In base64; that of an object in parts may end in `-COUNT`.
    pub(crate) value: String,
    pub(crate) is_full_object: bool,
}

pub(crate) fn parse_time(text: &str) -> Option<i128> {
    OffsetDateTime::parse(text.trim(), &Rfc3339).ok().map(OffsetDateTime::unix_timestamp_nanos)
}

pub(crate) fn time_text(nanos: i128) -> String {
    OffsetDateTime::from_unix_timestamp_nanos(nanos)
        .ok()
        .and_then(|it| it.format(&Rfc3339).ok())
        .unwrap_or_default()
}

impl VersionDetails {
    /// From the headers of a reply, the metadata in a listing, or that on MinIO's drives.
    pub(crate) fn of<'a>(pairs: impl Iterator<Item = (&'a str, &'a [u8])>) -> Self {
        let mut all = BTreeMap::<String, Vec<u8>>::new();
        for (name, value) in pairs {
            all.entry(name.to_ascii_lowercase())
                .and_modify(|it| it.extend([b",", value].concat()))
                .or_insert_with(|| value.to_vec());
        }
        let text = |name: &str| {
            Some(String::from_utf8_lossy(all.get(name)?).into_owned()).filter(|it| !it.is_empty())
        };
        let until = text("x-amz-object-lock-retain-until-date").and_then(|it| parse_time(&it));
        let retention = match (text("x-amz-object-lock-mode"), until) {
            (None, _) => Observed::Absent,
            (Some(_), None) => Observed::Unknown("its retention has no readable date".to_owned()),
            (Some(mode), Some(until)) => Observed::Present(VersionRetention {
                mode: mode.to_ascii_uppercase(),
                until_ns: until - until % 1_000_000,
            }),
        };
        let has_hold =
            text("x-amz-object-lock-legal-hold").is_some_and(|it| it.eq_ignore_ascii_case("ON"));
        let is_full_object = text("x-amz-checksum-type").is_some_and(|it| it == "FULL_OBJECT");
        let checksum = |algorithm| {
            let value = text(&format!("x-amz-checksum-{algorithm}"))?;
            Some(VersionChecksum {
                algorithm,
                value,
                is_full_object: is_full_object || algorithm == "crc64nvme",
            })
        };
        let mut details = Self {
            retention,
            hold: if has_hold { Observed::Present(()) } else { Observed::Absent },
            class: text("x-amz-storage-class").filter(|it| it != "STANDARD"),
            encryption: text("x-amz-server-side-encryption"),
            checksum: CHECKSUMS.into_iter().find_map(checksum),
            ..Self::default()
        };
        details.set_tags(parse_tags(&text("x-amz-tagging").unwrap_or_default()));
        all.retain(|name, _| HEADERS.contains(&name.as_str()) || name.starts_with(USER_PREFIX));
        all.retain(|name, value| !s3_client::is_unpack_order(name, value));
        details.headers = all;
        details
    }

    pub(crate) fn of_reply(headers: &HeaderMap) -> Self {
        Self::of(headers.iter().map(|(name, value)| (name.as_str(), value.as_bytes())))
    }

    pub(crate) fn set_tags(&mut self, mut tags: BTreeMap<String, String>) {
        let count = tags.len();
        tags.retain(|key, _| !key.get(..4).is_some_and(|it| it.eq_ignore_ascii_case("aws:")));
        self.has_reserved_tags = tags.len() < count;
        self.tags = if tags.is_empty() { Observed::Absent } else { Observed::Present(tags) };
    }

    pub(crate) fn is_under_kms(&self) -> bool {
        self.encryption.as_ref().is_some_and(|it| it != "AES256")
    }

    /// Replies encode metadata that is not ASCII, which can exceed the limit of a write. Takes the stored form from a
    /// listing, if a header can carry it.
    pub(crate) fn restore_metadata(&mut self, listed: &Self) {
        for (name, value) in &mut self.headers {
            if let Some(stored) = listed.headers.get(name)
                && !stored.is_ascii()
                && !stored.iter().any(u8::is_ascii_control)
                && decoded(value).trim().as_bytes() == stored.as_slice()
            {
                value.clone_from(stored);
            }
        }
    }

    /// Forgets a retention that has ended, which no server would take.
    pub(crate) fn unexpired_at(mut self, now_ns: i128) -> Self {
        if matches!(&self.retention, Observed::Present(it) if it.until_ns <= now_ns) {
            self.retention = Observed::Absent;
        }
        self
    }

    /// Whether both have the same headers, as far as listings show them, in whatever encoding.
    pub(crate) fn has_headers_of(&self, other: &Self) -> bool {
        self.listed_difference(other).is_none()
    }

    /// Removes the metadata that MinIO never stores, if `copy` lacks it, and returns its names.
    pub(crate) fn take_dropped_by_minio(&mut self, copy: &Self) -> Vec<&'static str> {
        let dropped = [
            "x-amz-meta-x-amz-unencrypted-content-length",
            "x-amz-meta-x-amz-unencrypted-content-md5",
        ];
        let lacking = dropped.into_iter().filter(|name| !copy.headers.contains_key(*name));
        lacking.filter(|name| self.headers.remove(*name).is_some()).collect()
    }

    /// A header that listings show, and in which the two differ.
    pub(crate) fn listed_difference<'a>(&'a self, other: &'a Self) -> Option<&'a str> {
        let comparable = |details: &Self, name: &str| {
            let value = decoded(details.headers.get(name)?);
            let is_idle = (name == HEADERS[0] && DEFAULT_TYPES.contains(&value.as_str()))
                || (name == HEADERS[1] && value == "aws-chunked")
                || value.is_empty();
            (!is_idle).then_some(value)
        };
        let names = self.headers.keys().chain(other.headers.keys()).map(String::as_str);
        let mut listed = names.filter(|name| !HEADERS[5..].contains(name));
        listed.find(|name| {
            self.headers.get(*name) != other.headers.get(*name)
                && comparable(self, name) != comparable(other, name)
        })
    }

    /// A header that listings do not show, and in which the two differ.
    pub(crate) fn unlisted_difference(&self, other: &Self) -> Option<&'static str> {
        HEADERS[5..]
            .iter()
            .copied()
            .find(|name| self.headers.get(*name) != other.headers.get(*name))
    }

    /// Whether it may have anything that a file cannot keep.
    pub(crate) fn exceeds_file(&self) -> bool {
        self.headers.keys().any(|name| name != HEADERS[0])
            || self.has_reserved_tags
            || self.tags != Observed::Absent
            || self.retention != Observed::Absent
            || self.hold != Observed::Absent
    }
}

/// The value of `x-amz-tagging`.
pub(crate) fn tags_query(tags: &BTreeMap<String, String>) -> String {
    let encode = |text| String::from_iter(percent::encode(text, percent::COMPONENT));
    let pairs = tags.iter().map(|(key, value)| format!("{}={}", encode(key), encode(value)));
    Vec::from_iter(pairs).join("&")
}

fn parse_tags(query: &str) -> BTreeMap<String, String> {
    let decode =
        |text: &str| percent::decode(&text.replace('+', " ")).unwrap_or_else(|| text.to_owned());
    let pairs = query
        .split('&')
        .filter(|it| !it.is_empty())
        .map(|it| it.split_once('=').unwrap_or((it, "")));
    pairs.map(|(key, value)| (decode(key), decode(value))).collect()
}

/// The text of a header that may be in the encoded words of RFC 2047.
fn decoded(value: &[u8]) -> String {
    let word = |word: &str| {
        let [charset, form, data] = <[&str; 3]>::try_from(Vec::from_iter(
            word.strip_prefix("=?")?.strip_suffix("?=")?.split('?'),
        ))
        .ok()?;
        match form.to_ascii_uppercase().as_str() {
            _ if !charset.eq_ignore_ascii_case("utf-8") => None,
            "B" => String::from_utf8(BASE64_STANDARD.decode(data).ok()?).ok(),
            _ => percent::decode(&data.replace('%', "%25").replace('=', "%").replace('_', " ")),
        }
    };
    let text = String::from_utf8_lossy(value);
    text.split(' ').map(word).collect::<Option<String>>().unwrap_or_else(|| text.trim().to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_order_to_unpack_is_not_copied() {
        for (value, copied) in [("true", 0), ("untrue", 0), ("false", 1)] {
            let pairs = [("X-Amz-Meta-Snowball-Auto-Extract", value.as_bytes())];
            assert_eq!(VersionDetails::of(pairs.into_iter()).headers.len(), copied, "{value}");
        }
    }

    #[test]
    fn metadata_is_compared_without_its_encoding() {
        let of =
            |value: &str| VersionDetails::of([("X-Amz-Meta-Name", value.as_bytes())].into_iter());
        assert!(of("ä b").has_headers_of(&of("=?UTF-8?B?w6Q=?= =?UTF-8?q?_b?=")));
        assert!(!of("ä b").has_headers_of(&of("=?UTF-8?B?w6Q=?=")));
    }
}
