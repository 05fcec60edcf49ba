//! Judges a version at another server by that server's answers.

use object_records::Etag;
use object_records::name::NameRecord;
use object_records::object::Object;
use object_records::replica::ReplicaState;
use object_records::version::{Version, VersionName};

use crate::verdict::{CopyDoubt, CopyEvidence, CopyVerdict};

/// A server's description of the bytes that it stores under a name.
#[derive(Clone, Copy, Debug, Default)]
pub struct ReplicaContent {
    /// Their length, if it states one.
    pub len: Option<u64>,
    /// Their ETag, if it has the form of a digest.
    pub etag: Option<Etag>,
    /// Unset under a key with which an ETag only looks like a digest.
    pub is_etag_digest: bool,
    /// What an Undercroft has learned from its drives.
    pub state: Option<ReplicaState>,
}

/// A server's answer about one name.
#[derive(Clone, Copy, Debug)]
pub enum ReplicaAnswer {
    /// It has an object.
    Object(ReplicaContent),
    /// It has a delete marker.
    Marker,
    /// It has nothing.
    Absent,
}

/// A server's answer to an upload whose bytes it has verified against their digests.
#[derive(Clone, Copy, Debug)]
pub struct UploadEcho<'a> {
    /// The name that it has given the version, if it is to keep ours. It then stores our ETag, so only the name tells.
    pub name: Option<VersionName>,
    /// The ETag of the bytes as they were sent.
    pub sent_etag: &'a str,
    /// Its own ETag, unless that is no digest.
    pub stored_etag: Option<&'a str>,
}

impl ReplicaContent {
    /// Whether the ETags prove equal or different bytes. Under KMS, or with other parts, equal bytes get another ETag.
    pub fn matches_etag(&self, own: Etag) -> Option<bool> {
        let stored = self.etag?;
        let are_digests = stored.parts == 0 && own.parts == 0 && self.is_etag_digest;
        (stored == own || are_digests).then_some(stored == own)
    }

    /// Whether it describes the bytes of `object`; `None` if only the bytes can tell.
    pub fn matches(&self, object: &Object) -> Option<bool> {
        if self.len.is_some_and(|len| len != object.len) {
            return Some(false);
        }
        let is_same = self.matches_etag(object.etag)?;
        (is_same || !object.replication.has_foreign_etag).then_some(is_same)
    }

    /// The same for the version whose removal `record` notes.
    pub fn matches_removed(&self, record: &NameRecord) -> Option<bool> {
        if record.had_customer_key {
            return Some(false);
        }
        // Release 0.3 notes no stamp, and that of a delete marker has no ETag.
        let Some(etag) = record.stamp?.etag else { return Some(false) };
        let is_same = self.matches_etag(etag)?;
        (is_same || !record.has_foreign_etag).then_some(is_same)
    }

    /// The verdict on this copy of `object`.
    pub fn verdict(&self, object: &Object) -> CopyVerdict {
        match (self.matches(object), self.state) {
            (Some(false), _) => CopyVerdict::fresh(CopyEvidence::OtherContent),
            (None, _) => CopyVerdict::unknown(CopyDoubt::NoDigest),
            (Some(true), Some(ReplicaState::Lost)) => {
                CopyVerdict::fresh(CopyEvidence::ShardsMissing)
            }
            (Some(true), Some(ReplicaState::Offline)) => {
                CopyVerdict::unknown(CopyDoubt::DrivesOffline)
            }
            (Some(true), _) => CopyVerdict::fresh(CopyEvidence::Description),
        }
    }
}

impl ReplicaAnswer {
    /// The verdict on the copy of `version`.
    pub fn verdict(&self, version: &Version) -> CopyVerdict {
        match (self, version.object()) {
            (Self::Object(content), Some(object)) => content.verdict(object),
            (Self::Marker, None) => CopyVerdict::fresh(CopyEvidence::RecordOnly),
            (Self::Object(_), None) | (Self::Marker, Some(_)) => {
                CopyVerdict::fresh(CopyEvidence::OtherContent)
            }
            (Self::Absent, _) => CopyVerdict::fresh(CopyEvidence::Absent),
        }
    }
}

impl UploadEcho<'_> {
    /// The verdict on the new copy of `version`. It is never lost, because a server may store what it echoes wrongly.
    pub fn verdict(&self, version: &Version) -> CopyVerdict {
        let is_confirmed = match self.name {
            Some(name) => version.has_name(name),
            None => self.stored_etag.is_none_or(|etag| etag == self.sent_etag),
        };
        if is_confirmed {
            CopyVerdict::fresh(CopyEvidence::Receipt)
        } else {
            CopyVerdict::unknown(CopyDoubt::NoDigest)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_digest_proves_other_bytes() {
        let own = Etag::of_md5([0x11; 16]);
        let other = Etag::of_md5([0x22; 16]);
        let plain = ReplicaContent { etag: Some(own), is_etag_digest: true, ..Default::default() };
        assert_eq!(plain.matches_etag(own), Some(true));
        assert_eq!(plain.matches_etag(other), Some(false));
        assert_eq!(ReplicaContent { is_etag_digest: false, ..plain }.matches_etag(other), None);
        assert_eq!(plain.matches_etag(Etag { parts: 2, ..other }), None);
        assert_eq!(ReplicaContent::default().matches_etag(other), None);
    }
}
