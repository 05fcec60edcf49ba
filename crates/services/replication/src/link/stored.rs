//! Compares a target's answer to HEAD with a version. It sends no requests.

use std::collections::BTreeMap;
use std::ops::Range;

use http::HeaderMap;
use object_records::name::NameRecord;
use object_records::object::Object;
use object_records::replica::ReplicaState;
use object_records::version;
use objects::{
    ChecksumAlgorithm, ChecksumKind, ChecksumValue, Etag, ObjectHeaders, ObjectLock, Retention,
    RetentionMode, StoredChecksum,
};
use s3_client::{etag_is_digest, metadata_text};
use types::UnixMillis;

use crate::wire;

/// An upload that is under way at a removal usually ends within this time.
const LATE_UPLOAD_MAX_MS: u64 = 10_000;

/// The headers in which a target describes a version.
pub(super) struct StoredHeaders(pub(super) HeaderMap);

impl StoredHeaders {
    /// Empty if the header is missing.
    pub(super) fn text(&self, name: &str) -> &str {
        self.0.get(name).and_then(|value| value.to_str().ok()).unwrap_or_default()
    }

    /// Release 0.3 and other servers state none.
    pub(super) fn state(&self) -> Option<ReplicaState> {
        ReplicaState::parse(self.text(ReplicaState::HEADER))
    }

    /// [`ReplicaState::Lost`] or [`ReplicaState::Offline`], if the target has the record of `object` without its bytes.
    pub(super) fn loss_of(&self, object: &Object) -> Option<ReplicaState> {
        let is_loss =
            |state: &ReplicaState| matches!(state, ReplicaState::Lost | ReplicaState::Offline);
        self.state().filter(is_loss).filter(|_| self.matches_bytes(object) == Some(true))
    }

    /// The first pieces that the target has lost.
    pub(super) fn lost_pieces(&self) -> Vec<Range<u64>> {
        let piece = |text: &str| {
            let (start, end) = text.split_once('-')?;
            Some(start.parse().ok()?..end.parse().ok()?)
        };
        self.text(ReplicaState::LOST_HEADER).split(',').filter_map(piece).collect()
    }

    /// The checksum, if the request has asked for it.
    pub(super) fn checksum(&self) -> Option<StoredChecksum> {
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
    pub(super) fn object_headers(&self) -> ObjectHeaders {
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
            website_redirect: latin1("x-amz-website-redirect-location"),
            user: user.collect(),
        }
    }

    pub(super) fn is_marker(&self) -> bool {
        self.text("x-amz-delete-marker") == "true"
    }

    pub(super) fn has_tags(&self) -> bool {
        !["", "0"].contains(&self.text("x-amz-tagging-count"))
    }

    fn date(&self) -> Option<UnixMillis> {
        UnixMillis::parse_rfc2822(self.text("last-modified"))
    }

    /// The header has whole seconds.
    pub(super) fn has_date(&self, date: UnixMillis) -> bool {
        self.date() == Some(date.floor_to_second())
    }

    /// Whether the target has stored it well after the time `at` of this site. It compares ages, as the clocks may differ.
    pub(super) fn is_written_after(&self, at: UnixMillis, now: UnixMillis) -> bool {
        let their_now = UnixMillis::parse_rfc2822(self.text("date")).unwrap_or(now);
        self.date().is_some_and(|date| {
            their_now.0.saturating_sub(date.0) + LATE_UPLOAD_MAX_MS < now.0.saturating_sub(at.0)
        })
    }

    /// When the target stored it, on this site's clock.
    pub(super) fn written_at(&self, now: UnixMillis) -> Option<UnixMillis> {
        let their_now = UnixMillis::parse_rfc2822(self.text("date")).unwrap_or(now);
        let age_ms = their_now.0.saturating_sub(self.date()?.0);
        Some(UnixMillis(now.0.saturating_sub(age_ms)))
    }

    /// Whether the ETags prove equal or different bytes. Under KMS, or with other parts, equal bytes get another ETag.
    pub(super) fn matches_etag(&self, own: Etag) -> Option<bool> {
        let stored = Etag::parse(self.text("etag").trim_matches('"'))?;
        let are_digests = stored.parts == 0 && own.parts == 0 && etag_is_digest(&self.0);
        (stored == own || are_digests).then_some(stored == own)
    }

    /// Whether it has the bytes of `object`; `None` if only the bytes can tell.
    pub(super) fn matches_bytes(&self, object: &Object) -> Option<bool> {
        if self.text("content-length").parse::<u64>().is_ok_and(|len| len != object.len) {
            return Some(false);
        }
        let is_same = self.matches_etag(object.etag)?;
        (is_same || !object.replication.has_foreign_etag).then_some(is_same)
    }

    /// A lock that the key may not read shows as none, and so confirms nothing.
    pub(super) fn lock(&self) -> ObjectLock {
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
    pub(super) fn has_headers(&self, own: &ObjectHeaders) -> bool {
        let sent = wire::user_headers(own).map(|(name, value)| (name, folded(value.as_bytes())));
        let user = self.0.iter().filter(|(name, _)| name.as_str().starts_with("x-amz-meta-"));
        let stored = user.map(|(name, value)| (name.to_string(), folded(value.as_bytes())));
        // Some servers drop empty values.
        let has_value = |(_, value): &(String, String)| !value.is_empty();
        let standard = wire::standard_headers(own);
        BTreeMap::from_iter(sent.filter(has_value)) == BTreeMap::from_iter(stored.filter(has_value))
            && standard.iter().all(|(name, value)| self.has_standard(name, value.as_deref()))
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
    pub(super) fn is_removed_by(&self, record: &NameRecord) -> bool {
        if let Some(stamp) = record.stamp {
            let is_marker = self.is_marker();
            let has_content = match stamp.etag {
                Some(etag) => !is_marker && self.matches_etag(etag) != Some(false),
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
    fn only_a_digest_proves_other_bytes() {
        let other = Etag::of_md5([0x22; 16]);
        let kms = ("x-amz-server-side-encryption", "aws:kms");
        assert_eq!(stored(&[ETAG]).matches_etag(Etag::of_md5([0x11; 16])), Some(true));
        assert_eq!(stored(&[ETAG]).matches_etag(other), Some(false));
        assert_eq!(stored(&[ETAG, kms]).matches_etag(other), None);
        assert_eq!(stored(&[ETAG]).matches_etag(Etag { parts: 2, ..other }), None);
        assert_eq!(stored(&[]).matches_etag(other), None);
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
