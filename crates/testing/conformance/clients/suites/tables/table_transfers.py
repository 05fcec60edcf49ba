"""Backups, restores, exports and imports of tables under quotas, changing rights and cancellations."""

import contextlib
import gzip
import json
import os
import urllib.request
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from botocore.exceptions import ClientError
from harness.cases import Case, main
from harness.common import ENDPOINT, REGION, unique
from harness.feeds import client, wait_for
from harness.sigv4 import Identity
from suites.tables.table_backups import DB, SHAPE, SITE, ended, items

IAM = client("iam", ENDPOINT)
ALLOW = {"Effect": "Allow", "Action": ["s3:*", "dynamodb:*"], "Resource": "*"}
ITEM_BYTES = 100_000


def admin(method: str, path: str) -> Any:
    with urllib.request.urlopen(urllib.request.Request(os.environ["UC_ADMIN"] + path, method=method)) as reply:
        return json.load(reply)


@contextlib.contextmanager
def jobs_paused() -> Iterator[None]:
    wait_for(lambda: admin("POST", "/workers/jobs/pause")["state"] == "paused", "the pause")
    try:
        yield
    finally:
        admin("POST", "/workers/jobs/resume")


def job_of(arn: str, state: str) -> Any:
    name = f"table-backups.{arn.rpartition('/')[2]}.{arn.split(':')[4]}"
    return wait_for(lambda: [it for it in SITE.ask("job", "list") if it["id"] == name and it["state"] == state], name)[0]


def refusal(operation: Any, **request: Any) -> str:
    """Empty if the request succeeds."""
    try:
        operation(**request)
    except ClientError as error:
        return str(error)
    return ""


def policy(*statements: Any) -> str:
    return json.dumps({"Version": "2012-10-17", "Statement": statements})


def fill(db: Any, table: str, count: int) -> None:
    for number in range(count):
        db.put_item(TableName=table, Item={"id": {"S": str(number)}, "load": {"B": os.urandom(ITEM_BYTES)}})


def recoverable_table(db: Any, count: int = 1) -> Any:
    table = db.create_table(TableName=unique("t"), **SHAPE)["TableDescription"]
    fill(db, table["TableName"], count)
    db.update_continuous_backups(TableName=table["TableName"], PointInTimeRecoverySpecification={"PointInTimeRecoveryEnabled": True})
    return table


def back_up(db: Any, table: str) -> str:
    arn = db.create_backup(TableName=table, BackupName="good")["BackupDetails"]["BackupArn"]
    wait_for(lambda: db.describe_backup(BackupArn=arn)["BackupDescription"]["BackupDetails"]["BackupStatus"] == "AVAILABLE", arn)
    return arn


def begin_import(db: Any, bucket: str, prefix: str, form: str = "CSV", **more: Any) -> str:
    source = {"S3Bucket": bucket, "S3KeyPrefix": prefix}
    begun = db.import_table(S3BucketSource=source, InputFormat=form, TableCreationParameters=SHAPE | {"TableName": unique("in")}, **more)
    return begun["ImportTableDescription"]["ImportArn"]


def begin_export(db: Any, table: Any, bucket: str, **more: Any) -> str:
    return db.export_table_to_point_in_time(TableArn=table["TableArn"], S3Bucket=bucket, **more)["ExportDescription"]["ExportArn"]


def table_of(arn: str) -> str:
    return arn.split("/")[1]


class User:
    def __init__(self) -> None:
        self.name = unique("user")
        self.arn = IAM.create_user(UserName=self.name)["User"]["Arn"]
        IAM.put_user_policy(UserName=self.name, PolicyName="allow", PolicyDocument=policy(ALLOW))
        key = IAM.create_access_key(UserName=self.name)["AccessKey"]
        self.key = Identity(key["AccessKeyId"], key["SecretAccessKey"], REGION)
        self.db = client("dynamodb", os.environ["UC_TABLES"], self.key)

    def deny(self, action: str, resource: str) -> None:
        document = policy({"Effect": "Deny", "Action": action, "Resource": resource})
        IAM.put_user_policy(UserName=self.name, PolicyName=unique("deny"), PolicyDocument=document)


