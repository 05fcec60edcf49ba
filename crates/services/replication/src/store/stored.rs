//! Compares a target's answer to HEAD with a version. It sends no requests.

use std::collections::BTreeMap;
use std::ops::Range;

use copy_verdict::ReplicaContent;
use http::HeaderMap;
use object_records::name::NameRecord;
use object_records::replica::ReplicaState;
use object_records::version;
use objects::{
    ChecksumAlgorithm, ChecksumKind, ChecksumValue, Etag, ObjectHeaders, ObjectLock, Retention,
    RetentionMode, StoredChecksum,
};
use s3_client::{etag_is_digest, metadata_text};
use types::UnixMillis;

use super::wire;

/// An upload that is under way at a removal usually ends within this time.
const LATE_UPLOAD_MAX_MS: u64 = 10_000;

/// The user metadata in which a replica names the KMS key of its source, so that a fetch can use that key again.
pub(crate) const KMS_KEY_METADATA: &str = "undercroft-kms-key";

/// The headers in which a target describes a version.
pub(crate) struct StoredHeaders(pub(crate) HeaderMap);

impl StoredHeaders {
    /// Empty if the header is missing.
    pub(crate) fn text(&self, name: &str) -> &str {
        self.0.get(name).and_then(|value| value.to_str().ok()).unwrap_or_default()
    }

    /// Release 0.3 and other servers state none.
    pub(crate) fn state(&self) -> Option<ReplicaState> {
        ReplicaState::parse(self.text(ReplicaState::HEADER))
    }

    pub(crate) fn content(&self) -> ReplicaContent {
        ReplicaContent {
            len: self.text("content-length").parse().ok(),
            etag: Etag::parse(self.text("etag").trim_matches('"')),
            is_etag_digest: etag_is_digest(&self.0),
            state: self.state(),
        }
    }

    /// Whether the target has given the version an id of its own. A later write or deletion replaces any other.
    pub(crate) fn is_versioned(&self) -> bool {
        !["", "null"].contains(&self.text("x-amz-version-id"))
    }

    /// The first pieces that the target has lost.
    pub(crate) fn lost_pieces(&self) -> Vec<Range<u64>> {
        let piece = |text: &str| {
            let (start, end) = text.split_once('-')?;
            Some(start.parse().ok()?..end.parse().ok()?)
        };
        self.text(ReplicaState::LOST_HEADER).split(',').filter_map(piece).collect()
    }

    /// The checksum, if the request has asked for it.
    pub(crate) fn checksum(&self) -> Option<StoredChecksum> {
        ChecksumAlgorithm::ALL.into_iter().find_map(|algorithm| {
            let text = self.text(&format!("x-amz-checksum-{algorithm:?}").to_ascii_lowercase());
            let (text, parts) = text.split_once('-').unwrap_or((text, ""));
            let parts = parts.parse().ok();
            let kind =
                if parts.is_some() { ChecksumKind::Composite } else { ChecksumKind::FullObject };
            Some(StoredChecksum {
                value: ChecksumValue::from_base64(algorithm, text)?,
                kind,
                parts,
            })
        })
    }

    /// The headers and the user metadata, as a write with them would store them.
    pub(crate) fn object_headers(&self) -> ObjectHeaders {
        let latin1 = |name: &str| {
            let value = self.0.get(name).filter(|value| !value.is_empty())?;
            Some(String::from_iter(value.as_bytes().iter().copied().map(char::from)))
        };
        let user = self.0.iter().filter_map(|(name, value)| {
            let name = name.as_str().strip_prefix("x-amz-meta-")?;
            Some((name.to_owned(), metadata_text(value.as_bytes())))
        });
        ObjectHeaders {
            content_type: latin1("content-type").filter(|text| text != wire::DEFAULT_TYPE),
            content_encoding: latin1("content-encoding"),
            content_disposition: latin1("content-disposition"),
            content_language: latin1("content-language"),
            cache_control: latin1("cache-control"),
            expires: latin1("expires"),
            website_redirect: latin1(wire::REDIRECT),
            user: user.collect(),
        }
    }

    pub(crate) fn is_marker(&self) -> bool {
        self.text("x-amz-delete-marker") == "true"
    }

    pub(crate) fn tag_count(&self) -> usize {
        self.text("x-amz-tagging-count").parse().unwrap_or(0)
    }

    fn date(&self) -> Option<UnixMillis> {
        UnixMillis::parse_rfc2822(self.text("last-modified"))
    }

    /// The header has whole seconds.
    pub(crate) fn has_date(&self, date: UnixMillis) -> bool {
        self.date() == Some(date.floor_to_second())
    }

