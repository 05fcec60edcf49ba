"""Bucket events with real receivers. The server needs `--allow-outbound=127.0.0.1 --lifecycle-day=1s --feed-limit=200`."""

import json
import os
import socket
import subprocess
import threading
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

from harness.cases import Case, main
from harness.common import ENDPOINT, OTHER, PART_MIN, data, unique
from harness.feeds import Site, Webhook, alias, client, installed, listens, put_in_parts, running, wait_for
from harness.sigv4 import Identity
from standardwebhooks import Webhook as Verifier
from standardwebhooks.webhooks import WebhookVerificationError

SITE = Site(ENDPOINT, os.environ.get("UC_META", "meta"))
CREATED = ["s3:ObjectCreated:*"]
ALL = [*CREATED, "s3:ObjectRemoved:*", "s3:ObjectTagging:*", "s3:LifecycleExpiration:*"]


def summary(record: Any) -> tuple[str, str]:
    return record["eventName"], record["s3"]["object"]["key"]


class EventCase(Case):
    def setUp(self) -> None:
        self.bucket, self.sqs = unique("events"), client("sqs", ENDPOINT)
        self.s3.create_bucket(Bucket=self.bucket)

    def route(self, arn: str, events: list[str], **filters: str) -> None:
        kind = "Topic" if ":sns:" in arn else "Queue"
        rule: dict[str, Any] = {"Id": "rule", f"{kind}Arn": arn, "Events": events}
        if filters:
            rule["Filter"] = {"Key": {"FilterRules": [{"Name": n.title(), "Value": v} for n, v in filters.items()]}}
        rules = {f"{kind}Configurations": [rule]}
        self.s3.put_bucket_notification_configuration(Bucket=self.bucket, NotificationConfiguration=rules)
        stored = self.s3.get_bucket_notification_configuration(Bucket=self.bucket)
        self.assertEqual(stored[f"{kind}Configurations"], [rule])

    def backlog(self) -> Any:
        return next(it for it in SITE.ask("event", "list") if it["bucket"] == self.bucket)

    def drain(self) -> None:
        wait_for(lambda: self.backlog()["pending"] == 0, self.backlog)


