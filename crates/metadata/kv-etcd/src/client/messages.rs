//! The messages of etcd's API that the engine uses: those fields that it reads or writes, by the field numbers of
//! the public API. Not here: leases' keep-alives, members, users and roles, which are the operator's.

use bytes::Bytes;

/// Of every answer.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub(crate) struct ResponseHeader {
    /// Which cluster answers.
    #[prost(uint64, tag = "1")]
    pub(crate) cluster: u64,
    /// The revision of etcd when the request was applied.
    #[prost(int64, tag = "3")]
    pub(crate) revision: i64,
}

/// A record of etcd.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(crate) struct KeyValue {
    #[prost(bytes = "bytes", tag = "1")]
    pub(crate) key: Bytes,
    #[prost(int64, tag = "3")]
    pub(crate) mod_revision: i64,
    #[prost(bytes = "bytes", tag = "5")]
    pub(crate) value: Bytes,
}

/// Which way a range is sorted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, prost::Enumeration)]
#[repr(i32)]
pub(crate) enum SortOrder {
    None = 0,
    Ascend = 1,
    Descend = 2,
}

/// Reads one key, or with `range_end` a range. Linearizable, for the field `serializable` is never set.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(crate) struct RangeRequest {
    #[prost(bytes = "bytes", tag = "1")]
    pub(crate) key: Bytes,
    #[prost(bytes = "bytes", tag = "2")]
    pub(crate) range_end: Bytes,
    #[prost(int64, tag = "3")]
    pub(crate) limit: i64,
    #[prost(int64, tag = "4")]
    pub(crate) revision: i64,
    #[prost(enumeration = "SortOrder", tag = "5")]
    pub(crate) sort_order: i32,
    #[prost(bool, tag = "8")]
    pub(crate) keys_only: bool,
}

/// Its answer.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(crate) struct RangeResponse {
    #[prost(message, optional, tag = "1")]
    pub(crate) header: Option<ResponseHeader>,
    #[prost(message, repeated, tag = "2")]
    pub(crate) kvs: Vec<KeyValue>,
    #[prost(bool, tag = "3")]
    pub(crate) more: bool,
}

/// Writes a record.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(crate) struct PutRequest {
    #[prost(bytes = "bytes", tag = "1")]
    pub(crate) key: Bytes,
    #[prost(bytes = "bytes", tag = "2")]
    pub(crate) value: Bytes,
    #[prost(int64, tag = "3")]
    pub(crate) lease: i64,
}

/// Removes one key, or with `range_end` a range.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(crate) struct DeleteRangeRequest {
    #[prost(bytes = "bytes", tag = "1")]
    pub(crate) key: Bytes,
    #[prost(bytes = "bytes", tag = "2")]
    pub(crate) range_end: Bytes,
}

/// One operation of a transaction.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(crate) struct RequestOp {
    #[prost(oneof = "Operation", tags = "1, 2, 3")]
    pub(crate) operation: Option<Operation>,
}

/// What it does.
#[derive(Clone, PartialEq, Eq, prost::Oneof)]
pub(crate) enum Operation {
    #[prost(message, tag = "1")]
    Range(RangeRequest),
    #[prost(message, tag = "2")]
    Put(PutRequest),
    #[prost(message, tag = "3")]
    DeleteRange(DeleteRangeRequest),
}

/// What came of one operation. Those of puts and deletes are not looked at.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(crate) struct ResponseOp {
    #[prost(message, optional, tag = "1")]
    pub(crate) range: Option<RangeResponse>,
}

/// What of a record is compared.
#[derive(Clone, Copy, Debug, PartialEq, Eq, prost::Enumeration)]
#[repr(i32)]
pub(crate) enum CompareTarget {
    Version = 0,
    Create = 1,
    Mod = 2,
}

