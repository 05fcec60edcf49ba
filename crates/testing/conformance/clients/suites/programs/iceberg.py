"""pyiceberg keeps the manual's table in a bucket, and DuckDB queries it. boto3 and pyarrow read what was stored."""

import io

import pyarrow.parquet
from harness.common import ENDPOINT
from harness.feeds import client
from suites.programs.example import Example


def main() -> None:
    s3 = client("s3", ENDPOINT)
    s3.create_bucket(Bucket="lake")
    example = Example("pyiceberg", "iceberg")
    example.save("python", "orders.py")
    said = example.run("python", "orders.py")
    assert said == "[('Lima', 20), ('Oslo', 30)]\n", said

    keys = [entry["Key"] for entry in s3.list_objects_v2(Bucket="lake")["Contents"] if entry["Key"].endswith(".parquet")]
    bodies = [s3.get_object(Bucket="lake", Key=key)["Body"].read() for key in keys]
    # A thread of pyarrow that still holds a Python file aborts the interpreter's exit.
    files = [pyarrow.parquet.ParquetFile(io.BytesIO(body), pre_buffer=False) for body in bodies]
    totals = [file.read(use_threads=False)["total"].to_pylist() for file in files]
    # The deletion has rewritten the file, and the first snapshot keeps the old one.
    assert sorted(totals) == [[10, 20, 30], [20, 30]], totals


if __name__ == "__main__":
    main()
