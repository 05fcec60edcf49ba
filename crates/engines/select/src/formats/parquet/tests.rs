//! Layouts and damage that the usual writers do not produce. `conformance` reads the files of pyarrow and DuckDB.

use std::sync::Arc;

use parquet::basic::{Compression, Encoding};
use parquet::data_type::{ByteArray, ByteArrayType};
use parquet::file::metadata::{ColumnChunkMetaDataBuilder, ParquetMetaData, ParquetMetaDataWriter};
use parquet::file::properties::{WriterProperties, WriterPropertiesBuilder};
use parquet::file::writer::SerializedFileWriter;
use parquet::schema::parser::parse_message_type;

use super::footer;
use super::windows::ParquetBytes;
use crate::formats::range_tests::{in_ranges, select};
use crate::memory::QueryMemory;
use crate::memory::tests::outcome;
use crate::{FixedMemory, InputFormat};

fn all_of(file: &[u8]) -> String {
    let rows = select(&InputFormat::Parquet, file, "select * from S3Object", None);
    rows.unwrap_or_else(|error| error.to_string())
}

/// Each row is a list of `items` times its text, in the old layout of two levels. A group has five rows.
fn lists(texts: &[String], items: usize, properties: WriterPropertiesBuilder) -> Vec<u8> {
    let schema = "message m { required group a (LIST) { repeated binary item (UTF8); } }";
    let schema = Arc::new(parse_message_type(schema).unwrap());
    let mut file =
        SerializedFileWriter::new(Vec::new(), schema, Arc::new(properties.build())).unwrap();
    let definitions = vec![1_i16; items];
    let repetitions: Vec<_> = (0..items).map(|index| i16::from(index > 0)).collect();
    for rows in texts.chunks(5) {
        let mut group = file.next_row_group().unwrap();
        let mut column = group.next_column().unwrap().unwrap();
        for text in rows {
            let values = vec![ByteArray::from(text.as_str()); items];
            let writer = column.typed::<ByteArrayType>();
            writer.write_batch(&values, Some(&definitions), Some(&repetitions)).unwrap();
        }
        column.close().unwrap();
        group.close().unwrap();
    }
    file.into_inner().unwrap()
}

fn without_dictionary() -> WriterPropertiesBuilder {
    WriterProperties::builder().set_dictionary_enabled(false)
}

/// Appends a footer in which the file's only chunk is changed.
fn with_chunk(
    mut file: Vec<u8>,
    change: impl Fn(ColumnChunkMetaDataBuilder) -> ColumnChunkMetaDataBuilder,
) -> Vec<u8> {
    let mut memory = QueryMemory::new(Arc::new(FixedMemory(u64::MAX))).empty();
    let old = footer::read(&ParquetBytes::new(Arc::new(file.clone())), &mut memory).unwrap();
    let chunk = change(old.row_group(0).column(0).clone().into_builder()).build().unwrap();
    let group = old.row_group(0).clone().into_builder().set_column_metadata(vec![chunk]);
    let new = ParquetMetaData::new(old.file_metadata().clone(), vec![group.build().unwrap()]);
    ParquetMetaDataWriter::new(&mut file, &new).finish().unwrap();
    file
}

/// A file whose only page has this header and content.
fn with_page(header: &[u8], content: &[u8]) -> Vec<u8> {
    let mut file = lists(&["x".repeat(200)], 1, without_dictionary());
    let page = [header, content].concat();
    file[4..4 + page.len()].copy_from_slice(&page);
    file
}

#[test]
fn lists_in_many_pages_and_groups_survive_any_split() {
    let texts: Vec<_> = (0..23).map(|id| id.to_string()).collect();
    let rows: Vec<_> = texts.iter().map(|it| format!("{{\"a\":[{it:?},{it:?}]}}\n")).collect();
    for compression in
        [Compression::LZ4, Compression::LZ4_RAW, Compression::GZIP(Default::default())]
    {
        let properties = WriterProperties::builder().set_compression(compression);
        let file = lists(&texts, 2, properties.set_data_page_row_count_limit(2));
        for round in 0..soak::rounds(5, 500) {
            let seed = soak::seed().wrapping_add(round);
            assert_eq!(in_ranges(&InputFormat::Parquet, &file, seed), rows.concat(), "seed {seed}");
        }
    }
}

