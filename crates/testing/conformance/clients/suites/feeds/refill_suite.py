"""A site gets back from its targets what it has lost: the bytes of versions, and the writes after its backup."""

import contextlib
import json
import os
import time
import unittest
from typing import Any

os.environ |= {"AWS_ACCESS_KEY_ID": "REFILLS", "AWS_SECRET_ACCESS_KEY": os.urandom(16).hex()}

import tigris_boto3_ext as tigris
from botocore.exceptions import ClientError
from harness.cases import main
from harness.common import PART_MIN, ROOT, data
from harness.feeds import Line, client, listens, put_in_parts, reserve_port, running, versions, wait_for
from harness.sites import MortalSite

BUCKET = "docs"
BODY = data(100_000)
PARTS = [data(PART_MIN, 1), data(200_000, 2)]
NO_MINIO_EXTRAS = dict.fromkeys(["MINIO_UPDATE", "MINIO_CALLHOME_ENABLE", "MINIO_BROWSER"], "off")
Name = tuple[str, str]


def read(s3: Any, key: str, bucket: str = BUCKET, **more: str) -> bytes | None:
    """None if the server refuses."""
    try:
        return bytes(s3.get_object(Bucket=bucket, Key=key, **more)["Body"].read())
    except ClientError:
        return None


def described(s3: Any, key: str, version: str) -> Any:
    """All that a client can learn of a version, but for its status of replication."""
    name = {"Bucket": BUCKET, "Key": key, "VersionId": version}
    head = s3.head_object(**name, ChecksumMode="ENABLED")
    del head["ResponseMetadata"]
    head.pop("ReplicationStatus", None)
    return head, s3.get_object_tagging(**name)["TagSet"]


def differences(site: MortalSite, *flags: str) -> dict[str, str]:
    found = json.loads(site.run("replicate", "verify", BUCKET, "--json", *flags).stdout)
    return {it["key"]: it["difference"] for it in found["differences"]}


class Sites(unittest.TestCase):
    def setUp(self) -> None:
        self.stack = self.enterContext(contextlib.ExitStack())
        self.here = MortalSite(self.stack, 3, "--small-feeds")
        self.s3 = self.here.s3
        self.s3.create_bucket(Bucket=BUCKET, ObjectLockEnabledForBucket=True)
        self.written: dict[Name, bytes] = {}

    def second_site(self) -> MortalSite:
        return MortalSite(self.stack, 1, "--small-feeds")

    def put(self, key: str, body: bytes = BODY, **more: Any) -> str:
        version = str(self.s3.put_object(Bucket=BUCKET, Key=key, Body=body, **more)["VersionId"])
        self.written[key, version] = body
        return version

    def put_each_kind(self, prefix: str = "") -> None:
        self.put(f"{prefix}twice", data(50_000, 3))
        self.put(f"{prefix}twice", data(50_000, 4))
        self.put(f"{prefix}tiny", b"inline")
        self.put(f"{prefix}dressed", Tagging="a=b", Metadata={"name": "x"}, ContentType="text/plain", ObjectLockLegalHoldStatus="ON")
        for key, more in {"parts": {}, "summed": {"ChecksumAlgorithm": "CRC32"}}.items():
            version = put_in_parts(self.s3, BUCKET, prefix + key, PARTS, **more)["VersionId"]
            self.written[prefix + key, version] = b"".join(PARTS)

    def unreadable(self) -> list[str]:
        return [key for (key, version), body in self.written.items() if read(self.s3, key, VersionId=version) != body]

    def descriptions(self) -> dict[Name, Any]:
        return {name: described(self.s3, *name) for name in self.written}

    def await_link(self, holds: Any) -> Any:
        wait_for(lambda: holds(self.here.link(BUCKET)), lambda: self.here.link(BUCKET))
        return self.here.link(BUCKET)

    def assert_sound(self) -> None:
        """The check of records, references, counters and shards finds nothing that is lost or wrong."""
        done = self.here.run("meta", "verify")
        self.assertEqual(done.returncode, 0, done)