class Queues(EventCase):
    def setUp(self) -> None:
        super().setUp()
        self.url = self.sqs.create_queue(QueueName=self.bucket, Attributes={"VisibilityTimeout": "600"})["QueueUrl"]
        self.arn = self.attributes()["QueueArn"]

    def attributes(self) -> Any:
        return self.sqs.get_queue_attributes(QueueUrl=self.url, AttributeNames=["All"])["Attributes"]

    def receive(self, wait_s: int = 20, **more: Any) -> list[Any]:
        return self.sqs.receive_message(QueueUrl=self.url, WaitTimeSeconds=wait_s, **more).get("Messages", [])

    def take(self, count: int) -> list[Any]:
        records: list[Any] = []

        def has_all() -> bool:
            for message in self.receive(1, MaxNumberOfMessages=10):
                records.extend(json.loads(message["Body"]).get("Records", []))
                self.sqs.delete_message(QueueUrl=self.url, ReceiptHandle=message["ReceiptHandle"])
            return len(records) >= count

        wait_for(has_all, lambda: records)
        return sorted(records, key=lambda record: record["s3"]["object"]["sequencer"])

    def test_a_waiting_receiver_gets_no_event_after_it_has_lost_its_right(self) -> None:
        iam = client("iam", ENDPOINT)
        rule = {"Effect": "Allow", "Action": "sqs:ReceiveMessage", "Resource": "*"}
        iam.create_user(UserName=self.bucket)
        iam.put_user_policy(UserName=self.bucket, PolicyName="own", PolicyDocument=json.dumps({"Version": "2012-10-17", "Statement": [rule]}))
        made = iam.create_access_key(UserName=self.bucket)["AccessKey"]
        receiver = client("sqs", ENDPOINT, Identity(made["AccessKeyId"], made["SecretAccessKey"]))
        sent = threading.Event()
        receiver.meta.events.register("before-send", lambda **_: sent.set())
        with ThreadPoolExecutor() as pool:
            waiting = pool.submit(receiver.receive_message, QueueUrl=self.url, WaitTimeSeconds=20)
            self.assertTrue(sent.wait(60))
            # A whole poll of the owner passes, so the other one is waiting too.
            self.assertEqual(self.receive(1), [])
            iam.delete_user_policy(UserName=self.bucket, PolicyName="own")
            self.route(self.arn, CREATED)
            self.assertIn("AccessDenied", str(waiting.exception()))
        self.assertIn("s3:TestEvent", self.receive()[0]["Body"])

    def test_each_kind_of_change_arrives_in_the_form_of_aws(self) -> None:
        name = {"Bucket": self.bucket, "Key": "in/a b+é.txt"}
        self.s3.put_bucket_versioning(Bucket=self.bucket, VersioningConfiguration={"Status": "Enabled"})
        self.route(self.arn, ALL, prefix="in/", suffix=".txt")
        self.put("out/a.txt")
        self.put("in/a.jpg")
        stored = self.put(name["Key"], b"hello")
        with self.refused(412, "PreconditionFailed"):
            self.put(name["Key"], b"other", IfNoneMatch="*")
        self.s3.copy_object(Bucket=self.bucket, Key="in/copy.txt", CopySource=name)
        put_in_parts(self.s3, self.bucket, "in/parts.txt", [data(PART_MIN), b"end"])
        self.s3.put_object_tagging(**name, Tagging={"TagSet": [{"Key": "a", "Value": "b"}]})
        self.s3.delete_object_tagging(**name)
        self.s3.delete_object(**name)
        self.s3.delete_objects(
            Bucket=self.bucket, Delete={"Objects": [{"Key": name["Key"], "VersionId": stored["VersionId"]}]}
        )
        records, key = self.take(7), "in/a+b%2B%C3%A9.txt"
        expected = [("ObjectCreated:Put", key), ("ObjectCreated:Copy", "in/copy.txt")]
        expected += [("ObjectCreated:CompleteMultipartUpload", "in/parts.txt")]
        expected += [
            (f"Object{it}", key)
            for it in ("Tagging:Put", "Tagging:Delete", "Removed:DeleteMarkerCreated", "Removed:Delete")
        ]
        self.assertEqual([summary(record) for record in records], expected)
        found = records[0]["s3"]["object"]
        self.assertEqual(
            (found["size"], f'"{found["eTag"]}"', found["versionId"]), (5, stored["ETag"], stored["VersionId"])
        )
        self.assertEqual(records[0]["responseElements"]["x-amz-request-id"], stored["ResponseMetadata"]["RequestId"])
        self.assertEqual(records[0]["requestParameters"]["sourceIPAddress"], "127.0.0.1")

    def test_an_expiry_has_an_event(self) -> None:
        self.route(self.arn, ["s3:LifecycleExpiration:*"])
        self.put("old")
        rule = {"Status": "Enabled", "Filter": {}, "Expiration": {"Days": 1}}
        self.s3.put_bucket_lifecycle_configuration(Bucket=self.bucket, LifecycleConfiguration={"Rules": [rule]})
        self.assertEqual([summary(record) for record in self.take(1)], [("LifecycleExpiration:Delete", "old")])

    def test_a_restore_has_three_events(self) -> None:
        self.route(self.arn, ["s3:ObjectRestore:*"])
        self.put("cold", data(20_000), StorageClass="GLACIER")
        self.s3.restore_object(Bucket=self.bucket, Key="cold", RestoreRequest={"Days": 1})
        expected = [(f"ObjectRestore:{it}", "cold") for it in ("Post", "Completed", "Delete")]
        records = self.take(3)
        self.assertEqual([summary(record) for record in records], expected)
        self.assertEqual([it["eventVersion"] for it in records], ["2.1", "2.1", "2.3"])
        restore = records[1]["glacierEventData"]["restoreEventData"]
        self.assertEqual(restore["lifecycleRestoreStorageClass"], "GLACIER")
        self.assertTrue(records[0]["eventTime"] < restore["lifecycleRestorationExpiryTime"] <= records[2]["eventTime"])

    def test_a_transition_names_the_new_class(self) -> None:
        self.route(self.arn, ["s3:LifecycleTransition"])
        self.put("old", data(200_000))
        rule = {"Status": "Enabled", "Filter": {}, "Transitions": [{"Days": 1, "StorageClass": "GLACIER"}]}
        self.s3.put_bucket_lifecycle_configuration(Bucket=self.bucket, LifecycleConfiguration={"Rules": [rule]})
        [record] = self.take(1)
        self.assertEqual(record["lifecycleEventData"], {"transitionEventData": {"destinationStorageClass": "GLACIER"}})

    def test_a_message_is_hidden_until_it_is_deleted_or_its_time_ends(self) -> None:
        self.route(self.arn, CREATED)
        [first] = wait_for(self.receive, "the test event")
        self.assertEqual(json.loads(first["Body"])["Event"], "s3:TestEvent")
        self.assertEqual((self.receive(0), self.attributes()["ApproximateNumberOfMessagesNotVisible"]), ([], "1"))
        self.sqs.change_message_visibility(QueueUrl=self.url, ReceiptHandle=first["ReceiptHandle"], VisibilityTimeout=1)
        [again] = wait_for(lambda: self.receive(AttributeNames=["All"]), "its return")
        self.assertEqual(
            (again["MessageId"], again["Attributes"]["ApproximateReceiveCount"]), (first["MessageId"], "2")
        )
        self.sqs.delete_message_batch(QueueUrl=self.url, Entries=[{"Id": "a", "ReceiptHandle": again["ReceiptHandle"]}])
        counts = self.attributes()
        self.assertEqual([counts[f"ApproximateNumberOfMessages{it}"] for it in ("", "NotVisible")], ["0", "0"])

    def test_a_queue_is_its_tenants_alone(self) -> None:
        stranger, theirs = client("sqs", ENDPOINT, OTHER), client("s3", ENDPOINT, OTHER)
        self.assertIn(self.url, self.sqs.list_queues()["QueueUrls"])
        self.assertNotIn(self.url, stranger.list_queues().get("QueueUrls", []))
        with self.assertRaisesRegex(Exception, "AccessDenied|NonExistentQueue"):
            stranger.receive_message(QueueUrl=self.url)
        with self.assertRaisesRegex(Exception, "AccessDenied"):
            stranger.send_message(QueueUrl=self.url, MessageBody="x")
        theirs.create_bucket(Bucket=f"{self.bucket}-x")
        rules = {"QueueConfigurations": [{"QueueArn": self.arn, "Events": CREATED}]}
        with self.refused(400, "InvalidArgument"):
            theirs.put_bucket_notification_configuration(Bucket=f"{self.bucket}-x", NotificationConfiguration=rules)
        self.sqs.delete_queue(QueueUrl=self.url)
        with self.assertRaises(self.sqs.exceptions.QueueDoesNotExist):
            self.sqs.get_queue_url(QueueName=self.bucket)
        with self.refused(400, "InvalidArgument"):
            self.route(self.arn, CREATED)


