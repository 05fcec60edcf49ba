//! The facts that replication keeps inside the records of versions and uploads. They need format 3.

use types::{BucketId, UnixMillis, VersionId};

use super::Etag;
use super::name::VersionStamp;
use super::version::{NameWire, VersionName, ordered_id};

const NANOS_PER_MILLI: u64 = 1_000_000;
/// The bits of a foreign version's id that come from its name. The nanoseconds of its date lie above them.
const NAME_BITS: u32 = 44;

/// The actor that has added or removed a version. The numbers are stored.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ChangeCause {
    /// A client of this site.
    #[default]
    Client = 0,
    /// Another site. Such a change is not sent on.
    Replica = 1,
    /// A lifecycle rule. Each site applies its own.
    Lifecycle = 2,
}

/// A version's part in replication. The default takes no room.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ReplicationFacts {
    /// The actor that has added it.
    pub cause: ChangeCause,
    /// The revision of its bucket's record at its write, if the bucket had rules; else 0.
    pub written_under: u64,
    /// The last change of its tags, or 0. Of two sites' tags the later ones stay.
    pub tags_at: UnixMillis,
    /// The same for its legal hold.
    pub hold_at: UnixMillis,
    /// Set when its ETag is not derived from its bytes: it comes from another site, or the MD5 was skipped under SSE-C.
    pub has_foreign_etag: bool,
    /// One bit for each destination that replication has given up.
    pub failed_slots: u8,
    /// Set when an import has brought it, so that another bucket may have a version of the same id.
    pub is_imported: bool,
    /// The time of that import, if it has followed the version's removal. Other sites may still remember the removal,
    /// or hold the bytes from before it.
    pub revived_at: Option<UnixMillis>,
    /// For a replica: the bucket of the site that has sent it. MinIO and release 0.3 name none.
    pub origin: Option<BucketId>,
    /// At a standby site: the [term](crate::site::SiteFacts::term) in which the primary has sent it; else 0. It needs format 4.
    pub received_in: u64,
}

/// The identity that a version has on the site that sends it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReplicaSource {
    /// Its name.
    pub name: VersionName,
    /// Its date in nanoseconds since 1970; `None` for the time of the commit.
    pub written_ns: Option<u64>,
    /// Its ETag; `None` for that of its bytes.
    pub etag: Option<Etag>,
    /// See [`ReplicationFacts::tags_at`].
    pub tags_at: UnixMillis,
    /// See [`ReplicationFacts::hold_at`].
    pub hold_at: UnixMillis,
    /// Whether it is stored although this site has removed it.
    pub revives: bool,
    /// Set when the version moves here for good. It then counts as this site's own, needs no versioning, and gets no
    /// default retention.
    pub is_import: bool,
    /// Set when a policy denies the sender the bypass that changes a stored governance retention to compliance. An
    /// upload does not store it, because its completion changes no stored version.
    pub is_bypass_denied: bool,
    /// For a removal: the time at which a client removed the version. MinIO and release 0.3 name none.
    pub removed_at: Option<UnixMillis>,
    /// See [`ReplicationFacts::origin`].
    pub origin: Option<BucketId>,
}

/// A site's answer about a version of another site, in the header `x-undercroft-replica-state`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReplicaState {
    /// It holds the version, with at least the lock that was sent.
    Held,
    /// It lacks the version, and would store it.
    Lacking,
    /// A client has deleted the version there or on another site.
    Deleted,
    /// It had the version, and one of its lifecycle rules has removed it.
    Expired,
    /// It has the version's record, but has lost bytes of it, and would take them.
    Lost,
    /// It has the record, and the bytes lie on drives that are offline.
    Offline,
}