#[test]
fn a_dictionary_at_offset_zero_is_absent() {
    let file = lists(&["x".to_owned()], 1, without_dictionary());
    let file = with_chunk(file, |chunk| chunk.set_dictionary_page_offset(Some(0)));
    assert_eq!(all_of(&file), "{\"a\":[\"x\"]}\n");
}

#[test]
fn a_foreign_field_of_a_chunk_is_skipped() {
    let file = lists(&["x".to_owned()], 1, without_dictionary());
    let mut file = with_chunk(file, |chunk| {
        chunk.set_bloom_filter_offset(Some(1)).set_bloom_filter_length(Some(1 << 20))
    });
    // The length of the Bloom filter becomes a list of one structure.
    let at = file.windows(5).rposition(|it| it == [0x15, 0x80, 0x80, 0x80, 1]).unwrap();
    file[at..at + 5].copy_from_slice(&[0x19, 0x1c, 0x15, 0, 0]);
    assert_eq!(all_of(&file), "{\"a\":[\"x\"]}\n");
}

#[test]
fn a_column_cannot_begin_within_a_row() {
    let header = [0x15, 0, 0x15, 34, 0x15, 34, 0x2c, 0x15, 2, 0x15, 0, 0x15, 6, 0x15, 6, 0, 0];
    // One entry, whose two levels are 1.
    let content = [2, 0, 0, 0, 2, 1, 2, 0, 0, 0, 2, 1, 1, 0, 0, 0, b'x'];
    let error = all_of(&with_page(&header, &content));
    assert!(error.contains("nesting of a row"), "{error}");
}

#[test]
fn a_deep_schema_is_refused_before_the_library_recurses() {
    // A list of 2^19 required groups, each with one child.
    let mut file = vec![0x29, 0xfc, 0x80, 0x80, 0x20];
    file.extend([0x35_u8, 0, 0x18, 1, b'g', 0x15, 2, 0].repeat(1 << 19));
    file.extend((file.len() as u32).to_le_bytes());
    file.extend(b"PAR1");
    assert!(all_of(&file).contains("over 256 levels"), "{}", all_of(&file));
}

#[test]
fn declared_sizes_are_checked_before_they_are_allocated() {
    let most = [0xfe_u8, 0xff, 0xff, 0xff, 0x0f];
    let around = |before: &[u8], after: &[u8]| [before, &most[..], after].concat();
    let long_page = around(&[0x15, 0, 0x15], &[0x15, 0, 0]);
    let long_dictionary = around(&[0x15, 4, 0x15, 0, 0x15, 0, 0x4c, 0x15], &[0x15, 0, 0, 0]);
    let long_list =
        around(&[0x15, 0, 0x15, 0, 0x15, 0, 0x2c, 0x15], &[0x15, 0, 0x15, 6, 0x15, 6, 0, 0]);
    // One value in DELTA_LENGTH_BYTE_ARRAY, whose run claims 2^42 lengths.
    let delta = [0x15, 0, 0x15, 38, 0x15, 38, 0x2c, 0x15, 2, 0x15, 12, 0x15, 6, 0x15, 6, 0, 0];
    let lengths = [0, 0, 0, 0, 0, 0, 0, 0, 0x80, 1, 4, 0x80, 0x80, 0x80, 0x80, 0x80, 0x80, 1, 0];
    for (file, cause) in [
        (with_page(&long_page, &[]), "over 32 MiB"),
        (with_page(&long_dictionary, &[]), "OverMaxParquetBlockSize"),
        (with_page(&long_list, &[]), "OverMaxParquetBlockSize"),
        (with_page(&delta, &lengths), "a page or the footer is damaged"),
    ] {
        assert!(all_of(&file).contains(cause), "{}", all_of(&file));
    }
}

