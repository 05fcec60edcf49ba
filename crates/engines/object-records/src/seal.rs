//! The seal of an object or an upload, inside its record, and the record of a bucket's default encryption.

use bytes::Bytes;

use super::codec::{self, Record, Undecodable};

/// Opens the bytes of an object, together with a key that is not among the records.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Seal {
    /// Selects the frame key. Each part has an id of its own instead.
    pub id: u128,
    /// The wrapped data key.
    pub wrapped: Vec<u8>,
    /// The key that wraps it.
    pub encryption: EncryptionInfo,
}

/// The kind of key that protects an object.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum EncryptionInfo {
    /// SSE-S3: the bucket's own key.
    Managed,
    /// SSE-C: the client's key.
    Customer,
    /// SSE-KMS: the bucket's key for a named key.
    Named(KmsOptions),
}

/// The parameters of SSE-KMS.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KmsOptions {
    /// The name, alias or ARN of the key, as the client sent it.
    pub key_id: String,
    /// The encryption context in base64; empty for none.
    pub context: String,
    /// Whether the client asked for a bucket key. One is used in any case.
    pub has_bucket_key: bool,
}

#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct Wire {
    #[prost(bytes = "vec", tag = "1")]
    id: Vec<u8>,
    #[prost(bytes = "vec", tag = "2")]
    wrapped: Vec<u8>,
    /// 0 SSE-S3, 1 SSE-C, 2 SSE-KMS.
    #[prost(uint32, tag = "3")]
    kind: u32,
    #[prost(string, tag = "4")]
    key_id: String,
    #[prost(string, tag = "5")]
    context: String,
    #[prost(bool, tag = "6")]
    has_bucket_key: bool,
}

impl Seal {
    /// Whether only the client's key opens it (SSE-C).
    pub fn has_customer_key(&self) -> bool {
        self.encryption == EncryptionInfo::Customer
    }

    pub(super) fn to_wire(&self) -> Wire {
        let (id, wrapped) = (self.id.to_be_bytes().to_vec(), self.wrapped.clone());
        let wire = Wire { id, wrapped, ..Wire::default() };
        match self.encryption.clone() {
            EncryptionInfo::Managed => wire,
            EncryptionInfo::Customer => Wire { kind: 1, ..wire },
            EncryptionInfo::Named(KmsOptions { key_id, context, has_bucket_key }) => {
                Wire { kind: 2, key_id, context, has_bucket_key, ..wire }
            }
        }
    }

    pub(super) fn from_wire(wire: Wire) -> Option<Self> {
        let Wire { id, wrapped, kind, key_id, context, has_bucket_key } = wire;
        let encryption = match kind {
            0 => EncryptionInfo::Managed,
            1 => EncryptionInfo::Customer,
            2 => EncryptionInfo::Named(KmsOptions { key_id, context, has_bucket_key }),
            _ => return None,
        };
        Some(Self { id: u128::from_be_bytes(id.try_into().ok()?), wrapped, encryption })
    }
}

/// The encryption of new objects whose requests name none. The default is SSE-S3.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct BucketEncryption {
    /// Whether it is SSE-KMS.
    #[prost(bool, tag = "1")]
    pub uses_kms: bool,
    /// The named key of SSE-KMS; `None` for the key that every account has.
    #[prost(string, optional, tag = "2")]
    pub key_id: Option<String>,
    /// See [`KmsOptions::has_bucket_key`].
    #[prost(bool, tag = "3")]
    pub has_bucket_key: bool,
    /// Whether the bucket refuses new objects with SSE-C; `None` if the owner has not said.
    #[prost(bool, optional, tag = "4")]
    pub blocks_customer_keys: Option<bool>,
}

impl Record for BucketEncryption {
    const NAME: &'static str = "bucket encryption";

    fn encode(&self) -> Bytes {
        codec::seal(1, self)
    }

    fn decode(value: &[u8]) -> Result<Self, Undecodable> {
        codec::open(Self::NAME, 1, value)
    }
}

#[cfg(test)]
mod tests {
    use prost::Message as _;

    use super::*;

    #[test]
    fn golden_seals() {
        let named = KmsOptions { key_id: "k".into(), context: "c".into(), has_bucket_key: true };
        for (encryption, tail) in [
            (EncryptionInfo::Managed, &b""[..]),
            (EncryptionInfo::Customer, b"\x18\x01"),
            (EncryptionInfo::Named(named), b"\x18\x02\x22\x01k\x2a\x01c\x30\x01"),
        ] {
            let seal = Seal { id: u128::MAX, wrapped: vec![7], encryption };
            let stored = [&b"\x0a\x10"[..], &[0xff; 16], b"\x12\x01\x07", tail].concat();
            assert_eq!(seal.to_wire().encode_to_vec(), stored);
            assert_eq!(Seal::from_wire(Wire { kind: 3, ..seal.to_wire() }), None);
            assert_eq!(Seal::from_wire(seal.to_wire()), Some(seal));
        }
    }

    #[test]
    fn golden_bucket_encryption() {
        let setting = BucketEncryption {
            uses_kms: true,
            key_id: Some("k".into()),
            has_bucket_key: true,
            blocks_customer_keys: Some(false),
        };
        assert_eq!(setting.encode_to_vec(), b"\x08\x01\x12\x01k\x18\x01\x20\x00");
        codec::testing::round_trips(&setting);
    }
}
