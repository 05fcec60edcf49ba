"""Walks the manual's list of what clients hold, through a change of roles and through a restore.

Each row has a probe. It prepares something, waits for the backup, takes hold of a value, waits for the event, and judges.
"""

import contextlib
import dataclasses
import enum
import json
import os
import time
from collections.abc import Callable, Generator
from pathlib import Path
from typing import Any

os.environ |= {"AWS_ACCESS_KEY_ID": "HELDVALUES", "AWS_SECRET_ACCESS_KEY": os.urandom(16).hex()}

from botocore.exceptions import ClientError
from harness.common import ROOT
from harness.feeds import client, wait_for
from harness.sigv4 import Identity
from harness.sites import MortalSite

MANUAL = Path(__file__).resolve().parents[6] / "docs/operate/metadata.md"


class Event(enum.Enum):
    RESTORE = enum.auto()
    SWITCHOVER = enum.auto()


@dataclasses.dataclass
class Clients:
    """The applications, whose address moves."""

    site: MortalSite
    event: Event

    def __post_init__(self) -> None:
        self.move_to(self.site)

    def move_to(self, site: MortalSite) -> None:
        self.site = site
        self.s3 = site.s3
        self.queues = client("sqs", site.endpoint)
        self.db = client("dynamodb", f"http://127.0.0.1:{site.ports['tables']}")
        self.streams = client("dynamodbstreams", f"http://127.0.0.1:{site.ports['tables']}")

    def table(self, name: str, **more: Any) -> Any:
        keys = {"KeySchema": [{"AttributeName": "k", "KeyType": "HASH"}], "AttributeDefinitions": [{"AttributeName": "k", "AttributeType": "S"}]}
        return self.db.create_table(TableName=name, BillingMode="PAY_PER_REQUEST", **keys, **more)["TableDescription"]

    def put_item(self, table: str, key: object) -> None:
        self.db.put_item(TableName=table, Item={"k": {"S": str(key)}})

    def bucket(self, name: str) -> None:
        self.s3.create_bucket(Bucket=name)
        self.s3.put_bucket_versioning(Bucket=name, VersioningConfiguration={"Status": "Enabled"})

    def queue(self, name: str) -> str:
        return str(self.queues.create_queue(QueueName=name)["QueueUrl"])

    def receive(self, queue: str) -> Any:
        """The next message."""
        return wait_for(lambda: self.queues.receive_message(QueueUrl=self.queue(queue)).get("Messages"), "a message")[0]

    def stream_start(self, table: str) -> dict[str, str]:
        arn = self.table(table, StreamSpecification={"StreamEnabled": True, "StreamViewType": "KEYS_ONLY"})["LatestStreamArn"]
        return {"StreamArn": arn, "ShardId": self.streams.describe_stream(StreamArn=arn)["StreamDescription"]["Shards"][0]["ShardId"]}


Probe = Generator[None, None, None]


def outcome(call: Callable[..., object], **members: Any) -> str:
    try:
        call(**members)
    except ClientError as error:
        return str(error.response["Error"]["Code"])
    return "ok"


def listing(it: Clients) -> Probe:
    it.bucket("listed")
    for key in "abcd":
        it.s3.put_object(Bucket="listed", Key=key, Body=b"")
    yield
    token = it.s3.list_objects_v2(Bucket="listed", MaxKeys=2)["NextContinuationToken"]
    page = it.s3.list_object_versions(Bucket="listed", MaxKeys=2)
    yield
    assert [found["Key"] for found in it.s3.list_objects_v2(Bucket="listed", ContinuationToken=token)["Contents"]] == ["c", "d"]
    rest = it.s3.list_object_versions(Bucket="listed", KeyMarker=page["NextKeyMarker"], VersionIdMarker=page["NextVersionIdMarker"])
    assert [found["Key"] for found in rest["Versions"]] == ["c", "d"]


def scan(it: Clients) -> Probe:
    it.table("scanned")
    for number in range(40):
        it.put_item("scanned", number)
    yield
    first = it.db.scan(TableName="scanned", Limit=5, Segment=0, TotalSegments=2)
    yield
    rest = it.db.scan(TableName="scanned", Segment=0, TotalSegments=2, ExclusiveStartKey=first["LastEvaluatedKey"])
    other = it.db.scan(TableName="scanned", Segment=1, TotalSegments=2)
    assert sorted(int(item["k"]["S"]) for page in (first, rest, other) for item in page["Items"]) == list(range(40))


def version(it: Clients) -> Probe:
    it.bucket("versions")
    name = {"Bucket": "versions", "Key": "key"}
    yield
    held = it.s3.put_object(**name, Body=b"held")
    yield
    assert it.s3.put_object(**name, Body=b"later")["VersionId"] != held["VersionId"]
    found = outcome(it.s3.get_object, **name, VersionId=held["VersionId"], IfMatch=held["ETag"])
    assert found == {Event.RESTORE: "NoSuchVersion", Event.SWITCHOVER: "ok"}[it.event]


