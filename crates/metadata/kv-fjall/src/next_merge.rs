//! Predicts the library's next merge between two levels, and its size. The library takes no strategy but its own.
//!
//! It merges a table with at most [`WINDOW_TABLES`] tables of the next level. Deletions are small, so one table of them can
//! cover far more. The library then skips it, unless it is given a larger target size for tables.

use std::ops::RangeInclusive;

use fjall::{AbstractTree as _, Keyspace, LsmError, Slice};

/// The library's limit for the lower level's part of one merge, in tables of the target size.
const WINDOW_TABLES: u64 = 50;

struct Extent {
    first: Slice,
    last: Slice,
    bytes: u64,
}

/// A table of one level, and the adjacent tables of the next level that contain its keys, by position.
#[derive(Debug, PartialEq, Eq)]
struct Merge {
    upper: usize,
    lower: RangeInclusive<usize>,
    read_bytes: u64,
    /// The least target size of tables with which the library considers this merge.
    table_bytes: u64,
}

/// The least target size of tables with which the library does its next merge, in bytes; `None` if that merge would write
/// more than `limit_bytes`. Reads the tables of a merge that reads more than that.
pub(super) fn table_bytes_within(
    space: &Keyspace,
    limit_bytes: u64,
    watermark: u64,
) -> Result<Option<u64>, LsmError> {
    let version = space.tree.current_version();
    let levels = version.iter_levels().skip(1);
    let levels: Vec<Vec<_>> =
        levels.map(|level| level.iter().flat_map(|run| run.iter()).collect()).collect();
    // The library prefers the deepest level.
    let Some([upper, lower]) = levels.windows(2).rfind(|pair| !pair.iter().any(Vec::is_empty))
    else {
        return Ok(Some(0));
    };
    let [above, below] = [upper, lower].map(|level| {
        let extents = level.iter().map(|table| Extent {
            first: table.metadata.key_range.min().clone(),
            last: table.metadata.key_range.max().clone(),
            bytes: table.metadata.file_size,
        });
        extents.collect::<Vec<_>>()
    });
    let Some(merge) = smallest_merge(&above, &below) else { return Ok(Some(0)) };
    if merge.read_bytes <= limit_bytes {
        return Ok(Some(merge.table_bytes));
    }
    let mut written = above[merge.upper].bytes;
    let mut newer_records = upper[merge.upper].scan()?;
    let mut newer = newer_records.next().transpose()?;
    for table in &lower[merge.lower] {
        let (mut all, mut kept) = (0, 0);
        for record in table.scan()? {
            let record = record?;
            let key = &record.key.user_key;
            while newer.as_ref().is_some_and(|newer| newer.key.user_key < *key) {
                newer = newer_records.next().transpose()?;
            }
            let is_replaced = newer.as_ref().is_some_and(|newer| newer.key.user_key == *key);
            let bytes = (key.len() + record.value.len()) as u128;
            all += bytes;
            if !is_replaced || record.key.seqno >= watermark {
                kept += bytes;
            }
        }
        // The kept records compress about as well as their table.
        written += (u128::from(table.metadata.file_size) * kept / all.max(1)) as u64;
        if written > limit_bytes {
            return Ok(None);
        }
    }
    Ok(Some(merge.table_bytes))
}

/// The merge that reads least. Both levels are sorted.
fn smallest_merge(upper: &[Extent], lower: &[Extent]) -> Option<Merge> {
    let bytes = |tables: &[Extent]| tables.iter().map(|table| table.bytes).sum::<u64>();
    let merges = upper.iter().enumerate().filter_map(|(position, table)| {
        let from = lower.partition_point(|below| below.first <= table.first).checked_sub(1)?;
        let to = lower.partition_point(|below| below.last < table.last);
        Some((table.bytes + bytes(lower.get(from..=to)?), position, from, to))
    });
    let (read_bytes, upper, from, to) = merges.min()?;
    // The library tries windows in the order of their length, and stops at the first one that is too large.
    let table_bytes = lower.windows(to - from + 1).map(bytes).max()?.div_ceil(WINDOW_TABLES);
    Some(Merge { upper, lower: from..=to, read_bytes, table_bytes })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn table(first: &str, last: &str, bytes: u64) -> Extent {
        Extent { first: first.into(), last: last.into(), bytes }
    }

    #[test]
    fn a_merge_contains_a_whole_table_of_the_upper_level() {
        let lower = [table("b", "d", 100), table("f", "h", 200), table("j", "l", 400)];
        let merge = |upper, lower, read_bytes, table_bytes| {
            Some(Merge { upper, lower, read_bytes, table_bytes })
        };
        for (upper, expected) in [
            (vec![table("g", "h", 1)], merge(0, 1..=1, 201, 8)),
            (vec![table("e", "i", 1)], merge(0, 0..=2, 701, 14)),
            (vec![table("b", "g", 1), table("k", "l", 1)], merge(0, 0..=1, 301, 12)),
            (vec![table("a", "c", 1), table("k", "l", 1)], merge(1, 2..=2, 401, 8)),
            (vec![table("a", "c", 1), table("k", "m", 1)], None),
        ] {
            assert_eq!(smallest_merge(&upper, &lower), expected);
        }
    }
}
