//! An entry of a bucket's feed: one change to one version. It needs format 3.

use std::net::IpAddr;

use bucket_rules::ChangeKind;
use bytes::Bytes;
use types::UnixMillis;

use super::codec::{self, Record, Undecodable};
use super::replica::ChangeCause;
use super::version::{NameWire, VersionName};
use super::{Etag, ObjectHeaders, headers};

/// The group of the feed's consumers that deliver events. Each is named `queue.NAME` or `push.NAME`.
pub const EVENT_CONSUMERS: &str = "events";
/// The group of those that replicate. Each has the name of its destination.
pub const REPLICATION_CONSUMERS: &str = "replication";
/// The group of the one consumer that sends changes to the standby site. It needs format 4.
pub const SITE_CONSUMERS: &str = "site";
/// The name of that consumer.
pub const STANDBY_CONSUMER: &str = "standby";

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
    /// Further facts for its events. Release 0.3 writes none, and ignores them.
    pub details: Option<ChangeDetails>,
}

/// The facts that only some kinds of changes have.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ChangeDetails {
    /// The headers of a new object, in a bucket with rules for events.
    Created(Box<ObjectHeaders>),
    /// An archived version is readable.
    Restored {
        /// Its storage class.
        class: String,
        /// The end of the restore.
        until: UnixMillis,
    },
    /// A version has moved.
    Transitioned {
        /// Its new storage class.
        class: String,
    },
    /// A target has stored a version, or has not.
    Replication(ReplicationNote),
}

/// The outcome of a version's replication to one target.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct ReplicationNote {
    /// The id of the rule.
    #[prost(string, tag = "1")]
    pub rule: String,
    /// The name of the target.
    #[prost(string, tag = "2")]
    pub destination: String,
    /// The version's date, in milliseconds since 1970.
    #[prost(uint64, tag = "3")]
    pub written_at_ms: u64,
    /// The code of the failure; `None` for a success.
    #[prost(string, optional, tag = "4")]
    pub failure: Option<String>,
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
    /// Its `X-Amzn-Trace-Id`, in a bucket with rules for events. Release 0.4 writes none, and ignores it.
    pub trace_header: Option<String>,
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
    #[prost(message, optional, tag = "12")]
    headers: Option<headers::Wire>,
    #[prost(string, optional, tag = "13")]
    class: Option<String>,
    #[prost(uint64, optional, tag = "14")]
    restored_until_ms: Option<u64>,
    #[prost(message, optional, tag = "15")]
    replication: Option<ReplicationNote>,
    #[prost(string, optional, tag = "16")]
    trace_header: Option<String>,
}

impl Wire {
    fn set_details(&mut self, details: &ChangeDetails) {
        match details {
            // An empty message tells an object without headers from an entry of release 0.3.
            ChangeDetails::Created(all) => {
                self.headers = Some(headers::to_wire(all).unwrap_or_default());
            }
            ChangeDetails::Restored { class, until } => {
                self.class = Some(class.clone());
                self.restored_until_ms = Some(until.0);
            }
            ChangeDetails::Transitioned { class } => self.class = Some(class.clone()),
            ChangeDetails::Replication(note) => self.replication = Some(note.clone()),
        }
    }

    fn take_details(&mut self) -> Option<ChangeDetails> {
        if self.headers.is_some() {
            return Some(ChangeDetails::Created(Box::new(headers::from_wire(self.headers.take()))));
        }
        if let Some(note) = self.replication.take() {
            return Some(ChangeDetails::Replication(note));
        }
        let class = self.class.take()?;
        Some(match self.restored_until_ms {
            Some(until) => ChangeDetails::Restored { class, until: UnixMillis(until) },
            None => ChangeDetails::Transitioned { class },
        })
    }
}

impl Record for ObjectChange {
    const NAME: &'static str = "change";

    fn encode(&self) -> Bytes {
        let (len, etag) = self.content.unzip();
        let mut wire = Wire {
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
            trace_header: self.request.trace_header.clone(),
            ..Wire::default()
        };
        if let Some(details) = &self.details {
            wire.set_details(details);
        }
        codec::seal(1, &wire)
    }

    fn decode(value: &[u8]) -> Result<Self, Undecodable> {
        let mut wire: Wire = codec::open(Self::NAME, 1, value)?;
        let wrong = Undecodable(Self::NAME);
        let details = wire.take_details();
        let etag = wire.md5.try_into().ok().map(|md5| Etag { md5, parts: wire.parts });
        let (id, access_key, client) = (wire.request, wire.access_key, wire.client.parse().ok());
        Ok(Self {
            kind: *ChangeKind::ALL.iter().find(|kind| **kind as u32 == wire.kind).ok_or(wrong)?,
            cause: ChangeCause::from_code(wire.cause).ok_or(wrong)?,
            key: wire.key,
            version: codec::optional(Self::NAME, wire.version.as_ref(), VersionName::from_wire)?,
            content: wire.len.zip(etag),
            content_type: wire.content_type,
            request: ChangeRequest { id, access_key, client, trace_header: wire.trace_header },
            details,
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
                trace_header: None,
            },
            details: None,
        };
        let md5 = "aa".repeat(16);
        let bytes = format!(
            "01080310011a016b220028053210{md5}38024101000000000000004a014152033a3a315a0174"
        );
        golden(&change, &bytes);

        let mut traced = change;
        traced.request.trace_header = Some("R".to_owned());
        golden(&traced, &format!("{bytes}82010152"));
    }

    #[test]
    fn details_follow_the_fields_of_release_0_3() {
        let note = ReplicationNote {
            rule: "r".to_owned(),
            destination: "d".to_owned(),
            written_at_ms: 9,
            failure: Some("F".to_owned()),
        };
        let user = [("n".to_owned(), "v".to_owned())].into();
        let headers = ObjectHeaders { user, ..ObjectHeaders::default() };
        for (details, bytes) in [
            (ChangeDetails::Created(Box::default()), "6200"),
            (ChangeDetails::Created(Box::new(headers)), "620842060a016e120176"),
            (ChangeDetails::Restored { class: "C".to_owned(), until: UnixMillis(7) }, "6a01437007"),
            (ChangeDetails::Transitioned { class: "C".to_owned() }, "6a0143"),
            (ChangeDetails::Replication(note), "7a0b0a01721201641809220146"),
        ] {
            let change = ObjectChange {
                kind: ChangeKind::Put,
                cause: ChangeCause::Client,
                key: "k".to_owned(),
                version: None,
                content: None,
                content_type: String::new(),
                request: ChangeRequest::default(),
                details: Some(details),
            };
            golden(&change, &format!("0108011a016b{bytes}"));
        }
    }
}
