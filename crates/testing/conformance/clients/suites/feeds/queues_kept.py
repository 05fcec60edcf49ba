"""Queues across an upgrade, a rotation of the keyring, a restore and a change of the store. Each class is a step."""

import json
import os
import unittest
import urllib.request
from typing import Any

from harness.cases import Case, main
from harness.common import ENDPOINT, MIB
from harness.feeds import Site, client, wait_for

SQS = client("sqs", ENDPOINT)
LONG = "long message " * 400
ATTRIBUTES = {"raw": {"DataType": "Binary", "BinaryValue": b"\0\xff"}}
DENY = {"Effect": "Deny", "Principal": "*", "Action": "sqs:PurgeQueue", "Resource": "*"}


def create(name: str, **attributes: str) -> str:
    return SQS.create_queue(QueueName=name, Attributes=attributes)["QueueUrl"]


def url_of(name: str) -> str:
    return SQS.get_queue_url(QueueName=name)["QueueUrl"]


def attributes_of(url: str) -> dict[str, str]:
    return SQS.get_queue_attributes(QueueUrl=url, AttributeNames=["All"])["Attributes"]


def redrive_to(url: str) -> str:
    return json.dumps({"deadLetterTargetArn": attributes_of(url)["QueueArn"], "maxReceiveCount": 1})


def receive(url: str, visibility_s: int = 0) -> list[Any]:
    wishes = {"MaxNumberOfMessages": 10, "MessageAttributeNames": ["All"], "MessageSystemAttributeNames": ["All"]}
    return SQS.receive_message(QueueUrl=url, VisibilityTimeout=visibility_s, **wishes).get("Messages", [])


class BeforeFinalize(Case):
    def test_a_queue_takes_events_and_nothing_of_format_4(self) -> None:
        url = create("events", MaximumMessageSize="1024", SqsManagedSseEnabled="false", DelaySeconds="0")
        rules = {"QueueConfigurations": [{"QueueArn": attributes_of(url)["QueueArn"], "Events": ["s3:ObjectCreated:*"]}]}
        self.s3.put_bucket_notification_configuration(Bucket=self.bucket, NotificationConfiguration=rules)
        iam = client("iam", ENDPOINT)
        iam.create_user(UserName="worker")
        for attempt in [
            lambda: SQS.send_message(QueueUrl=url, MessageBody="job"),
            lambda: SQS.purge_queue(QueueUrl=url),
            lambda: SQS.tag_queue(QueueUrl=url, Tags={"team": "a"}),
            lambda: create("new", Policy=json.dumps({"Statement": DENY})),
            lambda: create("new", RedrivePolicy=redrive_to(url)),
            lambda: create("new", DelaySeconds="1"),
            lambda: create("new", SqsManagedSseEnabled="true"),
            lambda: iam.attach_user_policy(UserName="worker", PolicyArn="arn:aws:iam::aws:policy/AmazonSQSFullAccess"),
        ]:
            self.assertRaisesRegex(Exception, "upgrade finalize", attempt)
        self.assertEqual(attributes_of(url)["SqsManagedSseEnabled"], "false")
        self.assertFalse([row for row in Site(ENDPOINT, os.environ["UC_META"]).ask("usage")["rows"] if row["queue"]])


class AfterFinalize(unittest.TestCase):
    def test_the_queue_of_format_3_keeps_its_event_and_takes_messages(self) -> None:
        url = create("events", MaximumMessageSize="1024", SqsManagedSseEnabled="false", DelaySeconds="0")
        SQS.send_message(QueueUrl=url, MessageBody="job")
        self.assertEqual([message["Attributes"]["SenderId"] == "s3.amazonaws.com" for message in receive(url)], [True, False])


class Fill(unittest.TestCase):
    """It also wrote `format-4.tar.xz`, so `Verify` must keep to these contents."""

    def test_each_kind_of_record_is_stored(self) -> None:
        fortnight = {"MessageRetentionPeriod": "1209600"}
        dead = create("dead", **fortnight, RedriveAllowPolicy=json.dumps({"redrivePermission": "allowAll"}))
        url = create("kept", **fortnight, RedrivePolicy=redrive_to(dead))
        SQS.send_message(QueueUrl=url, MessageBody="purged")
        SQS.purge_queue(QueueUrl=url)
        SQS.send_message(QueueUrl=url, MessageBody="dead letter")
        self.assertEqual([len(receive(url)), len(receive(url))], [1, 0])
        SQS.set_queue_attributes(QueueUrl=url, Attributes={"RedrivePolicy": "", "Policy": json.dumps({"Statement": DENY})})
        SQS.tag_queue(QueueUrl=url, Tags={"team": "a"})
        entries = [{"MessageBody": "short", "MessageAttributes": ATTRIBUTES}, {"MessageBody": LONG}, {"MessageBody": "late", "DelaySeconds": 900}]
        SQS.send_message_batch(QueueUrl=url, Entries=[entry | {"Id": str(number)} for number, entry in enumerate(entries)])
        create("source", DelaySeconds="5", RedrivePolicy=redrive_to(dead))