class Refill(Sites):
    def test_lost_bytes_return_by_themselves_and_nothing_else_changes(self) -> None:
        there = self.second_site()
        line = Line(there.endpoint)
        self.here.replicate(BUCKET, f"{line.url}/{BUCKET}")
        self.put_each_kind()
        self.put("named", ServerSideEncryption="aws:kms")
        copy = self.s3.copy_object(Bucket=BUCKET, Key="copy", CopySource=f"{BUCKET}/twice")
        self.written["copy", copy["VersionId"]] = data(50_000, 4)
        doomed = self.s3.put_object(Bucket=BUCKET, Key="doomed", Body=BODY)["VersionId"]
        wait_for(lambda: self.here.run("snapshot", "create", BUCKET, "before").returncode == 0, "the recount")
        self.here.ask("snapshot", "fork", BUCKET, "fork")
        wait_for(lambda: read(self.s3, "parts", "fork"), "the fork")
        self.here.catch_up(BUCKET)
        before = self.descriptions()

        line.cut()
        self.here.burn()
        self.assertEqual(len(self.unreadable()), len(self.written) - 1)
        self.s3.delete_object(Bucket=BUCKET, Key="doomed", VersionId=doomed)
        self.await_link(lambda link: link["refill"] and link["refill"]["error"])
        self.here.stop(kill=True)
        self.here.start()
        line.heal()
        link = self.await_link(lambda link: not link["refill"]["is_running"] and link["failed"] == 1)

        self.assertEqual(self.unreadable(), [])
        self.assertEqual(self.descriptions(), before)
        self.assertEqual(read(self.s3, "parts", "fork"), b"".join(PARTS))
        self.assertEqual(read(self.s3, "named", "fork"), BODY)
        self.assertEqual(tigris.get_object_from_snapshot(self.s3, BUCKET, "doomed", "before")["Body"].read(), BODY)
        self.assertIn("last copy", link["last_failure"])
        self.assertEqual(read(there.s3, "doomed"), BODY)
        there.s3.delete_object(Bucket=BUCKET, Key="doomed", VersionId=doomed)
        self.await_link(lambda link: link["parked"] == 0)
        self.assertEqual(differences(self.here), {})
        wait_for(lambda: self.here.health()["unreadable_objects"] == 0, self.here.health)
        self.assert_sound()

    def test_the_other_sites_link_alone_sees_the_loss_and_heals_it(self) -> None:
        there = self.second_site()
        self.here.replicate(BUCKET, f"{there.endpoint}/{BUCKET}")
        self.put_each_kind()
        self.here.catch_up(BUCKET)
        self.here.ask("replicate", "remove", BUCKET)
        there.replicate(BUCKET, f"{self.here.endpoint}/{BUCKET}")
        there.catch_up(BUCKET)
        before = self.descriptions()

        self.here.burn()
        lost = dict.fromkeys(["dressed", "parts", "summed", "twice"], "missing at the target, which has lost its bytes")
        self.assertEqual(differences(there), lost)
        there.ask("replicate", "resync", BUCKET)
        there.catch_up(BUCKET)
        self.assertEqual(self.unreadable(), [])
        self.assertEqual(self.descriptions(), before)
        self.assertEqual(differences(there), {})

    def test_a_plain_target_refills_only_what_the_digests_prove(self) -> None:
        there = self.second_site()
        self.here.replicate(BUCKET, f"{there.endpoint}/{BUCKET}", "--kind=s3")
        self.here.catch_up(BUCKET)
        self.put_each_kind()
        self.put("forged")
        self.here.catch_up(BUCKET)
        copy = there.s3.head_object(Bucket=BUCKET, Key="forged")["VersionId"]
        there.s3.delete_object(Bucket=BUCKET, Key="forged", VersionId=copy)
        there.s3.put_object(Bucket=BUCKET, Key="forged", Body=data(len(BODY), 9))

        self.here.burn()
        done = self.here.run("replicate", "fetch", BUCKET)
        self.assertEqual(done.returncode, 1, done)
        self.assertIn('other bytes than this version had (1), such as "forged"', done.stdout)
        self.assertEqual(self.unreadable(), ["forged"])
        self.assertIsNone(read(self.s3, "forged"))
        self.assertEqual(differences(self.here), {"forged": "its bytes are lost on this site"})

    def test_drives_that_are_briefly_away_cause_no_download(self) -> None:
        there = self.second_site()
        self.here.replicate(BUCKET, f"{there.endpoint}/{BUCKET}")
        self.put("a")
        self.here.catch_up(BUCKET)
        self.here.stop()
        for drive in self.here.drives[1:]:
            drive.rename(f"{drive}.away")
            drive.mkdir()
        self.here.start()
        refill = json.loads(self.here.run("replicate", "fetch", BUCKET, "--json").stdout)["refill"]
        self.assertEqual((refill["offline"], refill["refilled"], refill["unavailable"]), (1, 0, 0))


