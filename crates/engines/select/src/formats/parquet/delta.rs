//! Checks the two delta encodings of byte arrays. Their runs of lengths have counts of their own, which the library
//! allocates unchecked, and shared prefixes let a small page decode to any size.

use parquet::basic::Encoding;
use parquet::column::page::Page;
use parquet::schema::types::ColumnDescriptor;

use super::thrift::{ByteCursor, damaged};
use super::{GROUP_MAX_BYTES, group_too_large};
use crate::error::SelectResult;

/// The memory that the library needs for the lengths and prefixes of this page; 0 for other encodings.
pub(super) fn decoded_bytes(page: &Page, column: &ColumnDescriptor) -> SelectResult<u64> {
    if ![Encoding::DELTA_BYTE_ARRAY, Encoding::DELTA_LENGTH_BYTE_ARRAY].contains(&page.encoding()) {
        return Ok(0);
    }
    let count = u64::from(page.num_values());
    let mut bytes = count * 2 * size_of::<i32>() as u64;
    if bytes > GROUP_MAX_BYTES {
        return Err(group_too_large());
    }
    let mut values = after_levels(page, column)?;
    if page.encoding() == Encoding::DELTA_BYTE_ARRAY {
        bytes += LengthRun::begin(&mut values, count)?.sum(&mut values)?;
    }
    LengthRun::begin(&mut values, count)?;
    Ok(bytes)
}

fn after_levels<'p>(page: &'p Page, column: &ColumnDescriptor) -> SelectResult<ByteCursor<'p>> {
    let mut cursor = ByteCursor(page.buffer());
    match page {
        Page::DataPage { rep_level_encoding, def_level_encoding, .. } => {
            let repetitions = (column.max_rep_level() > 0).then_some(*rep_level_encoding);
            let definitions = (column.max_def_level() > 0).then_some(*def_level_encoding);
            for encoding in repetitions.into_iter().chain(definitions) {
                if encoding != Encoding::RLE {
                    return Err(damaged());
                }
                let len = little_endian(cursor.take(4)?);
                cursor.take(len)?;
            }
        }
        Page::DataPageV2 { rep_levels_byte_len, def_levels_byte_len, .. } => {
            cursor.take(u64::from(*rep_levels_byte_len) + u64::from(*def_levels_byte_len))?;
        }
        Page::DictionaryPage { .. } => return Err(damaged()),
    }
    Ok(cursor)
}

/// The number in the first eight bytes, or fewer.
fn little_endian(bytes: &[u8]) -> u64 {
    bytes.iter().take(8).rfold(0, |number, byte| (number << 8) | u64::from(*byte))
}

/// The header of lengths in `DELTA_BINARY_PACKED`.
struct LengthRun {
    miniblocks: u64,
    miniblock_len: u64,
    count: u64,
    first: u32,
}

impl LengthRun {
    fn begin(cursor: &mut ByteCursor<'_>, count_max: u64) -> SelectResult<Self> {
        let block_len = cursor.varint()?;
        let miniblocks = cursor.varint()?;
        let count = cursor.varint()?;
        let first = cursor.zigzag()? as u32;
        let miniblock_len = block_len.checked_div(miniblocks).ok_or_else(damaged)?;
        if count > count_max || miniblock_len == 0 {
            return Err(damaged());
        }
        Ok(Self { miniblocks, miniblock_len, count, first })
    }

    /// Reads the blocks behind the header.
    fn sum(&self, cursor: &mut ByteCursor<'_>) -> SelectResult<u64> {
        let mut length = self.first;
        let mut sum = u64::from(length);
        let mut left = self.count.saturating_sub(1);
        while left > 0 {
            let least_step = cursor.zigzag()? as u32;
            for width in cursor.take(self.miniblocks)? {
                let width = u64::from(*width);
                if left == 0 {
                    break;
                }
                if width > 32 {
                    return Err(damaged());
                }
                let packed = cursor.take(self.miniblock_len.saturating_mul(width) / 8)?;
                let count = left.min(self.miniblock_len);
                for bit in (0..count).map(|index| index * width) {
                    let bits = little_endian(&packed[bit as usize / 8..]) >> (bit % 8);
                    let step = (bits & ((1_u64 << width) - 1)) as u32;
                    length = length.wrapping_add(least_step).wrapping_add(step);
                    sum += u64::from(length);
                }
                left -= count;
            }
        }
        Ok(sum)
    }
}