class Verify(unittest.TestCase):
    def test_what_fill_has_stored_is_there(self) -> None:
        url = url_of("kept")
        found = [(message["Body"], message.get("MessageAttributes")) for message in receive(url)]
        self.assertCountEqual(found, [("short", ATTRIBUTES), (LONG, None)])
        self.assertEqual(attributes_of(url)["ApproximateNumberOfMessagesDelayed"], "1")
        self.assertEqual(SQS.list_queue_tags(QueueUrl=url)["Tags"], {"team": "a"})
        self.assertRaisesRegex(Exception, "AccessDenied", SQS.purge_queue, QueueUrl=url)
        [moved] = receive(url_of("dead"))
        self.assertEqual((moved["Body"], moved["Attributes"]["DeadLetterQueueSourceArn"]), ("dead letter", attributes_of(url)["QueueArn"]))
        self.assertEqual(SQS.list_dead_letter_source_queues(QueueUrl=url_of("dead"))["queueUrls"], [url_of("source")])


class LargestBatches(unittest.TestCase):
    def test_the_store_takes_the_most_bytes_and_the_most_operations(self) -> None:
        dead = create("large-dead")
        url = create("large", MaximumMessageSize=str(MIB), RedrivePolicy=redrive_to(dead))
        for bodies in (["é" * (MIB // 2)], [str(number) * (MIB // 10) for number in range(10)]):
            entries = [{"Id": str(number), "MessageBody": body} for number, body in enumerate(bodies)]
            self.assertFalse(SQS.send_message_batch(QueueUrl=url, Entries=entries).get("Failed"))
            self.assertEqual([len(receive(url)), len(receive(url))], [len(bodies), 0])
            moved = receive(dead, 600)
            self.assertTrue([message["Body"] for message in moved] == bodies)
            for message in moved:
                SQS.delete_message(QueueUrl=dead, ReceiptHandle=message["ReceiptHandle"])


class Full(unittest.TestCase):
    """The server needs `--queue-limit=2MiB`."""

    def test_a_full_queue_refuses_the_sender_until_a_message_is_deleted(self) -> None:
        url = create("full", MaximumMessageSize=str(MIB))
        for _ in range(2):
            SQS.send_message(QueueUrl=url, MessageBody="x" * MIB)
        self.assertRaisesRegex(SQS.exceptions.OverLimit, "the queue full is full", SQS.send_message, QueueUrl=url, MessageBody="x")
        site = Site(ENDPOINT, os.environ["UC_META"])
        wait_for(lambda: "queue full of tenant" in site.run("status").stdout, lambda: site.run("status"))
        status = site.ask("status")
        self.assertRegex(str(status["notes"]), "queue full of tenant .* holds 2.* MiB of at most 2.* MiB.*--queue-limit")
        self.assertNotIn("queue", str([status["problems"], status["warnings"]]))
        metrics = urllib.request.build_opener(urllib.request.ProxyHandler({})).open(os.environ["UC_ADMIN"] + "/metrics")
        self.assertRegex(metrics.read().decode(), r"\nundercroft_queues_nearly_full 1\b")
        SQS.delete_message(QueueUrl=url, ReceiptHandle=receive(url)[0]["ReceiptHandle"])
        SQS.send_message(QueueUrl=url, MessageBody="x")


class FullInEtcd(unittest.TestCase):
    """The server needs etcd, and no `--queue-limit`."""

    def test_a_queue_is_full_long_before_etcd(self) -> None:
        url = create("unread")
        for _ in range(64):
            SQS.send_message(QueueUrl=url, MessageBody="x" * MIB)
        self.assertRaisesRegex(SQS.exceptions.OverLimit, "64.* MiB", SQS.send_message, QueueUrl=url, MessageBody="x")
        SQS.purge_queue(QueueUrl=url)
        SQS.send_message(QueueUrl=url, MessageBody="x")


class Rotate(unittest.TestCase):
    def test_the_keyring_is_rotated(self) -> None:
        site = Site(ENDPOINT, os.environ["UC_META"])
        site.ask("key", "rotate", "--keyring")
        wait_for(lambda: site.ask("key", "rotations") == [], lambda: site.ask("key", "rotations"))


if __name__ == "__main__":
    main()
