//! Hands the library the pages of a column, after reserving the memory that it will allocate for them.

use std::collections::BTreeMap;
use std::io::Read as _;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use parquet::basic::{Compression, Encoding, Type as PhysicalType};
use parquet::column::page::{Page, PageMetadata, PageReader};
use parquet::data_type::{ByteArray, Int96};
use parquet::errors::{ParquetError, Result};
use parquet::file::metadata::ColumnChunkMetaData;
use parquet::file::reader::Length as _;
use parquet::file::serialized_reader::SerializedPageReader;
use parquet::schema::types::ColumnDescPtr;

use super::thrift::{self, ThriftValue, damaged};
use super::windows::{PIECE_MAX_BYTES, ParquetBytes, too_large};
use super::{GROUP_MAX_BYTES, delta, group_too_large, unreadable};
use crate::error::SelectResult;
use crate::memory::{QueryMemory, Reservation};

/// The rows that a column decodes at once.
pub(super) const BATCH_ROWS: usize = 128;
/// The library's decoders and buffers for one column.
const COLUMN_BYTES: u64 = 16 << 10;
/// The library keeps a context of zstd for each column: its tables, and a buffer that only long pages fill.
const ZSTD_TABLES_BYTES: u64 = 32 << 10;
const ZSTD_BUFFER_BYTES: i64 = 64 << 10;
/// Only long statistics make a header exceed the first length.
const HEADER_BYTES: [u64; 4] = [128, 32 << 10, 1 << 20, PIECE_MAX_BYTES];
const LZ4_FRAME_MAGICS: [[u8; 4]; 2] = [[0x04, 0x22, 0x4d, 0x18], [0x02, 0x21, 0x4c, 0x18]];

/// Counts the pages of all columns of a row group against [`GROUP_MAX_BYTES`].
#[derive(Clone, Default)]
pub(super) struct GroupLimit(Arc<AtomicU64>);

/// Reports an end once after each data page. The library reads whole rows, and one row may span any number of pages;
/// the pause limits a batch to one page.
pub(super) struct CheckedPages {
    inner: SerializedPageReader<ParquetBytes>,
    bytes: ParquetBytes,
    unread: Range<u64>,
    column: ColumnDescPtr,
    compression: Compression,
    limit: GroupLimit,
    memory: QueryMemory,
    held: Reservation,
    /// The reservation for the largest data page so far. The decoder of each encoding keeps its last page.
    page_bytes: BTreeMap<Encoding, u64>,
    must_pause: bool,
}

/// Lengths in bytes.
#[derive(Default)]
struct PageHeader {
    len: u64,
    stored_len: u64,
    plain_len: u64,
    /// A page of version 2 begins with its levels, which are never compressed.
    repetitions_len: u64,
    definitions_len: u64,
    is_index: bool,
}

/// The offset of a chunk's first page. Some writers note a missing dictionary as offset 0.
pub(super) fn start_of(chunk: &ColumnChunkMetaData) -> u64 {
    let dictionary = chunk.dictionary_page_offset().filter(|offset| *offset > 0);
    dictionary.unwrap_or(chunk.data_page_offset()).max(0) as u64
}

impl GroupLimit {
    fn count(&self, bytes: u64) -> SelectResult<()> {
        let before = self.0.fetch_add(bytes, Ordering::Relaxed);
        if before.saturating_add(bytes) > GROUP_MAX_BYTES { Err(group_too_large()) } else { Ok(()) }
    }
}

impl CheckedPages {
    pub(super) fn open(
        bytes: &ParquetBytes,
        chunk: &ColumnChunkMetaData,
        limit: &GroupLimit,
        memory: &QueryMemory,
    ) -> SelectResult<Self> {
        limit.count(COLUMN_BYTES)?;
        let mut held = memory.reserve(COLUMN_BYTES)?;
        let compression = chunk.compression();
        if matches!(compression, Compression::ZSTD(_)) {
            let buffer_bytes = chunk.uncompressed_size().clamp(0, ZSTD_BUFFER_BYTES) as u64;
            held.add(ZSTD_TABLES_BYTES + buffer_bytes)?;
        }
        let for_library = match compression {
            // The library would inflate without a bound.
            Compression::GZIP(_) => Compression::UNCOMPRESSED,
            Compression::BROTLI(_) | Compression::LZO => {
                return Err(unreadable(
                    "it uses Brotli or LZO; write it with Snappy, gzip, zstd or LZ4",
                ));
            }
            other => other,
        };
        let start = start_of(chunk);
        let len = u64::try_from(chunk.compressed_size()).map_err(|_| damaged())?;
        let adjusted = chunk
            .clone()
            .into_builder()
            .set_compression(for_library)
            .set_dictionary_page_offset(None)
            .set_data_page_offset(start as i64)
            .build()?;
        Ok(Self {
            // The count of rows matters only with a page index.
            inner: SerializedPageReader::new(Arc::new(bytes.clone()), &adjusted, 0, None)?,
            bytes: bytes.clone(),
            unread: start..start + len,
            column: chunk.column_descr_ptr(),
            compression,
            limit: limit.clone(),
            memory: memory.clone(),
            held,
            page_bytes: BTreeMap::new(),
            must_pause: false,
        })
    }

    fn read_page(&mut self) -> SelectResult<Option<Page>> {
        while !self.unread.is_empty() {
            let header = PageHeader::read(&self.bytes, self.unread.start, &self.memory)?;
            self.check(&header)?;
            self.unread.start += header.len + header.stored_len;
            if header.is_index {
                // The library skips it too.
                continue;
            }
            let decompression = self.memory.reserve(header.stored_len + header.plain_len)?;
            let mut page = self.inner.get_next_page()?.ok_or_else(damaged)?;
            if page.is_data_page() && page.num_values() == 0 {
                continue;
            }
            if matches!(self.compression, Compression::GZIP(_)) {
                inflate(&mut page, &header)?;
            }
            drop(decompression);
            self.reserve_for(&page)?;
            self.must_pause = page.is_data_page();
            return Ok(Some(page));
        }
        Ok(None)
    }

