//! Records of tables: what is stored, and under which keys.
//!
//! | key | what it is |
//! |---|---|
//! | `/tenants/ACCOUNT/tables/NAME` | a table, as JSON: [`table`]. Every write into it guards its revision |
//! | `/dropped-tables/ID` | a table that is gone, and whose records are still to be removed |
//! | `/table-indexes/ID/NUMBER` | an index that is still to be filled, or to be removed: `job.rs` |
//! | `t`, token of the table (4), kind (1), table id (8), … | what is in it: `place.rs` |
//! | the same with kind `64` | what became of its items: `change.rs`. The stream `ffff` is the log for recovery |
//! | `t`, token of the account (4), `63`, account (8), quarter (4), token (16) | a transaction that was made: `transaction.rs` |
//! | `/site-tables`, `/kept-tables/ID` | the state of a paired site, and a table that it has set aside: [`site`] |
//! | `t`, a token for each slice (4), `66`, revision (8), number (4) | a change that awaits the standby: `site_log.rs` |
//!
//! Items and entries of indexes are [`crate::codec`]'s bytes, sealed for their place under the tenant's key. Partition keys are not in the
//! keys of records, but what stands for them (HMAC); **sort keys are there to be read**, for the order is theirs.
//!
//! All records of a table share its token, so a scan reads one contiguous range. Within the table, items are ordered by 128
//! bits of HMAC of their partition key. That spreads them evenly: the segments of a parallel scan have equal sizes.
//!
//! The first four of these bits are the item's slice ([`kv::Slices`]). A table that is made in a sliced store is *spread*: its
//! counters, local indexes, times of expiry, log and streams have a part in each slice, so a write without a global index
//! locks one slice. Any table works in any store, and moves unchanged.

pub(crate) mod change;
pub(crate) mod job;
pub(crate) mod order;
pub(crate) mod place;
pub mod site;
pub(crate) mod site_log;
pub mod table;
pub(crate) mod transaction;

pub use transaction::transactions_of;

/// What a data key is of: the byte behind the token. Objects have those below 0x60.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub(crate) enum Kind {
    /// An item: `partition (16), sort key`.
    Item = 0x60,
    /// What an index has of an item: `index (2), partition (16), sort keys, item (16)`; and under the index `ffff`, when an item goes:
    /// `seconds (8), item (16)`.
    Entry = 0x61,
    /// A counter: `which (1) [, slice << 4 (1)]`; of what shares a partition key in a table with local indexes: `02 partition (16)`.
    Counter = 0x62,
    /// A change of an item, for a stream: `stream (2), revision (8), number (4), part (1)`. 0x63 is of transactions.
    Change = 0x64,
    /// An item as it was at a cut that is being read, if it has changed since: `cut (8), partition (16), sort key`.
    Former = 0x65,
}

impl Kind {
    /// All of them.
    pub(crate) const ALL: [Self; 5] =
        [Self::Item, Self::Entry, Self::Counter, Self::Change, Self::Former];
}