/// A condition of a transaction: that something equals, for the field `result` is never set.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(crate) struct Compare {
    #[prost(enumeration = "CompareTarget", tag = "2")]
    pub(crate) target: i32,
    #[prost(bytes = "bytes", tag = "3")]
    pub(crate) key: Bytes,
    /// What the target is; encoded also when it is 0, for an absent key.
    #[prost(int64, optional, tag = "6")]
    pub(crate) mod_revision: Option<i64>,
    /// Compares all keys from `key` to here.
    #[prost(bytes = "bytes", tag = "64")]
    pub(crate) range_end: Bytes,
}

/// A transaction.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(crate) struct TxnRequest {
    #[prost(message, repeated, tag = "1")]
    pub(crate) compare: Vec<Compare>,
    #[prost(message, repeated, tag = "2")]
    pub(crate) success: Vec<RequestOp>,
    #[prost(message, repeated, tag = "3")]
    pub(crate) failure: Vec<RequestOp>,
}

/// Its answer.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(crate) struct TxnResponse {
    #[prost(message, optional, tag = "1")]
    pub(crate) header: Option<ResponseHeader>,
    #[prost(bool, tag = "2")]
    pub(crate) succeeded: bool,
    #[prost(message, repeated, tag = "3")]
    pub(crate) responses: Vec<ResponseOp>,
}

/// Forgets what was overwritten before a revision.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(crate) struct CompactionRequest {
    #[prost(int64, tag = "1")]
    pub(crate) revision: i64,
}

/// An answer of which only the arrival counts.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(crate) struct Empty {}

/// Makes a lease: what hangs on it goes when it ends.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(crate) struct LeaseGrantRequest {
    #[prost(int64, tag = "1")]
    pub(crate) ttl_seconds: i64,
    #[prost(int64, tag = "2")]
    pub(crate) id: i64,
}

/// Ends a lease.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(crate) struct LeaseRevokeRequest {
    #[prost(int64, tag = "1")]
    pub(crate) id: i64,
}

/// Figures of the member that answers.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(crate) struct StatusResponse {
    #[prost(string, tag = "2")]
    pub(crate) version: String,
    #[prost(int64, tag = "3")]
    pub(crate) db_bytes: i64,
    /// The alarms of all members, among other faults.
    #[prost(string, repeated, tag = "8")]
    pub(crate) errors: Vec<String>,
}

/// The members of the cluster.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(crate) struct MemberListResponse {
    #[prost(message, repeated, tag = "2")]
    pub(crate) members: Vec<Empty>,
}

/// Asks for a token.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(crate) struct AuthenticateRequest {
    #[prost(string, tag = "1")]
    pub(crate) name: String,
    #[prost(string, tag = "2")]
    pub(crate) password: String,
}

/// Its answer.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(crate) struct AuthenticateResponse {
    #[prost(string, tag = "2")]
    pub(crate) token: String,
}

/// What a client says on the stream of watches: only ever that a watch begins.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(crate) struct WatchRequest {
    #[prost(message, optional, tag = "1")]
    pub(crate) create: Option<WatchCreateRequest>,
}

/// Begins a watch of one key.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(crate) struct WatchCreateRequest {
    #[prost(bytes = "bytes", tag = "1")]
    pub(crate) key: Bytes,
    #[prost(int64, tag = "3")]
    pub(crate) start_revision: i64,
    /// Whether long answers may come in parts.
    #[prost(bool, tag = "8")]
    pub(crate) fragment: bool,
}

/// What a server says there.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(crate) struct WatchResponse {
    #[prost(message, optional, tag = "1")]
    pub(crate) header: Option<ResponseHeader>,
    #[prost(bool, tag = "3")]
    pub(crate) created: bool,
    #[prost(bool, tag = "4")]
    pub(crate) canceled: bool,
    #[prost(int64, tag = "5")]
    pub(crate) compact_revision: i64,
    #[prost(string, tag = "6")]
    pub(crate) cancel_reason: String,
    #[prost(message, repeated, tag = "11")]
    pub(crate) events: Vec<Event>,
}

