//! Queries on files in memory. `conformance` compares random ones with DuckDB, also on Parquet.

use super::*;

const PEOPLE: &str =
    "name,age,year\nAda,36,1815-12-10T\n\"Li, Bo\",,2001-02-28T10:00+01:00\nCy,7,\n";
const ORDERS: &str = r#"{"shop": "x", "orders": [{"id": 1, "tags": ["a", "b"], "to": {"z": 1.5, "City": null}}, {"id": "2"}]}"#;

fn select(input: InputFormat, file: &str, sql: &str, range: Option<Range<u64>>) -> String {
    let output = match input {
        InputFormat::Csv(..) => OutputFormat::Csv(CsvDialect::default(), false),
        _ => OutputFormat::Json("\n".to_owned()),
    };
    let request = SelectRequest { expression: sql.to_owned(), input, output, range, now_ms: 0 };
    let source = Arc::new(file.as_bytes().to_vec());
    let work = move || {
        let mut result = Vec::new();
        match run(&request, source, Arc::new(FixedMemory(u64::MAX)), &mut result) {
            Ok(_) => String::from_utf8(result).unwrap().trim_end().replace('\n', "/"),
            Err(error) => error.to_string(),
        }
    };
    std::thread::Builder::new().stack_size(STACK_BYTES).spawn(work).unwrap().join().unwrap()
}

fn csv(file: &str, sql: &str) -> String {
    let dialect = CsvDialect { keeps_empty_rows: true, ..CsvDialect::default() };
    select(InputFormat::Csv(dialect, CsvHeader::Use), file, sql, None)
}

#[test]
fn queries_on_csv() {
    for (sql, expected) in [
        ("select s.* from S3Object s limit 1", "Ada,36,1815-12-10T"),
        (
            "SELECT s.NAME, _2 + 1 FROM s3object AS s WHERE age > 10 OR age IS NULL;",
            "Ada,37/\"Li, Bo\",",
        ),
        (
            "select count(*), count(age), sum(age), avg(age), min(age), max(lower(name)) from S3Object",
            "3,2,43,21.5,7,\"li, bo\"",
        ),
        ("select sum(age) from S3Object where false", ""),
        ("select name from S3Object where age not in [7, 8] and name like '_d%'", "Ada"),
        ("select name from S3Object where age between 7 and 7 and _9 is missing", "Cy"),
        ("select extract(year from year) from S3Object where year is not null", "1815/2001"),
        (
            "select case when age < 18 then 'child' else 'other' end from S3Object",
            "other/other/child",
        ),
    ] {
        assert_eq!(csv(PEOPLE, sql), expected, "{sql}");
    }
}

#[test]
fn functions_follow_the_examples_of_aws() {
    for (call, expected) in [
        ("substring('123456789', -4, 7) || substring('123456789' from 8)", "1289"),
        ("trim(leading from '  a ') || trim(both '12' from '1112211b2') || trim(' c ')", "a bc"),
        (
            "7 / 2, 7 / 2.0, -7 % 4, cast('1.9' as int), coalesce(null, missing, 3), nullif(1, 1)",
            "3,3.5,-3,1,3,",
        ),
        ("'5%' like '_!%' escape '!', 'abcbd' like '%b_', char_length('ä')", "true,true,1"),
        ("date_add(month, 13, to_timestamp('2010-01-31T'))", "2011-02-28T00:00:00Z"),
        ("date_diff(year, to_timestamp('2010T'), to_timestamp('2011-12-31T'))", "1"),
        (
            "date_diff(day, to_timestamp('2010-01-01T23:00Z'), to_timestamp('2010-01-02T01:00Z'))",
            "0",
        ),
        (
            "to_string(to_timestamp('1969-07-20T20:18+08:00'), 'MMM d y h:mm a ''at'' XXX')",
            "Jul 20 1969 8:18 PM at +08:00",
        ),
        ("utcnow()", "1970-01-01T00:00:00Z"),
    ] {
        assert_eq!(
            csv(PEOPLE, &format!("select {call} from S3Object limit 1")),
            expected,
            "{call}"
        );
    }
}

