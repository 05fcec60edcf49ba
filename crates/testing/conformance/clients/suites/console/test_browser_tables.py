"""Chromium restores, exports and imports tables, and limits keys and users. boto3 judges each result."""

import datetime
import math
import time
import unittest
import zoneinfo
from typing import Any

from botocore.exceptions import ClientError
from harness.console.chromium import Tab, launch
from harness.console.harness import ROOT, Identity, Visitor, admin, allow, client, link, main, new_user, unique, wait_for
from playwright.sync_api import Browser, Locator, expect
from suites.console.test_table_copies import BACKUPS, SHAPE
from suites.console.tour import inspect

# Its offset is no whole hour, and is the same all year.
ZONE = "Asia/Kathmandu"
ITEM = {"id": {"S": "one"}, "price": {"N": "1"}}


def wall_time(seconds: float) -> str:
    """As Chromium writes it."""
    return datetime.datetime.fromtimestamp(seconds, zoneinfo.ZoneInfo(ZONE)).strftime("%Y-%m-%dT%H:%M:%S").removesuffix(":00")


def is_allowed(call: Any, **arguments: Any) -> bool:
    try:
        call(**arguments)
    except ClientError as error:
        assert error.response["ResponseMetadata"]["HTTPStatusCode"] == 403, error
        return False
    return True


