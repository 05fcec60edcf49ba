"""Verifies what `write_services.py` wrote. Both servers and this script run at the date of the archive."""

import json
import os
import unittest
from pathlib import Path
from typing import Any

import tigris_boto3_ext as tigris
from harness.cases import main
from harness.common import ENDPOINT, md5
from harness.feeds import client, versions, wait_for
from suites.formats.write_services import BLOB, item
from suites.tables.table_backups import DB, SITE, items

MANIFEST = json.loads(Path("manifest.json").read_text())
SQS = client("sqs", ENDPOINT)


def contents(s3: Any, bucket: str) -> dict[str, bytes]:
    keys = [entry["Key"] for entry in s3.list_objects_v2(Bucket=bucket)["Contents"]]
    return {key: s3.get_object(Bucket=bucket, Key=key)["Body"].read() for key in keys}


def snapshot_contents(name: str) -> dict[str, bytes]:
    keys = [entry["Key"] for entry in tigris.list_objects_from_snapshot(SITE.s3, "samples", name)["Contents"]]
    return {key: tigris.get_object_from_snapshot(SITE.s3, "samples", key, name)["Body"].read() for key in keys}


def receive(queue: str) -> list[Any]:
    url = SQS.get_queue_url(QueueName=queue)["QueueUrl"]
    messages = SQS.receive_message(QueueUrl=url, MaxNumberOfMessages=10).get("Messages", [])
    return [json.loads(message["Body"]) for message in messages]


def replication_statuses(s3: Any) -> dict[bytes, str]:
    """The status of each version of `photos`, by its body."""
    listed = s3.list_object_versions(Bucket="photos")["Versions"]
    answers = (s3.get_object(Bucket="photos", Key=entry["Key"], VersionId=entry["VersionId"]) for entry in listed)
    return {answer["Body"].read(): answer["ReplicationStatus"] for answer in answers}


class KeptServices(unittest.TestCase):
    def test_snapshots_and_the_fork_have_their_own_contents(self) -> None:
        self.assertEqual(snapshot_contents("first"), {"changed": b"first", "erased": BLOB})
        self.assertEqual(snapshot_contents("second"), {"changed": b"second"})
        self.assertEqual(contents(SITE.s3, "samples"), {"changed": b"current"})
        self.assertEqual(contents(SITE.s3, "fork"), {"changed": b"first", "erased": BLOB, "own": b"forked"})

    def test_queues_deliver_kept_messages_and_new_ones(self) -> None:
        for queue, event in {"created": "ObjectCreated:Put", "removed": "ObjectRemoved:Delete"}.items():
            messages = receive(queue)
            self.assertEqual(messages[0]["Event"], "s3:TestEvent")
            records = [message["Records"][0] for message in messages[1:]]
            self.assertEqual([record["eventName"] for record in records], [event, event])
            objects = [record["s3"]["object"] for record in records]
            self.assertCountEqual([entry["key"] for entry in objects], ["a", "b"])
            if queue == "created":
                self.assertCountEqual([entry["eTag"] for entry in objects], [md5(b"a"), md5(b"b")])
        SITE.s3.put_object(Bucket="uploads", Key="new", Body=b"new")
        [message] = wait_for(lambda: receive("created"), "the new event")
        self.assertEqual(message["Records"][0]["s3"]["object"]["key"], "new")

    def test_replication_keeps_its_statuses_and_sends_pending_versions(self) -> None:
        target_url = os.environ["UC_SECOND"]
        target = client("s3", target_url)
        self.assertEqual(replication_statuses(SITE.s3), {BLOB: "COMPLETED", b"older": "PENDING", b"newer": "PENDING"})
        self.assertEqual(replication_statuses(target), {BLOB: "REPLICA"})
        link = SITE.link("photos")
        self.assertEqual(link["pending"], 2, link)
        SITE.replicate("photos", f"{target_url}/photos", "--replace", "--name", link["name"])
        SITE.catch_up("photos")
        for s3, status in ((SITE.s3, "COMPLETED"), (target, "REPLICA")):
            self.assertEqual(replication_statuses(s3), {BLOB: status, b"older": status, b"newer": status})
            self.assertEqual([list(version) for version in versions(s3, "photos")], MANIFEST["versions"])

    def test_the_backup_restores_with_its_index(self) -> None:
        [backup] = DB.list_backups()["BackupSummaries"]
        self.assertEqual(backup["BackupName"], "all-red")
        DB.restore_table_from_backup(TargetTableName="restored", BackupArn=backup["BackupArn"])
        expected = [item("a", "red"), item("b", "red")]
        self.assertEqual(items("restored"), expected)
        self.assertEqual(items("restored", IndexName="colours"), expected)

    def test_the_table_restores_from_its_archived_and_its_recent_log(self) -> None:
        self.assertEqual(items("paints"), [item("a", "white"), item("c", "blue")])
        states = {
            "archived": [item("a", "green"), item("b", "red")],
            "recent": [item("a", "green"), item("c", "blue")],
        }
        for name, expected in states.items():
            point_s = MANIFEST[f"{name}_point_s"]
            DB.restore_table_to_point_in_time(SourceTableName="paints", TargetTableName=name, RestoreDateTime=point_s)
            self.assertEqual(items(name), expected)


if __name__ == "__main__":
    main()