class Restore(Sites):
    def test_a_copy_that_shares_parts_is_proven_by_its_checksum_of_all_bytes(self) -> None:
        there = self.second_site()
        self.here.replicate(BUCKET, f"{there.endpoint}/{BUCKET}", "--prefix=in/")
        self.here.catch_up(BUCKET)
        self.here.back_up()
        # A smaller copy would be joined into one part.
        parts = [data(PART_MIN)] * 13
        put_in_parts(self.s3, BUCKET, "source", parts)
        copy = self.s3.copy_object(Bucket=BUCKET, Key="in/copy", CopySource=f"{BUCKET}/source", ChecksumAlgorithm="SHA256")
        self.assertIn("-13", copy["CopyObjectResult"]["ETag"])
        self.written["in/copy", copy["VersionId"]] = b"".join(parts)
        self.here.catch_up(BUCKET)

        self.here.burn()
        self.here.restore()
        self.here.ask("replicate", "fetch", BUCKET)
        self.assertEqual(self.unreadable(), [])

    def test_a_link_is_unverified_and_later_versions_return_only_on_request(self) -> None:
        there = self.second_site()
        line = Line(there.endpoint)
        self.here.replicate(BUCKET, f"{line.url}/{BUCKET}", "--keep-deleted", "--prefix=in/")
        deleted = self.s3.put_object(Bucket=BUCKET, Key="in/deleted", Body=BODY)["VersionId"]
        self.put("in/hidden")
        self.here.catch_up(BUCKET)
        self.s3.delete_object(Bucket=BUCKET, Key="in/deleted", VersionId=deleted)
        self.here.back_up()
        self.put_each_kind("in/")
        self.s3.delete_object(Bucket=BUCKET, Key="in/hidden")
        self.here.catch_up(BUCKET)
        listed = versions(self.s3, BUCKET)
        before = self.descriptions()
        self.add_strangers(there)

        line.cut()
        self.here.restore()
        self.assertIn(self.here.link(BUCKET)["state"], ("unverified", "failing"))
        wait_for(lambda: "is unverified after a restore" in str(self.here.health()["problems"]), self.here.health)
        # A new address needs no new key.
        self.here.ask("replicate", "add", BUCKET, "--to", f"{there.endpoint}/{BUCKET}", "--replace")
        link = self.await_link(lambda link: link["state"] == "current")
        self.assertEqual((link["check"]["later"], link["check"]["fetched"]), (7, 0))
        self.assertIn("replicate fetch", str(link["recovery_notes"]))
        self.assertEqual([key for key, *_ in versions(self.s3, BUCKET)], ["in/hidden"])

        # The other sender may have been a bucket of this site that the backup does not know.
        self.assertEqual(self.here.run("replicate", "fetch", BUCKET).returncode, 1)
        check = self.here.link(BUCKET)["check"]
        self.assertEqual((check["fetched"], check["too_old"]), (7, 2))
        self.assertIn("sent by another bucket (2)", check["reasons"][0])
        self.assertEqual(versions(self.s3, BUCKET), listed)
        self.assertEqual(self.descriptions(), before)
        self.assertEqual(self.unreadable(), [])

    def test_a_plain_target_keeps_what_was_written_after_the_backup(self) -> None:
        there = self.second_site()
        line = Line(there.endpoint)
        self.here.replicate(BUCKET, f"{line.url}/{BUCKET}", "--kind=s3")
        self.put("deleted")
        self.here.catch_up(BUCKET)
        line.cut()
        self.s3.delete_object(Bucket=BUCKET, Key="deleted")
        # The first of these has the bytes of the later write, and must not open the way for the second.
        self.put("replaced", b"new")
        self.put("replaced")
        self.here.back_up()
        line.heal()
        self.put("deleted", b"new")
        self.put("replaced", b"new")
        self.here.catch_up(BUCKET)

        self.here.restore()
        self.await_link(lambda link: link["failed"] == 2)
        self.assertEqual([read(there.s3, key) for key in ("deleted", "replaced")], [b"new", b"new"])
        self.here.ask("replicate", "resync", BUCKET, "--revive")
        wait_for(lambda: read(there.s3, "replaced") == BODY, "the operator's choice")

    def test_a_fetch_fails_while_it_may_not_read_a_lock(self) -> None:
        there = self.second_site()
        self.here.replicate(BUCKET, f"{there.endpoint}/{BUCKET}")
        self.here.back_up()
        self.put("held", ObjectLockLegalHoldStatus="ON")
        self.here.catch_up(BUCKET)
        self.here.restore()
        deny = {"Effect": "Deny", "Principal": "*", "Action": "s3:GetObjectLegalHold", "Resource": f"arn:aws:s3:::{BUCKET}/*"}
        there.s3.put_bucket_policy(Bucket=BUCKET, Policy=json.dumps({"Version": "2012-10-17", "Statement": [deny]}))
        self.assertEqual(self.here.run("replicate", "fetch", BUCKET).returncode, 1)
        self.assertEqual(versions(self.s3, BUCKET), [])
        there.s3.delete_bucket_policy(Bucket=BUCKET)
        self.here.ask("replicate", "fetch", BUCKET)
        self.assertEqual(self.s3.get_object_legal_hold(Bucket=BUCKET, Key="held")["LegalHold"]["Status"], "ON")

    def test_nothing_expires_until_the_restore_is_reconciled(self) -> None:
        tables = client("dynamodb", f"http://127.0.0.1:{self.here.ports['tables']}")
        schema = {"AttributeDefinitions": [{"AttributeName": "k", "AttributeType": "S"}], "KeySchema": [{"AttributeName": "k", "KeyType": "HASH"}]}
        self.here.back_up()
        self.here.restore()
        tables.create_table(TableName="items", BillingMode="PAY_PER_REQUEST", **schema)
        tables.update_time_to_live(TableName="items", TimeToLiveSpecification={"Enabled": True, "AttributeName": "t"})
        tables.put_item(TableName="items", Item={"k": {"S": "due"}, "t": {"N": str(int(time.time()) - 3600)}})
        self.put("due")
        rule = {"Status": "Enabled", "Filter": {"Prefix": ""}, "Expiration": {"Date": "2020-01-01T00:00:00Z"}}
        self.s3.put_bucket_lifecycle_configuration(Bucket=BUCKET, LifecycleConfiguration={"Rules": [rule]})
        # A start makes both workers look at once.
        self.here.stop()
        self.here.start()
        self.here.ask("meta", "verify")
        self.assertEqual((read(self.s3, "due"), tables.scan(TableName="items")["Count"]), (BODY, 1))
        self.here.ask("meta", "reconcile", "--yes")
        wait_for(lambda: read(self.s3, "due") is None and not tables.scan(TableName="items")["Count"], "both to expire")

    def add_strangers(self, there: MortalSite) -> None:
        """The target's own writes, and those of another source."""
        there.s3.put_object(Bucket=BUCKET, Key="in/theirs", Body=b"x")
        there.s3.delete_object(Bucket=BUCKET, Key="in/their-marker")
        there.s3.create_bucket(Bucket="other")
        there.replicate("other", f"{there.endpoint}/{BUCKET}")
        for key in ("in/other", "out/other"):
            there.s3.put_object(Bucket="other", Key=key, Body=b"x")
            there.s3.delete_object(Bucket="other", Key=key)
        there.catch_up("other")

    def test_a_deletion_that_the_restore_has_undone_is_named_and_a_resync_repeats_it(self) -> None:
        there = self.second_site()
        self.here.replicate(BUCKET, f"{there.endpoint}/{BUCKET}")
        there.replicate(BUCKET, f"{self.here.endpoint}/{BUCKET}")
        version = self.put("x")
        self.here.catch_up(BUCKET)
        self.here.back_up()
        self.s3.delete_object(Bucket=BUCKET, Key="x", VersionId=version)
        wait_for(lambda: not versions(there.s3, BUCKET), "the deletion")

        self.here.restore()
        link = self.await_link(lambda link: link["state"] == "current")
        self.assertEqual(link["check"]["deleted"], 1)
        self.assertIn("--revive", str(link["recovery_notes"]))
        there.ask("replicate", "resync", BUCKET)
        wait_for(lambda: not versions(self.s3, BUCKET), "the repeated deletion")
        self.here.ask("replicate", "resync", BUCKET)
        self.await_link(lambda link: not link["check"]["is_running"] and not link["recovery_notes"])

        # No change waits, so only a probe can find the outage.
        self.here.stop(kill=True)
        wait_for(lambda: "fails, and 0 changes wait" in str(there.health()["problems"]), there.health)
        self.assertEqual(there.health()["status"], "degraded")