class Tasks(unittest.TestCase):
    browser: Browser

    @classmethod
    def setUpClass(cls) -> None:
        cls.browser = cls.enterClassContext(launch())

    def setUp(self) -> None:
        self.db, self.name = client("dynamodb"), unique("name")
        client("s3").create_bucket(Bucket=self.name)
        self.tab = Tab(self.browser, timezone_id=ZONE)
        self.addCleanup(self.tab.context.close)
        self.addCleanup(lambda: self.assertEqual(self.tab.faults, []))
        self.tab.sign_in(ROOT)

    def create_table(self) -> None:
        self.db.create_table(TableName=self.name, **SHAPE)
        self.db.put_item(TableName=self.name, Item=ITEM)
        self.db.update_continuous_backups(TableName=self.name, PointInTimeRecoverySpecification={"PointInTimeRecoveryEnabled": True})

    def row(self, section: str, text: str) -> Locator:
        return self.tab.page.locator(f"#{section}").get_by_role("row").filter(has_text=text)

    def items(self, table: str) -> Any:
        def is_active() -> bool:
            admin("POST", "/workers/jobs/run")
            return bool(self.db.describe_table(TableName=table)["Table"]["TableStatus"] == "ACTIVE")

        wait_for(is_active, f"the table {table}")
        return self.db.scan(TableName=table)["Items"]

    def test_a_deleted_table_comes_back_from_its_backup(self) -> None:
        tab = self.tab
        self.create_table()
        self.db.delete_table(TableName=self.name)
        wait_for(lambda: self.name not in self.db.list_tables()["TableNames"], "the deletion")
        tab.follow(tab.link("Tables"))
        tab.follow(tab.link("Backups"))
        row = self.row("backups", f"Final backup of {self.name}")
        expect(row).to_contain_text("At deletion")
        row.get_by_role("button", name="Restore").click()
        tab.follow(tab.button("Restore"))
        self.assertEqual(self.items(self.name), [ITEM])

        tab.go(BACKUPS)
        expect(self.row("restores", self.name)).to_contain_text("Completed")
        row.get_by_role("button", name="Delete").click()
        tab.follow(tab.button("Delete backup"))
        self.assertEqual(self.db.list_backups(TableName=self.name, BackupType="ALL")["BackupSummaries"], [])

    def test_a_table_is_restored_to_a_time_of_the_browsers_zone(self) -> None:
        tab = self.tab
        self.create_table()
        before = int(time.time()) + 1
        wait_for(lambda: time.time() > before + 0.1, "the next second")
        self.db.put_item(TableName=self.name, Item=ITEM | {"price": {"N": "2"}})
        window = self.db.describe_continuous_backups(TableName=self.name)["ContinuousBackupsDescription"]
        earliest = wall_time(math.ceil(window["PointInTimeRecoveryDescription"]["EarliestRestorableDateTime"].timestamp()))
        tab.go(f"/tables/{self.name}/settings")
        tab.button("Restore to a time").click()
        picker = tab.field("time")
        expect(tab.field("time_zone").locator("option:checked")).to_contain_text("Asia/Kat")
        self.assertTrue(str(picker.get_attribute("min")).startswith(earliest))
        expect(tab.page.get_by_role("dialog")).to_contain_text(f"from {earliest.replace('T', ' ')}")

        # The server's refusal has the zone and the form of the hint.
        picker.fill("2001-01-01T00:00")
        self.assertFalse(picker.evaluate("picker => picker.checkValidity()"))
        picker.evaluate("picker => picker.form.noValidate = true")
        tab.follow(tab.button("Restore"))
        expect(tab.page.locator("#failure")).to_contain_text(f"from {earliest.replace('T', ' ')}")
        self.assertEqual(inspect(tab, "dialog[open]"), [])
        picker.fill(wall_time(before))
        tab.follow(tab.button("Restore"))
        self.assertEqual(self.items(f"{self.name}-restored"), [ITEM])

    def test_an_export_is_followed_and_imported(self) -> None:
        tab = self.tab
        self.create_table()
        tab.follow(tab.link("Tables"))
        tab.follow(tab.link("Exports"))
        tab.button("Export a table").click()
        tab.field("table").select_option(self.name)
        tab.field("bucket").select_option(self.name)
        tab.field("prefix").fill("monthly report")
        tab.follow(tab.button("Export"))
        row = self.row("exports", self.name)
        expect(row).to_contain_text("Completed")
        keys = [it["Key"] for it in client("s3").list_objects_v2(Bucket=self.name, Prefix="monthly report/")["Contents"]]
        self.assertTrue(any(key.endswith("/manifest-summary.json") for key in keys), keys)

        tab.follow(row.get_by_role("link", name="Import"))
        tab.field("name").fill(f"{self.name}-copy")
        tab.follow(tab.button("Import"))
        self.assertEqual(self.items(f"{self.name}-copy"), [ITEM])

    def test_a_key_for_one_bucket_expires_and_its_user_is_disabled(self) -> None:
        tab, end = self.tab, int(time.time()) + 86_400
        new_user(self.name, allow("s3:*"))
        client("s3").put_object(Bucket=self.name, Key="a", Body=b"a")
        tab.go(link("/access/user", name=self.name))
        tab.button("Create key").click()
        dialog = tab.page.get_by_role("dialog")
        dialog.get_by_label("Read one bucket").check()
        tab.field("bucket").select_option(self.name)
        tab.field("expiry").select_option("time")
        tab.field("time").fill(wall_time(end))
        dialog.get_by_text("Choose the key's ID").click()
        tab.field("id").fill(f"{self.name}-app")
        self.assertEqual(inspect(tab, "dialog[open]"), [])
        tab.follow(tab.button("Create key"))
        s3 = client("s3", Identity(f"{self.name}-app", tab.page.locator("#key-secret code").inner_text()))
        place = {"Bucket": self.name, "Key": "a"}
        self.assertEqual([is_allowed(s3.get_object, **place), is_allowed(s3.put_object, **place)], [True, False])
        tab.follow(tab.link("I have saved the secret"))
        entry = tab.page.get_by_role("listitem").filter(has_text=f"Reads only the bucket {self.name}")
        expect(entry.locator("time").first).to_have_attribute("datetime", time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(end)))

        tab.button("Disable user").click()
        tab.follow(tab.button("Disable user"))
        self.assertFalse(is_allowed(s3.get_object, **place))
        tab.follow(tab.link("Users"))
        expect(tab.page.get_by_role("row").filter(has_text=self.name)).to_contain_text("Disabled")
        tab.follow(tab.link(self.name))
        tab.follow(tab.button("Enable user"))
        self.assertTrue(is_allowed(s3.get_object, **place))

    def test_items_are_filtered_by_any_attribute(self) -> None:
        tab = self.tab
        self.db.create_table(TableName=self.name, **SHAPE)
        with_price = [{"id": {"S": f"item-{price}"}, "price": {"N": str(price)}} for price in range(120)]
        for item in [*with_price, {"id": {"S": "text"}, "price": {"S": "7"}}, {"id": {"S": "free"}}]:
            self.db.put_item(TableName=self.name, Item=item)
        tab.go(f"/tables/{self.name}")
        tab.page.get_by_text("Filter by another attribute").click()
        tab.field("attribute").fill("price")
        for condition, value, expected in [
            ("equals", "7", ["item-7", "text"]),
            ("is less than", "2", ["item-0", "item-1"]),
            ("contains", "7", ["text"]),
            ("is missing", None, ["free"]),
        ]:
            tab.field("has").select_option(label=condition)
            if value:
                tab.field("value").fill(value)
            tab.follow(tab.button("Query"))
            self.assertEqual(sorted(tab.page.locator(".items a.name").all_inner_texts()), expected, condition)
        self.assertEqual(inspect(tab), [])

        tab.follow(tab.link("PartiQL"))
        tab.field("statement").fill(f'SELECT * FROM "{self.name}" WHERE price = 7 ORDER BY price')
        tab.follow(tab.button("Run"))
        expect(tab.page.locator("#failure")).to_contain_text("must fix the partition key")

    def test_the_page_of_a_new_key_names_what_it_may_list(self) -> None:
        tab = self.tab
        tab.go("/access")
        tab.button("Create user").click()
        tab.field("name").fill(self.name)
        tab.page.get_by_label("Read and write one bucket").check()
        tab.field("bucket").select_option(self.name)
        tab.field("key").check()
        tab.follow(tab.button("Create user"))
        expect(tab.page.locator("#reach")).to_contain_text("may not list the buckets")
        expect(tab.page.locator("#aws-cli")).to_contain_text(f"try aws s3 ls s3://{self.name}.")
        key = Identity(tab.page.inner_text("#key-id"), tab.page.inner_text("#key-secret"), ROOT.region)
        self.assertFalse(is_allowed(client("s3", key).list_buckets))
        self.assertTrue(is_allowed(client("s3", key).list_objects_v2, Bucket=self.name))
        self.assertEqual(inspect(tab), [])

        root = Visitor(ROOT)
        later = root.submit(link("/access/user", name=self.name), "CreateUserKey")
        self.assertIn(f"try aws s3 ls s3://{self.name} ", later.text_of("aws-cli").replace(".", " "))
        limited = root.submit("/access/keys", "CreateOwnKey", grant="read", bucket=self.name)
        self.assertIn(self.name, limited.text_of("reach"))
        unlimited = root.submit("/access/keys", "CreateOwnKey")
        self.assertEqual(unlimited.text_of("reach"), "")

    def test_a_password_on_the_first_tab_leads_to_the_second(self) -> None:
        tab = self.tab
        new_user(self.name)
        client("iam").create_login_profile(UserName=self.name, Password="a good password")
        tab.follow(tab.button("Sign out"))
        tab.field("access_key").fill(self.name)
        tab.field("secret_key").fill("a good password")
        tab.follow(tab.button("Sign in"))
        tab.follow(tab.link("sign in with your password"))
        tab.field("user").fill(self.name)
        tab.field("password").fill("a good password")
        tab.follow(tab.button("Sign in"))
        self.assertEqual(tab.path, "/buckets")


if __name__ == "__main__":
    main()
