"""`undercroft mirror` from and to MinIO, Garage and SeaweedFS. boto3 writes the objects and judges the copies."""

import io
import unittest
from typing import Any

from harness.cases import main
from harness.common import MIB, SOAK, data, md5
from harness.moves import Store, minio, mirror, undercroft
from harness.peers import garage, seaweedfs
from harness.sigv4 import Identity

# More than a page of 1,000, which ends inside this folder: SeaweedFS then skips `logs-old` in its listing of versions.
MANY = {
    f"logs/{number:04}": data(20, number) for number in range(5000 if SOAK else 1010)
}
ODD_NAMES = [
    "a b+c%2F&<>'\".txt",
    "ü/😀",
    "u\u0308",
    "at 9.41\u202fAM.png",
    "q?#=;,@$[]{}^`~|*",
    " lead",
    "trail ",
    "100%",
    "x" * 200,
    # A walk of folders gives these in another order than their bytes.
    "logs/1",
    "logs-old/1",
    "logs-old/2",
    "logs.2",
]
HEADERS = {
    "ContentType": "text/x-a",
    "CacheControl": "no-cache",
    "Metadata": {"colour": "dark red"},
}


def fill(s3: Any) -> dict[str, bytes]:
    s3.create_bucket(Bucket="first")
    # Above 8 MiB, boto3 uploads in parts with checksums, and SeaweedFS splits a single PUT.
    bodies = (
        MANY
        | {name: name.encode() for name in ODD_NAMES}
        | {"empty": b"", "whole": data(9 * MIB)}
    )
    for name, body in bodies.items():
        s3.put_object(Bucket="first", Key=name, Body=body)
    bodies["parts"] = data(9 * MIB, 1)
    s3.upload_fileobj(io.BytesIO(bodies["parts"]), "first", "parts", dict(HEADERS))
    return bodies


def listed(s3: Any, bucket: str, field: str) -> dict[str, Any]:
    pages = s3.get_paginator("list_objects_v2").paginate(Bucket=bucket)
    return {it["Key"]: it[field] for page in pages for it in page.get("Contents", [])}


class RoundTrip(unittest.TestCase):
    def assert_holds(
        self, s3: Any, bucket: str, bodies: dict[str, bytes], to_read: set[str]
    ) -> None:
        expected = {name: len(body) for name, body in bodies.items()}
        self.assertEqual(listed(s3, bucket, "Size").items() ^ expected.items(), set())
        for name in to_read:
            self.assertEqual(
                md5(s3.get_object(Bucket=bucket, Key=name)["Body"].read()),
                md5(bodies[name]),
                name,
            )
        head = s3.head_object(Bucket=bucket, Key="parts")
        head["Metadata"] = {
            name.lower(): value for name, value in head["Metadata"].items()
        }
        self.assertEqual({name: head.get(name) for name in HEADERS}, HEADERS)

    def round_trip(self, peer: Store, ours: Store) -> None:
        def copied(*words: str) -> int:
            return int(mirror(*words, peer=peer, ours=ours)["copied_versions"])

        bodies = fill(peer.s3)
        self.assertEqual(copied("peer/first", "ours"), len(bodies))
        # Our buckets begin with this setting, which Garage and SeaweedFS cannot store.
        ours.s3.delete_public_access_block(Bucket="first")
        self.assertEqual(copied("ours/first", "peer/second"), len(bodies))
        # The same size, so that only a digest or the bytes show the change.
        bodies["logs-old/1"] = b"LOGS-OLD/1"
        peer.s3.put_object(Bucket="first", Key="logs-old/1", Body=bodies["logs-old/1"])
        del bodies["logs-old/2"]
        peer.s3.delete_object(Bucket="first", Key="logs-old/2")
        prefix = "" if SOAK else "/logs-old"
        self.assertEqual(
            copied(f"peer/first{prefix}", "ours", "--delete", "--verify"), 1
        )
        self.assertEqual(
            copied(
                f"ours/first{prefix}", f"peer/second{prefix}", "--delete", "--verify"
            ),
            1,
        )
        # The second copy was made from the first, and the peer has computed its ETags, so they vouch for both.
        etags = listed(peer.s3, "second", "ETag")
        self.assertEqual(
            [
                name
                for name, body in MANY.items()
                if md5(body) not in etags.get(name, "")
            ],
            [],
        )
        self.assert_holds(ours.s3, "first", bodies, bodies.keys() - MANY.keys())
        self.assert_holds(
            peer.s3,
            "second",
            bodies,
            set(bodies) if SOAK else bodies.keys() - MANY.keys(),
        )

    def test_minio(self) -> None:
        root = Identity("minio.admin", "not-a-secret", "eu-west-1")
        with (
            minio("drive", root, MINIO_SITE_REGION=root.region) as peer,
            undercroft() as ours,
        ):
            # MinIO lists its buckets for any region, and refuses only the later requests.
            peer.s3.create_bucket(Bucket="regional")
            peer.s3.put_object(Bucket="regional", Key="k", Body=b"x")
            mirror("peer", "ours", "--no-users", peer=peer, ours=ours)
            self.assertEqual(listed(ours.s3, "regional", "Size"), {"k": 1})
            self.round_trip(peer, ours)

    def test_garage(self) -> None:
        with garage() as peer, undercroft() as ours:
            self.round_trip(peer, ours)

    def test_seaweedfs(self) -> None:
        with seaweedfs() as peer, undercroft() as ours:
            self.round_trip(peer, ours)
            name = {"Bucket": "history", "Key": "k"}
            peer.s3.create_bucket(Bucket="history")
            peer.s3.put_object(**name, Body=b"before versioning")
            peer.s3.put_bucket_versioning(
                Bucket="history", VersioningConfiguration={"Status": "Enabled"}
            )
            peer.s3.put_object(**name, Body=b"after")
            mirror("peer/history", "ours", peer=peer, ours=ours)
            self.assertEqual(ours.s3.get_object(**name)["Body"].read(), b"after")
            self.assertEqual(
                ours.s3.get_object(**name, VersionId="null")["Body"].read(),
                b"before versioning",
            )


if __name__ == "__main__":
    main()
