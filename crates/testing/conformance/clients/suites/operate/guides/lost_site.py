"""The guide to a recovery: three machines with all features in use burn, and only the keyring and the second site remain."""

import json
import random
import re
import shutil
from typing import Any

from botocore.exceptions import ClientError
from harness.feeds import client, put_in_parts, versions
from harness.sigv4 import Identity

from suites.operate.operator_model.cluster import Cluster
from suites.operate.operator_model.machine import Machine, eventually, expect, free_url

from .page import Page
from .terminal import Terminal

BUCKET = "docs"
BYTES = random.Random(0).randbytes(5 * 1024 * 1024 + 70_000)
POLICY = {
    "Version": "2012-10-17",
    "Statement": [
        {"Effect": "Allow", "Action": ["s3:*", "dynamodb:*", "sqs:*"], "Resource": "*"},
        {"Effect": "Deny", "Action": "s3:PutObject", "Resource": f"arn:aws:s3:::{BUCKET}/closed/*"},
    ],
}
SETTINGS = ("get_bucket_tagging", "get_bucket_lifecycle_configuration", "get_object_lock_configuration", "get_bucket_notification_configuration")


class Application:
    """The clients of one key at one machine."""

    def __init__(self, machine: Machine, key: Identity) -> None:
        def connect(service: str, face: str) -> Any:
            return client(service, f"http://{machine.endpoint(face)}", key, attempts=10)

        self.s3 = connect("s3", "S3")
        self.iam = connect("iam", "S3")
        self.sqs = connect("sqs", "S3")
        self.tables = connect("dynamodb", "Tables")

    def objects(self) -> list[tuple[Any, ...]]:
        """Each version and marker, with all that a client can read of it."""
        found = []
        for key, version, *listed in versions(self.s3, BUCKET):
            _, etag, _ = listed
            if etag:
                name = {"Bucket": BUCKET, "Key": key, "VersionId": version}
                got = self.s3.get_object(**name)
                listed += [got["Body"].read(), got["Metadata"], got.get("ObjectLockLegalHoldStatus"), self.s3.get_object_tagging(**name)["TagSet"]]
            found.append((key, version, *listed))
        return found

    def settings(self) -> list[Any]:
        answers = [getattr(self.s3, name)(Bucket=BUCKET) for name in SETTINGS]
        return [{name: value for name, value in answer.items() if name != "ResponseMetadata"} for answer in answers]

    def items(self) -> list[str]:
        return sorted(item["k"]["S"] for item in self.tables.scan(TableName="orders", IndexName="by-v")["Items"])


def use_all_features(machine: Machine, root: Identity) -> Identity:
    """Returns the key of the application's user."""
    admin = Application(machine, root)
    admin.iam.create_user(UserName="app")
    admin.iam.put_user_policy(UserName="app", PolicyName="own", PolicyDocument=json.dumps(POLICY))
    made = admin.iam.create_access_key(UserName="app")["AccessKey"]
    s3 = admin.s3
    s3.create_bucket(Bucket=BUCKET, ObjectLockEnabledForBucket=True)
    s3.put_bucket_tagging(Bucket=BUCKET, Tagging={"TagSet": [{"Key": "team", "Value": "a"}]})
    rule = {"ID": "old", "Status": "Enabled", "Filter": {"Prefix": "tmp/"}, "Expiration": {"Days": 30}}
    s3.put_bucket_lifecycle_configuration(Bucket=BUCKET, LifecycleConfiguration={"Rules": [rule]})
    queue = admin.sqs.create_queue(QueueName="events")["QueueUrl"]
    arn = admin.sqs.get_queue_attributes(QueueUrl=queue, AttributeNames=["QueueArn"])["Attributes"]["QueueArn"]
    s3.put_bucket_notification_configuration(Bucket=BUCKET, NotificationConfiguration={"QueueConfigurations": [{"QueueArn": arn, "Events": ["s3:ObjectCreated:*"]}]})
    machine.ask("kms", "create", "named")
    machine.ask("quota", "set", "--bucket", BUCKET, "--size", "1GiB")
    s3.put_object(Bucket=BUCKET, Key="tiny", Body=BYTES[:10])
    s3.put_object(Bucket=BUCKET, Key="twice", Body=BYTES[:30_000], Tagging="a=b", Metadata={"note": "first"})
    s3.put_object(Bucket=BUCKET, Key="twice", Body=BYTES[1:200_000], ObjectLockLegalHoldStatus="ON")
    s3.put_object(Bucket=BUCKET, Key="kms", Body=BYTES[2:40_000], ServerSideEncryption="aws:kms", SSEKMSKeyId="named")
    put_in_parts(s3, BUCKET, "parts", [BYTES[: 5 << 20], BYTES[5 << 20 :]])
    s3.put_object(Bucket=BUCKET, Key="deleted", Body=BYTES[3:9_000])
    s3.delete_object(Bucket=BUCKET, Key="deleted")
    machine.ask("snapshot", "create", BUCKET, "monday")
    admin.tables.create_table(
        TableName="orders",
        BillingMode="PAY_PER_REQUEST",
        AttributeDefinitions=[{"AttributeName": name, "AttributeType": "S"} for name in "kv"],
        KeySchema=[{"AttributeName": "k", "KeyType": "HASH"}],
        GlobalSecondaryIndexes=[{"IndexName": "by-v", "KeySchema": [{"AttributeName": "v", "KeyType": "HASH"}], "Projection": {"ProjectionType": "ALL"}}],
        StreamSpecification={"StreamEnabled": True, "StreamViewType": "KEYS_ONLY"},
    )
    for number in range(5):
        admin.tables.put_item(TableName="orders", Item={"k": {"S": str(number)}, "v": {"S": "x"}})
    return Identity(made["AccessKeyId"], made["SecretAccessKey"], root.region)