    /// Whether the target has stored it well after the time `at` of this site. It compares ages, as the clocks may differ.
    pub(crate) fn is_written_after(&self, at: UnixMillis, now: UnixMillis) -> bool {
        let their_now = UnixMillis::parse_rfc2822(self.text("date")).unwrap_or(now);
        self.date().is_some_and(|date| {
            their_now.0.saturating_sub(date.0) + LATE_UPLOAD_MAX_MS < now.0.saturating_sub(at.0)
        })
    }

    /// When the target stored it, on this site's clock.
    pub(crate) fn written_at(&self, now: UnixMillis) -> Option<UnixMillis> {
        let their_now = UnixMillis::parse_rfc2822(self.text("date")).unwrap_or(now);
        let age_ms = their_now.0.saturating_sub(self.date()?.0);
        Some(UnixMillis(now.0.saturating_sub(age_ms)))
    }

    /// A lock that the key may not read shows as none, and so confirms nothing.
    pub(crate) fn lock(&self) -> ObjectLock {
        let mode = [RetentionMode::Governance, RetentionMode::Compliance]
            .into_iter()
            .find(|mode| wire::mode_name(*mode) == self.text("x-amz-object-lock-mode"));
        let until = UnixMillis::parse_rfc3339(self.text("x-amz-object-lock-retain-until-date"));
        ObjectLock {
            retention: mode.zip(until).map(|(mode, until)| Retention::new(mode, until)),
            legal_hold: Some(self.text("x-amz-object-lock-legal-hold") == "ON"),
        }
    }

    /// Whether readers of both sides get the same headers and user metadata.
    pub(crate) fn has_headers(&self, own: &ObjectHeaders) -> bool {
        self.other_header(own).is_none()
    }

    /// The name of a header that readers of both sides do not get alike.
    pub(crate) fn other_header(&self, own: &ObjectHeaders) -> Option<String> {
        let sent = wire::user_headers(own).map(|(name, value)| (name, folded(value.as_bytes())));
        let user = self.0.iter().filter(|(name, _)| name.as_str().starts_with("x-amz-meta-"));
        let stored = user.map(|(name, value)| (name.to_string(), folded(value.as_bytes())));
        // Some servers drop empty values.
        let counts = |(name, value): &(String, String)| {
            !value.is_empty() && name.strip_prefix("x-amz-meta-") != Some(KMS_KEY_METADATA)
        };
        let sent = BTreeMap::from_iter(sent.filter(counts));
        let stored = BTreeMap::from_iter(stored.filter(counts));
        let other =
            sent.keys().chain(stored.keys()).find(|name| sent.get(*name) != stored.get(*name));
        let mut standard = wire::standard_headers(own).into_iter();
        let other_standard =
            standard.find(|(name, value)| !self.has_standard(name, value.as_deref()));
        let other_standard = other_standard.map(|(name, _)| name);
        other.cloned().or(other_standard.or(self.other_redirect(own)).map(str::to_owned))
    }

    /// Some servers store no redirect, so only one that the target shows can differ.
    fn other_redirect(&self, own: &ObjectHeaders) -> Option<&'static str> {
        let stored = wire::redirect_header(&self.object_headers())?;
        let sent = wire::redirect_header(own).unwrap_or_default();
        (folded(stored.as_bytes()) != folded(sent.as_bytes())).then_some(wire::REDIRECT)
    }

    fn has_standard(&self, name: &str, own: Option<&[u8]>) -> bool {
        let stored = self.0.get(name).map(|value| folded(value.as_bytes())).unwrap_or_default();
        match (name, own.map(folded)) {
            // Servers respell a date, and drop other text.
            ("expires", Some(own)) => {
                UnixMillis::parse_rfc2822(&own) == UnixMillis::parse_rfc2822(&stored)
            }
            (_, Some(own)) => own == stored,
            ("content-type", None) => {
                ["", wire::DEFAULT_TYPE, "application/octet-stream"].contains(&stored.as_str())
            }
            (_, None) => stored.is_empty(),
        }
    }

    /// Whether `record` notes the removal of this null version. The target keeps our dates.
    pub(crate) fn is_removed_by(&self, record: &NameRecord) -> bool {
        if let Some(stamp) = record.stamp {
            let is_marker = self.is_marker();
            let has_content = match stamp.etag {
                Some(etag) => !is_marker && self.content().matches_etag(etag) != Some(false),
                None => is_marker,
            };
            return has_content && self.has_date(stamp.date);
        }
        // Release 0.3 has noted no stamp. Most ids hold the date, and the target's own object is no replica.
        let is_older = self.date().zip(record.removed).is_some_and(|(date, (at, _))| date <= at);
        record.id.is_some_and(|id| self.has_date(version::time_of(id)))
            || (is_older && self.text("x-amz-replication-status") == "REPLICA")
    }
}

