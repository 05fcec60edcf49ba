"""The recount of a store of format 2.

recount.py fill       writes classes, versions and unfinished parts
recount.py finalize   finalizes the upgrade under writes, awaits the recount, and compares `usage` with a listing
"""

import json
import os
import random
import subprocess
import sys
import threading
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from typing import Any

from harness.common import boto, data

S3 = boto()
MIB = 1 << 20
BUCKETS = ["plain", "versioned"]
CLASSES = ["STANDARD", "STANDARD_IA", "ONEZONE_IA"]
Figures = Counter[tuple[str, str, str]]


def command(*words: str) -> Any:
    return json.loads(subprocess.check_output([os.environ["UC_PROGRAM"], *words, "--meta", os.environ["UC_META"], "--json"]))


def change(chance: random.Random) -> None:
    """Writes or deletes one small object."""
    target = {"Bucket": chance.choice(BUCKETS), "Key": f"key-{chance.randrange(60)}"}
    if chance.random() < 0.2:
        S3.delete_object(**target)
    else:
        S3.put_object(**target, Body=b"x" * chance.randrange(20), StorageClass=chance.choice(CLASSES))


def fill() -> None:
    for name in CLASSES[1:]:
        command("class", "set", name, "1+1")
    for bucket in BUCKETS:
        S3.create_bucket(Bucket=bucket)
    S3.put_bucket_versioning(Bucket="versioned", VersioningConfiguration={"Status": "Enabled"})
    for size in (2 * MIB, 4 * MIB):
        S3.put_object(Bucket="versioned", Key="large", Body=data(size), StorageClass="STANDARD_IA")
    for name in CLASSES[:2]:
        upload = S3.create_multipart_upload(Bucket="plain", Key=name, StorageClass=name)["UploadId"]
        S3.upload_part(Bucket="plain", Key=name, UploadId=upload, PartNumber=1, Body=data(MIB // 2))
    for seed in range(150):
        change(random.Random(seed))


def listed(bucket: str) -> Figures:
    sizes = []
    for page in S3.get_paginator("list_object_versions").paginate(Bucket=bucket):
        sizes += [(it["StorageClass"], "current" if it["IsLatest"] else "noncurrent", it["Size"]) for it in page.get("Versions", [])]
    for upload in S3.list_multipart_uploads(Bucket=bucket).get("Uploads", []):
        parts = S3.list_parts(Bucket=bucket, Key=upload["Key"], UploadId=upload["UploadId"])["Parts"]
        sizes += [(upload["StorageClass"], "parts", part["Size"]) for part in parts]
    figures: Figures = Counter()
    for name, form, size in sizes:
        figures.update({(name, form, "count"): 1, (name, form, "bytes"): size})
    return +figures


def counted(bucket: str) -> Figures:
    figures: Figures = Counter()
    for row in command("usage", "--bucket", bucket, "--by", "class")["rows"]:
        for form in ("current", "noncurrent", "parts"):
            figures.update({(row["class"], form, unit): amount for unit, amount in row[form].items()})
    return +figures


def finalize() -> None:
    assert all(counted(bucket) != listed(bucket) for bucket in BUCKETS), "the store needs no recount"
    is_over, deadline = threading.Event(), time.monotonic() + 180

    def write(chance: random.Random) -> None:
        while not is_over.is_set():
            change(chance)

    with ThreadPoolExecutor() as pool:
        writers = [pool.submit(write, random.Random(seed)) for seed in range(2)]
        try:
            command("upgrade", "finalize")
            while [(job["id"], job["state"]) for job in command("job", "list")] != [("recount", "done")]:
                assert time.monotonic() < deadline, command("job", "list")
                time.sleep(0.3)
        finally:
            is_over.set()
    for writer in writers:
        writer.result()
    for bucket in BUCKETS:
        assert counted(bucket) == listed(bucket), (bucket, counted(bucket), listed(bucket))
    job = command("job", "show", "recount")
    assert job["done"] == job["total"] > 60, job


if __name__ == "__main__":
    {"fill": fill, "finalize": finalize}[sys.argv[1]]()