class Webhooks(EventCase):
    def test_requests_are_signed_and_can_be_replayed(self) -> None:
        hook = Webhook()
        target = SITE.ask("event", "add", self.bucket, "--to", hook.url)
        self.route(target["arn"], CREATED)
        self.put("a")
        self.drain()
        headers, body = hook.requests[0]
        verifier = Verifier(target["signing_secret"])
        self.assertEqual(summary(verifier.verify(body, headers)["Records"][0]), ("ObjectCreated:Put", "a"))
        with self.assertRaises(WebhookVerificationError):
            verifier.verify(body.replace(b"Put", b"Cut"), headers)
        before = len(hook.requests)
        self.assertEqual(SITE.ask("event", "replay", self.bucket, "--since", "1h")[0]["changes"], 1)
        wait_for(lambda: len(hook.requests) > before, "the replay")
        self.assertEqual((hook.requests[-1][0]["webhook-id"], hook.requests[-1][1]), (headers["webhook-id"], body))

    def test_a_dead_target_fails_no_write_and_health_names_its_gap(self) -> None:
        hook = Webhook(lambda: 503)
        self.route(SITE.ask("event", "add", self.bucket, "--to", hook.url)["arn"], CREATED)
        for number in range(260):
            self.put(f"{number:03}")
        wait_for(lambda: self.backlog()["pending"] <= 200 and "503" in (self.backlog()["error"] or ""), self.backlog)
        wait_for(lambda: f"{self.bucket} has lost the events" in SITE.run("status").stdout, lambda: SITE.run("status"))
        hook.answer = lambda: 200
        self.drain()
        arrived = {record["s3"]["object"]["key"] for record in hook.records()}
        self.assertLessEqual({f"{number:03}" for number in range(self.backlog()["dropped"], 260)}, arrived)

    def test_the_right_to_create_changes_no_topic_or_queue(self) -> None:
        iam = client("iam", ENDPOINT)
        name = self.bucket
        rule = {"Effect": "Allow", "Action": ["sns:CreateTopic", "sqs:CreateQueue"], "Resource": "*"}
        iam.create_user(UserName=name)
        iam.put_user_policy(UserName=name, PolicyName="own", PolicyDocument=json.dumps({"Version": "2012-10-17", "Statement": [rule]}))
        made = iam.create_access_key(UserName=name)["AccessKey"]
        key = Identity(made["AccessKeyId"], made["SecretAccessKey"])
        creator = client("sns", ENDPOINT, key)
        first = {"push-endpoint": Webhook().url}
        moved = {"push-endpoint": first["push-endpoint"] + "/moved"}
        self.assertEqual(*(creator.create_topic(Name=name, Attributes=first)["TopicArn"] for _ in range(2)))
        for other in (moved, first | {"bearer-token": "t"}):
            with self.assertRaisesRegex(Exception, "AccessDenied|AuthorizationError"):
                creator.create_topic(Name=name, Attributes=other)
        root = client("sns", ENDPOINT)
        root.create_topic(Name=name, Attributes=moved)
        root.delete_topic(TopicArn=creator.create_topic(Name=name, Attributes=moved)["TopicArn"])
        url = self.sqs.create_queue(QueueName=name)["QueueUrl"]
        with self.assertRaisesRegex(Exception, "exists with the same name and a different value"):
            client("sqs", ENDPOINT, key).create_queue(QueueName=name, Attributes={"VisibilityTimeout": "1"})
        self.sqs.delete_queue(QueueUrl=url)

    def test_a_tenants_webhook_needs_a_public_or_a_listed_address(self) -> None:
        sns, hook = client("sns", ENDPOINT), Webhook()
        # The guard refuses these before any connection.
        for url in (
            "https://10.1.2.3/x",
            "https://192.168.0.1/x",
            "https://127.0.0.2/x",
            "https://[::1]/x",
            "nats://127.0.0.1/x",
        ):
            with self.assertRaisesRegex(Exception, "private|loopback|only the operator"):
                sns.create_topic(Name=self.bucket, Attributes={"push-endpoint": url})
        arn = sns.create_topic(Name=self.bucket, Attributes={"push-endpoint": hook.url, "bearer-token": "t"})[
            "TopicArn"
        ]
        self.assertIn({"TopicArn": arn}, sns.list_topics()["Topics"])
        self.route(arn, CREATED)
        self.put("a")
        headers, body = wait_for(lambda: hook.requests, "the event")[0]
        Verifier(sns.get_topic_attributes(TopicArn=arn)["Attributes"]["signing-secret"]).verify(body, headers)
        self.assertEqual(headers["authorization"], "Bearer t")