impl ReplicaState {
    /// The header of the answer. In a HEAD request, it asks for the state, and holds the version's [`VersionStamp`].
    pub const HEADER: &'static str = "x-undercroft-replica-state";
    /// The header that lists the first lost pieces of a version, as `FIRST-END,FIRST-END` without the byte `END`.
    pub const LOST_HEADER: &'static str = "x-undercroft-lost-bytes";
    /// The header of a PUT whose body is the lost piece at this offset.
    pub const REFILL_HEADER: &'static str = "x-undercroft-refill-offset";
    /// The header of [`ReplicationFacts::origin`], in the write of a replica and in the answer to a HEAD.
    pub const ORIGIN_HEADER: &'static str = "x-undercroft-replica-origin";

    /// The header's value.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Held => "held",
            Self::Lacking => "lacking",
            Self::Deleted => "deleted",
            Self::Expired => "expired",
            Self::Lost => "lost",
            Self::Offline => "offline",
        }
    }

    /// Reads the header's value.
    pub fn parse(text: &str) -> Option<Self> {
        let all =
            [Self::Held, Self::Lacking, Self::Deleted, Self::Expired, Self::Lost, Self::Offline];
        all.into_iter().find(|state| state.as_str() == text)
    }
}

impl ChangeCause {
    pub(super) fn from_code(code: u32) -> Option<Self> {
        [Self::Client, Self::Replica, Self::Lifecycle].get(code as usize).copied()
    }
}

impl ReplicaSource {
    /// A version of which only the name and the stamp are known.
    pub fn stamped(name: VersionName, stamp: VersionStamp) -> Self {
        Self {
            name,
            written_ns: Some(stamp.date.0.saturating_mul(NANOS_PER_MILLI)),
            etag: stamp.etag,
            tags_at: UnixMillis(0),
            hold_at: UnixMillis(0),
            revives: false,
            is_import: false,
            is_bypass_denied: false,
            removed_at: None,
            origin: None,
        }
    }

    /// Its stamp, if the sender has named its date.
    pub fn stamp(&self) -> Option<VersionStamp> {
        Some(VersionStamp { date: UnixMillis(self.written_ns? / NANOS_PER_MILLI), etag: self.etag })
    }

    /// The actor that its write is recorded under.
    pub fn cause(&self) -> ChangeCause {
        if self.is_import { ChangeCause::Client } else { ChangeCause::Replica }
    }

    /// Its date, and the id that orders it among the versions of its key. Every site derives the same id from a name
    /// and a date, and so chooses the same current version.
    pub fn date_and_id(&self, now: UnixMillis, random: VersionId) -> (UnixMillis, VersionId) {
        let nanos = self.written_ns.unwrap_or(now.0.saturating_mul(NANOS_PER_MILLI));
        let date = UnixMillis(nanos / NANOS_PER_MILLI);
        let by_date = |bits: VersionId| {
            let low =
                (nanos % NANOS_PER_MILLI) << NAME_BITS | (bits.get() as u64 % (1 << NAME_BITS));
            ordered_id(date, VersionId::new(low.into()))
        };
        let id = match self.name {
            VersionName::Id(id) => id,
            VersionName::Null => by_date(random),
            VersionName::Uuid(name) => by_date(name),
        };
        (date, id)
    }

    pub(super) fn to_wire(self) -> SourceWire {
        SourceWire {
            name: Some(self.name.to_wire()),
            written_ns: self.written_ns,
            etag: self.etag.map(Etag::to_text),
            tags_at_ms: self.tags_at.0,
            hold_at_ms: self.hold_at.0,
            revives: self.revives,
            is_import: self.is_import,
            origin: self.origin.map(BucketId::get),
        }
    }

    pub(super) fn from_wire(wire: SourceWire) -> Option<Self> {
        Some(Self {
            name: VersionName::from_wire(&wire.name?)?,
            written_ns: wire.written_ns,
            etag: wire.etag.as_deref().and_then(Etag::parse),
            tags_at: UnixMillis(wire.tags_at_ms),
            hold_at: UnixMillis(wire.hold_at_ms),
            revives: wire.revives,
            is_import: wire.is_import,
            is_bypass_denied: false,
            removed_at: None,
            origin: wire.origin.map(BucketId::new),
        })
    }
}

