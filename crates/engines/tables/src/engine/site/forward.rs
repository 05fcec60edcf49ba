//! Adds changes to the log for the standby, in the batches that make them. Nothing is added for a table without that mark.

use aws_lc_rs::digest::{SHA256, SHA256_OUTPUT_LEN, digest};
use kv::{Batch, Key, Slices, Write, control};
use tenancy::TableRef;

use crate::codec;
use crate::engine::Repeatable;
use crate::engine::cached_table::CachedTable;
use crate::error::Failure;
use crate::schema::site_log::{self, EntryKind, Header, PolicyChange, SiteEntry, TablePayload};
use crate::schema::table::Table;
use crate::value::Item;

pub(super) const DIGEST_BYTES: usize = SHA256_OUTPUT_LEN;
/// A change of a table's record or policy locks all slices, so its entry can lie in any.
const TABLES_SLICE: usize = 0;

/// Why an item changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::engine) enum Cause {
    Client,
    Expiry,
}

impl CachedTable {
    /// Logs the change of the item at `at`.
    pub(in crate::engine) fn forward(
        &self,
        batch: &mut Batch,
        at: &Key,
        old: Option<&Item>,
        new: Option<&Item>,
        cause: Cause,
    ) -> Result<(), Failure> {
        if !self.table.is_forwarded() || old == new {
            return Ok(());
        }
        if let Some(item) = new {
            return self.append_sealed(batch, at, EntryKind::Put, &codec::encode(item));
        }
        let Some(item) = old else { return Ok(()) };
        let kind = match cause {
            Cause::Client => EntryKind::Delete,
            Cause::Expiry => EntryKind::Expiry,
        };
        self.append_sealed(batch, at, kind, &codec::encode(&self.table.definition.keys.of(item)))
    }

    /// Logs the token of a transaction on the item at `at`, so that a client may repeat it at the other site.
    pub(in crate::engine) fn forward_token(
        &self,
        batch: &mut Batch,
        at: &Key,
        repeatable: Repeatable<'_>,
    ) -> Result<(), Failure> {
        if !self.table.is_forwarded() {
            return Ok(());
        }
        let payload =
            [&request_digest(repeatable.request)[..], repeatable.token.as_bytes()].concat();
        self.append_sealed(batch, at, EntryKind::Token, &payload)
    }

    /// The entry lies in the slice of the item at `at`, which the batch locks anyway.
    fn append_sealed(
        &self,
        batch: &mut Batch,
        at: &Key,
        kind: EntryKind,
        plain: &[u8],
    ) -> Result<(), Failure> {
        let slice = Slices::slice_of(at);
        let header = header(kind, &self.place, &self.table);
        let place = site_log::seal_place(slice, &next_number(batch), &header);
        let payload = self.seal_at(&place, plain)?;
        append(batch, slice, &SiteEntry { header, payload });
        Ok(())
    }
}

/// Logs the new record of a table.
pub(in crate::engine) fn forward_table(
    batch: &mut Batch,
    place: &TableRef,
    table: &Table,
    policy: PolicyChange,
) -> Result<(), Failure> {
    if table.is_forwarded() {
        append(batch, TABLES_SLICE, &table_entry(place, table, policy)?);
    }
    Ok(())
}

pub(in crate::engine) fn forward_removal(batch: &mut Batch, place: &TableRef, table: &Table) {
    if table.is_forwarded() {
        let header = header(EntryKind::Removal, place, table);
        append(batch, TABLES_SLICE, &SiteEntry { header, payload: Vec::new() });
    }
}

/// Logs that the batch makes changes which the log lacks.
pub(in crate::engine) fn forward_gap(batch: &mut Batch, place: &TableRef, table: &Table) {
    let header = header(EntryKind::Gap, place, table);
    append(batch, TABLES_SLICE, &SiteEntry { header, payload: Vec::new() });
}

/// What stands for a transaction's request between the sites.
pub(in crate::engine) fn request_digest(request: &[u8]) -> Vec<u8> {
    digest(&SHA256, request).as_ref().to_vec()
}

pub(super) fn table_entry(
    place: &TableRef,
    table: &Table,
    policy: PolicyChange,
) -> Result<SiteEntry, Failure> {
    let payload = control::encode(&TablePayload { table: table.clone(), policy, order_key: None })?;
    Ok(SiteEntry { header: header(EntryKind::Table, place, table), payload })
}

pub(super) fn header(kind: EntryKind, place: &TableRef, table: &Table) -> Header {
    Header { kind, owner: place.owner, shared_id: table.shared_id(), name: place.name.clone() }
}

/// Each write of a batch has another number, and a later one a higher one.
fn next_number(batch: &Batch) -> [u8; 4] {
    (batch.writes.len() as u32).to_be_bytes()
}

fn append(batch: &mut Batch, slice: usize, entry: &SiteEntry) {
    let number = next_number(batch).to_vec();
    batch.write(Write::PutStamped(site_log::prefix(slice), number.into(), entry.encode().into()));
}