/// A change of a key.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(crate) struct Event {
    /// 0: put, 1: removed.
    #[prost(int32, tag = "1")]
    pub(crate) kind: i32,
    #[prost(message, optional, tag = "2")]
    pub(crate) kv: Option<KeyValue>,
}

impl RequestOp {
    /// Reads one key at a revision of etcd; 0 is the newest.
    pub(crate) fn get(key: Bytes, revision: i64) -> Self {
        let range = RangeRequest { key, revision, ..RangeRequest::default() };
        Self { operation: Some(Operation::Range(range)) }
    }

    /// Reads a range.
    pub(crate) fn range(range: RangeRequest) -> Self {
        Self { operation: Some(Operation::Range(range)) }
    }

    /// Makes a read one at this revision of etcd.
    pub(crate) fn read_at(&mut self, revision: i64) {
        if let Some(Operation::Range(range)) = &mut self.operation {
            range.revision = revision;
        }
    }

    /// Writes a record.
    pub(crate) fn put(key: Bytes, value: impl Into<Bytes>) -> Self {
        let put = PutRequest { key, value: value.into(), lease: 0 };
        Self { operation: Some(Operation::Put(put)) }
    }

    /// Removes one key.
    pub(crate) fn delete(key: Bytes) -> Self {
        Self::delete_range(key, Bytes::new())
    }

    /// Removes the keys from one up to another.
    pub(crate) fn delete_range(key: Bytes, range_end: Bytes) -> Self {
        let delete = DeleteRangeRequest { key, range_end };
        Self { operation: Some(Operation::DeleteRange(delete)) }
    }
}

impl Compare {
    /// That a key was last put by this revision of etcd; 0: that there is no such key.
    pub(crate) fn unchanged(key: Bytes, mod_revision: i64) -> Self {
        Self {
            target: CompareTarget::Mod as i32,
            key,
            mod_revision: Some(mod_revision),
            range_end: Bytes::new(),
        }
    }
}

#[cfg(test)]
mod tests {
    use prost::Message;

    use super::*;

    /// The bytes are what a generated client sends: field numbers and wire types, written down by hand.
    #[test]
    fn golden_transaction() {
        let transaction = TxnRequest {
            compare: vec![Compare::unchanged(Bytes::from_static(b"s"), 5)],
            success: vec![
                RequestOp::put(Bytes::from_static(b"k"), Bytes::from_static(b"v")),
                RequestOp::delete_range(Bytes::from_static(b"a"), Bytes::from_static(b"b")),
            ],
            failure: vec![RequestOp::get(Bytes::from_static(b"s"), 0)],
        };
        let expected: &[u8] = &[
            0x0a, 7, 0x10, 2, 0x1a, 1, b's', 0x30, 5, // compare: MOD of s is 5
            0x12, 8, 0x12, 6, 0x0a, 1, b'k', 0x12, 1, b'v', // put
            0x12, 8, 0x1a, 6, 0x0a, 1, b'a', 0x12, 1, b'b', // delete
            0x1a, 5, 0x0a, 3, 0x0a, 1, b's', // range
        ];
        assert_eq!(transaction.encode_to_vec(), expected);
    }

    #[test]
    fn an_absent_key_is_compared_with_a_zero_that_is_sent() {
        let compare = Compare::unchanged(Bytes::from_static(b"s"), 0);
        assert_eq!(compare.encode_to_vec(), [0x10, 2, 0x1a, 1, b's', 0x30, 0]);
    }

    #[test]
    fn unknown_fields_are_passed_over() {
        let response = [0x0a, 4, 0x08, 1, 0x18, 9, 0x10, 1, 0x20, 7];
        let read = TxnResponse::decode(&response[..]).expect("decodes");
        assert!(read.succeeded && read.header.is_some_and(|header| header.revision == 9));
    }
}