/// The date of a foreign version in nanoseconds: the inverse of [`ReplicaSource::date_and_id`].
pub fn foreign_date_ns(id: VersionId) -> u64 {
    let millis = super::version::time_of(id).0;
    millis.saturating_mul(NANOS_PER_MILLI).saturating_add(id.get() as u64 >> NAME_BITS)
}

#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct SourceWire {
    #[prost(message, optional, tag = "1")]
    name: Option<NameWire>,
    #[prost(uint64, optional, tag = "2")]
    written_ns: Option<u64>,
    #[prost(string, optional, tag = "3")]
    etag: Option<String>,
    #[prost(uint64, tag = "4")]
    tags_at_ms: u64,
    #[prost(uint64, tag = "5")]
    hold_at_ms: u64,
    #[prost(bool, tag = "6")]
    revives: bool,
    #[prost(bool, tag = "7")]
    is_import: bool,
    #[prost(fixed64, optional, tag = "8")]
    origin: Option<u64>,
}

#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct FactsWire {
    #[prost(uint32, tag = "1")]
    cause: u32,
    #[prost(uint64, tag = "2")]
    written_under: u64,
    #[prost(uint64, tag = "3")]
    tags_at_ms: u64,
    #[prost(uint64, tag = "4")]
    hold_at_ms: u64,
    #[prost(bool, tag = "5")]
    has_foreign_etag: bool,
    #[prost(uint32, tag = "6")]
    failed_slots: u32,
    #[prost(bool, tag = "7")]
    is_imported: bool,
    #[prost(uint64, optional, tag = "8")]
    revived_at_ms: Option<u64>,
    #[prost(fixed64, optional, tag = "9")]
    origin: Option<u64>,
    #[prost(fixed64, tag = "10")]
    received_in: u64,
}

impl ReplicationFacts {
    pub(super) fn to_wire(self) -> Option<FactsWire> {
        (self != Self::default()).then_some(FactsWire {
            cause: self.cause as u32,
            written_under: self.written_under,
            tags_at_ms: self.tags_at.0,
            hold_at_ms: self.hold_at.0,
            has_foreign_etag: self.has_foreign_etag,
            failed_slots: self.failed_slots.into(),
            is_imported: self.is_imported,
            revived_at_ms: self.revived_at.map(|at| at.0),
            origin: self.origin.map(BucketId::get),
            received_in: self.received_in,
        })
    }

    pub(super) fn from_wire(wire: Option<FactsWire>) -> Option<Self> {
        let wire = wire.unwrap_or_default();
        Some(Self {
            cause: ChangeCause::from_code(wire.cause)?,
            written_under: wire.written_under,
            tags_at: UnixMillis(wire.tags_at_ms),
            hold_at: UnixMillis(wire.hold_at_ms),
            has_foreign_etag: wire.has_foreign_etag,
            failed_slots: wire.failed_slots.try_into().ok()?,
            is_imported: wire.is_imported,
            revived_at: wire.revived_at_ms.map(UnixMillis),
            origin: wire.origin.map(BucketId::new),
            received_in: wire.received_in,
        })
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn foreign_ids_sort_by_date_and_keep_it(dates: [u64; 2], names: [u128; 2]) {
            let [first, second] = [0, 1].map(|at| {
                let (name, zero) = (VersionName::Uuid(VersionId::new(names[at])), UnixMillis(0));
                let written_ns = Some(dates[at]);
                let source = ReplicaSource { name, written_ns, etag: None, tags_at: zero, hold_at: zero, is_import: false, revives: false, is_bypass_denied: false, removed_at: None, origin: None };
                assert_eq!(ReplicaSource::from_wire(source.to_wire()), Some(source));
                source.date_and_id(zero, VersionId::new(0)).1
            });
            prop_assert_eq!([first, second].map(foreign_date_ns), dates);
            prop_assert!(dates[0] >= dates[1] || first < second);
        }
    }
}