class Minio(Sites):
    def test_minio_returns_lost_bytes_and_later_versions(self) -> None:
        port = reserve_port(self.stack)
        settings = NO_MINIO_EXTRAS | {"MINIO_ROOT_USER": ROOT.key_id, "MINIO_ROOT_PASSWORD": ROOT.secret, "MINIO_CI_CD": "1"}
        settings["HOME"] = str(self.here.folder)
        words = ["server", str(self.here.folder / "minio"), "--address", f"127.0.0.1:{port}"]
        self.stack.enter_context(running("minio", *words, log=str(self.here.folder / "minio.log"), **settings))
        minio = client("s3", f"http://127.0.0.1:{port}", attempts=10)
        wait_for(lambda: listens(port), "MinIO")
        minio.create_bucket(Bucket=BUCKET, ObjectLockEnabledForBucket=True)
        self.here.replicate(BUCKET, f"http://127.0.0.1:{port}/{BUCKET}")
        self.put_each_kind("early/")
        self.here.back_up()
        self.put_each_kind("late/")
        self.s3.delete_object(Bucket=BUCKET, Key="early/tiny")
        self.here.catch_up(BUCKET)
        listed = versions(self.s3, BUCKET)
        minio.put_object(Bucket=BUCKET, Key="theirs", Body=b"x")
        minio.delete_object(Bucket=BUCKET, Key="theirs")

        self.here.burn()
        self.here.restore()
        self.here.ask("replicate", "fetch", BUCKET)
        self.assertEqual(versions(self.s3, BUCKET), listed)
        self.assertEqual(self.unreadable(), [])


if __name__ == "__main__":
    main()
