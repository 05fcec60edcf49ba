//! Any split of a text into scan ranges gives the rows from which the text was written.

use std::ops::Range;
use std::sync::Arc;

use crate::error::SelectResult;
use crate::{CsvDialect, CsvHeader, FixedMemory, InputFormat, OutputFormat, SelectRequest};

struct Dice(u64);

impl Dice {
    fn below(&mut self, bound: usize) -> usize {
        self.0 = self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        (self.0 >> 33) as usize % bound
    }

    fn pick<T: Copy>(&mut self, all: &[T]) -> T {
        all[self.below(all.len())]
    }
}

struct Sample {
    input: InputFormat,
    file: String,
    /// JSON lines.
    rows: String,
}

pub(super) fn select(
    input: &InputFormat,
    file: &[u8],
    sql: &str,
    range: Option<Range<u64>>,
) -> SelectResult<String> {
    let output = OutputFormat::Json("\n".to_owned());
    let request = SelectRequest {
        expression: sql.to_owned(),
        input: input.clone(),
        output,
        range,
        now_ms: 0,
    };
    let mut result = Vec::new();
    crate::run(&request, Arc::new(file.to_vec()), Arc::new(FixedMemory(u64::MAX)), &mut result)?;
    Ok(String::from_utf8(result).unwrap())
}

/// The results of ranges that cover the file, joined.
pub(super) fn in_ranges(input: &InputFormat, file: &[u8], seed: u64) -> String {
    let mut dice = Dice(seed);
    let mut cuts = vec![0, dice.below(5), dice.below(40), file.len(), file.len() + 9];
    cuts.extend((0..12).map(|_| dice.below(file.len())));
    cuts.sort_unstable();
    let ranges = cuts.windows(2).map(|pair| pair[0] as u64..pair[1] as u64);
    ranges
        .map(|range| select(input, file, "select * from S3Object", Some(range)).unwrap())
        .collect()
}

fn csv_sample(dice: &mut Dice) -> Sample {
    let end = dice.pick(&["\n", "\r\n", "\r", "^^", "¶", "|\n"]);
    let field = dice.pick(&[',', ';', '§']);
    let escape = dice.pick(&['"', '\\']);
    let header = dice.pick(&[CsvHeader::None, CsvHeader::Ignore, CsvHeader::Use]);
    let is_default_end = end.trim().is_empty() && dice.below(2) == 0;
    let dialect = CsvDialect {
        field: if field == ';' { ',' } else { field },
        row: (!is_default_end).then(|| end.to_owned()),
        escape: escape as u8,
        comment: Some(b'#'),
        keeps_empty_rows: true,
        ..CsvDialect::default()
    };
    let mut file = dice.pick(&["", "\u{feff}"]).to_owned();
    if field == ';' {
        file += &format!("sep=;{end}");
    }
    if header != CsvHeader::None {
        file += &format!("# before{end}_1{field}_2{end}");
    }
    let mut rows = String::new();
    for _ in 0..60 {
        if dice.below(6) == 0 {
            file += dice.pick(&["", "# \"open"]);
            file += end;
        }
        let first = dice.pick(&["", "ä", "^a", "5\" nail"]);
        let pieces = ["x", "\"", ",", "#", "§", end, end];
        let motif: String = (0..dice.below(4)).map(|_| dice.pick(&pieces)).collect();
        let second = motif.repeat(dice.pick(&[1, 1, 1, 1, 2, 150]));
        let escaped = second.replace('"', &format!("{escape}\""));
        file += &format!("{first}{field}\"{escaped}\"{end}");
        rows += &format!("{}\n", serde_json::json!({"_1": first, "_2": second}));
    }
    file.truncate(file.len() - dice.pick(&[0, end.len()]));
    Sample { input: InputFormat::Csv(dialect, header), file, rows }
}

fn json_sample(dice: &mut Dice) -> Sample {
    let mut file = dice.pick(&["", "\u{feff}"]).to_owned();
    let mut rows = String::new();
    for id in 0..10 {
        let row = serde_json::json!({"id": id, "t": "ä\n".repeat(dice.below(3))});
        file += &format!("{row}{}", dice.pick(&["\n", "\r\n", "\n\n"]));
        rows += &format!("{row}\n");
    }
    file.truncate(file.len() - dice.below(2));
    Sample { input: InputFormat::JsonLines, file, rows }
}

#[test]
fn any_split_gives_the_rows_of_the_whole() {
    for round in 0..soak::rounds(150, 20_000) {
        let seed = soak::seed().wrapping_add(round);
        let mut dice = Dice(seed);
        for Sample { input, file, rows } in [csv_sample(&mut dice), json_sample(&mut dice)] {
            assert_eq!(in_ranges(&input, file.as_bytes(), dice.0), rows, "seed {seed}: {input:?}");
        }
    }
}

#[test]
fn a_late_range_does_not_read_the_rows_before_it() {
    let input = InputFormat::Csv(CsvDialect::default(), CsvHeader::None);
    let file = format!("a\n\"broken\"row\n{}", "\"b\nc\"\n".repeat(1000));
    let rows = select(&input, file.as_bytes(), "select count(*) from S3Object", Some(3000..3600));
    assert_eq!(rows.unwrap(), "{\"_1\":100}\n");
}

#[test]
fn every_range_of_a_compressed_or_wide_text_is_refused() {
    for (head, cause) in [
        (&b"\x1f\x8b"[..], "is compressed"),
        (b"BZh91AY&SY", "is compressed"),
        (b"\x28\xb5\x2f\xfd", "is compressed"),
        (b"\x50\x2a\x4d\x18", "is compressed"),
        (b"\xff\xfe", "UTF-16"),
    ] {
        let file = [head.to_vec(), b"1\n".repeat(20)].concat();
        for input in
            [InputFormat::JsonLines, InputFormat::Csv(CsvDialect::default(), CsvHeader::None)]
        {
            for range in [0..99, 0..1, 20..30] {
                let error =
                    select(&input, &file, "select * from S3Object", Some(range)).unwrap_err();
                assert!(error.message.contains(cause), "{error}");
            }
        }
    }
}