def upload(it: Clients) -> Probe:
    it.bucket("uploads")
    name = {"Bucket": "uploads", "Key": "key"}
    yield
    held = it.s3.create_multipart_upload(**name)["UploadId"]
    yield
    it.s3.create_multipart_upload(**name)
    assert outcome(it.s3.upload_part, **name, UploadId=held, PartNumber=1, Body=b"") == "NoSuchUpload"


def sequencer(it: Clients) -> Probe:
    def of_next_put() -> str:
        version = it.s3.put_object(Bucket="watched", Key="key", Body=b"")["VersionId"]
        while True:
            message = it.receive("events")
            for record in json.loads(message["Body"]).get("Records", []):
                if record["s3"]["object"]["versionId"] == version:
                    return str(record["s3"]["object"]["sequencer"])

    it.bucket("watched")
    arn = it.queues.get_queue_attributes(QueueUrl=it.queue("events"), AttributeNames=["QueueArn"])["Attributes"]["QueueArn"]
    rule = {"QueueArn": arn, "Events": ["s3:ObjectCreated:*"]}
    it.s3.put_bucket_notification_configuration(Bucket="watched", NotificationConfiguration={"QueueConfigurations": [rule]})
    # Only this site counts these commits, so its revisions run ahead.
    for _ in range(300):
        it.queues.send_message(QueueUrl=it.queue("ballast"), MessageBody="x")
    yield
    held = of_next_put()
    yield
    assert of_next_put() > held


def policy_revision(it: Clients) -> Probe:
    arn = it.table("guarded")["TableArn"]

    def put(sid: str, **more: str) -> str:
        statement = {"Sid": sid, "Effect": "Deny", "Principal": "*", "Action": "dynamodb:DeleteItem", "Resource": arn}
        policy = json.dumps({"Version": "2012-10-17", "Statement": [statement]})
        return str(it.db.put_resource_policy(ResourceArn=arn, Policy=policy, **more)["RevisionId"])

    yield
    held = put("held")
    yield
    assert outcome(put, sid="stale", ExpectedRevisionId=held) == "PolicyNotFoundException"
    later = put("later")
    assert it.event == Event.SWITCHOVER or int(later) > int(held)
    assert outcome(put, sid="last", ExpectedRevisionId=later) == "ok"


def transaction_token(it: Clients) -> Probe:
    it.table("counted")
    key = {"TableName": "counted", "Key": {"k": {"S": "counter"}}}
    add = [{"Update": key | {"UpdateExpression": "ADD n :one", "ExpressionAttributeValues": {":one": {"N": "1"}}}}]
    yield
    it.db.transact_write_items(TransactItems=add, ClientRequestToken="held")
    yield
    it.db.transact_write_items(TransactItems=add, ClientRequestToken="held")
    assert it.db.get_item(**key, ConsistentRead=True)["Item"]["n"] == {"N": "1"}


def checkpoint(it: Clients) -> Probe:
    shard = it.stream_start("checkpointed")
    yield
    it.put_item("checkpointed", "held")
    start = it.streams.get_shard_iterator(**shard, ShardIteratorType="TRIM_HORIZON")["ShardIterator"]
    held = it.streams.get_records(ShardIterator=start)["Records"][0]["dynamodb"]["SequenceNumber"]
    yield
    it.put_item("checkpointed", "later")
    found = outcome(it.streams.get_shard_iterator, **shard, ShardIteratorType="AFTER_SEQUENCE_NUMBER", SequenceNumber=held)
    assert found == {Event.RESTORE: "TrimmedDataAccessException", Event.SWITCHOVER: "ResourceNotFoundException"}[it.event], found


def iterator(it: Clients) -> Probe:
    shard = it.stream_start("iterated")
    yield
    it.put_item("iterated", "held")
    held = it.streams.get_shard_iterator(**shard, ShardIteratorType="LATEST")["ShardIterator"]
    yield
    it.put_item("iterated", "later")
    if it.event == Event.SWITCHOVER:
        assert (found := outcome(it.streams.get_records, ShardIterator=held)) == "ResourceNotFoundException", found
    else:
        assert [record["dynamodb"]["Keys"]["k"]["S"] for record in it.streams.get_records(ShardIterator=held)["Records"]] == ["later"]


def receipt(it: Clients) -> Probe:
    it.queue("work")
    yield
    it.queues.send_message(QueueUrl=it.queue("work"), MessageBody="held")
    held = it.receive("work")["ReceiptHandle"]
    yield
    it.queues.send_message(QueueUrl=it.queue("work"), MessageBody="later")
    later = it.receive("work")["ReceiptHandle"]
    outcome(it.queues.delete_message, QueueUrl=it.queue("work"), ReceiptHandle=held)
    it.queues.change_message_visibility(QueueUrl=it.queue("work"), ReceiptHandle=later, VisibilityTimeout=0)
    assert it.receive("work")["Body"] == "later"


