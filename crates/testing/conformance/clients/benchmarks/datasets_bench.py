"""Measures bundles, snapshots and Select, beside MinIO. Run it with `cargo measure datasets`."""

import os
import statistics
import tarfile
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

from benchmarks.feeds_bench import create, fill, minio, undercroft  # isort: skip

import tigris_boto3_ext as tigris
from harness.common import MIB
from harness.feeds import Site, client

KEYS = int(os.environ.get("KEYS", "1000000"))


def seconds(work: Callable[[], object], rounds: int = 3) -> float:
    times = []
    for _ in range(rounds):
        began = time.monotonic()
        work()
        times.append(time.monotonic() - began)
    return statistics.median(times)


def bundles(site: Site) -> None:
    fill(site.endpoint, "samples", 2000, "--size", "16KiB", "--concurrency", "32")
    pages = site.s3.get_paginator("list_objects_v2").paginate(Bucket="samples")
    keys = [entry["Key"] for page in pages for entry in page["Contents"]]

    def batch() -> None:
        with tarfile.open(fileobj=tigris.bundle_objects(site.s3, "samples", keys), mode="r|", bufsize=1 << 16) as archive:
            assert sum(len(archive.extractfile(entry).read()) for entry in archive) == len(keys) << 14

    single = seconds(lambda: [site.s3.get_object(Bucket="samples", Key=key)["Body"].read() for key in keys])
    print(f"objects a second: {len(keys) / single:.0f} by GetObject, {len(keys) / seconds(batch):.0f} in a bundle")


def snapshots(site: Site) -> None:
    create(site.s3, "many")
    fill(site.endpoint, "many", KEYS, "--size", "16B", "--concurrency", "128")
    print(f"a snapshot of {KEYS} keys: {seconds(lambda: tigris.create_snapshot(site.s3, 'many'), 21) * 1000:.1f} ms")


def query(s3: Any, key: str) -> None:
    forms = {"InputSerialization": {"CSV": {"FileHeaderInfo": "USE"}}, "OutputSerialization": {"CSV": {}}}
    sql = "SELECT id, city FROM S3Object WHERE CAST(amount AS INT) = 7 AND city = 'city-7'"
    answer = s3.select_object_content(Bucket="tables", Key=key, Expression=sql, ExpressionType="SQL", **forms)
    assert any("Records" in event for event in list(answer["Payload"]))


def select(site: Site, peer: Any) -> None:
    rows = "".join(f"{n},city-{n % 100},{n % 1000},2026-01-01T10:00:00Z,a note of some length\n" for n in range(20_000))
    process = Path(f"/proc/{site.pid}")
    for s3 in (site.s3, peer):
        s3.create_bucket(Bucket="tables")
    for size in (100 * 10**6, 10**9):
        with open("rows.csv", "w", encoding="ascii") as file:
            file.writelines(["id,city,amount,at,note\n", *[rows] * (size // len(rows))])
        for s3 in (site.s3, peer):
            s3.upload_file("rows.csv", "tables", "rows")
        (process / "clear_refs").write_text("5")
        own, other = (seconds(lambda s3=s3: query(s3, "rows")) for s3 in (site.s3, peer))
        peak = int((process / "status").read_text().split("VmHWM:")[1].split()[0]) * 1024 / MIB
        print(f"Select over {size // 10**6} MB: {own:.2f} s with a peak of {peak:.0f} MiB; MinIO {other:.2f} s")


if __name__ == "__main__":
    with undercroft("own") as server, minio("peer") as url:
        select(server, client("s3", url))
        bundles(server)
        snapshots(server)