    fn check(&self, header: &PageHeader) -> SelectResult<()> {
        if header.plain_len.max(header.stored_len) > PIECE_MAX_BYTES {
            return Err(too_large().into());
        }
        if self.compression == Compression::LZ4 {
            // Frames are no part of the format, but the library would decode them without a bound.
            let head =
                self.bytes.window(self.unread.start + header.len + header.levels_len(), 4)?;
            if LZ4_FRAME_MAGICS.iter().any(|magic| head.starts_with(magic)) {
                return Err(unreadable("it uses LZ4 frames; write it with LZ4_RAW"));
            }
        }
        Ok(())
    }

    fn reserve_for(&mut self, page: &Page) -> SelectResult<()> {
        let value_bytes = match self.column.physical_type() {
            PhysicalType::BOOLEAN => 1,
            PhysicalType::INT32 | PhysicalType::FLOAT => 4,
            PhysicalType::INT64 | PhysicalType::DOUBLE => 8,
            PhysicalType::INT96 => size_of::<Int96>(),
            PhysicalType::BYTE_ARRAY => size_of::<ByteArray>(),
            PhysicalType::FIXED_LEN_BYTE_ARRAY => {
                size_of::<ByteArray>() + self.column.type_length().max(0) as usize
            }
        } as u64;
        let buffer_bytes = page.buffer().len() as u64;
        let count = u64::from(page.num_values());
        if !page.is_data_page() {
            return self.reserve(buffer_bytes + count * value_bytes);
        }
        // In a list, all values of the page may belong to one row.
        let batch =
            if self.column.max_rep_level() > 0 { count } else { count.min(BATCH_ROWS as u64) };
        let batch_bytes = batch * (value_bytes + 2 * size_of::<i16>() as u64);
        let needed = buffer_bytes + batch_bytes + delta::decoded_bytes(page, &self.column)?;
        let largest = self.page_bytes.entry(page.encoding()).or_default();
        let more = needed.saturating_sub(*largest);
        *largest += more;
        self.reserve(more)
    }

    fn reserve(&mut self, bytes: u64) -> SelectResult<()> {
        self.limit.count(bytes)?;
        self.held.add(bytes)
    }
}

fn inflate(page: &mut Page, header: &PageHeader) -> SelectResult<()> {
    let buffer = match page {
        Page::DataPageV2 { is_compressed: false, .. } => return Ok(()),
        Page::DataPage { buf, .. }
        | Page::DataPageV2 { buf, .. }
        | Page::DictionaryPage { buf, .. } => buf,
    };
    let (levels, values) =
        buffer.split_at_checked(header.levels_len() as usize).ok_or_else(damaged)?;
    let mut plain = Vec::with_capacity(header.plain_len as usize);
    plain.extend_from_slice(levels);
    saved_files::decompressed(values)?.take(header.plain_len + 1).read_to_end(&mut plain)?;
    if plain.len() as u64 != header.plain_len {
        return Err(damaged());
    }
    *buffer = plain.into();
    Ok(())
}

impl PageHeader {
    fn read(bytes: &ParquetBytes, offset: u64, memory: &QueryMemory) -> SelectResult<Self> {
        for len in HEADER_BYTES {
            let _window = memory.reserve(len.min(bytes.len().saturating_sub(offset)))?;
            let mut header = Self::default();
            let walked = thrift::walk(&bytes.window(offset, len)?, &mut |path, value, _| {
                header.visit(path, value)
            });
            if let Ok(len) = walked {
                return Ok(Self { len, ..header });
            }
        }
        Err(damaged())
    }

    /// The field ids are those of `parquet.thrift`.
    fn visit(&mut self, path: &[i16], value: ThriftValue) -> SelectResult<()> {
        const DATA: i16 = 5;
        const DICTIONARY: i16 = 7;
        const DATA_V2: i16 = 8;
        match path {
            [1] => self.is_index = value.size()? == 1,
            [2] => self.plain_len = value.size()?,
            [3] => self.stored_len = value.size()?,
            [DATA_V2, 5] => self.definitions_len = value.size()?,
            [DATA_V2, 6] => self.repetitions_len = value.size()?,
            _ => {}
        }
        let has_right_type = match path {
            [4] | [DATA | DATA_V2, 1..=4] | [DICTIONARY, 1 | 2] => value.is_int(),
            [DICTIONARY, 3] | [DATA_V2, 7] => value == ThriftValue::Bool,
            [DATA..=DATA_V2] => value == ThriftValue::Struct,
            _ => true,
        };
        if has_right_type { Ok(()) } else { Err(damaged()) }
    }

    fn levels_len(&self) -> u64 {
        self.repetitions_len + self.definitions_len
    }
}

impl Iterator for CheckedPages {
    type Item = Result<Page>;

    fn next(&mut self) -> Option<Result<Page>> {
        self.get_next_page().transpose()
    }
}

impl PageReader for CheckedPages {
    fn get_next_page(&mut self) -> Result<Option<Page>> {
        if std::mem::take(&mut self.must_pause) {
            return Ok(None);
        }
        self.read_page().map_err(|error| ParquetError::External(Box::new(error)))
    }

    /// The library looks ahead only from a data page, which the pause follows.
    fn peek_next_page(&mut self) -> Result<Option<PageMetadata>> {
        Ok(None)
    }

    fn skip_next_page(&mut self) -> Result<()> {
        self.get_next_page().map(drop)
    }
}
