"""S3 Select through boto3: random queries beside DuckDB, files as people save them, and limits."""

import bz2
import csv
import gzip
import io
import json
import random
from pathlib import Path
from typing import Any

import duckdb
from botocore.exceptions import ClientError
from harness.cases import Case, main
from harness.common import MIB, SOAK

HEADED = {"CSV": {"FileHeaderInfo": "USE"}}
WORDS = ["ash", "Birch", "cedar oak", "elm, old", 'the "fir"', "größe", "a_b", "10%"]


class Queries:
    """Draws SQL on the columns a, b (integers), x (a float) and t (text) that both dialects read alike."""

    def __init__(self, seed: int) -> None:
        self.chance = random.Random(seed)

    def number(self, depth: int) -> str:
        pick = self.chance.choice
        if depth == 0:
            return pick(["CAST(a AS INT)", "CAST(b AS INT)", str(self.chance.randrange(1, 20))])
        one, two = self.number(depth - 1), self.number(depth - 1)
        return pick(
            [
                f"({one} {pick('+-*')} {two})",
                f"({one} % 7)",
                f"COALESCE({one}, {two})",
                f"NULLIF({one}, {two})",
                f"CHAR_LENGTH({self.text(depth - 1)})",
                f"CASE WHEN {self.condition(depth - 1)} THEN {one} ELSE {two} END",
            ]
        )

    def text(self, depth: int) -> str:
        if depth == 0:
            return self.chance.choice(["t", "t", "'ash'"])
        inner, start = self.text(depth - 1), self.chance.randrange(1, 4)
        return self.chance.choice([f"LOWER({inner})", f"TRIM({inner})", f"SUBSTRING({inner} FROM {start} FOR 3)", f"({inner} || t)"])

    def condition(self, depth: int) -> str:
        pick, sign = self.chance.choice, self.chance.choice(["=", "<>", "<", "<=", ">", ">="])
        number, negation = self.number(depth), pick(["", "NOT "])
        forms = [
            f"{number} {sign} {self.number(depth)}",
            f"CAST(x AS FLOAT) {sign} {number}",
            f"{number} {negation}BETWEEN -5 AND 12",
            f"{number} {negation}IN (1, 2, 3, 5, 8)",
            f"{number} IS {negation}NULL",
            f"{self.text(depth)} {sign} {self.text(0)}",
            f"{self.text(depth)} {negation}LIKE '{pick(['%a%', '_s_', 'e%', '%r_'])}'",
        ]
        if depth:
            forms += [f"{negation}({self.condition(depth - 1)} {pick(['AND', 'OR'])} {self.condition(depth - 1)})"] * 4
        return pick(forms)

    def query(self) -> str:
        columns, limit = [self.number(2), self.text(2)], "LIMIT 150"
        if self.chance.random() < 0.4:
            columns, limit = ["COUNT(*)", *(f"{name}({self.number(1)})" for name in ("SUM", "MIN", "MAX", "COUNT"))], ""
        named = ", ".join(f"{column} AS c{at}" for at, column in enumerate(columns))
        return f"SELECT {named} FROM S3Object WHERE {self.condition(2)} {limit}"