def new_terminal(cluster: Cluster, name: str, places: dict[str, str]) -> Terminal:
    machine = Machine(cluster.folder / name, 2, {"url"}, "")
    cluster.machines.append(machine)
    return Terminal(machine, places | {"grpc://10.0.0.5:7400": free_url()})


def recover(page: Page, cluster: Cluster) -> None:
    cluster.found()
    second_site = cluster.add_second_site()
    first = cluster.machines[0]
    (key,) = json.loads(first.attempt("secret", "credentials"))["keys"]
    root = Identity(key["access_key_id"], key["secret_access_key"], "us-east-1")
    user = use_all_features(first, root)
    second_site.replicate(first, BUCKET)
    second_site.create_bucket("backups")

    safe = cluster.folder / "safe"
    safe.mkdir()
    shutil.copy(second_site.key_file, safe / "site-b.key")
    first.attempt("key", "save", safe / "keyring.json")
    backups = f"{second_site.url}/backups/east"
    first.stop()
    first.environment |= {"UNDERCROFT_BACKUP_TO": backups, "UNDERCROFT_BACKUP_KEY_FILE": str(second_site.key_file)}
    first.start()
    eventually(lambda: expect(backups in str((status := first.status())["backups"]), status))

    application = Application(first, user)
    items = application.items()
    assert len(items) == 5
    application.s3.put_object(Bucket=BUCKET, Key="later", Body=BYTES[4:50_000], Tagging="c=d")
    application.s3.delete_object(Bucket=BUCKET, Key="tiny")
    application.tables.put_item(TableName="orders", Item={"k": {"S": "later"}, "v": {"S": "x"}})
    second_site.catch_up(first)
    objects, settings = application.objects(), application.settings()

    places = {"https://s3.b.example.com/backups/east": backups, "/media/safe": str(safe), "/var/tmp": str(safe)}
    former, cluster.machines = cluster.machines, []
    try:
        shell = new_terminal(cluster, "new-1", places)
        at_second_site = second_site.contents()
        drill = shell.enter(page.commands("Rehearse", 0))
        assert "2 versions and delete markers from after the backup" in drill, drill
        assert second_site.contents() == at_second_site
    finally:
        for machine in former:
            machine.kill()
            shutil.rmtree(machine.home)

    said = shell.enter(page.commands("Rebuild a site", 1, 2))
    assert f"{second_site.url}/{BUCKET}" in said, "the targets are not listed"
    other = new_terminal(cluster, "new-2", places)
    other.enter(page.commands("Rebuild a site", 3), TOKEN=re.findall(r"uc1_[\w-]+", said)[0])
    shell.enter(page.commands("Rebuild a site", 4))
    shell.enter(page.commands("Finish", 1))
    application = Application(other.machine, user)
    assert application.objects() == objects
    assert (application.settings(), application.items()) == (settings, items)
    assert Application(shell.machine, root).iam.get_user(UserName="app")
    assert application.s3.head_object(Bucket=BUCKET, Key="kms")["SSEKMSKeyId"].endswith("named")
    assert application.sqs.receive_message(QueueUrl=application.sqs.get_queue_url(QueueName="events")["QueueUrl"])["Messages"]
    try:
        application.s3.put_object(Bucket=BUCKET, Key="closed/x", Body=b"")
        raise AssertionError("the user's Deny is lost")
    except ClientError as error:
        assert error.response["Error"]["Code"] == "AccessDenied", error
    shell.enter(page.commands("Finish", 3, 4))
    kept = shell.enter([f"undercroft snapshot list {BUCKET}", "undercroft quota list"])
    assert "monday" in kept and "1.0 GiB" in kept, kept
    cluster.ledger.verify(other.machine)
    assert second_site.contents() == at_second_site
