//! The files and the SQL that users send: CSV, JSON, tar, and the queries of S3 Select.

use std::io;
use std::sync::Arc;

use saved_files::{EntryKind, leaves_its_folder, read_archive};
use select::{CsvDialect, CsvHeader, InputFormat, OutputFormat, SelectRequest};

const TABLE: &str = "a,b,t\r\n1,2.5,\"x,\"\"y\"\"\nz\"\n\n-3,,2020-02-29T10:00Z\n";
const ALL: &str = "select * from S3Object";

fn query(sql: &str, input: InputFormat, file: &[u8]) -> Option<Vec<u8>> {
    let (output, mut result) = (OutputFormat::Csv(CsvDialect::default(), true), Vec::new());
    let request =
        SelectRequest { expression: sql.to_owned(), input, output, range: None, now_ms: 0 };
    select::run(&request, Arc::new(file.to_vec()), &mut result).ok().map(|_| result)
}

fn csv(header: CsvHeader) -> InputFormat {
    InputFormat::Csv(CsvDialect::default(), header)
}

/// The rows of an accepted CSV are the same when they are written and read again. No entry of a tar leaves its folder.
pub(super) fn saved_files(data: &[u8]) {
    if let Some(rows) = query(ALL, csv(CsvHeader::None), data) {
        let again = query(ALL, csv(CsvHeader::None), &rows);
        assert!(again.is_none_or(|again| again == rows), "{data:?}");
    }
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
    let json = br#"{"a": [{"b": 1e3}, "\u00fc", null]}"#.to_vec();
    vec![TABLE.into(), json, archive.into_inner().expect("a tar")]
}

/// Any text is run or refused. The stack is the one that the server gives a query.
pub(super) fn select_queries(data: &[u8]) {
    let run = || query(&String::from_utf8_lossy(data), csv(CsvHeader::Use), TABLE.as_bytes());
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
    ];
    seeds.iter().for_each(|sql| {
        assert!(query(sql, csv(CsvHeader::Use), TABLE.as_bytes()).is_some(), "{sql}")
    });
    seeds.map(Vec::from).into()
}