class Quotas(Case):
    def setUp(self) -> None:
        self.tenant = unique("tenant")
        SITE.ask("tenant", "create", self.tenant)
        key = SITE.ask("key", "create", "--tenant", self.tenant)
        self.key = Identity(key["access_key_id"], key["secret_access_key"], REGION)
        self.db = client("dynamodb", os.environ["UC_TABLES"], self.key)
        self.table = recoverable_table(self.db, 6)
        self.name = self.table["TableName"]

    def limit(self, size: str) -> None:
        SITE.ask("quota", "set", "--tenant", self.tenant, "--size", size)

    def test_work_without_room_is_refused_at_the_request(self) -> None:
        backup = back_up(self.db, self.name)
        client("s3", ENDPOINT, self.key).create_bucket(Bucket=self.tenant)
        self.limit("1500kB")
        refusals = [
            refusal(self.db.create_backup, TableName=self.name, BackupName="second"),
            refusal(self.db.restore_table_from_backup, BackupArn=backup, TargetTableName="first"),
            refusal(self.db.restore_table_to_point_in_time, SourceTableName=self.name, TargetTableName="second", UseLatestRestorableTime=True),
            refusal(begin_export, db=self.db, table=self.table, bucket=self.tenant),
        ]
        self.limit("1MB")
        refusals.append(refusal(begin_import, db=self.db, bucket=self.tenant, prefix="in/"))
        SITE.ask("quota", "set", "--bucket", self.bucket, "--objects", "2")
        refusals.append(refusal(begin_export, db=DB, table=recoverable_table(DB), bucket=self.bucket))
        self.assertTrue(all("QuotaExceeded" in it for it in refusals), refusals)
        self.assertEqual(self.db.list_tables()["TableNames"], [self.name])

    def test_work_that_loses_its_room_fails_with_that_cause(self) -> None:
        good = back_up(self.db, self.name)
        with jobs_paused():
            arn = self.db.create_backup(TableName=self.name, BackupName="late")["BackupDetails"]["BackupArn"]
            self.db.restore_table_from_backup(BackupArn=good, TargetTableName="half")
            self.db.restore_table_to_point_in_time(SourceTableName=self.name, TargetTableName="none", UseLatestRestorableTime=True)
            self.limit("1500kB")
        for target in ("half", "none"):
            self.assertIn("QuotaExceeded", wait_for(lambda target=target: refusal(self.db.describe_table, TableName=target), target))
        self.assertIn("quota", job_of(arn, "failed")["error"])
        self.assertIn("QuotaExceeded", refusal(self.db.describe_backup, BackupArn=arn))
        self.assertIn("QuotaExceeded", refusal(self.db.restore_table_from_backup, BackupArn=arn, TargetTableName="never"))
        for kind, states in (("USER", ["AVAILABLE"]), ("ALL", ["AVAILABLE", "DELETED"])):
            self.assertEqual([it["BackupStatus"] for it in self.db.list_backups(BackupType=kind)["BackupSummaries"]], states)
        wait_for(lambda: f"backup of table {self.name}" in json.dumps(admin("GET", "/health")), "a note in health")

    def test_a_full_quota_blocks_neither_the_log_nor_a_deletion(self) -> None:
        def stored_bytes() -> int:
            rows = SITE.ask("usage", "--tenant", self.tenant)["rows"]
            return sum(row["current"]["bytes"] for row in rows if row["bucket"])

        self.limit("1kB")
        for _ in range(3):
            fill(self.db, self.name, 6)
        admin("POST", "/workers/table-logs/run")
        wait_for(lambda: stored_bytes() > 10 * ITEM_BYTES, "a file of the log")
        self.db.delete_table(TableName=self.name)
        wait_for(lambda: not self.db.list_tables()["TableNames"], "the deletion")
        (backup,) = self.db.list_backups(BackupType="SYSTEM")["BackupSummaries"]
        self.assertEqual(backup["BackupStatus"], "AVAILABLE")
        self.db.delete_backup(BackupArn=backup["BackupArn"])
        admin("POST", "/workers/table-logs/run")
        wait_for(lambda: stored_bytes() == 0, "the removal of the files")


