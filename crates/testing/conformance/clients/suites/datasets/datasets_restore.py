"""Snapshots and backups of tables before an upgrade is finalized, and across a restore of the metadata. Each class is a step."""

import os
from pathlib import Path

import tigris_boto3_ext as tigris
from harness.cases import Case, main
from harness.common import ENDPOINT, MIB, data
from harness.feeds import Site, wait_for
from suites.tables.table_backups import DB, ITEMS, SHAPE, items

SITE, NAME = Site(ENDPOINT, os.environ["UC_META"]), "kept"


def backup() -> str:
    def available() -> list[str]:
        return [it["BackupArn"] for it in DB.list_backups()["BackupSummaries"] if it["BackupStatus"] == "AVAILABLE"]

    return wait_for(available, "the backup")[0]


class BeforeFinalize(Case):
    def test_nothing_of_format_3_is_stored(self) -> None:
        tigris.create_snapshot_bucket(self.s3, NAME)
        DB.create_table(TableName=NAME, **SHAPE)
        to = {"S3BucketDestination": {"Bucket": f"arn:aws:s3:::{NAME}", "Format": "CSV"}}
        inventory = {"Id": "a", "IsEnabled": True, "IncludedObjectVersions": "All", "Schedule": {"Frequency": "Daily"}, "Destination": to}
        for attempt in (
            lambda: tigris.create_snapshot(self.s3, NAME),
            lambda: tigris.create_fork(self.s3, "fork", NAME),
            lambda: self.s3.put_bucket_inventory_configuration(Bucket=NAME, Id="a", InventoryConfiguration=inventory),
            lambda: SITE.ask("function", "add", "a", "--to", ENDPOINT, "--s3-url", ENDPOINT),
            lambda: DB.create_backup(TableName=NAME, BackupName=NAME),
            lambda: DB.update_continuous_backups(TableName=NAME, PointInTimeRecoverySpecification={"PointInTimeRecoveryEnabled": True}),
        ):
            self.assertRaisesRegex(Exception, "upgrade finalize", attempt)
        self.s3.put_object(Bucket=NAME, Key="a", Body=data(MIB))


class AfterFinalize(Case):
    def test_both_are_saved_and_then_deleted(self) -> None:
        wait_for(lambda: SITE.run("snapshot", "create", NAME, NAME).returncode == 0, "the recount")
        self.s3.delete_object(Bucket=NAME, Key="a", VersionId=self.s3.head_object(Bucket=NAME, Key="a")["VersionId"])
        DB.put_item(TableName=NAME, Item=ITEMS[0])
        DB.create_backup(TableName=NAME, BackupName=NAME)
        arn = backup()
        SITE.ask("meta", "backup", str(Path("saved.backup").resolve()))
        tigris.delete_snapshot(self.s3, NAME, NAME)
        DB.delete_backup(BackupArn=arn)


class AfterRestore(Case):
    def test_both_are_back(self) -> None:
        self.same(tigris.get_object_from_snapshot(self.s3, NAME, "a", NAME)["Body"].read(), data(MIB))
        DB.restore_table_from_backup(TargetTableName="again", BackupArn=backup())
        self.assertEqual(items("again"), ITEMS[:1])


if __name__ == "__main__":
    main()
