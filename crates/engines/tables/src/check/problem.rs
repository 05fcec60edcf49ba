//! The problems that a check of tables finds: what each is called, how bad it is, and what repairs it.

use tenancy::TableRef;
use types::Severity;

/// What is wrong.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum ProblemKind {
    /// Records of a kind that this version does not know.
    UnknownRecord,
    /// Entries among the times at which items go that are of other times.
    ExpiryStale,
    /// What opens a tenant's keys is not at hand.
    KeyringMissing,
    /// A tenant has items, and no keys.
    KeysLost,
    /// A table's record does not decode.
    TableUnreadable,
    /// An item does not open or decode.
    ItemUnreadable,
    /// An item is not where its keys say.
    ItemMisplaced,
    /// An entry of an index does not open or decode.
    IndexUnreadable,
    /// An index lacks an item.
    IndexMissing,
    /// An index has an entry that no item makes.
    IndexStray,
    /// An index has something else of an item than it should.
    IndexWrong,
    /// A change of a stream does not open or decode, or lacks a part.
    ChangeUnreadable,
    /// A counter is not what it counts.
    Counter,
    /// Records of a table, an index or a stream that is not there.
    Stray,
    /// A resource policy cannot be read, or its table is gone.
    Policy,
    /// A key does not parse.
    Key,
    /// A value does not decode.
    Undecodable,
}

impl ProblemKind {
    /// Its name for programs. Where a check of objects finds the same, it calls it so, too.
    pub fn name(self) -> &'static str {
        match self {
            Self::UnknownRecord => "record_unknown",
            Self::ExpiryStale => "expiry_stale",
            Self::KeyringMissing => "keyring_missing",
            Self::KeysLost => "keys_lost",
            Self::TableUnreadable => "table_unreadable",
            Self::ItemUnreadable => "item_unreadable",
            Self::ItemMisplaced => "item_misplaced",
            Self::IndexUnreadable => "index_unreadable",
            Self::IndexMissing => "index_missing",
            Self::IndexStray => "index_stray",
            Self::IndexWrong => "index_wrong",
            Self::ChangeUnreadable => "change_unreadable",
            Self::Counter => "counter_wrong",
            Self::Stray => "table_stray",
            Self::Policy => "table_policy",
            Self::Key => "record_key",
            Self::Undecodable => "record_undecodable",
        }
    }

    /// How bad it is.
    pub fn severity(self) -> Severity {
        match self {
            Self::UnknownRecord | Self::ExpiryStale => Severity::Note,
            Self::KeyringMissing
            | Self::KeysLost
            | Self::TableUnreadable
            | Self::ItemUnreadable => Severity::Lost,
            _ => Severity::Record,
        }
    }

    /// What repairs it.
    pub fn remedy(self) -> &'static str {
        match self {
            Self::UnknownRecord => "Check with the newer version that wrote it.",
            Self::ExpiryStale => {
                "No item is affected: each of these entries goes when its time has come."
            }
            Self::KeyringMissing => {
                "Bring the cluster's keyring.json back, from a drive, another machine or your copy of it, or name it with --keyring; then check again."
            }
            Self::KeysLost | Self::Key | Self::Undecodable => {
                "Restore the metadata from a backup; what the record said is not known otherwise."
            }
            Self::TableUnreadable => {
                "Check with the newer version that wrote it, if there is one; else restore the metadata from a backup."
            }
            Self::ItemUnreadable => {
                "Restore the metadata from a backup, or copy the other items into a new table: this one can neither be read nor replaced."
            }
            Self::ItemMisplaced => {
                "Scans find the item, and nobody who asks for its key: put it again."
            }
            Self::IndexUnreadable | Self::IndexMissing | Self::IndexStray | Self::IndexWrong => {
                "The table itself is not affected. Remove a global index and add it again; for a local one, copy the items into a new table."
            }
            Self::ChangeUnreadable => {
                "No item is affected, but nobody who reads the stream comes past this change: end the stream, and begin another."
            }
            Self::Counter => {
                "No item is affected: the figures of this table stay wrong by as much. Copy the items into a new table if they matter."
            }
            Self::Policy => {
                "No item is affected. With a root key of the tenant, put or delete the table's policy; if the table is missing, create it again."
            }
            Self::Stray => "No item is affected: the records take room in the metadata.",
        }
    }
}

/// One problem.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Problem {
    /// What kind.
    pub kind: ProblemKind,
    /// Which table it is about, if it is one.
    pub table: Option<TableRef>,
    /// What was found, as a sentence.
    pub message: String,
}