def jetstream(port: int, subject: str, question: Any) -> Any:
    """One request to JetStream's API."""
    body = json.dumps(question)
    with socket.create_connection(("127.0.0.1", port), timeout=60) as line:
        line.sendall(
            f'CONNECT {{"auth_token":"t0ken"}}\r\nSUB box 1\r\nPUB $JS.API.{subject} box {len(body)}\r\n{body}\r\n'.encode()
        )
        answers = line.makefile()
        next(it for it in answers if it.startswith("MSG"))
        return json.loads(next(answers))


class Nats(EventCase):
    def test_a_stream_gets_each_event_once_across_a_restart_of_its_server(self) -> None:
        port = int(os.environ["UC_FREE_PORT"])
        words = ["nats-server", "-js", "-sd", "nats", "-a", "127.0.0.1", "-p", str(port), "--auth", "t0ken"]
        add = ["event", "add", self.bucket, "--to", f"nats://127.0.0.1:{port}/uploads.new", "--token-file", "-"]
        with running(*words, log="nats.log"):
            wait_for(lambda: listens(port), "NATS")
            self.assertIn("no JetStream stream", SITE.run(*add, stdin="t0ken").stderr)
            self.assertIn("Authorization", SITE.run(*add, stdin="wrong").stderr)
            jetstream(port, "STREAM.CREATE.s", {"name": "s", "subjects": ["uploads.>"], "duplicate_window": 10**12})
            self.route(SITE.ask(*add, stdin="t0ken\r\n")["arn"], CREATED)
            self.put("before")
            self.drain()
        for number in range(20):
            self.put(f"during-{number}")
        wait_for(lambda: self.backlog()["error"], "the failure")
        with running(*words, log="nats.log"):
            self.drain()
            self.assertEqual(jetstream(port, "STREAM.INFO.s", {})["state"]["messages"], 21)
            SITE.ask("event", "replay", self.bucket, "--since", "1h")
            self.drain()
            self.assertEqual(jetstream(port, "STREAM.INFO.s", {})["state"]["messages"], 21)