def backup_arn(it: Clients) -> Probe:
    it.table("saved")
    yield
    held = it.db.create_backup(TableName="saved", BackupName="monday")["BackupDetails"]["BackupArn"]
    yield
    assert it.db.create_backup(TableName="saved", BackupName="monday")["BackupDetails"]["BackupArn"] != held
    assert outcome(it.db.describe_backup, BackupArn=held) == "BackupNotFoundException"


def other_ids(it: Clients) -> Probe:
    def new_ids() -> list[str]:
        message = it.queues.send_message(QueueUrl=it.queue("ids"), MessageBody="x")
        return [it.site.ask("snapshot", "create", "frozen")["id"], message["MessageId"]]

    it.bucket("frozen")
    it.queue("ids")
    yield
    held = new_ids()
    yield
    assert not set(new_ids()) & set(held)
    assert str(held[0]) not in str(it.site.ask("snapshot", "list", "frozen"))


def recovery_time(it: Clients) -> Probe:
    it.table("logged")
    it.db.update_continuous_backups(TableName="logged", PointInTimeRecoverySpecification={"PointInTimeRecoveryEnabled": True})
    it.put_item("logged", "old")
    written = time.time()
    # The window of the other site begins later, and the server counts whole seconds.
    wait_for(lambda: time.time() > written + 2, "two seconds")
    yield
    it.put_item("logged", "held")
    held = {Event.RESTORE: time.time(), Event.SWITCHOVER: written}[it.event]
    yield
    found = outcome(it.db.restore_table_to_point_in_time, SourceTableName="logged", TargetTableName="back", RestoreDateTime=held)
    assert found == "InvalidRestoreTimeException", found


def temporary_key(it: Clients) -> Probe:
    yield
    held = client("sts", it.site.endpoint).get_session_token()["Credentials"]
    yield
    s3 = client("s3", it.site.endpoint, Identity(held["AccessKeyId"], held["SecretAccessKey"]), token=held["SessionToken"])
    assert ((found := outcome(s3.list_buckets)) == "ok") == (it.event == Event.RESTORE), found


# By the first column of the manual's list.
PROBES: dict[str, Callable[[Clients], Probe]] = {
    "a listing's marker or continuation token": listing,
    "a Scan's or Query's `LastEvaluatedKey`, a segment": scan,
    "an ETag or a version id": version,
    "an upload id": upload,
    "an event's `sequencer`": sequencer,
    "a table policy's `RevisionId`": policy_revision,
    "a transaction's `ClientRequestToken`": transaction_token,
    "a stream's checkpoint": checkpoint,
    "a shard iterator": iterator,
    "a receipt handle of a queue": receipt,
    "the ARN of a table's backup or export": backup_arn,
    "the id of a snapshot, job or message": other_ids,
    "a time for [point-in-time recovery](../tables/backups.md#point-in-time-recovery)": recovery_time,
    "a temporary key": temporary_key,
}


def listed_values() -> list[str]:
    table = MANUAL.read_text().split("| what a client holds |")[1].split("\n\n")[0]
    return [row.split(" | ")[0].removeprefix("| ") for row in table.splitlines()[2:]]


def pair_with(primary: MortalSite, standby: MortalSite) -> None:
    standby.ask("operator", "add", "--root")
    addresses = ("--to", standby.endpoint, "--own-url", primary.endpoint)
    primary.ask("site", "add", *addresses, "--key-file", "-", stdin=f"{ROOT.key_id}:{ROOT.secret}")
    wait_for(lambda: primary.ask("site", "status")["pair"]["loss_ms"] is not None, "the first copy")


def walk(event: Event) -> None:
    with contextlib.ExitStack() as stack:
        site = MortalSite(stack, 1)
        clients = Clients(site, event)
        probes = [probe(clients) for probe in PROBES.values()]
        for probe in probes:
            next(probe)
        if event == Event.RESTORE:
            site.back_up()
        else:
            standby = MortalSite(stack, 1)
            pair_with(site, standby)
        for probe in probes:
            next(probe)
        if event == Event.RESTORE:
            site.restore()
        else:
            wait_for(lambda: site.run("site", "switchover", "--yes").returncode == 0, lambda: site.ask("site", "status"))
            clients.move_to(standby)
        for probe in probes:
            assert not list(probe)


if __name__ == "__main__":
    assert listed_values() == list(PROBES), "each row of the manual needs a probe"
    for kind in Event:
        print(kind.name, flush=True)
        walk(kind)
