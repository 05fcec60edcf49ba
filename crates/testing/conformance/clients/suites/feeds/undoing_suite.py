"""Replication meets an operator who undoes something: a deletion, a wrong copy, or an exception in the rules.

The buckets of one server stand for the sites.
"""

import json
import subprocess
import unittest
from typing import Any

from harness import sigv4
from harness.cases import main
from harness.common import ROOT, unique
from harness.feeds import LIMIT_S, Line, versions, wait_for
from harness.moves import BINARY, Store, forge_copy, mirror, undercroft

ENABLED = {"Status": "Enabled"}


class Undoing(unittest.TestCase):
    store: Store

    @classmethod
    def setUpClass(cls) -> None:
        cls.store = cls.enterClassContext(undercroft("--allow-outbound=127.0.0.1"))

    def setUp(self) -> None:
        self.s3 = self.store.s3
        self.original = unique("original")
        self.first = unique("first")
        self.second = unique("second")
        self.s3.create_bucket(Bucket=self.original)
        self.s3.create_bucket(Bucket=self.first)

    def link(self, bucket: str, url: str, flags: str = "") -> None:
        line = f"replicate add {bucket} --to {url} --key-file - {flags}"
        self.store.ask(line, stdin=f"{ROOT.key_id}:{ROOT.secret}")
        self.settle(bucket)

    def progress(self, bucket: str) -> Any:
        return next(link for link in self.store.ask("replicate list") if link["bucket"] == bucket)

    def settle(self, bucket: str, parked: int = 0) -> None:
        def has_settled() -> bool:
            link = self.progress(bucket)
            return link["state"] == "current" and link["parked"] == parked

        wait_for(has_settled, lambda: self.progress(bucket))

    def differences(self, bucket: str) -> dict[str, str]:
        command = [BINARY, "replicate", "verify", bucket, "--json", "--data", self.store.folder]
        done = subprocess.run(command, text=True, capture_output=True, timeout=LIMIT_S, check=False)
        return {it["key"]: it["difference"] for it in json.loads(done.stdout)["differences"]}

    def read(self, bucket: str, key: str) -> bytes:
        return self.s3.get_object(Bucket=bucket, Key=key)["Body"].read()

    def keys_in(self, bucket: str) -> list[str]:
        return [key for key, *_ in versions(self.s3, bucket)]

    def forge_copies(self) -> None:
        """Gives the first bucket wrong copies of a null version and of one with an id."""
        self.s3.put_object(Bucket=self.original, Key="null", Body=b"right")
        forge_copy(self.store, self.original, self.first, "null")
        for bucket in (self.original, self.first):
            self.s3.put_bucket_versioning(Bucket=bucket, VersioningConfiguration=ENABLED)
        self.s3.put_object(Bucket=self.original, Key="id", Body=b"right")
        forge_copy(self.store, self.original, self.first, "id")

    def repair(self, bucket: str) -> None:
        report = mirror(f"s/{self.original}", f"s/{bucket}", "--repair-only", s=self.store)
        self.assertEqual(report["copied_versions"], 2, report)

    def test_a_repair_passes_a_link_that_lags(self) -> None:
        self.forge_copies()
        line = Line(self.store.url)
        self.link(self.first, f"{line.url}/{self.second}")
        self.assertEqual(self.read(self.second, "id"), b"WRONG")
        line.cut()
        self.repair(self.first)
        line.heal()
        self.settle(self.first)
        for key in ("id", "null"):
            self.assertEqual(self.read(self.second, key), b"right")
        self.assertEqual(versions(self.s3, self.second), versions(self.s3, self.first))

    def test_a_backup_that_keeps_wrong_bytes_is_failed_until_its_own_repair(self) -> None:
        self.forge_copies()
        self.link(self.first, f"{self.store.url}/{self.second}", "--keep-deleted")
        self.repair(self.first)
        self.settle(self.first, parked=2)
        self.assertEqual(self.s3.head_object(Bucket=self.first, Key="id")["ReplicationStatus"], "FAILED")
        self.assertIn("--repair-only", self.progress(self.first)["last_failure"])
        self.assertEqual(self.differences(self.first), {"id": "other bytes", "null": "other bytes"})
        self.repair(self.second)
        self.store.ask(f"replicate resync {self.first}")
        self.settle(self.first)
        self.assertEqual(self.s3.head_object(Bucket=self.first, Key="id")["ReplicationStatus"], "COMPLETED")
        self.assertEqual(self.read(self.second, "id"), b"right")

    def test_a_resync_spares_a_version_that_the_middle_of_a_chain_has_restored(self) -> None:
        third = unique("third")
        self.s3.put_bucket_versioning(Bucket=self.original, VersioningConfiguration=ENABLED)
        name = {"Key": "k", "VersionId": self.s3.put_object(Bucket=self.original, Key="k", Body=b"x")["VersionId"]}
        self.link(self.first, f"{self.store.url}/{self.second}")
        self.link(self.second, f"{self.store.url}/{third}")
        mirror(f"s/{self.original}", f"s/{self.first}", s=self.store)
        self.settle(self.first)
        self.s3.delete_object(Bucket=self.first, **name)
        self.settle(self.first)
        self.assertEqual(self.keys_in(self.second), [])

        mirror(f"s/{self.original}", f"s/{self.second}", s=self.store)
        self.settle(self.second)
        self.store.ask(f"replicate resync {self.first}")
        self.settle(self.first, parked=1)
        self.assertIn("imported again", self.progress(self.first)["last_failure"])
        self.assertEqual(self.keys_in(self.second), ["k"])

        mirror(f"s/{self.original}", f"s/{self.first}", s=self.store)
        self.s3.delete_object(Bucket=self.first, **name)
        wait_for(lambda: not self.keys_in(self.second), "the later deletion")

    def put_rules(self, deletions_by_prefix: dict[str, str]) -> None:
        """boto3 cannot send `DeleteReplication`. A later prefix has a higher priority."""
        rules = "".join(
            f"<Rule><Status>Enabled</Status><Priority>{priority}</Priority><Filter><Prefix>{prefix}</Prefix></Filter>"
            f"<DeleteMarkerReplication><Status>{status}</Status></DeleteMarkerReplication>"
            f"<DeleteReplication><Status>{status}</Status></DeleteReplication>"
            f"<Destination><Bucket>arn:aws:s3:::{self.second}</Bucket></Destination></Rule>"
            for priority, (prefix, status) in enumerate(deletions_by_prefix.items(), 1)
        )
        body = f"<ReplicationConfiguration><Role></Role>{rules}</ReplicationConfiguration>".encode()
        host = self.store.url.removeprefix("http://")
        request = sigv4.Request("PUT", f"/{self.first}", [("replication", "")], None, body, host=host)
        answer = sigv4.ask(host, request.sign(ROOT), LIMIT_S)
        self.assertEqual(answer.status, 200, answer.body)

    def test_the_end_of_an_exception_releases_no_deletion_and_drops_no_other(self) -> None:
        line = Line(self.store.url)
        self.link(self.first, f"{line.url}/{self.second}")
        self.put_rules({"": "Enabled", "keep/": "Disabled"})
        written = {
            key: self.s3.put_object(Bucket=self.first, Key=key, Body=b"x")["VersionId"]
            for key in ("keep/marked", "keep/removed", "keep/later", "other")
        }
        self.settle(self.first)
        line.cut()
        # The cursor waits at this removal, so the new rule judges the deletions behind it.
        self.s3.delete_object(Bucket=self.first, Key="other", VersionId=written["other"])
        self.s3.delete_object(Bucket=self.first, Key="keep/removed", VersionId=written["keep/removed"])
        self.s3.delete_object(Bucket=self.first, Key="keep/marked")
        self.put_rules({"": "Enabled"})
        self.s3.delete_object(Bucket=self.first, Key="keep/later", VersionId=written["keep/later"])
        line.heal()
        self.settle(self.first)
        self.assertEqual(self.keys_in(self.second), ["keep/marked", "keep/removed"])
        self.store.ask(f"replicate resync {self.first}")
        self.settle(self.first)
        self.assertEqual(self.read(self.second, "keep/removed"), b"x")


if __name__ == "__main__":
    main()