#[test]
fn a_small_file_cannot_make_a_huge_row() {
    let text = ["x".repeat(64 << 10)];
    let by_dictionary = all_of(&lists(&text, 1100, WriterProperties::builder()));
    assert!(by_dictionary.contains("over 64 MiB"), "{by_dictionary}");
    let shared = without_dictionary().set_encoding(Encoding::DELTA_BYTE_ARRAY);
    let by_prefixes = all_of(&lists(&text, 8300, shared));
    assert!(by_prefixes.contains("over 512 MiB"), "{by_prefixes}");
}

/// A file that is only a footer: a schema without columns, and then these fields.
fn with_footer(children: u8, fields: &[u8]) -> Vec<u8> {
    let mut file = vec![0x29, 0x1c, 0x48, 1, b'm', 0x15, 2 * children, 0];
    file.extend(fields);
    file.push(0);
    file.extend((file.len() as u32).to_le_bytes());
    file.extend(b"PAR1");
    file
}

#[test]
fn a_footer_cannot_hide_a_list_from_the_check() {
    // As a double this is harmless. The library would read it as a list of 2^24 structures.
    let list = [0xfc_u8, 0x80, 0x80, 0x80, 8, 0, 0, 0];
    let hidden = |before: &[u8], after: &[u8]| with_footer(0, &[before, &list[..], after].concat());
    let row_groups = hidden(&[0x27], &[]);
    let key_values = hidden(&[0x37], &[]);
    let sorting = hidden(&[0x29, 0x1c, 0x47], &[0]);
    let early_extra = hidden(&[0x29, 0x1c, 0x19, 0x1c, 0x3c, 0xd7], &[0x05, 2, 0, 0, 0, 0]);
    let missing_children = with_footer(9, &[]);
    for file in [row_groups, key_values, sorting, early_extra, missing_children] {
        assert!(all_of(&file).contains("a page or the footer is damaged"), "{}", all_of(&file));
    }
}

#[test]
fn footers_pages_and_rows_get_their_memory_first() {
    let with_free = |file: &[u8], free_mib| {
        outcome(&InputFormat::Parquet, file, "select count(a) from S3Object", free_mib)
    };
    // 2^18 row groups of one byte each.
    let groups = [vec![0x29, 0xfc, 0x80, 0x80, 0x10], vec![0; 1 << 18]].concat();
    assert_eq!(with_free(&with_footer(0, &groups), 8), "SlowDown");
    let page_of_16_mib = [0x15, 0, 0x15, 0x80, 0x80, 0x80, 0x10, 0x15, 0, 0];
    assert_eq!(with_free(&with_page(&page_of_16_mib, &[]), 8), "SlowDown");
    let long_row = lists(&["x".repeat(64 << 10)], 160, WriterProperties::builder());
    assert_eq!(with_free(&long_row, 8), "SlowDown");
    assert_eq!(with_free(&long_row, 128), "done");
    // Each row group reuses the memory of the one before.
    let many_groups = lists(&vec!["x".repeat(64 << 10); 160], 1, without_dictionary());
    assert_eq!(with_free(&many_groups, 8), "done");
}

#[test]
fn a_page_must_match_its_checksum() {
    let header = [
        0x15, 0, 0x15, 34, 0x15, 34, 0x15, 0x84, 0xff, 0xf3, 0xa9, 0x3, 0x1c, 0x15, 2, 0x15, 0,
        0x15, 6, 0x15, 6, 0, 0,
    ];
    let with_text = |text| {
        let content = [2, 0, 0, 0, 2, 0, 2, 0, 0, 0, 2, 1, 1, 0, 0, 0, text];
        let len = (header.len() + content.len()) as i64;
        all_of(&with_chunk(with_page(&header, &content), |it| it.set_total_compressed_size(len)))
    };
    assert_eq!(with_text(b'x'), "{\"a\":[\"x\"]}\n");
    assert!(with_text(b'y').contains("checksum"), "{}", with_text(b'y'));
}

#[test]
fn a_float_of_32_bits_keeps_its_integer_or_its_text() {
    let text = |stored| super::leaf::float32(stored).value().to_text().into_owned();
    assert_eq!([(1_u32 << 30) as f32, 0.1, 1e30].map(text), ["1073741824", "0.1", "1e30"]);
    assert_eq!(text(1_048_576.0 + 0.25), "1048576.25");
}
