"""The pages on backups, restores, exports and imports of tables: their failures, their guards and their offers."""

import contextlib
from collections.abc import Iterator
from typing import Any

from harness.console.harness import ConsoleCase, Page, Visitor, admin, allow, client, link, main, new_tenant, new_user, unique, wait_for

BACKUPS, EXPORTS, IMPORTS, IMPORT = (f"/tables/-/{name}" for name in ("backups", "exports", "imports", "import"))
SHAPE = {
    "KeySchema": [{"AttributeName": "id", "KeyType": "HASH"}],
    "AttributeDefinitions": [{"AttributeName": "id", "AttributeType": "S"}],
    "BillingMode": "PAY_PER_REQUEST",
}


def offers(page: Page) -> set[str]:
    return {field["value"] for field in page.dom.all(name="_action")} - {"SignOut"}


def rows(page: Page, section: str) -> list[str]:
    return [row.text for part in page.dom.all(id=section) for body in part.all("tbody") for row in body.all("tr")]


@contextlib.contextmanager
def jobs_paused() -> Iterator[None]:
    wait_for(lambda: admin("POST", "/workers/jobs/pause")["state"] == "paused", "the pause")
    try:
        yield
    finally:
        admin("POST", "/workers/jobs/resume")


class Copies(ConsoleCase):
    def setUp(self) -> None:
        self.tenant = unique("tenant")
        self.root = new_tenant(self.tenant)
        self.db, self.files, self.owner = client("dynamodb", self.root), unique("files"), Visitor(self.root)
        client("s3", self.root).create_bucket(Bucket=self.files)
        self.db.create_table(TableName="orders", **SHAPE)
        self.db.put_item(TableName="orders", Item={"id": {"S": "one"}})

    def record_history(self) -> None:
        self.db.update_continuous_backups(TableName="orders", PointInTimeRecoverySpecification={"PointInTimeRecoveryEnabled": True})

    def back_up(self, name: str) -> str:
        arn: str = self.db.create_backup(TableName="orders", BackupName=name)["BackupDetails"]["BackupArn"]
        self.settled(BACKUPS, "backups")
        return arn

    def settled(self, path: str, section: str) -> list[str]:
        def ended() -> Any:
            admin("POST", "/workers/jobs/run")
            shown = rows(self.owner.get(path), section)
            return "In progress" not in str(shown) and shown

        return wait_for(ended, f"the end of the {section}")

    def test_a_failed_backup_and_a_failed_restore_show_their_causes(self) -> None:
        good = self.back_up("good")
        with jobs_paused():
            bad = self.db.create_backup(TableName="orders", BackupName="bad")["BackupDetails"]["BackupArn"]
            page = self.assert_done(self.owner.submit(BACKUPS, f"restore-{good.rpartition('/')[2]}", target="half"))
            self.assertRegex(rows(page, "restores")[0], "half.*In progress")
            self.assertRegex(rows(page, "backups")[0], "bad.*In progress$")
            self.assertIn("Creating", self.owner.get("/tables").text_of("tables"))
            self.db.delete_table(TableName="half")
            admin("POST", f"/v1/tenants/{self.tenant}/quota", {"size": "1B"})
        self.assertRegex(self.settled(BACKUPS, "restores")[0], "new table half was deleted.*Failed")
        failed, cause, available = self.settled(BACKUPS, "backups")
        self.assertRegex(f"{failed} {cause}", "bad.*Failed.*quota.*No backup was made")
        self.assertNotIn("Restore", failed)
        self.assertRegex(available, "good.*On demand.*Available")
        self.assertIn("No backup was made", self.owner.get("/tables/orders/settings").text_of("newest-backups"))
        self.assert_done(self.owner.submit(BACKUPS, f"delete-{bad.rpartition('/')[2]}"))
        self.assertEqual([it["BackupArn"] for it in self.db.list_backups(BackupType="ALL")["BackupSummaries"]], [good])

    def test_a_new_table_of_the_same_name_is_not_taken_for_the_backed_up_one(self) -> None:
        self.back_up("old")
        self.db.delete_table(TableName="orders")
        self.assertEqual(self.owner.get(BACKUPS).values("RestoreTableBackup")["target"], ["orders"])
        self.db.create_table(TableName="orders", **SHAPE)
        page = self.owner.get(BACKUPS, table="orders")
        self.assertIn("orders deleted", rows(page, "backups")[0])
        self.assertEqual(page.values("RestoreTableBackup")["target"], ["orders-restored"])
        self.assert_refused(self.owner.submit(BACKUPS, "RestoreTableBackup", target="orders"), "target", "exists already")
        self.assert_shows(self.owner.get(BACKUPS, search="other"), "No backup matches")

    def test_no_malformed_name_yields_a_regular_expression(self) -> None:
        self.record_history()
        self.back_up("good")
        settings, wrong = "/tables/orders/settings", "before release"
        for page, field in [
            (self.owner.submit(settings, "CreateTableBackup", name=wrong), "name"),
            (self.owner.submit(settings, "RestoreTableToTime", target=wrong), "target"),
            (self.owner.submit(BACKUPS, "BackUpChosenTable", table="orders", name=wrong), "name"),
            (self.owner.submit(BACKUPS, "RestoreTableBackup", target=wrong), "target"),
            (self.owner.submit(IMPORT, "ImportTable", bucket=self.files, name=wrong, partition="id"), "name"),
            (self.owner.submit("/tables/orders/partiql", "RunStatement", statement=f'SELECT * FROM "{wrong}"'), "statement"),
            (self.owner.get("/tables", open=wrong), None),
            (self.owner.get(BACKUPS, table=wrong), None),
        ]:
            self.assertIn("without spaces", page.field_errors[field] if field else page.text)
            self.assertNotIn("regular expression", page.text)

    def test_a_time_outside_the_window_is_refused_at_its_field(self) -> None:
        self.record_history()
        for time, says in [("2001-01-01T00:00", "window"), ("2999-01-01T00:00", "window"), ("yesterday", "Choose a date")]:
            self.assert_refused(self.owner.submit("/tables/orders/settings", "RestoreTableToTime", time=time), "time", says)
        self.assertEqual(self.db.list_tables()["TableNames"], ["orders"])

    def test_exports_and_imports_say_why_they_fail(self) -> None:
        s3 = client("s3", self.root)
        self.assert_refused(self.owner.submit(EXPORTS, "ExportTable", table="orders", bucket=self.files), "table", "recovery is off")
        self.record_history()
        self.assert_refused(self.owner.submit(EXPORTS, "ExportTable", table="orders"), "bucket", "Choose a bucket")
        with jobs_paused():
            page = self.assert_done(self.owner.submit(EXPORTS, "ExportTable", table="orders", bucket=self.files))
            self.assertIn("0 items, 0 B so far In progress", rows(page, "exports")[0])
            s3.delete_bucket(Bucket=self.files)
        self.assertRegex(self.settled(EXPORTS, "exports")[0], "bucket does not exist.*Failed")

        s3.create_bucket(Bucket=self.files)
        s3.put_object(Bucket=self.files, Key="in/good.csv", Body=b"id;city\n1;Bern, CH\n")
        s3.put_object(Bucket=self.files, Key="in/keyless.csv", Body=b"city\nBern\n")
        form = {"bucket": self.files, "format": "semicolons", "partition": "id"}
        self.assert_refused(self.owner.submit(IMPORT, "ImportTable", form, prefix="ni/", name="none"), "prefix", "No file")
        self.assert_refused(self.owner.submit(IMPORT, "ImportTable", form, prefix="in/", name="orders"), "name", "exists already")
        for name in ("good", "keyless"):
            self.assert_done(self.owner.submit(IMPORT, "ImportTable", form, prefix=f"in/{name}", name=name))
        failed, completed = self.settled(IMPORTS, "imports")
        self.assertRegex(failed, "in/keyless.csv: .*No table was made.*Failed")
        self.assertRegex(completed, "1 row, .*Completed")
        self.assertEqual(self.db.scan(TableName="good")["Items"], [{"id": {"S": "1"}, "city": {"S": "Bern, CH"}}])
        self.assertEqual(self.db.list_tables()["TableNames"], ["good", "orders"])

    def test_an_import_admits_merged_rows_and_guesses_no_keys(self) -> None:
        self.record_history()
        for name in ("two", "three"):
            self.db.put_item(TableName="orders", Item={"id": {"S": name}})
        self.assert_done(self.owner.submit(EXPORTS, "ExportTable", table="orders", bucket=self.files))
        self.settled(EXPORTS, "exports")
        form = self.owner.get(EXPORTS).links["Import this export of orders"]
        self.assertEqual(self.owner.get(form).values("ImportTable")["partition"], ["id"])
        self.db.delete_table(TableName="orders")
        wait_for(lambda: not self.db.list_tables()["TableNames"], "the final backup and the deletion")
        self.db.create_table(TableName="orders", **SHAPE)
        self.assertEqual(self.assert_shows(self.owner.get(form), "keys are not filled in").values("ImportTable")["partition"], [""])

        client("s3", self.root).put_object(Bucket=self.files, Key="twice.csv", Body=b"id,n\na,1\na,2\n")
        self.assert_done(self.owner.submit(form, "ImportTable", name="whole", partition="id"))
        self.assert_done(self.owner.submit(form, "ImportTable", name="merged", partition="id", prefix="twice", format="commas"))
        merged, whole = self.settled(IMPORTS, "imports")
        self.assertEqual(self.db.scan(TableName="merged")["Count"], 1)
        self.assertRegex(merged, "2 rows.*has only 1 item")
        self.assertNotIn("has only", whole)

    def test_the_list_of_backups_continues_behind_any_position(self) -> None:
        arns = [self.back_up(name) for name in ("first", "second", "third")]
        pages = self.db.get_paginator("list_backups").paginate(PaginationConfig={"PageSize": 1})
        self.assertEqual([[it["BackupArn"] for it in page["BackupSummaries"]] for page in pages], [[arn] for arn in arns])
        self.db.delete_backup(BackupArn=arns[1])
        rest = self.db.list_backups(ExclusiveStartBackupArn=arns[1])["BackupSummaries"]
        self.assertEqual([it["BackupArn"] for it in rest], arns[2:])

    def test_each_page_offers_only_what_is_allowed(self) -> None:
        self.record_history()
        self.back_up("good")
        item = link("/tables/orders/item", key='{"id":{"S":"one"}}')
        pages = ["/tables", "/tables/orders/new", item, "/tables/orders/settings", BACKUPS, EXPORTS, IMPORTS, IMPORT]
        reads = allow(["dynamodb:Describe*", "dynamodb:List*", "dynamodb:GetItem"])
        own_items = {"Condition": {"ForAllValues:StringEquals": {"dynamodb:LeadingKeys": ["one"]}}}
        for more, expected in [
            (allow("s3:GetObject"), set()),
            (allow("dynamodb:UpdateItem") | own_items, {"SaveItem"}),
            (allow("dynamodb:ImportTable", "arn:aws:dynamodb:*:*:table/dev-*"), {"ImportTable"}),
            (allow("dynamodb:*Backup"), {"CreateTableBackup", "BackUpChosenTable", "RestoreTableBackup", "DeleteTableBackup"}),
        ]:
            visitor = Visitor(new_user(unique("user"), reads, more, root=self.root))
            self.assertEqual(set().union(*(offers(self.assert_shows(visitor.get(page))) for page in pages)), expected)


if __name__ == "__main__":
    main()
