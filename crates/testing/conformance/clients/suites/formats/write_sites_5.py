"""Writes `format-5-sites.tar.xz` into the current, empty directory. `kept_sites_5.py` verifies it.

Set the variables of `write_sites.py`, with a program of format 5 as UC_BINARY.
"""

import json
import subprocess
import time
from pathlib import Path

from harness.common import ROOT
from harness.feeds import client
from suites.formats.write_sites import BLOB, HOSTS, SCHEMA, RunningSite, running

ITEMS = [f"item-{number}" for number in range(40)]
INDEX = {"IndexName": "by-id", "KeySchema": SCHEMA["KeySchema"], "Projection": {"ProjectionType": "KEYS_ONLY"}}


def scan_orders(site: RunningSite) -> list[list[str]]:
    """Of the table and of its index."""
    pages = [site.tables.scan(TableName="paints", **index) for index in ({}, {"IndexName": INDEX["IndexName"]})]
    return [[item["id"]["S"] for item in page["Items"]] for page in pages]


def write_pair() -> None:
    with running("data") as first, running("second") as second:
        first.tables.create_table(TableName="paints", BillingMode="PAY_PER_REQUEST", GlobalSecondaryIndexes=[INDEX], **SCHEMA)
        for item in ITEMS:
            first.put_item("paints", item)
        first.site.s3.create_bucket(Bucket="photos")
        first.site.s3.put_object(Bucket="photos", Key="last", Body=BLOB)
        first.site.ask("site", "add", "--to", second.site.endpoint, "--key-file", "-", stdin=f"{ROOT.key_id}:{ROOT.secret}")
        first.site.ask("site", "set", "--keep-deleted", "0s")
        first.catch_up()


def delete_unreadable_object() -> list[list[str]]:
    """The standby is stopped, so neither deletion reaches it."""
    for segment in Path("data").glob("node-1/segments/**/*"):
        if segment.is_file():
            segment.unlink()
    with running("data") as first:
        # A primary that starts refuses writes until it has asked for its standby.
        s3 = client("s3", first.site.endpoint, attempts=10)
        s3.delete_object(Bucket="photos", Key="last")
        s3.delete_bucket(Bucket="photos")
        return scan_orders(first)


def main() -> None:
    write_pair()
    orders = delete_unreadable_object()
    Path("manifest.json").write_text(json.dumps({"stopped_at_s": int(time.time()), "scan_orders": orders}))
    flags = ["--sparse", "--owner=0", "--group=0", "--numeric-owner", "--exclude=credentials.json", "--exclude=admin.*"]
    subprocess.run(["tar", *flags, "-cJf", "format-5-sites.tar.xz", *HOSTS, "manifest.json"], check=True)


if __name__ == "__main__":
    main()
