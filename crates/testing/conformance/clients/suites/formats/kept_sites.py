"""Verifies what `write_sites.py` wrote. Both servers and this script run at the date of the archive."""

import os
import unittest

from harness.cases import main
from harness.common import ENDPOINT
from harness.feeds import client
from harness.records import all_records
from harness.sigv4 import Identity
from suites.formats.write_sites import BLOB, DELETED_TENANT, LIMITED_TENANT, RunningSite


def objects(running: RunningSite, bucket: str) -> dict[str, bytes]:
    s3 = running.site.s3
    return {it["Key"]: s3.get_object(Bucket=bucket, Key=it["Key"])["Body"].read() for it in s3.list_objects_v2(Bucket=bucket)["Contents"]}


def items(running: RunningSite, table: str) -> set[str]:
    return {item["id"]["S"] for item in running.tables.scan(TableName=table)["Items"]}


def messages(running: RunningSite, queue: str) -> list[str]:
    url = running.sqs.get_queue_url(QueueName=queue)["QueueUrl"]
    return [it["Body"] for it in running.sqs.receive_message(QueueUrl=url, MaxNumberOfMessages=10).get("Messages", [])]


def recover_all(running: RunningSite) -> set[tuple[str, str, str]]:
    kept = running.site.ask("site", "kept")["kept"]
    for it in kept:
        new_name = [] if it["kind"] == "backup" else ["--as", f"{it['name']}-recovered"]
        running.site.ask("site", "recover", it["id"], *new_name)
    return {(it["kind"], it["name"], it["cause"]) for it in kept}


class KeptSites(unittest.TestCase):
    def assert_has_records(self, running: RunningSite, *prefixes: str) -> None:
        keys = all_records(running.site).keys()
        self.assertEqual([prefix for prefix in prefixes if not any(key.startswith(prefix.encode()) for key in keys)], [])

    def test_the_pair_goes_on_and_has_all_that_it_kept(self) -> None:
        first = RunningSite.at(ENDPOINT, "data")
        second = RunningSite.at(os.environ["UC_SECOND"], "second")
        self.assertEqual([(it.status()["role"], it.status()["epoch"]) for it in (first, second)], [("primary", 3), ("standby", 3)])
        self.assert_has_records(first, "/ended-sessions/", "/site-state/serials")
        self.assert_has_records(first, f"/site-tenants/deleted/{DELETED_TENANT}", f"/site-tenants/restricted/{LIMITED_TENANT}")
        self.assert_has_records(second, "/site-state/serials")
        self.assertEqual(objects(second, "photos"), {"oldest": BLOB})
        self.assertEqual(items(second, "paints"), {"oldest"})

        second.site.ask("site", "set", "--to", first.site.endpoint)
        first.site.ask("site", "set", "--to", second.site.endpoint)
        # The backup of a deleted tenant can be recovered only for a tenant with its number.
        first.site.ask("tenant", "create", DELETED_TENANT)
        key = first.site.ask("key", "create", "--root", "--tenant", DELETED_TENANT)
        first.catch_up()
        for site in (first, second):
            self.assertEqual(objects(site, "photos"), {"oldest": BLOB, "pending": BLOB})
            self.assertEqual(items(site, "paints"), {"oldest", "pending"})
        second.sqs.get_queue_url(QueueName="pending")

        successor = client("dynamodb", second.site.endpoint, Identity(key["access_key_id"], key["secret_access_key"]))
        self.assertEqual(successor.list_backups()["BackupSummaries"], [])
        self.assertEqual(recover_all(second), {("bucket", "doomed", "deleted"), ("table", "doomed", "deleted"), ("backup", "monday", "unsent")})
        self.assertEqual([it["BackupName"] for it in successor.list_backups()["BackupSummaries"]], ["monday"])
        self.assertEqual(objects(second, "doomed-recovered"), {"plan": BLOB})
        self.assertEqual(items(second, "doomed-recovered"), {"oldest"})
        self.assertEqual(recover_all(first), {("bucket", "photos", "unsent"), ("table", "paints", "unsent"), ("queue", "unsent", "unsent")})
        self.assertEqual(objects(first, "photos-recovered"), {"unsent": b"unsent"})
        self.assertEqual(items(first, "paints-recovered"), {"oldest", "unsent"})
        self.assertEqual(messages(first, "unsent-recovered"), ["unsent"])
        self.assertEqual([(it["what"], it["count"]) for it in second.status()["waiting_at_standby"]], [("messages", 1)])

        # The sites finalize one after the other, and the pair goes on in between.
        for name, site in (("second", second), ("first", first)):
            self.assertEqual(site.site.ask("upgrade", "status")["cluster"], 4)
            self.assertGreater(site.site.ask("upgrade", "finalize")["cluster"], 4)
            first.site.s3.put_object(Bucket="photos", Key=name, Body=BLOB)
            first.catch_up()
            self.assertEqual(objects(second, "photos")[name], BLOB)


if __name__ == "__main__":
    main()
