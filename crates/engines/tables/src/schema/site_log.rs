//! The log of changes that await the standby: one for the cluster, with a part in each slice. It needs format 4.
//!
//! ```text
//! key     t  slice << 28 (4)  66  revision (8)  number in the commit (4)
//! value   01  kind (1)  account (8)  shared id of the table (8)  length (1)  name of the table  payload
//!
//! kind                payload
//! 0 put               the item                                            sealed
//! 1 delete, 2 expiry  its key                                             sealed
//! 3 token             SHA-256 of a transaction's request (32), its token  sealed
//! 4 table             its record and the change of its policy, as JSON
//! 5 removal, 6 gap    nothing
//! ```
//! Items are [`crate::codec`]'s bytes. A payload is sealed under the generation of its table, for the key without the
//! revision and for the header. Between the sites an entry has the same form, with a plain payload.

use kv::{Key, KeyRange};
use serde::{Deserialize, Serialize};
use tenancy::identity::StoredPolicy;
use types::{AccountId, Revision, TableId, TableName, Token};

use super::table::Table;

pub(crate) const KIND: u8 = 0x66;
const VERSION: u8 = 1;
const PREFIX_BYTES: usize = 1 + Token::LEN + 1;
const REVISION_BYTES: usize = 8;
const NUMBER_BYTES: usize = 4;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub(crate) enum EntryKind {
    Put = 0,
    Delete = 1,
    Expiry = 2,
    Token = 3,
    Table = 4,
    Removal = 5,
    /// Stands for changes that the log lacks. The standby needs a fresh copy.
    Gap = 6,
}

impl EntryKind {
    const ALL: [Self; 7] =
        [Self::Put, Self::Delete, Self::Expiry, Self::Token, Self::Table, Self::Removal, Self::Gap];

    /// Whether it concerns items. Only these entries are sealed.
    pub(crate) fn is_of_items(self) -> bool {
        matches!(self, Self::Put | Self::Delete | Self::Expiry | Self::Token)
    }
}

/// The plain beginning of an entry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Header {
    pub(crate) kind: EntryKind,
    pub(crate) owner: AccountId,
    pub(crate) shared_id: TableId,
    pub(crate) name: TableName,
}

impl Header {
    pub(crate) fn encode(&self) -> Vec<u8> {
        let name = self.name.as_str().as_bytes();
        let mut bytes = vec![VERSION, self.kind as u8];
        bytes.extend(self.owner.get().to_be_bytes());
        bytes.extend(self.shared_id.to_bytes());
        // A table's name has at most 255 bytes.
        bytes.push(name.len() as u8);
        bytes.extend(name);
        bytes
    }

    /// The header and the payload of an entry; `None` if it is damaged.
    pub(crate) fn split(entry: &[u8]) -> Option<(Self, &[u8])> {
        let (&[VERSION, kind], rest) = entry.split_first_chunk()? else { return None };
        let kind = EntryKind::ALL.into_iter().find(|known| *known as u8 == kind)?;
        let (owner, rest) = rest.split_first_chunk()?;
        let (shared_id, rest) = rest.split_first_chunk()?;
        let (length, rest) = rest.split_first()?;
        let (name, payload) = rest.split_at_checked(usize::from(*length))?;
        let header = Self {
            kind,
            owner: AccountId::new(u64::from_be_bytes(*owner))?,
            shared_id: TableId::new(u64::from_be_bytes(*shared_id)),
            name: TableName::new(std::str::from_utf8(name).ok()?).ok()?,
        };
        Some((header, payload))
    }
}

/// One change of the primary, in plain form.
#[derive(Clone, PartialEq, Eq)]
pub struct SiteEntry {
    pub(crate) header: Header,
    pub(crate) payload: Vec<u8>,
}

impl SiteEntry {
    /// Its form between the sites.
    pub fn encode(&self) -> Vec<u8> {
        [&self.header.encode()[..], &self.payload].concat()
    }

    /// `None` if `bytes` are no entry.
    pub fn decode(bytes: &[u8]) -> Option<Self> {
        let (header, payload) = Header::split(bytes)?;
        Some(Self { header, payload: payload.to_vec() })
    }

    /// At least the length of [`Self::encode`].
    pub(crate) fn bytes(&self) -> usize {
        size_of::<Self>() + self.header.name.as_str().len() + self.payload.len()
    }
}

/// The payload of [`EntryKind::Table`].
#[derive(Serialize, Deserialize)]
pub(crate) struct TablePayload {
    pub(crate) table: Table,
    pub(crate) policy: PolicyChange,
    /// The secret key of the table's order. The sender adds it, so it is never stored.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) order_key: Option<String>,
}

/// What becomes of a table's resource policy.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum PolicyChange {
    Keep,
    Remove,
    Put(StoredPolicy),
}

impl PolicyChange {
    pub(crate) fn to(policy: Option<StoredPolicy>) -> Self {
        policy.map_or(Self::Remove, Self::Put)
    }
}

/// What the keys of a slice's entries begin with.
#[allow(clippy::expect_used, reason = "the key is short")]
pub(crate) fn prefix(slice: usize) -> Key {
    Key::data(Token((slice as u32) << 28), &[&[KIND]]).expect("a short key")
}

/// A slice's entries above the revision `after`, up to `through`.
pub(crate) fn between(slice: usize, after: Revision, through: Revision) -> Option<KeyRange> {
    let behind = |revision: Revision| {
        let next = revision.0.saturating_add(1).to_be_bytes();
        Key::new([prefix(slice).as_bytes(), &next].concat()).ok()
    };
    KeyRange::new(behind(after)?, behind(through)?)
}

/// The commit of the entry at `key`; `None` if that is no key of the log.
pub(crate) fn revision_of(key: &[u8]) -> Option<Revision> {
    let (revision, number) = key.get(PREFIX_BYTES..)?.split_first_chunk()?;
    (number.len() == NUMBER_BYTES).then(|| Revision(u64::from_be_bytes(*revision)))
}

/// The number of the entry at `key` in its commit.
pub(crate) fn number_of(key: &Key) -> &[u8] {
    key.as_bytes().get(PREFIX_BYTES + REVISION_BYTES..).unwrap_or_default()
}

/// What a payload is sealed for.
pub(crate) fn seal_place(slice: usize, number: &[u8], header: &Header) -> Vec<u8> {
    [prefix(slice).as_bytes(), number, &header.encode()].concat()
}

#[cfg(test)]
mod tests {
    use kv::Slices;

    use super::*;

    #[test]
    fn the_stored_form_is_golden() {
        let header = Header {
            kind: EntryKind::Expiry,
            owner: AccountId::new(42).expect("an account"),
            shared_id: TableId::new(7),
            name: TableName::new("abc").expect("a name"),
        };
        let entry = SiteEntry { header, payload: vec![0xee] };
        let bytes = entry.encode();
        assert_eq!(types::hex::encode(&bytes), "0102000000000000002a000000000000000703616263ee");
        assert!(SiteEntry::decode(&bytes) == Some(entry));
        for end in 0..bytes.len() - 1 {
            assert!(SiteEntry::decode(&bytes[..end]).is_none(), "{end} bytes are enough");
        }
        assert_eq!(prefix(10).as_bytes(), b"t\xa0\0\0\0\x66");
    }

    #[test]
    fn each_part_of_the_log_lies_in_its_slice() {
        for slice in 0..Slices::DATA {
            let range = between(slice, Revision(3), Revision(1 << 40)).expect("a range");
            assert_eq!(Slices::of_range(&range), Slices::one(slice));
        }
    }
}
