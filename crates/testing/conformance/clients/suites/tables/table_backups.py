"""Backups, point-in-time recovery, exports and imports of tables, through boto3."""

import contextlib
import gzip
import json
import os
import random
import time
from collections.abc import Iterator
from typing import Any

from botocore.exceptions import ClientError
from harness.cases import Case, main
from harness.common import ENDPOINT, OTHER, unique
from harness.feeds import Site, client, wait_for

SITE = Site(ENDPOINT, os.environ["UC_META"])
DB = client("dynamodb", os.environ["UC_TABLES"])
SHAPE = {
    "KeySchema": [{"AttributeName": "id", "KeyType": "HASH"}],
    "AttributeDefinitions": [{"AttributeName": name, "AttributeType": "S"} for name in ("id", "colour")],
    "GlobalSecondaryIndexes": [
        {"IndexName": "colours", "KeySchema": [{"AttributeName": "colour", "KeyType": "HASH"}], "Projection": {"ProjectionType": "ALL"}}
    ],
    "BillingMode": "PAY_PER_REQUEST",
}
ITEMS = [
    {"id": {"S": f"{n:03}"}, "colour": {"S": "red"}, "n": {"N": f"{n}.5"}, "m": {"M": {"b": {"B": bytes([n])}, "l": {"L": [{"NULL": True}]}}}}
    for n in range(120)
]


def items(table: str, **more: str) -> list[Any]:
    wait_for(lambda: DB.describe_table(TableName=table)["Table"]["TableStatus"] == "ACTIVE", table)
    pages = DB.get_paginator("scan").paginate(TableName=table, **more)
    return sorted((item for page in pages for item in page["Items"]), key=lambda item: item["id"]["S"])


def ended(describe: Any, kind: str, arn: str) -> Any:
    def probe() -> Any:
        found = describe(**{f"{kind}Arn": arn})
        found = found.get("ExportDescription") or found["ImportTableDescription"]
        return found[f"{kind}Status"] != "IN_PROGRESS" and found

    return wait_for(probe, arn)


