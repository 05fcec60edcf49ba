"""Replication of one bucket to MinIO, Garage and SeaweedFS at once. boto3 writes the samples and judges the replicas."""

import io
import os
from typing import Any

from harness.cases import Case, main
from harness.common import ENDPOINT, MIB, SOAK, data, md5, put_all
from harness.feeds import Site, wait_for
from harness.moves import Store, minio
from harness.peers import garage, seaweedfs
from suites.minio.peers_suite import HEADERS, MANY, ODD_NAMES

HERE = Site(ENDPOINT, os.environ["UC_META"])
# It lies on the first page of the scan. Of these servers only Garage can store it.
DOUBLE_SLASH = "a//b"
# The listing gives the digest of each of the many objects, so `make test` reads only a sample of them.
UNREAD = set() if SOAK else MANY.keys() - list(MANY)[::20]


class Peers(Case):
    def write(self, key: str, body: bytes, **more: Any) -> None:
        self.bodies[key] = body
        self.put(key, body, **more)

    def write_samples(self, folder: str) -> None:
        for name in ODD_NAMES:
            self.write(folder + name, name.encode())
        self.write(f"{folder}empty", b"")
        self.write(f"{folder}tagged", data(2 * MIB), Tagging="t=1", **HEADERS)

    def write_in_parts(self, key: str) -> None:
        # Above 8 MiB, boto3 uploads in parts with checksums.
        self.bodies[key] = data(9 * MIB)
        self.s3.upload_fileobj(io.BytesIO(self.bodies[key]), self.bucket, key, dict(HEADERS))

    def change_and_delete(self) -> None:
        self.write("logs/1", b"LOGS/1")
        self.write("100%", self.bodies["100%"], **HEADERS)
        self.s3.delete_object(Bucket=self.bucket, Key="logs.2")
        del self.bodies["logs.2"]
        mistake = self.put("trail ", b"a mistake")["VersionId"]
        marker = self.s3.delete_object(Bucket=self.bucket, Key="new/empty")["VersionId"]
        self.catch_up()
        self.s3.delete_object(Bucket=self.bucket, Key="trail ", VersionId=mistake)
        self.s3.delete_object(Bucket=self.bucket, Key="new/empty", VersionId=marker)
        self.s3.delete_object(Bucket=self.bucket, Key=" lead", VersionId="null")
        del self.bodies[" lead"]

    def links(self) -> dict[str, Any]:
        return {link["name"]: link for link in HERE.ask("replicate", "list")}

    def catch_up(self) -> None:
        wait_for(lambda: all(link["state"] == "current" for link in self.links().values()), self.links)

    def assert_replicated(self, name: str, peer: Store) -> None:
        pages = peer.s3.get_paginator("list_objects_v2").paginate(Bucket=self.bucket)
        etags = {it["Key"]: it["ETag"].strip('"') for page in pages for it in page.get("Contents", [])}
        refused = set() if name == "garage" else {DOUBLE_SLASH}
        self.assertEqual(etags.keys() ^ self.bodies.keys(), refused)
        for key, digest in etags.items():
            if key not in UNREAD:
                digest = md5(peer.s3.get_object(Bucket=self.bucket, Key=key)["Body"].read())
            self.assertEqual(digest, md5(self.bodies[key]), key)
        for key in ("parts", "tagged", "100%"):
            head = peer.s3.head_object(Bucket=self.bucket, Key=key)
            head["Metadata"] = {field.lower(): value for field, value in head["Metadata"].items()}
            self.assertEqual({field: head.get(field) for field in HEADERS}, HEADERS, key)
        link = self.links()[name]
        self.assertEqual({it["key"] for it in link["parked_changes"]}, refused, link)

    def test_old_and_new_objects_arrive_and_a_refused_key_is_named(self) -> None:
        servers = {"minio": minio("minio-drive"), "garage": garage(), "seaweedfs": seaweedfs()}
        peers = {name: self.enterContext(server) for name, server in servers.items()}
        self.bodies = MANY | {DOUBLE_SLASH: b"odd"}
        put_all(self.bucket, ((key, [], body) for key, body in self.bodies.items()))
        self.write_samples("")
        with self.assertRaisesRegex(AssertionError, "stderr=.*version"):
            HERE.replicate(self.bucket, f"{peers['garage'].url}/backup", "--keep-deleted", key=peers["garage"].root)
        for name, peer in peers.items():
            HERE.replicate(self.bucket, f"{peer.url}/{self.bucket}", "--name", name, key=peer.root)
        self.write_samples("new/")
        self.write_in_parts("parts")
        self.catch_up()
        self.change_and_delete()
        self.catch_up()
        for name, peer in peers.items():
            with self.subTest(name):
                self.assert_replicated(name, peer)
        for key, status in {"parts": "COMPLETED", "new/tagged": "COMPLETED", DOUBLE_SLASH: "FAILED"}.items():
            self.assertEqual(self.s3.head_object(Bucket=self.bucket, Key=key)["ReplicationStatus"], status, key)


if __name__ == "__main__":
    main()