class Callers(Case):
    def test_each_file_and_the_table_need_the_callers_current_rights(self) -> None:
        user = User()
        tables = [recoverable_table(DB), recoverable_table(DB)]
        for key in ("in/a", "in/b"):
            self.put(key, b"id\n1\n")
        with jobs_paused():
            imports = [begin_import(user.db, self.bucket, prefix) for prefix in ("in/", "in/a", "in/a")]
            exports = [begin_export(user.db, table, self.bucket, S3Prefix="cut") for table in tables]
            user.deny("s3:GetObject", f"arn:aws:s3:::{self.bucket}/in/b")
            user.deny("dynamodb:ImportTable", imports[1].partition("/import/")[0])
            user.deny("s3:PutObject", f"arn:aws:s3:::{self.bucket}/*/manifest-files.json")
            user.deny("dynamodb:ExportTableToPointInTime", tables[1]["TableArn"])
        codes = [ended(DB.describe_import, "Import", arn).get("FailureCode") for arn in imports]
        self.assertEqual(codes, ["S3AccessDenied", "AccessDenied", None])
        codes = [ended(DB.describe_export, "Export", arn).get("FailureCode") for arn in exports]
        self.assertEqual(codes, ["S3AccessDenied", "AccessDenied"])
        self.assertIn("ResourceNotFound", refusal(DB.describe_table, TableName=table_of(imports[0])))
        self.assertEqual([key for key in self.keys(Prefix="cut/") if "summary" in key], [])
        partial = begin_import(DB, self.bucket, "cut/", "DYNAMODB_JSON", InputCompressionType="GZIP")
        self.assertEqual(ended(DB.describe_import, "Import", partial).get("FailureCode"), "IncompleteExport")

    def test_a_deny_of_any_action_that_aws_needs_on_the_target_stops_a_restore(self) -> None:
        user = User()
        narrow = ALLOW | {"Action": ["dynamodb:RestoreTable*", "dynamodb:BatchWriteItem"]}
        IAM.put_user_policy(UserName=user.name, PolicyName="allow", PolicyDocument=policy(narrow))
        source = recoverable_table(DB)
        backup = back_up(DB, source["TableName"])

        def refusals(suffix: str) -> list[str]:
            latest = {"SourceTableName": source["TableName"], "UseLatestRestorableTime": True}
            return [
                refusal(user.db.restore_table_from_backup, BackupArn=backup, TargetTableName=f"backup-{suffix}"),
                refusal(user.db.restore_table_to_point_in_time, **latest, TargetTableName=f"time-{suffix}"),
            ]

        for action in ("BatchWriteItem", "PutItem", "UpdateItem", "DeleteItem", "GetItem", "Query", "Scan"):
            user.deny(f"dynamodb:{action}", f"arn:aws:dynamodb:*:*:table/*-{action}")
            for said in refusals(action):
                self.assertIn(f"not authorized to perform: dynamodb:{action} ", said)
        user.deny("dynamodb:PutItem", source["TableArn"])
        self.assertEqual(refusals("allowed"), ["", ""])
        self.assertEqual([len(items(name)) for name in ("backup-allowed", "time-allowed")], [1, 1])

    def test_the_files_of_an_export_have_its_encryption_and_the_condition_keys_of_a_put(self) -> None:
        default = {"ApplyServerSideEncryptionByDefault": {"SSEAlgorithm": "aws:kms"}}
        self.s3.put_bucket_encryption(Bucket=self.bucket, ServerSideEncryptionConfiguration={"Rules": [default]})
        self.addCleanup(self.s3.delete_bucket_encryption, Bucket=self.bucket)
        deny = {"Effect": "Deny", "Principal": "*", "Action": "s3:PutObject", "Resource": f"arn:aws:s3:::{self.bucket}/strict/*"}
        keys = {"s3:x-amz-server-side-encryption": "AES256", "s3:signatureversion": "AWS4-HMAC-SHA256", "s3:ObjectCreationOperation": "true"}
        keys["s3:authType"] = "REST-HEADER"
        denies = [deny | {"Condition": {"StringNotEquals": {key: value}}} for key, value in keys.items()]
        self.s3.put_bucket_policy(Bucket=self.bucket, Policy=policy(*denies))
        request = {"db": DB, "table": recoverable_table(DB), "bucket": self.bucket, "S3Prefix": "strict"}
        self.assertIn("AccessDenied", refusal(begin_export, **request))
        export = ended(DB.describe_export, "Export", begin_export(**request, S3SseAlgorithm="AES256"))
        self.assertEqual(self.s3.head_object(Bucket=self.bucket, Key=export["ExportManifest"])["ServerSideEncryption"], "AES256")

    def test_an_export_outlives_its_key_and_is_audited_as_its_caller(self) -> None:
        user = User()
        table = recoverable_table(DB)
        others = {"Principal": "*", "Condition": {"ArnNotEquals": {"aws:PrincipalArn": user.arn}}}
        deny = {"Effect": "Deny", "Action": "s3:PutObject", "Resource": f"arn:aws:s3:::{self.bucket}/own/*"}
        self.s3.put_bucket_policy(Bucket=self.bucket, Policy=policy(deny | others))
        with jobs_paused():
            arn = begin_export(user.db, table, self.bucket, S3Prefix="own")
            IAM.delete_access_key(UserName=user.name, AccessKeyId=user.key.key_id)
        export = ended(DB.describe_export, "Export", arn)
        self.assertEqual(export["ExportStatus"], "COMPLETED", export)
        log = Path(os.environ["UC_AUDIT_LOG"])
        wait_for(lambda: export["ExportManifest"] in log.read_text(), "the audit log")
        lines = [line for line in log.read_text().splitlines() if user.key.key_id in line and "iam:" not in json.loads(line)["action"]]
        self.assertTrue(all(user.arn in line for line in lines) and any(export["ExportManifest"] in line for line in lines), lines)
        self.assertEqual(len({json.loads(line)["request_id"] for line in lines}), 1, lines)
        self.assertEqual([export["TableId"], json.loads(self.read(export["ExportManifest"]))["tableId"]], [table["TableId"]] * 2)