class Mc(EventCase):
    def test_watch_follows_a_bucket_without_rules(self) -> None:
        def seen() -> list[tuple[str, str]]:
            lines = Path("watch.log").read_text().split("\n")[:-1]
            events = [json.loads(line).get("events") for line in lines if line.startswith("{")]
            return [(it["type"], it["path"].rpartition(f"{self.bucket}/")[2]) for it in events if it]

        with running("mc", "--json", "watch", f"uc/{self.bucket}", log="watch.log", MC_HOST_uc=alias(ENDPOINT)):
            wait_for(lambda: self.put("probe") and seen(), Path("watch.log").read_text)
            self.put("a b", b"x")
            self.s3.delete_object(Bucket=self.bucket, Key="a b")
            expected = [("s3:ObjectCreated:Put", "a b"), ("s3:ObjectRemoved:Delete", "a b")]
            wait_for(lambda: seen()[-2:] == expected, seen)

    def test_event_add_gives_minios_form_of_the_message(self) -> None:
        hook = Webhook()
        arn = SITE.ask("event", "add", self.bucket, "--to", hook.url)["minio_arn"]
        command = [
            installed("mc"),
            "event",
            "add",
            f"uc/{self.bucket}",
            arn,
            "--event",
            "put,delete",
            "--suffix",
            ".jpg",
        ]
        subprocess.run(command, env=os.environ | {"MC_HOST_uc": alias(ENDPOINT)}, check=True, capture_output=True)
        self.s3.put_object(Bucket=self.bucket, Key="d/a b.jpg", ContentType="image/jpeg")
        message = json.loads(wait_for(lambda: hook.requests, "the event")[0][1])
        self.assertEqual((message["EventName"], message["Key"]), ("s3:ObjectCreated:Put", f"{self.bucket}/d/a b.jpg"))
        described = message["Records"][0]["s3"]["object"]
        self.assertEqual((described["key"], described["contentType"]), ("d%2Fa+b.jpg", "image/jpeg"))


if __name__ == "__main__":
    main()