class TableBackups(Case):
    @contextlib.contextmanager
    def refused(self, status: int, *codes: str) -> Iterator[None]:
        with self.assertRaises(ClientError) as refusal:
            yield
        answer = refusal.exception.response
        self.assertIn((answer["ResponseMetadata"]["HTTPStatusCode"], answer["Error"]["Code"]), [(status, it) for it in codes])

    def setUp(self) -> None:
        self.table = unique("t")
        self.arn = DB.create_table(TableName=self.table, **SHAPE)["TableDescription"]["TableArn"]
        for start in range(0, len(ITEMS), 20):
            DB.batch_write_item(RequestItems={self.table: [{"PutRequest": {"Item": it}} for it in ITEMS[start : start + 20]]})

    def recovery(self, is_on: bool) -> Any:
        asked = {"PointInTimeRecoveryEnabled": is_on}
        answer = DB.update_continuous_backups(TableName=self.table, PointInTimeRecoverySpecification=asked)
        return answer["ContinuousBackupsDescription"]["PointInTimeRecoveryDescription"]["PointInTimeRecoveryStatus"]

    def load(self, prefix: str, form: str, **more: Any) -> Any:
        source, table = {"S3Bucket": self.bucket, "S3KeyPrefix": prefix}, SHAPE | {"TableName": unique("in")}
        begun = DB.import_table(S3BucketSource=source, InputFormat=form, TableCreationParameters=table, **more)
        return ended(DB.describe_import, "Import", begun["ImportTableDescription"]["ImportArn"]) | table

    def test_a_backup_outlives_its_table_and_a_rotation_of_keys(self) -> None:
        arn = DB.create_backup(TableName=self.table, BackupName="before")["BackupDetails"]["BackupArn"]
        DB.delete_item(TableName=self.table, Key={"id": ITEMS[0]["id"]})
        DB.put_item(TableName=self.table, Item={"id": {"S": "later"}})
        wait_for(lambda: DB.describe_backup(BackupArn=arn)["BackupDescription"]["BackupDetails"]["BackupStatus"] == "AVAILABLE", arn)
        DB.delete_table(TableName=self.table)
        for whose in ("--all-tenants", "--keyring"):
            SITE.ask("key", "rotate", whose)
            wait_for(lambda: all(it["state"] == "done" for it in SITE.ask("key", "rotations")), lambda: SITE.ask("key", "rotations"))
        self.assertIn(arn, [it["BackupArn"] for it in DB.list_backups()["BackupSummaries"]])
        with self.refused(400, "AccessDeniedException", "BackupNotFoundException"):
            client("dynamodb", os.environ["UC_TABLES"], OTHER).restore_table_from_backup(TargetTableName="stolen", BackupArn=arn)
        DB.restore_table_from_backup(TargetTableName=self.table, BackupArn=arn)
        self.assertEqual([items(self.table), items(self.table, IndexName="colours")], [ITEMS, ITEMS])
        self.assertEqual([it["Name"] for it in self.s3.list_buckets()["Buckets"] if "table-backups" in it["Name"]], [])
        DB.delete_backup(BackupArn=arn)
        with self.refused(400, "BackupNotFoundException"):
            DB.restore_table_from_backup(TargetTableName="never", BackupArn=arn)

    def test_a_restore_needs_a_time_in_the_window(self) -> None:
        names = {"SourceTableName": self.table, "TargetTableName": unique("r")}
        with self.refused(400, "PointInTimeRecoveryUnavailableException"):
            DB.restore_table_to_point_in_time(**names, UseLatestRestorableTime=True)
        self.assertEqual(self.recovery(True), "ENABLED")
        for instant in (1_600_000_000, 4_000_000_000):
            with self.refused(400, "InvalidRestoreTimeException"):
                DB.restore_table_to_point_in_time(**names, RestoreDateTime=instant)
        DB.restore_table_to_point_in_time(**names, UseLatestRestorableTime=True)
        self.assertEqual(items(names["TargetTableName"]), ITEMS)
        self.assertEqual(self.recovery(False), "DISABLED")

    def test_a_large_table_is_restored_from_a_log_on_the_drives_while_it_changes(self) -> None:
        chance, state = random.Random(1), {item["id"]["S"]: item for item in ITEMS}

        def change(count: int) -> None:
            for _ in range(count):
                key = f"{chance.randrange(150):03}"
                if chance.random() < 0.2:
                    DB.delete_item(TableName=self.table, Key={"id": {"S": key}})
                    state.pop(key, None)
                else:
                    state[key] = {"id": {"S": key}, "load": {"B": chance.randbytes(40_000)}}
                    DB.put_item(TableName=self.table, Item=state[key])

        def log_files() -> int:
            rows = SITE.ask("usage")["rows"]
            return sum(row["current"]["count"] for row in rows if (row["bucket"] or "").startswith("table-backups-"))

        change(150)
        self.recovery(True)
        change(20)
        instant, expected = int(time.time()) + 1, [state[key] for key in sorted(state)]
        wait_for(lambda: time.time() > instant + 0.01, "the next second")
        before = log_files()
        change(150)
        wait_for(lambda: log_files() > before, "a file of the log")
        past = DB.restore_table_to_point_in_time(SourceTableName=self.table, TargetTableName=unique("r"), RestoreDateTime=instant)
        name = past["TableDescription"]["TableName"]
        wait_for(lambda: change(10) or DB.describe_table(TableName=name)["Table"]["TableStatus"] == "ACTIVE", name)
        self.assertTrue(items(name) == expected)

    def test_a_table_with_recovery_leaves_a_backup(self) -> None:
        self.recovery(True)
        DB.delete_table(TableName=self.table)

        def available() -> list[Any]:
            listed = DB.list_backups(TableName=self.table, BackupType="SYSTEM")["BackupSummaries"]
            return [it["BackupArn"] for it in listed if it["BackupStatus"] == "AVAILABLE"]

        (arn,) = wait_for(available, "the system backup")
        DB.restore_table_from_backup(TargetTableName=f"{self.table}-again", BackupArn=arn)
        self.assertEqual(items(f"{self.table}-again"), ITEMS)

    def test_an_export_can_be_imported(self) -> None:
        self.recovery(True)
        begun = DB.export_table_to_point_in_time(TableArn=self.arn, S3Bucket=self.bucket, S3Prefix="out")
        export = ended(DB.describe_export, "Export", begun["ExportDescription"]["ExportArn"])
        self.assertEqual((export["ExportStatus"], export["ItemCount"]), ("COMPLETED", len(ITEMS)), export)
        summary = json.loads(self.read(export["ExportManifest"]))
        files = [json.loads(line)["dataFileS3Key"] for line in self.read(summary["manifestFilesS3Key"]).splitlines()]
        lines = [line for key in files for line in gzip.decompress(self.read(key)).splitlines()]
        self.assertEqual(sorted(json.loads(line)["Item"]["id"]["S"] for line in lines), [it["id"]["S"] for it in ITEMS])
        loaded = self.load(files[0].rpartition("/")[0], "DYNAMODB_JSON", InputCompressionType="GZIP")
        self.assertEqual(items(loaded["TableName"]), ITEMS)

    def test_an_import_reads_saved_csv_or_names_the_row(self) -> None:
        self.put("good/a.csv", '\ufeffid,colour,note\r\n1,red,"two\nlines"\r\n\r\n2,,Zoë\r\n'.encode())
        expected = [{"id": "1", "colour": "red", "note": "two\nlines"}, {"id": "2", "note": "Zoë"}]
        got = items(self.load("good/", "CSV")["TableName"])
        self.assertEqual([{name: value["S"] for name, value in item.items()} for item in got], expected)
        for prefix, content, cause in (("key", b"id,colour\n1,red\n,blue\n", "row 3"), ("semicolon", b"id;colour\n1;red\n", ";")):
            self.put(f"{prefix}/a.csv", content)
            failed = self.load(prefix, "CSV")
            self.assertEqual(failed["ImportStatus"], "FAILED")
            self.assertIn(cause, failed["FailureMessage"])


if __name__ == "__main__":
    main()
