"""Fills buckets and takes snapshots for the tests of the pages on objects."""

import io
import tarfile
from collections.abc import Mapping

from harness.console.harness import admin, client

# Few enough for one request to end in time on a busy machine.
BATCH = 2_000


def put_many(bucket: str, sizes: Mapping[str, int]) -> None:
    """Stores objects of zeros, many in each request."""
    keys = list(sizes)
    for start in range(0, len(keys), BATCH):
        packed = io.BytesIO()
        with tarfile.open(fileobj=packed, mode="w", format=tarfile.GNU_FORMAT) as archive:
            for key in keys[start : start + BATCH]:
                entry = tarfile.TarInfo(key)
                entry.size = sizes[key]
                archive.addfile(entry, io.BytesIO(bytes(entry.size)))
        client("s3").put_object(Bucket=bucket, Key="batch.tar", Body=packed.getvalue(), Metadata={"snowball-auto-extract": "true"})


def keep_versions(bucket: str) -> None:
    client("s3").put_bucket_versioning(Bucket=bucket, VersioningConfiguration={"Status": "Enabled"})


def newest_snapshot(bucket: str) -> str:
    return str(admin("GET", f"/v1/buckets/{bucket}/snapshots")["snapshots"][-1]["id"])


def destroy_versions(bucket: str, prefix: str) -> None:
    """Afterwards, only a snapshot can have these objects."""
    listed = client("s3").list_object_versions(Bucket=bucket, Prefix=prefix)
    for version in listed.get("Versions", []) + listed.get("DeleteMarkers", []):
        client("s3").delete_object(Bucket=bucket, Key=version["Key"], VersionId=version["VersionId"])