/// A header's text without the differences that its transport makes.
fn folded(value: &[u8]) -> String {
    let text = match std::str::from_utf8(value) {
        Ok(_) => metadata_text(value),
        Err(_) => value.iter().copied().map(char::from).collect(),
    };
    Vec::from_iter(text.split_whitespace()).join(" ")
}

#[cfg(test)]
mod tests {
    use http::{HeaderName, HeaderValue};
    use object_records::name::VersionStamp;
    use object_records::replica::ChangeCause;
    use objects::VersionName;

    use super::*;

    const ETAG: (&str, &str) = ("etag", "\"11111111111111111111111111111111\"");
    const DATE: (&str, &str) = ("last-modified", "Thu, 01 Jan 1970 00:00:05 GMT");

    fn stored(pairs: &[(&'static str, &'static str)]) -> StoredHeaders {
        let mut headers = HeaderMap::new();
        for (name, value) in pairs {
            headers.insert(HeaderName::from_static(name), HeaderValue::from_static(value));
        }
        StoredHeaders(headers)
    }

    #[test]
    fn a_later_write_shows_whatever_the_targets_clock_says() {
        let minute_old = stored(&[DATE, ("date", "Thu, 01 Jan 1970 00:01:05 GMT")]);
        assert!(minute_old.is_written_after(UnixMillis(800_000), UnixMillis(900_000)));
        assert!(!minute_old.is_written_after(UnixMillis(839_000), UnixMillis(900_000)));
    }

    #[test]
    fn headers_differ_by_their_text_and_not_by_its_encoding() {
        let own = ObjectHeaders {
            content_type: Some("text/html".to_owned()),
            user: BTreeMap::from([("name".to_owned(), "ä".to_owned())]),
            ..ObjectHeaders::default()
        };
        let html = ("content-type", "text/html");
        let name = ("x-amz-meta-name", "=?UTF-8?B?w6Q=?=");
        assert!(stored(&[html, name]).has_headers(&own));
        assert!(!stored(&[("content-type", "text/plain"), name]).has_headers(&own));
        assert!(!stored(&[html]).has_headers(&own));
        assert!(!stored(&[html, name, ("cache-control", "no-store")]).has_headers(&own));
        let own = ObjectHeaders { website_redirect: Some("/new".to_owned()), ..own };
        assert!(stored(&[html, name, (wire::REDIRECT, "/new")]).has_headers(&own));
        assert!(!stored(&[html, name, (wire::REDIRECT, "/old")]).has_headers(&own));
    }

    #[test]
    fn a_longer_governance_or_a_hidden_lock_confirms_no_compliance() {
        let retention = Some(Retention::new(RetentionMode::Compliance, UnixMillis(9_500)));
        let own = ObjectLock { retention, legal_hold: None };
        for (mode, until, is_confirmed) in [
            ("COMPLIANCE", "1970-01-01T00:00:09Z", true),
            ("COMPLIANCE", "1970-01-01T00:00:08Z", false),
            ("GOVERNANCE", "1970-01-02T00:00:00Z", false),
            ("", "", false),
        ] {
            let mode = ("x-amz-object-lock-mode", mode);
            let lock = stored(&[mode, ("x-amz-object-lock-retain-until-date", until)]).lock();
            assert_eq!(lock.covers(&own, UnixMillis(0)), is_confirmed, "{mode:?} {until}");
            assert!(lock.covers(&own, UnixMillis(9_500)), "the retention has ended");
        }
    }

    #[test]
    fn the_removal_of_a_null_version_spares_another() {
        let removed = Some((UnixMillis(9_000), ChangeCause::Client));
        let unstamped = NameRecord {
            name: VersionName::Null,
            id: None,
            removed,
            stamp: None,
            removed_elsewhere_at: None,
            was_unreadable: false,
            has_foreign_etag: false,
            had_customer_key: false,
        };
        let own = stored(&[ETAG, DATE]);
        for (ms, byte, is_meant) in [(5_400, 0x11, true), (6_000, 0x11, false), (5_400, 2, false)] {
            let stamp = VersionStamp { date: UnixMillis(ms), etag: Some(Etag::of_md5([byte; 16])) };
            let record = NameRecord { stamp: Some(stamp), ..unstamped };
            assert_eq!(own.is_removed_by(&record), is_meant, "{stamp}");
        }
        let replica = stored(&[ETAG, DATE, ("x-amz-replication-status", "REPLICA")]);
        assert!(!own.is_removed_by(&unstamped));
        assert!(replica.is_removed_by(&unstamped));
    }
}
