//! The order in which a scan passes a table's items and index entries. It is a keyed hash of their keys.
//!
//! A client continues a scan with a bare key, and divides one into segments by bare numbers. Neither says which site has
//! answered before, so neither can be refused. A standby's table therefore has the order of the primary's.

use keys::{KeyId, OrderKey, Part, TenantKeys};
use runtime::Entropy;
use serde::{Deserialize, Serialize};
use types::{TableId, hex};

use super::table::Table;
use crate::definition::Index;
use crate::error::Failure;

/// In a table's record: the order that it has taken from the other site. Needs format 5.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct TakenOrder {
    /// The id that goes into each hash.
    table: TableId,
    /// The key of the hashes, wrapped under the tenant's own, in hexadecimal digits.
    wrapped_key: String,
    /// Whether the hashes of local indexes begin like those of their items.
    is_with_items: bool,
}

/// All that decides the order of one table's items.
#[derive(Clone)]
pub(crate) struct ScanOrder {
    key: OrderKey,
    pub(super) table: TableId,
}

impl ScanOrder {
    /// That of a table that this site has created.
    pub(crate) fn own(table: TableId, tenant: &TenantKeys) -> Self {
        Self { key: tenant.order().clone(), table }
    }

    pub(crate) fn of(table: &Table, tenant: &TenantKeys) -> Result<Self, Failure> {
        let Some(taken) = &table.order else { return Ok(Self::own(table.id, tenant)) };
        let wrapped = hex::decode(&taken.wrapped_key).ok_or(Failure::Damaged)?;
        Ok(Self { key: tenant.order().unwrap(&wrapped)?, table: taken.table })
    }

    /// What is stored for these bytes of a key.
    pub(super) fn shadow(&self, bytes: &[u8]) -> [u8; 16] {
        self.key.partition(self.table.get(), bytes)
    }

    /// The key as the other site gets it: its id and its secret, in hexadecimal digits.
    pub(crate) fn sent_key(&self) -> String {
        let part = self.key.expose();
        hex::encode(&[&part.id().to_bytes()[..], part.expose()].concat())
    }
}

impl TakenOrder {
    /// The order of `primary`, whose key is from [`ScanOrder::sent_key`].
    pub(crate) fn of(
        primary: &Table,
        sent_key: &str,
        tenant: &TenantKeys,
        entropy: &dyn Entropy,
    ) -> Result<Self, Failure> {
        let bytes = hex::decode(sent_key).ok_or(Failure::Damaged)?;
        let (id, secret) = bytes.split_first_chunk().ok_or(Failure::Damaged)?;
        let secret = <[u8; 32]>::try_from(secret).map_err(|_| Failure::Damaged)?;
        let key = OrderKey::new(Part::new(KeyId::from_bytes(*id), secret.into()));
        Ok(Self {
            table: primary.order.as_ref().map_or(primary.id, |taken| taken.table),
            wrapped_key: hex::encode(&tenant.order().wrap(&key, entropy)),
            is_with_items: primary.has_entries_with_items(),
        })
    }
}

impl Table {
    /// Whether the entries of its local indexes lie in the slices of their items, in a store that has slices.
    pub(crate) fn has_entries_with_items(&self) -> bool {
        self.order.as_ref().map_or(self.settings.is_spread, |taken| taken.is_with_items)
    }

    /// The number that goes into the hashes of an index.
    pub(crate) fn order_number(&self, index: &Index) -> u16 {
        let taken = self.order_numbers.iter().find(|numbers| numbers.own == index.number);
        taken.map_or(index.number, |numbers| numbers.hashed)
    }
}

/// In a table's record: an index that has another number at the site which created it. Needs format 5.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct OrderNumber {
    pub(crate) own: u16,
    pub(crate) hashed: u16,
}
