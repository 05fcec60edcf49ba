"""Gives a tenant one of everything, deletes it, and searches all records of the store for what is left."""

import os
import re
import unittest
from pathlib import Path

from harness.cases import main
from harness.common import ENDPOINT, ROOT
from harness.console.harness import admin, allow
from harness.feeds import Site, Webhook, wait_for
from harness.identity_export import archive
from harness.records import all_records
from suites.access.routes.scene import FOREIGN, REPLICA, Scene, elements, policy, s3_request, send

NUMBER = "777000777000"
SITE = Site(ENDPOINT, os.environ["UC_META"])
KINDS = re.findall(r'^ +([A-Z_]+): "(/[^"]+)", \w+;', (Path(__file__).resolve().parents[5] / "metadata/kv/src/control.rs").read_text(), re.MULTILINE)

# The manual's "Deleting a tenant" gives the reasons.
KEPT = {"TENANT_KEYS", "USAGE_HISTORY", "REPORT", "RESTORE", "SETUP_HISTORY"}
# They may appear at any time, and must not mention the tenant.
OF_THE_CLUSTER = set(
    """ACCESS_PATTERN AUTHORITY CLASS CLEAN_STOP CLUSTER COLLECTION ENCRYPTION ENDED_LOGIN ENDED_SESSION FEED_EPOCH FEED_NEWS HELD_BYTES HOLD JOB
    JOIN_TOKEN KEYRING KEYRING_COPY KEYRING_SHARES LAST_BACKUP LAYOUT LEASE_BEAT LEASE_HOLDER MOVED MOVED_FROM NODE ONE_ADDRESS PINS PRICES REBALANCE REPAIR_NEWS
    RETENTION_CLOCK REVOKED_SESSIONS REWRITE_SCAN SCRUB SEALING_SCAN SHARES SPACE SWEEP SWEEP_PASS TRANSFER USAGE VERSION""".split()
)
# Marks of work. The tenant causes them, and they may be gone before a scan.
PASSING = {"ACCESS_KEY_USE", "BLOCKED_REPLICA", "DROPPED_QUEUE", "DROPPED_TABLE", "KEY_ROTATION", "SNAPSHOT_WORK", "TABLE_WORK"}
# Only a paired site has them. The tests of the crate `standby-tenants` delete a tenant there.
OF_A_PAIR = {"ADOPTED_ROOT", "KEPT_BUCKET", "KEPT_TABLE", "SITE", "SITE_BUCKETS", "SITE_STATE", "SITE_TABLES", "SITE_TENANTS"}
SWEEPERS = "access-patterns collect feed jobs key-uses lifecycle queues removed-names replication-targets restore table-indexes table-keys table-logs table-sweep".split()

INVENTORY = (
    "<InventoryConfiguration><Id>daily</Id><IsEnabled>false</IsEnabled><IncludedObjectVersions>All</IncludedObjectVersions>"
    "<Schedule><Frequency>Daily</Frequency></Schedule><Destination><S3BucketDestination><Format>CSV</Format>"
    "<Bucket>arn:aws:s3:::$empty</Bucket></S3BucketDestination></Destination></InventoryConfiguration>"
)
LIFECYCLE = "<LifecycleConfiguration><Rule><Status>Enabled</Status><Filter/><Expiration><Days>900</Days></Expiration></Rule></LifecycleConfiguration>"


def kind_of(key: bytes) -> str:
    return next((name for name, path in KINDS if re.fullmatch(path.replace("*", "[^/]+").encode(), key)), f"data {key[5:6].hex()}")


def run_sweepers() -> None:
    for worker in SWEEPERS:
        admin("POST", f"/workers/{worker}/run")