class Requests(Case):
    def test_a_cancelled_import_leaves_no_table_and_stops_no_other_work(self) -> None:
        # Reading these rows would take far longer than the cancellation.
        self.put("long/a", gzip.compress(b"id\n") + gzip.compress(b"1\n" * 100_000) * 300)
        arn = begin_import(DB, self.bucket, "long/", InputCompressionType="GZIP")
        job = job_of(arn, "running")["id"]
        SITE.ask("job", "cancel", "table-backups")
        # The runner has seen the pause when it has run later work.
        back_up(DB, recoverable_table(DB)["TableName"])
        self.assertEqual(DB.describe_import(ImportArn=arn)["ImportTableDescription"]["ImportStatus"], "IN_PROGRESS")
        self.assertTrue(SITE.ask("job", "show", job)["is_paused"])
        self.assertEqual(SITE.ask("job", "start", "table-backups")["state"], "running")
        SITE.ask("job", "cancel", job)
        self.assertIn("cancelled", ended(DB.describe_import, "Import", arn)["FailureMessage"])
        self.assertIn("ResourceNotFound", refusal(DB.describe_table, TableName=table_of(arn)))
        back_up(DB, recoverable_table(DB)["TableName"])

    def test_an_import_takes_what_aws_and_put_item_take(self) -> None:
        self.put("joined/a", b'{"Item":{"id":{"S":"a"}}}{"Item":{"id":{"S":"b"}}}')
        self.put("unnamed/a", b",id\n0,a\n")
        joined = begin_import(DB, self.bucket, "joined/", "DYNAMODB_JSON")
        empty = begin_import(DB, self.bucket, "nothing/")
        unnamed = begin_import(DB, self.bucket, "unnamed/")
        self.assertEqual(items(table_of(joined)), [{"id": {"S": "a"}}, {"id": {"S": "b"}}])
        self.assertEqual(items(table_of(empty)), [])
        self.assertIn("row 2: Empty attribute name", ended(DB.describe_import, "Import", unnamed)["FailureMessage"])
        options = {"Csv": {"HeaderList": ["colour"]}}
        self.assertIn("HeaderList", refusal(begin_import, db=DB, bucket=self.bucket, prefix="unnamed/", InputFormatOptions=options))

    def test_a_restore_without_recovery_names_its_source(self) -> None:
        source = DB.create_table(TableName=unique("plain"), **SHAPE)["TableDescription"]["TableName"]
        said = refusal(DB.restore_table_to_point_in_time, SourceTableName=source, TargetTableName="refused", UseLatestRestorableTime=True)
        self.assertIn(f"not enabled for table '{source}'", said)

    def test_a_token_repeats_only_the_same_export(self) -> None:
        request = {"db": DB, "table": recoverable_table(DB), "bucket": self.bucket, "ClientToken": "once"}
        self.assertEqual(begin_export(**request), begin_export(**request))
        self.assertIn("ExportConflictException", refusal(begin_export, **request, S3Prefix="elsewhere"))


if __name__ == "__main__":
    main()
