//! An entry of a bucket's feed: one change to one version. It needs format 3.

use std::net::IpAddr;

use bucket_rules::ChangeKind;
use bytes::Bytes;

use super::Etag;
use super::codec::{self, Record, Undecodable};
use super::replica::ChangeCause;
use super::version::{NameWire, VersionName};

/// The group of the feed's consumers that deliver events. Each is named `queue.NAME` or `push.NAME`.
pub const EVENT_CONSUMERS: &str = "events";
/// The group of those that replicate. Each has the name of its destination.
pub const REPLICATION_CONSUMERS: &str = "replication";

/// One change.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ObjectChange {
    /// Its kind.
    pub kind: ChangeKind,
    /// Its actor.
    pub cause: ChangeCause,
    /// The object's key.
    pub key: String,
    /// The version; `None` in a bucket that never had versioning.
    pub version: Option<VersionName>,
    /// The length and the ETag of the object; `None` for a delete marker.
    pub content: Option<(u64, Etag)>,
    /// The object's content type; empty without one.
    pub content_type: String,
    /// The request; the default for the server's own work.
    pub request: ChangeRequest,
}

/// The request behind a change.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ChangeRequest {
    /// Its id, or 0.
    pub id: u64,
    /// The signer's access key; empty for an anonymous caller.
    pub access_key: String,
    /// The client's address.
    pub client: Option<IpAddr>,
}

#[derive(Clone, PartialEq, prost::Message)]
struct Wire {
    #[prost(uint32, tag = "1")]
    kind: u32,
    #[prost(uint32, tag = "2")]
    cause: u32,
    #[prost(string, tag = "3")]
    key: String,
    #[prost(message, optional, tag = "4")]
    version: Option<NameWire>,
    #[prost(uint64, optional, tag = "5")]
    len: Option<u64>,
    #[prost(bytes = "vec", tag = "6")]
    md5: Vec<u8>,
    #[prost(uint32, tag = "7")]
    parts: u32,
    #[prost(fixed64, tag = "8")]
    request: u64,
    #[prost(string, tag = "9")]
    access_key: String,
    #[prost(string, tag = "10")]
    client: String,
    #[prost(string, tag = "11")]
    content_type: String,
}

impl Record for ObjectChange {
    const NAME: &'static str = "change";

    fn encode(&self) -> Bytes {
        let (len, etag) = self.content.unzip();
        let wire = Wire {
            kind: self.kind as u32,
            cause: self.cause as u32,
            key: self.key.clone(),
            version: self.version.map(VersionName::to_wire),
            len,
            md5: etag.map(|etag| etag.md5.to_vec()).unwrap_or_default(),
            parts: etag.map_or(0, |etag| etag.parts),
            request: self.request.id,
            access_key: self.request.access_key.clone(),
            client: self.request.client.map(|client| client.to_string()).unwrap_or_default(),
            content_type: self.content_type.clone(),
        };
        codec::seal(1, &wire)
    }

    fn decode(value: &[u8]) -> Result<Self, Undecodable> {
        let (wire, wrong): (Wire, _) =
            (codec::open(Self::NAME, 1, value)?, Undecodable(Self::NAME));
        let etag = wire.md5.try_into().ok().map(|md5| Etag { md5, parts: wire.parts });
        let (id, access_key, client) = (wire.request, wire.access_key, wire.client.parse().ok());
        Ok(Self {
            kind: *ChangeKind::ALL.iter().find(|kind| **kind as u32 == wire.kind).ok_or(wrong)?,
            cause: ChangeCause::from_code(wire.cause).ok_or(wrong)?,
            key: wire.key,
            version: codec::optional(Self::NAME, wire.version.as_ref(), VersionName::from_wire)?,
            content: wire.len.zip(etag),
            content_type: wire.content_type,
            request: ChangeRequest { id, access_key, client },
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::codec::testing::golden;

    #[test]
    fn golden_bytes() {
        let change = ObjectChange {
            kind: ChangeKind::Copy,
            cause: ChangeCause::Replica,
            key: "k".to_owned(),
            version: Some(VersionName::Null),
            content: Some((5, Etag { md5: [0xaa; 16], parts: 2 })),
            content_type: "t".to_owned(),
            request: ChangeRequest {
                id: 1,
                access_key: "A".to_owned(),
                client: "::1".parse().ok(),
            },
        };
        let md5 = "aa".repeat(16);
        golden(
            &change,
            &format!(
                "01080310011a016b220028053210{md5}38024101000000000000004a014152033a3a315a0174"
            ),
        );
    }
}
