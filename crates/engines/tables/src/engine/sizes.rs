//! Estimated sizes of indexes.
//!
//! Writes count only the items of the table itself. The share of an index comes from a sample of these items: a few reads for each DescribeTable,
//! and no further counters. The sample of a small table holds all its items, so the result is exact.

use std::collections::BTreeMap;

use futures::future::try_join_all;
use kv::{Direction, Entry};

use super::Inner;
use super::cached_table::CachedTable;
use crate::error::Failure;

/// Segments of the table that are sampled: a single one could be one large partition.
const PARTS: u32 = 8;
/// Most items sampled per segment.
const ITEMS_OF_PART: u64 = 32;
/// Target size of the whole sample in bytes.
const SAMPLE_BYTES: u64 = 1 << 20;
/// The engine reads all of a table that has at most this many items and [`SAMPLE_BYTES`].
const SMALL_TABLE_ITEMS: usize = 1000;

/// Size of an index.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct IndexSize {
    /// Number of entries.
    pub items: u64,
    /// Sum of their sizes in bytes.
    pub bytes: u64,
}

impl Inner {
    /// Sizes of all indexes of a table that has so many `items` and `bytes`.
    pub(super) async fn index_sizes(
        &self,
        known: &CachedTable,
        items: u64,
        bytes: u64,
    ) -> Result<BTreeMap<String, IndexSize>, Failure> {
        let definition = &known.table.definition;
        let mut sizes: BTreeMap<String, IndexSize> =
            definition.indexes().map(|index| (index.name.clone(), IndexSize::default())).collect();
        if sizes.is_empty() || items == 0 {
            return Ok(sizes);
        }
        let sample = self.sample_items(known, items, bytes).await?;
        let mut sampled = 0;
        for entry in &sample {
            // `get_item` and `check` report damaged items.
            let Ok(item) = known.open(&entry.key, &entry.value) else { continue };
            sampled += 1;
            for index in definition.indexes() {
                let size = index.entry_size(&item, &definition.keys);
                if let (Some(size), Some(sum)) = (size, sizes.get_mut(&index.name)) {
                    sum.items += 1;
                    sum.bytes += size as u64;
                }
            }
        }
        let of_all = |part: u64| {
            let all = u128::from(part) * u128::from(items) / u128::from(sampled.max(1_u64));
            u64::try_from(all).unwrap_or(u64::MAX)
        };
        for size in sizes.values_mut() {
            *size = IndexSize { items: of_all(size.items), bytes: of_all(size.bytes) };
        }
        Ok(sizes)
    }

    /// Reads all items of a small table, or the first items of each segment of a larger one. `items` is not 0.
    async fn sample_items(
        &self,
        known: &CachedTable,
        items: u64,
        bytes: u64,
    ) -> Result<Vec<Entry>, Failure> {
        let (kv, places) = (&self.config.kv, known.places());
        if items <= SMALL_TABLE_ITEMS as u64 && bytes <= SAMPLE_BYTES {
            let (mut sample, mut rest) = (Vec::new(), Some(places.all()));
            while let Some(range) = rest.filter(|_| sample.len() < SMALL_TABLE_ITEMS) {
                let page = kv.scan(&range, SMALL_TABLE_ITEMS, Direction::Forward).await?;
                let last = page.entries.last().filter(|_| page.more);
                rest = last.and_then(|last| range.starting_at(last.key.successor()));
                sample.extend(page.entries);
            }
            return Ok(sample);
        }
        let fitting = SAMPLE_BYTES / u64::from(PARTS) / (bytes / items).max(1);
        let most = fitting.clamp(1, ITEMS_OF_PART) as usize;
        let parts: Vec<_> = (0..PARTS).filter_map(|part| places.segment(part, PARTS)).collect();
        let scan = |range| kv.scan(range, most, Direction::Forward);
        let pages = try_join_all(parts.iter().map(scan)).await?;
        Ok(pages.into_iter().flat_map(|page| page.entries).collect())
    }
}