class Select(Case):
    def events(self, key: str, sql: str, form: dict[str, Any], **more: Any) -> list[Any]:
        asked = {"Expression": sql, "ExpressionType": "SQL", "InputSerialization": form, "OutputSerialization": {"JSON": {}}}
        events = list(self.s3.select_object_content(Bucket=self.bucket, Key=key, **asked, **more)["Payload"])
        self.assertIn("End", events[-1])
        return events

    def rows(self, key: str, sql: str, form: dict[str, Any] = HEADED, **more: Any) -> list[Any]:
        lines = b"".join(it["Records"]["Payload"] for it in self.events(key, sql, form, **more) if "Records" in it)
        return [json.loads(line) for line in lines.splitlines()]

    def fault(self, content: bytes, sql: str = "SELECT * FROM S3Object", form: dict[str, Any] = HEADED) -> str:
        self.put("bad", content)
        with self.assertRaises(ClientError) as refusal:
            self.rows("bad", sql, form)
        return str(refusal.exception)

    def test_random_queries_agree_with_duckdb(self) -> None:
        chance, base = random.Random(1), duckdb.connect()
        rows = [
            (chance.randrange(-20, 20), chance.choice([None, *range(6)]), chance.randrange(-80, 80) / 4, chance.choice(WORDS))
            for _ in range(200)
        ]
        base.execute("CREATE TABLE S3Object (a INT, b BIGINT, x DOUBLE, t TEXT)")
        base.executemany("INSERT INTO S3Object VALUES (?, ?, ?, ?)", rows)
        forms = {"csv": HEADED, "json": {"JSON": {"Type": "LINES"}}, "parquet": {"Parquet": {}}}
        for key in forms:
            base.execute(f"COPY S3Object TO 'table.{key}'")
            self.put(key, Path(f"table.{key}").read_bytes())
        for seed in range(5000 if SOAK else 200):
            sql = Queries(seed).query()
            expected = base.execute(sql).fetchall()
            names = [column[0] for column in base.description]
            for key, form in forms.items():
                got = [tuple(map(row.get, names)) for row in self.rows(key, sql, form)]
                self.assertEqual(got, expected, f"{key}: {sql}")

    def test_a_saved_file_gives_the_result_of_a_clean_one(self) -> None:
        rows = [{"name": "Li, Bo", "note": "two\nlines"}, {"name": "Zoë", "note": 'a "b"'}]

        def saved(**dialect: Any) -> str:
            text = io.StringIO()
            csv.writer(text, **dialect).writerows([rows[0].keys(), *(row.values() for row in rows)])
            return text.getvalue()

        clean = saved(lineterminator="\n")
        for content, form in [
            (clean.encode(), HEADED),
            (saved().encode("utf-8-sig"), HEADED),
            (saved(lineterminator="\n\n", quoting=csv.QUOTE_ALL).encode(), HEADED),
            (clean.rstrip().encode(), HEADED),
            (saved(delimiter=";").encode(), {"CSV": HEADED["CSV"] | {"FieldDelimiter": ";"}}),
            (gzip.compress(clean.encode()), HEADED | {"CompressionType": "GZIP"}),
            (bz2.compress(clean.encode()), HEADED | {"CompressionType": "BZIP2"}),
        ]:
            self.put("saved", content)
            self.assertEqual(self.rows("saved", "SELECT name, note FROM S3Object", form), rows, content)
        self.assertIn(";", self.fault(b"name;note\na;b\n", "SELECT name FROM S3Object"))
        self.assertIn("UTF-16", self.fault(clean.encode("utf-16")))
        self.assertIn("row 3", self.fault(clean.encode("latin-1")))
        self.assertIn("row 2", self.fault(b'a,b\n1,"open\n2,3\n'))

    def test_the_options_of_csv_act(self) -> None:
        for content, options, expected in [
            (b"#a\nb\n,\n", {}, [["b"], ["", ""]]),
            (b"#a\n", {"Comments": ""}, [["#a"]]),
            (b"#a\n;b\n", {"Comments": ";"}, [["#a"]]),
            (b"#a\n", {"FieldDelimiter": "#"}, [["", "a"]]),
            (b"a\rb\nc\r\n", {"RecordDelimiter": "\n"}, [["a\rb"], ["c"]]),
            (b'"a,b"\n', {"QuoteCharacter": ""}, [['"a', 'b"']]),
            (b",\na,b\n1,2\n", {"FileHeaderInfo": "USE"}, [["1", "2"]]),
        ]:
            self.put("options", content)
            rows = self.rows("options", "SELECT * FROM S3Object", {"CSV": options})
            self.assertEqual([list(row.values()) for row in rows], expected, options)

    def test_limits_refuse(self) -> None:
        for sql in (f"SELECT {'(' * 5000}1{')' * 5000} FROM S3Object", f"SELECT {'1+' * 50_000}1 FROM S3Object"):
            self.assertRegex(self.fault(b"a\n1\n", sql), "ExpressionTooLong|deep")
        self.assertIn("row 2", self.fault(gzip.compress(b"a\n" + b"x" * 64 * MIB), form=HEADED | {"CompressionType": "GZIP"}))
        self.fault(b"[" * 100_000, form={"JSON": {"Type": "DOCUMENT"}})
        self.fault(b"PAR1" + bytes(100) + b"\xff\xff\xff\x7fPAR1", form={"Parquet": {}})

    def test_parquet_is_read_only_where_needed(self) -> None:
        table = "SELECT range AS id, md5(range::TEXT) AS text FROM range(200000)"
        duckdb.sql(f"COPY ({table}) TO 'wide.parquet' (ROW_GROUP_SIZE 10000, COMPRESSION zstd)")
        content = Path("wide.parquet").read_bytes()
        self.put("wide", content)
        for sql, result in (
            ("SELECT MAX(id) AS it FROM S3Object", 199_999),
            ("SELECT COUNT(text) AS it FROM S3Object WHERE id >= 199000", 1000),
        ):
            self.assertEqual(self.rows("wide", sql, {"Parquet": {}}), [{"it": result}])
            stats = self.events("wide", sql, {"Parquet": {}})[-2]["Stats"]["Details"]
            self.assertLess(stats["BytesScanned"], len(content) / 2, sql)

    def test_the_types_of_parquet(self) -> None:
        row = {"u": "550e8400-e29b-41d4-a716-446655440000", "b": "fffe", "t": "01:02:03.5", "n": 2**64 - 1}
        columns = f"'{row['u']}'::UUID u, unhex('fffe') b, '{row['t']}'::TIME t, {row['n']}::UBIGINT n"
        duckdb.sql(f"COPY (SELECT {columns}) TO 'types.parquet'")
        self.put("types", Path("types.parquet").read_bytes())
        equal = " AND ".join(f"{name} = '{value}'" for name, value in row.items())
        self.assertEqual(self.rows("types", f"SELECT * FROM S3Object WHERE {equal}", {"Parquet": {}}), [row])

    def test_ranges_give_each_row_once(self) -> None:
        content = "".join(f"{number},{'x' * (number % 50)}\n" for number in range(1000)).encode()
        self.put("ranges", content)
        ranges = [{"Start": start, "End": start + 4098} for start in range(0, len(content), 4099)]
        got = [row["_1"] for it in ranges for row in self.rows("ranges", "SELECT _1 FROM S3Object", {"CSV": {}}, ScanRange=it)]
        self.assertEqual(got, [str(number) for number in range(1000)])
        self.put("ranges", gzip.compress(content))
        with self.refused(400, "InvalidRequestParameter"):
            self.rows("ranges", "SELECT _1 FROM S3Object", {"CSV": {}}, ScanRange=ranges[0])


if __name__ == "__main__":
    main()
