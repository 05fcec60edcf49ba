"""Seeded files of every type that pyarrow and DuckDB write, through S3 Select: equal values, or a 400 that names the type."""

import io
import json
import math
import random
import struct
import uuid
from collections.abc import Callable
from datetime import date, timedelta
from decimal import Decimal
from pathlib import Path
from typing import Any

import duckdb
import pyarrow as pa
import pyarrow.parquet as pq
from botocore.exceptions import ClientError
from harness.cases import Case, main
from harness.common import SOAK

PARQUET = {"Parquet": {}}
ALL = "SELECT * FROM S3Object"
ROWS = 400 if SOAK else 20
UNIT_NANOS = {"s": 10**9, "ms": 10**6, "us": 10**3, "ns": 1}
DAY_NANOS = 86_400 * 10**9
# The types whose extreme values Select refuses.
REFUSED = ["INTERVAL", "VARIANT", "DATE", "TIMESTAMP"]


def clock_text(nanos: int) -> str:
    seconds, fraction = divmod(nanos, 10**9)
    return (
        f"{seconds // 3600:02}:{seconds // 60 % 60:02}:{seconds % 60:02}"
        + f".{fraction:09}".rstrip("0").rstrip(".")
    )


def timestamp_text(nanos: int) -> str:
    days, rest = divmod(nanos, DAY_NANOS)
    return f"{date(1970, 1, 1) + timedelta(days)}T{clock_text(rest)}Z"


def documented(scalar: pa.Scalar) -> Any:
    """The form that the manual gives a value that is neither nested nor a float."""
    kind = scalar.type
    if pa.types.is_timestamp(kind):
        return timestamp_text(scalar.value * UNIT_NANOS[kind.unit])
    if pa.types.is_time(kind):
        return clock_text(scalar.value * UNIT_NANOS[kind.unit])
    if pa.types.is_date(kind):
        return f"{scalar.as_py()}T00:00:00Z"
    if pa.types.is_duration(kind):
        return scalar.value
    value = scalar.as_py()
    if isinstance(value, bytes):
        try:
            return value.decode()
        except UnicodeDecodeError:
            return value.hex()
    return str(value) if isinstance(value, uuid.UUID) else value


def is_equal(got: Any, scalar: pa.Scalar) -> bool:
    """Whether a value of the result is the one that pyarrow reads. Floats must have the same bits."""
    kind = scalar.type
    if got is None or not scalar.is_valid:
        return got is None and not scalar.is_valid
    if pa.types.is_struct(kind):
        return list(got) == list(scalar) and all(
            is_equal(got[name], scalar[name]) for name in got
        )
    if pa.types.is_map(kind):
        keys = [str(documented(entry[0])) for entry in scalar.values]
        return list(got) == keys and all(
            map(is_equal, got.values(), (entry[1] for entry in scalar.values))
        )
    if isinstance(scalar, pa.ListScalar):
        return len(got) == len(scalar) and all(map(is_equal, got, scalar.values))
    if pa.types.is_floating(kind):
        code = {16: "e", 32: "f", 64: "d"}[kind.bit_width]
        return (
            got == "NaN"
            if math.isnan(scalar.as_py())
            else struct.pack(code, float(got)) == struct.pack(code, scalar.as_py())
        )
    return got == documented(scalar)