#[test]
fn queries_on_json() {
    for (sql, expected) in [
        ("select * from S3Object[*].orders[0].to", r#"{"z":1.5,"City":null}"#),
        (
            "select o.id, o.to.city, o.tags[1] from S3Object[*].orders[*] o",
            r#"{"id":1,"city":null,"_3":"b"}/{"id":"2"}"#,
        ),
        (
            "select o.tags as t from S3Object[*].orders[*] o where 'b' in o.tags",
            r#"{"t":["a","b"]}"#,
        ),
        ("select count(*) from S3Object[*].orders[*] where orders.to is missing", r#"{"_1":1}"#),
        ("select * from S3Object[*].orders[*].tags[*] limit 1", r#"{"_1":"a"}"#),
    ] {
        for input in [InputFormat::JsonLines, InputFormat::JsonDocument] {
            assert_eq!(select(input, ORDERS, sql, None), expected, "{sql}");
        }
    }
    let long = format!("[{}1]", "1234567,".repeat(200_000));
    let count = |from| {
        select(InputFormat::JsonDocument, &long, &format!("select count(*) from {from}"), None)
    };
    assert_eq!(count("S3Object[*][*]"), r#"{"_1":200001}"#);
    assert!(count("S3Object").starts_with("OverMaxRecordSize"));
}

#[test]
fn numbers_keep_their_meaning() {
    assert_eq!(
        csv("a,b\n1000,200\n9,10\nx,y\n", "select int(a) from S3Object where a > b"),
        "1000"
    );
    let long = |sql| select(InputFormat::JsonLines, r#"{"id": 12345678901234567890}"#, sql, None);
    assert_eq!(long("select _1.id from S3Object"), r#"{"id":12345678901234567890}"#);
    assert_eq!(long("select * from S3Object where id = 12345678901234567891"), "");
}

#[test]
fn json_numbers_keep_every_digit() {
    let record = r#"{"1\"2":[-3,"4.5\\",94.95886283158103,7,{"n":-123456789012345678901234567890.12345678}],"z":-0.0,"e":[5e-324,1.5e300]}"#;
    for input in [InputFormat::JsonLines, InputFormat::JsonDocument] {
        assert_eq!(select(input.clone(), record, "select * from S3Object", None), record);
        let wrapped = format!("[0.5, {record}]");
        assert_eq!(select(input.clone(), &wrapped, "select * from S3Object[*][1]", None), record);
        assert!(
            select(input, "1e-999999999", "select * from S3Object", None).contains("1,000 digits")
        );
    }
}

#[test]
fn decimals_are_exact_and_bounded() {
    let file = "n,p\n9223372036854775807,0.1\n9223372036854775806,0.20\n";
    let totals = csv(file, "select sum(n), avg(n), sum(p), max(p) from S3Object");
    assert_eq!(totals, "18446744073709551613,9223372036854775806.5,0.3,0.2");
    let first = |columns: &str| csv(file, &format!("select {columns} from S3Object limit 1"));
    for (columns, expected) in [
        ("p + 0.2, cast(p as float) + 0.2, cast(p as float) = 0.1", "0.3,0.30000000000000004,true"),
        ("cast(n as decimal) * n", "85070591730234615847396907784232501249"),
        ("2 / 3.0, -7.5 % 2", "0.66666666666666666666666666666666666667,-1.5"),
        ("cast(-2.345 as decimal(3, 2)), cast(2.5 as numeric(1))", "-2.35,3"),
        ("cast('9007199254740993.9' as int), cast(-0.9 as int)", "9007199254740993,0"),
        ("n < cast(n as float), cast(n as float)", "true,9.223372036854776e18"),
    ] {
        assert_eq!(first(columns), expected, "{columns}");
    }
    for (columns, code) in [
        ("1e999999999 + 1", "IntegerOverflow"),
        ("'1e-999999999' + 1", "CastFailed"),
        ("1e900 * 1e900", "IntegerOverflow"),
        ("1e900 + 1e-900", "IntegerOverflow"),
        ("cast(1e308 as float) * 10", "IntegerOverflow"),
        ("cast(9.995 as decimal(3, 2))", "CastFailed"),
        ("cast(1 as decimal(999999999, 999999999))", "EvaluatorInvalidArguments"),
        ("1.5 % 0.0", "EvaluatorInvalidArguments"),
    ] {
        assert!(first(columns).starts_with(code), "{columns}: {}", first(columns));
    }
}

#[test]
fn paths_find_many_values_or_none() {
    let file = "{\"e\":[{\"k\":\"a\"},{},{\"k\":2}]}\n{\"e\":[]}\n{}";
    for (sql, expected) in [
        ("select s.e[*].k from S3Object s where 'a' in s.e[*].k", r#"{"k":["a",2]}"#),
        ("select k from S3Object[*].e[*].k", r#"{"k":"a"}/{}/{"k":2}/{}/{}"#),
        ("select k from S3Object[*].e[*].k where k is not missing", r#"{"k":"a"}/{"k":2}"#),
        ("select count(*) from S3Object[*].e[*].k", r#"{"_1":2}"#),
    ] {
        assert_eq!(select(InputFormat::JsonDocument, file, sql, None), expected, "{sql}");
    }
}

#[test]
fn names_and_literals_are_not_guessed() {
    let first = |columns: &str| {
        csv("a,a,Id,ID,2010\n1,2,3,4,\n", &format!("select {columns} from S3Object"))
    };
    assert!(first("a").starts_with("AmbiguousFieldName"));
    assert!(first("id").starts_with("AmbiguousFieldName"));
    assert!(first("`2010-13-01T`").starts_with("CastFailed"));
    assert_eq!(first("_2, ID, coalesce(`2010`, 'x'), `2010T`"), "2,4,x,2010-01-01T00:00:00Z");
}

#[test]
fn ranges_that_meet_give_each_record_once() {
    let csv = InputFormat::Csv(CsvDialect::default(), CsvHeader::Use);
    for (input, file) in [
        (csv, "a\r\n1\r\n22\r\n\r\n3"),
        (InputFormat::JsonLines, "{\"a\":1}\r\n\n{\"a\":22}\n{\"a\":3}"),
    ] {
        let part = |range| select(input.clone(), file, "select a from S3Object", range);
        for cut in 0..file.len() as u64 + 2 {
            let halves = [part(Some(0..cut)), part(Some(cut..u64::MAX))].join("/");
            assert_eq!(halves.trim_matches('/'), part(None), "{cut}");
        }
    }
}

#[test]
fn faults_name_their_place_and_cause() {
    let nested = format!("select {}1{} from S3Object", "(".repeat(500), ")".repeat(500));
    let negations = format!("select {}1 from S3Object", "not ".repeat(500));
    for (file, sql, expected) in [
        ("a\n1\n\nx\n", "select sum(a) from S3Object", "CastFailed: row 4: \"x\" is no number"),
        (
            "a;b\n1;2\n",
            "select b from S3Object",
            "row 1 is one field with ';' in it; set FieldDelimiter",
        ),
        ("a;b\n1;2\n", "select _2 from S3Object", "set FieldDelimiter"),
        (
            PEOPLE,
            "select \"Name\" from S3Object",
            "no column \"Name\": the columns are name, age, year",
        ),
        (PEOPLE, "select name, count(*) from S3Object", "each column must be one"),
        (PEOPLE, "select name from S3Object order by 1", "no joins, GROUP BY or ORDER BY"),
        (PEOPLE, "select 1 / 0 from S3Object", "division by zero"),
        (PEOPLE, "select 9223372036854775807 + 1 from S3Object", "IntegerOverflow"),
        (PEOPLE, "select date_add(year, -3000, `2010T`) from S3Object", "out of range"),
        (PEOPLE, &nested, "over 64 levels"),
        (PEOPLE, &negations, "ParseUnexpectedToken"),
        (
            PEOPLE,
            &format!("select {}1 from S3Object", "1+".repeat(3000)),
            "over 2,048 names and operators",
        ),
    ] {
        assert!(csv(file, sql).contains(expected), "{}", csv(file, sql));
    }
    assert_eq!(csv("a\n1", &format!("select {}1 from S3Object", "1+".repeat(2000))), "2001");
}

#[test]
fn an_empty_field_is_null_against_another_field() {
    let rows =
        |filter: &str| csv("a,b\n5,\n,\n5,7\n", &format!("select * from S3Object where {filter}"));
    assert_eq!(["a > b", "a = b", "a <> b", "b = ''"].map(rows), ["", "", "5,7", "5,/,"]);
}

#[test]
fn nested_values_compare_by_value() {
    let file =
        r#"{"a":{"x":1,"y":[2]},"b":{"y":[2.0],"x":1},"c":{"x":1,"z":[2]},"d":[2,2],"n":null}"#;
    for (condition, expected) in [
        ("a = b", "true"),
        ("d in (a.y, d)", "true"),
        ("a = c", "false"),
        ("a.y = d", "false"),
        ("1 in s.a.*", "true"),
        ("2 in s.d[*]", "true"),
        ("2 in s.n[*]", "null"),
    ] {
        let sql = format!("select {condition} as v from S3Object s");
        let result = select(InputFormat::JsonLines, file, &sql, None);
        assert_eq!(result, format!("{{\"v\":{expected}}}"), "{condition}");
    }
}

#[test]
fn the_order_of_a_file_never_decides_between_two_results() {
    let json = |file: &str, sql: &str| select(InputFormat::JsonDocument, file, sql, None);
    for file in [r#"{"v":"n/a"} {"v":3}"#, r#"{"v":3} {"v":"10"}"#] {
        assert!(json(file, "select max(v) from S3Object").contains("cannot compare"));
    }
    let twins = r#"{"a":[1],"A":[2]}"#;
    assert_eq!(json(twins, "select * from S3Object[*].a[*]"), r#"{"_1":1}"#);
    assert!(json(twins, "select * from S3Object[*].A[*]").starts_with("AmbiguousFieldName"));
    let limited = "select * from S3Object[*].A[*] limit 1";
    assert!(json(twins, limited).starts_with("AmbiguousFieldName"));
    assert_eq!(json(r#"{"a":[1,2]} unread"#, limited), r#"{"_1":1}"#);
    assert_eq!(json(twins, r#"select * from S3Object[*]."A"[*]"#), r#"{"_1":2}"#);
}
