//! The files and the SQL that users send: CSV, JSON, Parquet, tar, their compressions, and the queries of S3 Select.

use std::io;
use std::ops::Range;
use std::sync::Arc;

use saved_files::{Compression, EntryKind, leaves_its_folder, read_archive};
use select::{CsvDialect, CsvHeader, FixedMemory, InputFormat, OutputFormat, SelectRequest};

const TABLE: &str = "a,b,t\r\n1,2.5,\"x,\"\"y\"\"\nz\"\n\n-3,,2020-02-29T10:00Z\n";
const RECORD: &str =
    r#"{"a": [{"b": 1e3}, "\u00fc", null, -7], "b": 123456789012345678901.25, "t": "1\"2"}"#;
/// By pyarrow, with the columns a (a decimal), b (a list of texts in a delta encoding) and t (a map of timestamps).
const PARQUET: &[u8] = include_bytes!("seeds/plain.parquet");
const ALL: &str = "select * from S3Object";

fn query(sql: &str, input: InputFormat, file: &[u8]) -> Option<Vec<u8>> {
    run(sql, input, file, None)
}

fn run(sql: &str, input: InputFormat, file: &[u8], range: Option<Range<u64>>) -> Option<Vec<u8>> {
    let output = match input {
        InputFormat::Csv(..) => OutputFormat::Csv(CsvDialect::default(), true),
        _ => OutputFormat::Json("\n".to_owned()),
    };
    let request = SelectRequest { expression: sql.to_owned(), input, output, range, now_ms: 0 };
    let mut result = Vec::new();
    let memory = Arc::new(FixedMemory(64 << 20));
    select::run(&request, Arc::new(file.to_vec()), memory, &mut result).ok().map(|_| result)
}

fn csv(header: CsvHeader) -> InputFormat {
    InputFormat::Csv(CsvDialect::default(), header)
}

/// The rows of an accepted text are the same when they are written and read again, and when they are read in two
/// ranges. No entry of a tar leaves its folder.
pub(super) fn saved_files(data: &[u8]) {
    for input in [csv(CsvHeader::None), InputFormat::JsonLines] {
        let Some(rows) = query(ALL, input.clone(), data) else { continue };
        let again = query(ALL, input.clone(), &rows);
        assert!(again.is_none_or(|again| again == rows), "{data:?}");
        let cut = data.len() as u64 * 3 / 4;
        match [0..cut, cut..u64::MAX].map(|range| run(ALL, input.clone(), data, Some(range))) {
            [Some(first), Some(second)] => assert_eq!([first, second].concat(), rows, "{data:?}"),
            _ => assert!(matches!(Compression::detect(data), Ok(Some(_))), "{data:?}"),
        }
    }
    // A few bytes of Parquet can hold billions of rows.
    query("select * from S3Object limit 300", InputFormat::Parquet, data);
    for input in [InputFormat::JsonLines, InputFormat::JsonDocument] {
        query("select * from S3Object[*].a[*]", input, data);
    }
    drop(read_archive::<io::Error>(data, |entry, content| {
        let stays = !entry.name.starts_with('/') && !leaves_its_folder(&entry.name);
        assert!(stays || matches!(entry.kind, EntryKind::Unusable(_)), "{}", entry.name);
        io::copy(content, &mut io::sink()).map(drop)
    }));
}

pub(super) fn file_seeds() -> Vec<Vec<u8>> {
    let (mut archive, mut header) = (tar::Builder::new(Vec::new()), tar::Header::new_gnu());
    header.set_size(2);
    archive
        .append_data(&mut header, format!("{}/a", "d".repeat(120)), &b"xy"[..])
        .expect("an entry");
    vec![
        TABLE.repeat(10).into(),
        RECORD.into(),
        archive.into_inner().expect("a tar"),
        PARQUET.into(),
        include_bytes!("seeds/compressed.parquet").into(),
        include_bytes!("seeds/padded.csv.gz").into(),
        include_bytes!("seeds/padded.csv.bz2").into(),
        include_bytes!("seeds/padded.csv.zst").into(),
    ]
}

/// Any text is run or refused. The stack is the one that the server gives a query.
pub(super) fn select_queries(data: &[u8]) {
    let sql = String::from_utf8_lossy(data);
    let run = || {
        query(&sql, csv(CsvHeader::Use), TABLE.as_bytes());
        query(&sql, InputFormat::JsonDocument, RECORD.as_bytes());
        query(&sql, InputFormat::Parquet, PARQUET);
    };
    std::thread::scope(|scope| {
        let thread = std::thread::Builder::new().stack_size(select::STACK_BYTES);
        thread.spawn_scoped(scope, run).expect("a thread").join().expect("no panic");
    });
}

pub(super) fn query_seeds() -> Vec<Vec<u8>> {
    let seeds = [
        "select s.a * 9223372036854775 / -1, substring(t from -2 for 9) from S3Object s where t like '%y_' escape '!' limit 1",
        "select count(*), avg(cast(b as float)), sum(a % 2) from S3Object where a not in (1, 2) or b is null",
        "select date_add(year, 7000, to_timestamp(t)), to_string(utcnow(), 'yyyy-MM-dd''T''H') from S3Object where a < 0",
        "select cast(b as decimal(38, 2)) / 7e-30 % 1.5, `2010-01-01T` from S3Object where a between 0.5 and 1e40",
    ];
    seeds.iter().for_each(|sql| {
        assert!(query(sql, csv(CsvHeader::Use), TABLE.as_bytes()).is_some(), "{sql}")
    });
    let paths = [
        "select s.a[*].b from S3Object s where 1e3 in s.*[*].b",
        "select b from S3Object[*].a[*].b",
    ];
    seeds.into_iter().chain(paths).map(Vec::from).collect()
}