def arrow_columns(chance: random.Random) -> list[pa.Array]:
    def column(kind: pa.DataType, draw: Callable[[], Any], *edges: Any) -> pa.Array:
        drawn = [
            draw() if chance.random() < 0.8 else None for _ in range(ROWS - len(edges))
        ]
        return pa.array([*edges, *drawn], kind)

    def between(kind: pa.DataType, low: int, high: int) -> pa.Array:
        return column(kind, lambda: chance.randint(low, high), low, high)

    def floats(kind: pa.DataType, code: str) -> pa.Array:
        return column(
            kind,
            lambda: struct.unpack(code, chance.randbytes(kind.byte_width))[0],
            -0.0,
            math.nan,
            -math.inf,
            0.1,
        )

    def decimals(kind: pa.DataType) -> pa.Array:
        most = 10**kind.precision - 1
        edges = [Decimal(f"{digits}e-{kind.scale}") for digits in (most, -most, -1, 0)]
        return column(
            kind,
            lambda: Decimal(f"{chance.randint(-most, most)}e-{kind.scale}"),
            *edges,
        )

    def text() -> str:
        return "".join(chance.choices('aaab"\\\n\0é語🦆', k=chance.randrange(9)))

    return [
        pa.nulls(ROWS),
        column(pa.bool_(), lambda: chance.random() < 0.5),
        *(
            between(
                pa.type_for_alias(f"int{bits}"), -(2 ** (bits - 1)), 2 ** (bits - 1) - 1
            )
            for bits in (8, 16, 32, 64)
        ),
        *(
            between(pa.type_for_alias(f"uint{bits}"), 0, 2**bits - 1)
            for bits in (8, 16, 32, 64)
        ),
        *map(floats, [pa.float16(), pa.float32(), pa.float64()], "efd"),
        *map(
            decimals,
            [
                pa.decimal32(9, 2),
                pa.decimal64(18, 18),
                pa.decimal128(38, 0),
                pa.decimal128(38, 18),
                pa.decimal256(76, 40),
            ],
        ),
        *(
            column(kind, text)
            for kind in (
                pa.string(),
                pa.large_string(),
                pa.dictionary(pa.int32(), pa.string()),
            )
        ),
        *(
            column(kind, lambda: chance.randbytes(3))
            for kind in (pa.binary(), pa.large_binary(), pa.binary(3))
        ),
        column(pa.uuid(), lambda: chance.randbytes(16)),
        column(pa.json_(), lambda: json.dumps([text()])),
        between(pa.date32(), -719_162, 2_932_896),
        column(pa.date64(), lambda: chance.randrange(30_000) * 86_400_000),
        *(
            between(kind, 0, DAY_NANOS // UNIT_NANOS[kind.unit] - 1)
            for kind in (*map(pa.time32, ["s", "ms"]), *map(pa.time64, ["us", "ns"]))
        ),
        *(
            between(pa.timestamp(unit), -(2**62) // nanos, 2**62 // nanos)
            for unit, nanos in UNIT_NANOS.items()
        ),
        between(pa.timestamp("ns", "+02:00"), -(2**62), 2**62),
        between(pa.duration("us"), -(2**62), 2**62),
    ]


def nestings(values: pa.Array, chance: random.Random) -> dict[str, pa.Array]:
    """The values alone and within containers, some of which are null or empty."""

    def offsets() -> pa.Array:
        inner = sorted(chance.choices(range(ROWS), k=ROWS - 1))
        return pa.array(
            [0, *(None if chance.random() < 0.2 else it for it in inner), ROWS],
            pa.int32(),
        )

    def in_list(items: pa.Array) -> pa.Array:
        return pa.ListArray.from_arrays(offsets(), items)

    def in_map(items: pa.Array) -> pa.Array:
        return pa.MapArray.from_arrays(offsets(), pa.array(range(ROWS)), items)

    def in_struct(*members: pa.Array) -> pa.Array:
        return pa.StructArray.from_arrays(
            members,
            ["a", "b"],
            mask=pa.array([chance.random() < 0.2 for _ in range(ROWS)]),
        )

    deep = in_list(in_struct(in_map(in_list(in_list(values))), values))
    return {
        "flat": values,
        "list": in_list(values),
        "map": in_map(values),
        "struct": in_struct(values, values),
        "deep": deep,
    }


def written(table: pa.Table, **options: Any) -> bytes:
    file = io.BytesIO()
    pq.write_table(table, file, **options)
    return file.getvalue()


def copied(
    base: duckdb.DuckDBPyConnection, query: str, options: str = "FORMAT parquet"
) -> bytes:
    base.execute(f"COPY ({query}) TO 'copied' ({options})")
    return Path("copied").read_bytes()


class Types(Case):
    def rows(self, sql: str = ALL, form: dict[str, Any] = PARQUET) -> list[Any]:
        asked = {
            "Expression": sql,
            "ExpressionType": "SQL",
            "InputSerialization": form,
            "OutputSerialization": {"JSON": {}},
        }
        events = list(
            self.s3.select_object_content(Bucket=self.bucket, Key="file", **asked)[
                "Payload"
            ]
        )
        self.assertIn("End", events[-1])
        lines = b"".join(it["Records"]["Payload"] for it in events if "Records" in it)
        return [json.loads(line, parse_float=Decimal) for line in lines.splitlines()]

    def assert_equals_pyarrow(self, content: bytes, twin: bytes | None = None) -> None:
        file = pq.ParquetFile(io.BytesIO(twin or content))
        table = pa.concat_tables(
            file.read_row_group(index) for index in range(file.num_row_groups)
        )
        self.put("file", content)
        rows = self.rows()
        for name in table.column_names:
            for row, scalar in zip(rows, table[name], strict=True):
                if not is_equal(row[name], scalar):
                    self.fail(f"{name}: {row[name]!r} for {scalar!r}")

    def assert_names(self, content: bytes, word: str) -> None:
        self.put("file", content)
        with self.assertRaisesRegex(ClientError, word) as refusal:
            self.rows()
        self.assertEqual(
            refusal.exception.response["ResponseMetadata"]["HTTPStatusCode"], 400
        )

    def test_the_types_of_pyarrow(self) -> None:
        layouts = [
            {"compression": "lz4", "row_group_size": 13},
            {
                "compression": "gzip",
                "data_page_version": "2.0",
                "use_dictionary": False,
                "store_decimal_as_integer": True,
            },
            {
                "use_deprecated_int96_timestamps": True,
                "use_compliant_nested_type": False,
                "data_page_size": 1,
                "write_batch_size": 3,
            },
        ]
        for seed, layout in enumerate(layouts):
            chance = random.Random(seed)
            columns = {
                f"{shape} {it.type}": nested
                for it in arrow_columns(chance)
                for shape, nested in nestings(it, chance).items()
            }
            with self.subTest(**layout):
                self.assert_equals_pyarrow(written(pa.table(columns), **layout))

    def test_the_encodings_and_other_layouts_of_pyarrow(self) -> None:
        chance = random.Random(1)
        texts = [
            [
                f"prefix {chance.randrange(10 ** chance.randrange(9))}"
                for _ in range(row % 4)
            ]
            for row in range(700)
        ]
        numbers = [[chance.getrandbits(40), None] for _ in range(700)]
        for encoding, values in {
            "DELTA_BYTE_ARRAY": pa.array(texts, pa.large_list(pa.string())),
            "DELTA_LENGTH_BYTE_ARRAY": pa.array(texts, pa.list_(pa.string_view())),
            "DELTA_BINARY_PACKED": pa.array(numbers, pa.list_(pa.int64(), 2)),
            "BYTE_STREAM_SPLIT": pa.array(numbers, pa.list_(pa.float64())),
        }.items():
            for version in ("1.0", "2.0"):
                with self.subTest(encoding=encoding, version=version):
                    layout = {
                        "column_encoding": encoding,
                        "data_page_version": version,
                        "max_rows_per_page": 256,
                    }
                    self.assert_equals_pyarrow(
                        written(
                            pa.table({"a": values}),
                            use_dictionary=False,
                            compression="gzip",
                            **layout,
                        )
                    )
        self.assert_names(written(pa.table({"a": [1]}), compression="brotli"), "Brotli")

    def test_the_types_of_duckdb(self) -> None:
        base = duckdb.connect(config={"autoinstall_known_extensions": False})
        # The least and the greatest value of each type, and null. The extreme dates lie beyond the year 9999.
        # DuckDB cannot write an empty struct.
        base.execute("CREATE TABLE extremes AS SELECT * EXCLUDE (empty_struct) FROM test_all_types()")
        for name, kind, *_ in base.execute("DESCRIBE extremes").fetchall():
            word = next(
                (
                    word
                    for word in REFUSED
                    if kind.startswith(word) and not kind.endswith("_NS")
                ),
                None,
            )
            shapes = "x, [x, NULL] AS l, {'a': x} AS s, MAP {'k': [{'a': x}]} AS m"
            with self.subTest(name=name):
                content = copied(
                    base, f'SELECT {shapes} FROM (SELECT "{name}" AS x FROM extremes)'
                )
                if word:
                    self.assert_names(content, word)
                elif "[3]" in kind:
                    # pyarrow cannot read DuckDB's null arrays of fixed length, so it gets the same values as lists.
                    lists = f"SELECT {name}::{kind.replace('[3]', '[]')} AS x FROM extremes"
                    self.assert_equals_pyarrow(content, copied(base, f"SELECT {shapes} FROM ({lists})"))
                else:
                    self.assert_equals_pyarrow(content)
        kinds = [
            "DATE",
            "TIME",
            "TIMESTAMP",
            "TIMESTAMP_S",
            "TIMESTAMP_MS",
            "TIMESTAMP_NS",
            "TIMESTAMPTZ",
            "VARCHAR",
        ]
        casts = ", ".join(f"t::{kind}, [{{'a': t::{kind}}}]" for kind in kinds)
        times = f"SELECT make_timestamp((hash(range) >> 12)::BIGINT - (1::BIGINT << 51)) AS t FROM range({ROWS})"
        self.assert_equals_pyarrow(
            copied(
                base,
                f"SELECT {casts} FROM ({times})",
                "FORMAT parquet, PARQUET_VERSION v2",
            )
        )
        self.assert_names(copied(base, "SELECT 1::VARIANT AS v"), "VARIANT")
        self.assert_names(
            copied(base, "SELECT 1 AS id, [{'took': INTERVAL 1 DAY}] AS steps"),
            "INTERVAL",
        )
        self.assertEqual(self.rows("SELECT id FROM S3Object"), [{"id": 1}])

    def test_decimals_filter_and_add_up_as_in_duckdb(self) -> None:
        chance = random.Random(2)
        base = duckdb.connect()
        # Neighbours that a float cannot tell apart, in order, so that statistics exclude row groups.
        short = [Decimal(f"{10**17 + step}e-2") for step in range(40)]
        long = [Decimal(f"{chance.randrange(-(10**34), 10**34)}e-18") for _ in short]
        table = pa.table(
            {
                "a": pa.array(short, pa.decimal128(18, 2)),
                "b": pa.array(long, pa.decimal128(38, 18)),
            }
        )
        parquet = written(table, row_group_size=4, store_decimal_as_integer=True)
        Path("prices.parquet").write_bytes(parquet)
        base.execute("CREATE TABLE S3Object AS FROM 'prices.parquet'")
        for content, form in [
            (parquet, PARQUET),
            (copied(base, ALL, "FORMAT csv"), {"CSV": {"FileHeaderInfo": "USE"}}),
            (
                "".join(
                    f'{{"a": {a}, "b": {b}}}\n'
                    for a, b in zip(short, long, strict=True)
                ).encode(),
                {"JSON": {"Type": "LINES"}},
            ),
        ]:
            self.put("file", content)
            for sign in ("=", "<>", "<", "<=", ">", ">="):
                for condition in (
                    f"a {sign} {short[chance.choice([7, 8])]}",
                    f"b {sign} {chance.choice(long)}",
                ):
                    sql = f"SELECT COUNT(*), SUM(b - a), MIN(b * 3), MAX(CAST(b AS DECIMAL(30, 4))) FROM S3Object WHERE {condition}"
                    expected = base.execute(sql).fetchall()
                    with self.subTest(sql=sql, form=form):
                        self.assertEqual(
                            [tuple(row.values()) for row in self.rows(sql, form)],
                            expected,
                        )

    def test_json_keeps_every_float(self) -> None:
        chance = random.Random(3)
        floats = [
            chance.uniform(-180, 180)
            * 10.0 ** chance.choice([0, chance.randint(-320, 300)])
            for _ in range(1000)
        ]
        self.put("file", "\n".join(json.dumps({"x": it}) for it in floats).encode())
        for layout in ("LINES", "DOCUMENT"):
            rows = self.rows(
                "SELECT x, CAST(x AS FLOAT) AS y FROM S3Object WHERE x = CAST(x AS FLOAT)",
                {"JSON": {"Type": layout}},
            )
            for row, number in zip(rows, floats, strict=True):
                self.assertEqual(row["x"], Decimal(repr(number)))
                self.assertEqual(float(row["y"]), number)


if __name__ == "__main__":
    main()