class Deletion(unittest.TestCase):
    def furnish(self, scene: Scene) -> None:
        scene.fill("$queue $function $upload $backup $logged $snapshot")
        queue_arn = "arn:aws:sqs:us-east-1:$account:$queue_name"
        scene.call("sqs", "SetQueueAttributes", QueueUrl="$queue", Attributes={"RedrivePolicy": f'{{"deadLetterTargetArn": "{queue_arn}"}}'})
        scene.call("sqs", "StartMessageMoveTask", SourceArn=queue_arn)
        scene.s3("GET /$bucket/dir/canarykey")
        scene.s3("PUT /$bucket?lifecycle", body=LIFECYCLE)
        scene.s3("POST /$bucket/$archived?restore", body="<RestoreRequest><Days>1</Days></RestoreRequest>")
        scene.s3("PUT /$empty?policy", body=policy(allow("s3:PutObject", "arn:aws:s3:::$empty/*") | {"Principal": {"Service": "s3.amazonaws.com"}}))
        scene.s3("PUT /$bucket?inventory&id=daily", body=INVENTORY)
        scene.s3(f"PUT /$bucket/canaryreplica?{FOREIGN}", REPLICA)
        scene.s3(f"DELETE /$bucket/canaryreplica?{FOREIGN}", REPLICA)
        scene.s3("PUT /$new")
        admin("POST", scene.fill("/v1/replication/$new"), {"url": f"{ENDPOINT}/replicas", "access_key_id": ROOT.key_id, "secret_access_key": ROOT.secret})

        # The webhook is down, so the events stay in the feed after the bucket is gone.
        scene.operate("POST", "/v1/event-targets/hook", to=Webhook(lambda: 503).url)
        rule = "<TopicConfiguration><Topic>arn:aws:sns:us-east-1:$account:hook</Topic><Event>s3:ObjectCreated:*</Event></TopicConfiguration>"
        scene.s3("PUT /$empty?notification", {"x-amz-skip-destination-validation": "true"}, f"<NotificationConfiguration>{rule}</NotificationConfiguration>")
        scene.s3("PUT /$empty/canaryevent")

        table = "arn:aws:dynamodb:us-east-1:$account:table/$table"
        scene.call("dynamodb", "PutResourcePolicy", ResourceArn=table, Policy=policy(allow("dynamodb:GetItem", table) | {"Principal": {"AWS": NUMBER}}))
        scene.call("dynamodb", "TransactWriteItems", ClientRequestToken="once", TransactItems=[{"Put": {"TableName": "$table", "Item": {"id": {"S": "two"}}}}])
        scene.call("dynamodb", "ExportTableToPointInTime", TableArn=table, S3Bucket="$empty")
        scene.state()

        export = archive(svcaccts={"canaryimport": {"parent": scene.root.key_id, "secretKey": "not-a-secret"}})
        send(s3_request("PUT /minio/admin/v3/import-iam", body=export).sign(scene.root))
        scene.new_user("ann")
        scene.operate("POST", "/v1/operators", kind="user", name="ann")
        scene.operate("POST", "/v1/operators", kind="root")
        scene.operate("POST", "/v1/kms/keys/app")
        scene.operate("POST", "/v1/rotations")
        admin("POST", f"/v1/tenants/{NUMBER}/settings", {"email": "canary@example.com"})
        admin("POST", f"/v1/tenants/{NUMBER}/quota", {"size": "1GB"})
        run_sweepers()

    def attempt(self, scene: Scene) -> str:
        """Tries the deletion without the last key. Returns the refusal, after which the scene has a key again."""
        for key in admin("GET", f"/v1/keys?tenant={NUMBER}"):
            admin("DELETE", f"/v1/keys/{key['id']}")
        done = SITE.run("tenant", "delete", NUMBER)
        if done.returncode == 0:
            return ""
        scene.root = scene.new_root_key()
        self.assertEqual(scene.call("sqs", "ListQueues")["QueueUrls"], [scene["queue"]], "a refusal removes nothing")
        return done.stderr

    def empty_and_delete(self, scene: Scene) -> None:
        jobs = scene.call("sqs", "CreateQueue", QueueName="jobs")
        scene.call("sqs", "SendMessage", **jobs, MessageBody="job")
        self.assertIn("queues that clients have sent to", SITE.run("tenant", "delete", NUMBER).stderr)
        scene.call("sqs", "DeleteQueue", **jobs)
        self.assertIn("access keys", SITE.run("tenant", "delete", NUMBER).stderr)
        self.assertIn("has buckets", self.attempt(scene))
        scene.s3("DELETE /$bucket", {"x-tigris-snapshot-version": scene["snapshot"]})
        scene.s3("DELETE /$new")
        for bucket in elements("Name", scene.s3("GET /")):
            scene.s3(f"DELETE /{bucket}", {"x-minio-force-delete": "true"})
        scene.call("dynamodb", "DeleteTable", TableName="$table")
        scene.state()
        with self.subTest("the bucket that the tenant cannot see"):
            self.assertIn("has backups of tables", self.attempt(scene))
        for backup in scene.backups():
            scene.call("dynamodb", "DeleteBackup", BackupArn=backup["BackupArn"])

        def only_users_block() -> bool:
            run_sweepers()
            return "has users" in self.attempt(scene)

        wait_for(only_users_block, lambda: self.attempt(scene))
        scene.operate("DELETE", "/v1/users/ann", forced=True)
        self.assertEqual(self.attempt(scene), "")

    def test_nothing_is_left(self) -> None:
        before = all_records(SITE)
        scene = Scene(NUMBER)
        self.furnish(scene)
        furnished = {kind_of(key) for key in all_records(SITE).keys() - before.keys()}
        untested = {name for name, _ in KINDS} - furnished - KEPT - OF_THE_CLUSTER - PASSING - OF_A_PAIR
        self.assertFalse(untested, "give the tenant such a record, or list the kind at the top of this file")
        self.empty_and_delete(scene)
        SITE.s3.delete_bucket(Bucket="replicas")
        mention = re.compile(f"{NUMBER}|canary|{scene.name}".encode())

        def is_leftover(key: bytes, value: bytes) -> bool:
            is_new = key not in before and kind_of(key) not in OF_THE_CLUSTER and ROOT.key_id.encode() not in key
            return kind_of(key) not in KEPT and (is_new or bool(mention.search(key + value)))

        def leftovers() -> list[tuple[str, bytes]]:
            run_sweepers()
            return [(kind_of(key), key) for key, value in all_records(SITE).items() if is_leftover(key, value)]

        wait_for(lambda: not leftovers(), leftovers)
        successor = Scene(NUMBER)
        self.assertFalse(successor.call("sqs", "ListQueues").get("QueueUrls"))
        self.assertFalse(successor.call("dynamodb", "ListExports")["ExportSummaries"])


main()
