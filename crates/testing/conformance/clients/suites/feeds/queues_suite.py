"""Standard queues through boto3, and through the form encoding of older SDKs. The server needs a second account."""

import contextlib
import hashlib
import json
import os
import struct
import urllib.parse
from collections.abc import Iterator
from typing import Any
from xml.etree import ElementTree

from botocore.auth import SigV4QueryAuth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials
from botocore.exceptions import ClientError
from harness.cases import Case, main
from harness.common import ENDPOINT, HOST, KIB, OTHER, OTHER_ACCOUNT, REGION, ROOT, unique
from harness.feeds import Site, client, wait_for
from harness.sigv4 import Identity, Request, Response, ask

SITE = Site(ENDPOINT, os.environ.get("UC_META", "meta"))
SQS = client("sqs", ENDPOINT)
STRANGER = client("sqs", ENDPOINT, OTHER)
IAM = client("iam", ENDPOINT)
BODY = "<a b='c'>&amp; \"é\" 🦀 + %20\r\n\t</a> "
ATTRIBUTES = {
    "trace.id": {"DataType": "String.custom", "StringValue": "<é>"},
    "Zeroes": {"DataType": "Number", "StringValue": "-001.50e3"},
    "raw": {"DataType": "Binary", "BinaryValue": b"\0\xff\xfe"},
}
TRACE = {"AWSTraceHeader": {"DataType": "String", "StringValue": "Root=1-5759e988-bd862e3fe1be46a994272793"}}


def md5(text: str) -> str:
    return hashlib.md5(text.encode()).hexdigest()


def attributes_md5(attributes: dict[str, Any]) -> str:
    """As the developer guide of SQS defines it."""
    digest = hashlib.md5()
    for name, attribute in sorted(attributes.items()):
        value = attribute.get("BinaryValue") or attribute["StringValue"].encode()
        for text in (name.encode(), attribute["DataType"].encode()):
            digest.update(struct.pack(">I", len(text)) + text)
        digest.update(struct.pack(">BI", 2 if "BinaryValue" in attribute else 1, len(value)) + value)
    return digest.hexdigest()


def policy(*statements: dict[str, Any]) -> str:
    return json.dumps({"Version": "2012-10-17", "Statement": list(statements)})


def post(path: str, headers: dict[str, str], body: bytes) -> Response:
    return ask(HOST, Request("POST", path, (), headers, body, host=HOST).sign(Identity(ROOT.key_id, ROOT.secret, REGION, "sqs")))


class QueueCase(Case):
    def setUp(self) -> None:
        self.name = unique("jobs")
        self.url = SQS.create_queue(QueueName=self.name)["QueueUrl"]
        self.arn = self.attributes()["QueueArn"]
        self.account = self.arn.split(":")[4]

    def attributes(self) -> dict[str, str]:
        return SQS.get_queue_attributes(QueueUrl=self.url, AttributeNames=["All"])["Attributes"]

    def set(self, **attributes: str) -> None:
        SQS.set_queue_attributes(QueueUrl=self.url, Attributes=attributes)

    def send(self, body: str = "job", sender: Any = SQS, **more: Any) -> Any:
        return sender.send_message(QueueUrl=self.url, MessageBody=body, **more)

    def receive(self, **more: Any) -> list[Any]:
        return SQS.receive_message(**{"QueueUrl": self.url, "MaxNumberOfMessages": 10} | more).get("Messages", [])

    def call(self, operation: str, headers: dict[str, str] | None = None, **members: Any) -> Any:
        """A request that boto3 cannot make."""
        body = json.dumps({"QueueUrl": self.url} | members).encode()
        return json.loads(post("/", {"x-amz-target": f"AmazonSQS.{operation}"} | (headers or {}), body).body)

    def lengths(self) -> list[int]:
        attributes = self.attributes()
        return [int(attributes[f"ApproximateNumberOfMessages{state}"]) for state in ("", "NotVisible", "Delayed")]

    @contextlib.contextmanager
    def refused(self, status: int, *codes: str) -> Iterator[None]:
        with self.assertRaises(ClientError) as caught:
            yield
        answer = caught.exception.response
        self.assertIn((answer["ResponseMetadata"]["HTTPStatusCode"], answer["Error"]["Code"]), [(status, code) for code in codes], answer)

    def denied(self) -> Any:
        return self.refused(403, "AccessDenied")

    def user(self, *statements: dict[str, Any]) -> Any:
        """A client of a new user that has the name of the queue."""
        IAM.create_user(UserName=self.name)
        if statements:
            IAM.put_user_policy(UserName=self.name, PolicyName="own", PolicyDocument=policy(*statements))
        key = IAM.create_access_key(UserName=self.name)["AccessKey"]
        return client("sqs", ENDPOINT, Identity(key["AccessKeyId"], key["SecretAccessKey"]))


class Messages(QueueCase):
    def test_a_message_returns_with_its_attributes_and_their_digests(self) -> None:
        sent = self.send(BODY, MessageAttributes=ATTRIBUTES, MessageSystemAttributes=TRACE)
        digests = [sent[f"MD5OfMessage{part}"] for part in ("Body", "Attributes", "SystemAttributes")]
        self.assertEqual(digests, [md5(BODY), attributes_md5(ATTRIBUTES), attributes_md5(TRACE)])
        for names, expected in [([], []), (["All"], ATTRIBUTES), ([".*"], ATTRIBUTES), (["trace.*", "raw", "absent"], ["trace.id", "raw"])]:
            [message] = self.receive(VisibilityTimeout=0, MessageAttributeNames=names)
            selected = {name: ATTRIBUTES[name] for name in expected}
            self.assertEqual((message["MessageId"], message["Body"], message["MD5OfBody"]), (sent["MessageId"], BODY, md5(BODY)))
            self.assertEqual(message.get("MessageAttributes", {}), selected)
            self.assertEqual(message.get("MD5OfMessageAttributes"), attributes_md5(selected) if selected else None)
        system = self.receive(MessageSystemAttributeNames=["All"])[0]["Attributes"]
        found = [system[name] for name in ("SenderId", "ApproximateReceiveCount", "AWSTraceHeader")]
        self.assertEqual(found, [self.account, "5", TRACE["AWSTraceHeader"]["StringValue"]])

    def test_an_invalid_message_is_refused_and_fails_alone_in_a_batch(self) -> None:
        self.set(MaximumMessageSize="1024")
        text = {"DataType": "String", "StringValue": "v"}
        invalid: list[dict[str, Any]] = [
            {"MessageBody": "é" * 513},
            {"MessageBody": "x" * 1017, "MessageAttributes": {"a": text}},
            {"DelaySeconds": 901},
            *({"MessageGroupId": group} for group in ("", "a b", "a" * 129)),
            {"MessageAttributes": {"a": text | {"StringValue": "\b"}}},
            {"MessageAttributes": {f"a{number}": text for number in range(11)}},
            {"MessageSystemAttributes": {"SenderId": text}},
            *({"MessageAttributes": {name: text}} for name in ("AWS.x", "a..b", ".a", "a b", "a§")),
            *({"MessageAttributes": {"a": text | other}} for other in ({"DataType": "Number"}, {"DataType": "Text"}, {"StringValue": ""})),
            *({"MessageAttributes": {"a": {"DataType": "Number", "StringValue": number}}} for number in ("NaN", "1e127", "1" * 39)),
        ]
        for members in invalid:
            with self.subTest(members), self.refused(400, "InvalidParameterValue"):
                SQS.send_message(**{"QueueUrl": self.url, "MessageBody": "job"} | members)
        with self.assertRaises(SQS.exceptions.InvalidMessageContents):
            self.send("\0")
        bodies = {"first": "a", "long": "x" * 1025, "last": "x" * 1024}
        sent = SQS.send_message_batch(QueueUrl=self.url, Entries=[{"Id": id, "MessageBody": body} for id, body in bodies.items()])
        self.assertEqual([(it["Id"], it["SenderFault"]) for it in sent["Failed"]], [("long", True)])
        stored = [(it["MessageId"], md5(it["Body"])) for it in self.receive()]
        self.assertEqual(stored, [(it["MessageId"], md5(bodies[it["Id"]])) for it in sent["Successful"]])

    def test_a_message_keeps_its_group_and_the_letters_of_its_attribute_names(self) -> None:
        attributes = {"größe": ATTRIBUTES["Zeroes"], "gz": ATTRIBUTES["raw"]}
        entry = {"Id": "a", "MessageBody": "job", "MessageGroupId": "tenant-1", "MessageAttributes": attributes}
        self.assertNotIn("Failed", SQS.send_message_batch(QueueUrl=self.url, Entries=[entry]))
        [message] = self.receive(MessageSystemAttributeNames=["MessageGroupId"], MessageAttributeNames=["All"])
        self.assertEqual(message["Attributes"], {"MessageGroupId": "tenant-1"})
        self.assertEqual((message["MessageAttributes"], message["MD5OfMessageAttributes"]), (attributes, attributes_md5(attributes)))

    def test_the_trace_header_of_a_request_reaches_its_messages_and_events(self) -> None:
        header = {"x-amzn-trace-id": "Root=1-5f000000-000000000000000000000001;Sampled=1"}
        self.assertNotIn("MD5OfMessageSystemAttributes", self.call("SendMessage", header, MessageBody="plain"))
        entries = [{"Id": "a", "MessageBody": "a"}, {"Id": "b", "MessageBody": "b", "MessageSystemAttributes": TRACE}]
        self.call("SendMessageBatch", header, Entries=entries)
        self.call("SendMessage", {"x-amzn-trace-id": "x" * 257}, MessageBody="too long")
        traces = [it.get("Attributes", {}).get("AWSTraceHeader") for it in self.receive(AttributeNames=["AWSTraceHeader"])]
        self.assertEqual(traces, [*header.values(), *header.values(), TRACE["AWSTraceHeader"]["StringValue"], None])

        rules = {"QueueConfigurations": [{"QueueArn": self.arn, "Events": ["s3:ObjectCreated:*"]}]}
        self.s3.put_bucket_notification_configuration(Bucket=self.bucket, NotificationConfiguration=rules, SkipDestinationValidation=True)
        ask(HOST, Request("PUT", f"/{self.bucket}/traced", (), header, host=HOST).sign(ROOT))
        [event] = wait_for(lambda: self.receive(WaitTimeSeconds=20, AttributeNames=["AWSTraceHeader"]), "the event")
        self.assertEqual(event["Attributes"], {"AWSTraceHeader": header["x-amzn-trace-id"]})

    def test_a_late_change_of_visibility_succeeds_until_the_message_is_deleted(self) -> None:
        self.send()
        receipt = {"QueueUrl": self.url, "ReceiptHandle": self.receive(VisibilityTimeout=0)[0]["ReceiptHandle"]}
        SQS.change_message_visibility(**receipt, VisibilityTimeout=600)
        self.assertEqual(self.lengths(), [0, 1, 0])
        SQS.delete_message(**receipt)
        with self.refused(400, "InvalidParameterValue"):
            SQS.change_message_visibility(**receipt, VisibilityTimeout=0)

    def test_a_look_hands_out_no_receipt_and_counts_none(self) -> None:
        sent = self.send(BODY, MessageAttributes={"trace.id": ATTRIBUTES["trace.id"]})
        self.send("late", DelaySeconds=900)
        first = self.call("PeekMessages", MaxNumberOfMessages=1, MessageSystemAttributeNames=["ApproximateReceiveCount"])
        shown = {"MessageId": sent["MessageId"], "Body": BODY, "MD5OfBody": md5(BODY), "State": "AVAILABLE"}
        self.assertEqual(first["Messages"], [shown | {"Attributes": {"ApproximateReceiveCount": "0"}}])
        rest = self.call("PeekMessages", NextToken=first["NextToken"], MessageSystemAttributeNames=["SentTimestamp"])
        [late] = rest["Messages"]
        delay_ms = late["AvailableTimestamp"] - int(late["Attributes"]["SentTimestamp"])
        self.assertEqual((late["State"], delay_ms, rest.get("NextToken")), ("DELAYED", 900_000, None))
        self.assertEqual(self.receive(AttributeNames=["All"])[0]["Attributes"]["ApproximateReceiveCount"], "1")

    def test_refusals_have_the_codes_of_aws(self) -> None:
        for url in (f"{ENDPOINT}/{self.name}", f"{ENDPOINT}/queue/{self.name}"):
            with self.refused(404, "InvalidAddress"):
                SQS.send_message(QueueUrl=url, MessageBody="job")
            self.assertIn(self.url, self.call("SendMessage", QueueUrl=url, MessageBody="job")["message"])
        self.assertIn("names the account 000000000000", self.call("PurgeQueue", QueueUrl=f"/000000000000/{self.name}")["message"])
        for name, value in {"FifoQueue": "true", "ContentBasedDeduplication": "false", "QueueArn": self.arn}.items():
            with self.refused(400, "InvalidAttributeName"):
                self.set(**{name: value})
        for operation, members, shape in [
            ("ReceiveMessage", {"WaitTimeSeconds": 21}, "InvalidParameterValueException"),
            ("SendMessage", {"MessageBody": ""}, "MissingRequiredParameterException"),
            ("SendMesage", {}, "InvalidAction"),
        ]:
            self.assertEqual(self.call(operation, **members)["__type"], f"com.amazonaws.sqs#{shape}")
        with self.assertRaisesRegex(ClientError, "different value for attribute DelaySeconds"):
            SQS.create_queue(QueueName=self.name, Attributes={"VisibilityTimeout": "30", "DelaySeconds": "1"})
        with self.refused(501, "NotImplemented"):
            SQS.create_queue(QueueName=unique("fifo"), Attributes={"FifoQueue": "true"})
        with self.refused(501, "NotImplemented"):
            client("sns", ENDPOINT).create_topic(Name="news")

    def test_the_longest_message_may_have_the_longest_escapes(self) -> None:
        body = json.dumps({"QueueUrl": self.url, "MessageBody": "<" * KIB * KIB}).replace("<", "\\u003c")
        answer = post("/", {"x-amz-target": "AmazonSQS.SendMessage"}, body.encode())
        self.assertEqual(json.loads(answer.body).get("MD5OfMessageBody"), md5("<" * KIB * KIB), answer)

    def test_a_request_is_bounded_before_it_is_parsed(self) -> None:
        entries = [{"Id": str(number), "MessageBody": "x" * 256 * KIB} for number in range(5)]
        with self.assertRaises(SQS.exceptions.BatchRequestTooLong):
            SQS.send_message_batch(QueueUrl=self.url, Entries=entries)
        crowded = json.dumps({"QueueUrl": self.url, "MessageBody": "job", "Other": [0] * 3000})
        self.assertIn(b"at most 2048 values", post("/", {"x-amz-target": "AmazonSQS.SendMessage"}, crowded.encode()).body)
        self.assertEqual(self.lengths(), [0, 0, 0])
        self.send('\\",[{' * 3000)

    def test_a_delayed_message_wakes_a_long_poll_and_a_purge_empties_the_queue(self) -> None:
        self.set(DelaySeconds="900")
        self.send("late")
        self.send("soon", DelaySeconds=1)
        [message] = self.receive(WaitTimeSeconds=20, MessageSystemAttributeNames=["All"])
        times = [int(message["Attributes"][f"{name}Timestamp"]) for name in ("Sent", "ApproximateFirstReceive")]
        self.assertEqual(message["Body"], "soon")
        self.assertGreaterEqual(times[1] - times[0], 1000)
        self.send("now", DelaySeconds=0)
        self.assertEqual(self.lengths(), [1, 1, 1])
        SQS.purge_queue(QueueUrl=self.url)
        self.assertEqual(self.lengths(), [0, 0, 0])
        SQS.delete_message(QueueUrl=self.url, ReceiptHandle=message["ReceiptHandle"])

    def test_a_message_that_keeps_returning_moves_to_the_dead_letter_queue(self) -> None:
        redrive = {"deadLetterTargetArn": f"{self.arn}-dead", "maxReceiveCount": 2}
        with self.refused(400, "InvalidParameterValue"):
            self.set(RedrivePolicy=json.dumps(redrive))
        with self.refused(400, "InvalidParameterValue"):
            self.set(RedrivePolicy=json.dumps({"maxReceiveCount": 2}))
        closed = {"RedriveAllowPolicy": json.dumps({"redrivePermission": "denyAll"})}
        dead = SQS.create_queue(QueueName=f"{self.name}-dead", Attributes=closed)["QueueUrl"]
        with self.refused(400, "InvalidParameterValue"):
            self.set(RedrivePolicy=json.dumps(redrive))
        allowed = {"redrivePermission": "byQueue", "sourceQueueArns": [self.arn]}
        SQS.set_queue_attributes(QueueUrl=dead, Attributes={"RedriveAllowPolicy": json.dumps(allowed)})
        self.set(RedrivePolicy=json.dumps(redrive | {"maxReceiveCount": "2"}))
        self.assertEqual(json.loads(self.attributes()["RedrivePolicy"]), redrive)
        self.assertEqual(SQS.list_dead_letter_source_queues(QueueUrl=dead)["queueUrls"], [self.url])
        second = SQS.create_queue(QueueName=f"{self.name}-second")["QueueUrl"]
        SQS.set_queue_attributes(QueueUrl=dead, Attributes={"RedriveAllowPolicy": ""})
        SQS.set_queue_attributes(QueueUrl=second, Attributes={"RedrivePolicy": json.dumps(redrive)})
        page = SQS.list_dead_letter_source_queues(QueueUrl=dead, MaxResults=1)
        rest = SQS.list_dead_letter_source_queues(QueueUrl=dead, NextToken=page["NextToken"])
        self.assertEqual([page["queueUrls"], rest["queueUrls"]], [[self.url], [second]])
        sent = self.send(MessageAttributes=ATTRIBUTES)
        self.assertEqual([len(self.receive(VisibilityTimeout=0)) for _ in range(3)], [1, 1, 0])
        [moved] = self.receive(QueueUrl=dead, MessageAttributeNames=["All"], MessageSystemAttributeNames=["All"])
        found = (moved["MessageId"], moved["MessageAttributes"], moved["Attributes"]["DeadLetterQueueSourceArn"])
        self.assertEqual(found, (sent["MessageId"], ATTRIBUTES, self.arn))
        self.set(RedrivePolicy="")
        self.assertEqual(SQS.list_dead_letter_source_queues(QueueUrl=dead)["queueUrls"], [second])

    def test_usage_and_costs_name_the_queue(self) -> None:
        self.send("x" * 700, MessageAttributes={"key": {"DataType": "String", "StringValue": "v"}})
        row = next(row for row in SITE.ask("usage")["rows"] if row["queue"] == self.name)
        self.assertEqual((row["current"], row["tenant"]), ({"count": 1, "bytes": 710}, self.account))
        self.assertIn(f"{self.name} (queue)", SITE.run("usage").stdout)
        self.assertIn(f"queue {self.name}", SITE.run("costs").stdout)

    def test_the_same_creation_can_be_repeated_and_another_changes_nothing(self) -> None:
        statement = {"Effect": "Allow", "Principal": "*", "Action": "sqs:SendMessage", "Resource": "*"}
        attributes = {"MaximumMessageSize": "2048", "DelaySeconds": "5", "SqsManagedSseEnabled": "false", "Policy": policy(statement)}
        request = {"QueueName": unique("made"), "Attributes": attributes, "tags": {"team": "a"}}
        self.url = SQS.create_queue(**request)["QueueUrl"]
        SQS.create_queue(**request | {"Attributes": {"Policy": json.dumps(json.loads(policy(statement)), indent=2)}})
        for other in ({"tags": {"team": "b"}}, {"Attributes": {"MaximumMessageSize": "1024"}}):
            with self.assertRaises(SQS.exceptions.QueueNameExists):
                SQS.create_queue(**request | other)
        with self.refused(400, "InvalidAttributeName"):
            self.set(VisiblityTimeout="1")
        self.assertLessEqual(attributes.items(), self.attributes().items())

    def test_the_url_keeps_the_scheme_of_a_proxy(self) -> None:
        headers = {"x-amz-target": "AmazonSQS.GetQueueUrl", "x-forwarded-proto": "https"}
        answer = post("/", headers, json.dumps({"QueueName": self.name}).encode())
        self.assertEqual(json.loads(answer.body)["QueueUrl"], self.url.replace("http:", "https:"))


class MoveTasks(QueueCase):
    """The case's queue is the dead-letter queue of `source`, and refuses the messages of clients."""

    def setUp(self) -> None:
        super().setUp()
        self.set(Policy=policy({"Effect": "Deny", "Principal": "*", "Action": "sqs:SendMessage", "Resource": self.arn}))
        redrive = json.dumps({"deadLetterTargetArn": self.arn, "maxReceiveCount": 1})
        self.source = SQS.create_queue(QueueName=f"{self.name}-source", Attributes={"RedrivePolicy": redrive})["QueueUrl"]

    def add_dead_letters(self, batches: int) -> None:
        entries = [{"Id": str(it), "MessageBody": "job", "MessageAttributes": ATTRIBUTES, "MessageGroupId": "a"} for it in range(10)]
        for _ in range(batches):
            SQS.send_message_batch(QueueUrl=self.source, Entries=entries)
            self.assertEqual([len(self.receive(QueueUrl=self.source, VisibilityTimeout=0)) for _ in range(2)], [10, 0])

    def tasks(self, **more: Any) -> list[Any]:
        return SQS.list_message_move_tasks(SourceArn=self.arn, **more)["Results"]

    def ended(self) -> Any:
        return wait_for(lambda: [task for task in self.tasks() if task["Status"] != "RUNNING"], self.tasks)[0]

    def test_dead_letters_return_whole(self) -> None:
        self.add_dead_letters(1)
        SQS.start_message_move_task(SourceArn=self.arn)
        task = self.ended()
        counts = [task[f"ApproximateNumberOfMessages{it}"] for it in ("Moved", "ToMove")]
        self.assertEqual((task["Status"], counts, self.lengths()), ("COMPLETED", [10, 10], [0, 0, 0]))
        returned = self.receive(QueueUrl=self.source, MessageAttributeNames=["All"], AttributeNames=["MessageGroupId"])
        self.assertEqual([(it["MessageAttributes"], it["Attributes"]) for it in returned], [(ATTRIBUTES, {"MessageGroupId": "a"})] * 10)

    def test_a_task_ends_by_its_cancellation_or_with_the_rights_of_its_author(self) -> None:
        self.add_dead_letters(10)
        user = self.user({"Effect": "Allow", "Action": "sqs:*", "Resource": "*"})
        slowly = {"SourceArn": self.arn, "DestinationArn": f"{self.arn}-source", "MaxNumberOfMessagesPerSecond": 1}
        handle = user.start_message_move_task(**slowly)["TaskHandle"]
        self.assertLessEqual((slowly | {"TaskHandle": handle, "Status": "RUNNING"}).items(), self.tasks()[0].items())
        with self.refused(404, "ResourceNotFoundException"):
            STRANGER.cancel_message_move_task(TaskHandle=handle)
        moved = SQS.cancel_message_move_task(TaskHandle=handle)["ApproximateNumberOfMessagesMoved"]
        self.assertEqual(self.lengths(), [100 - moved, 0, 0])

        user.start_message_move_task(**slowly)
        IAM.delete_user_policy(UserName=self.name, PolicyName="own")
        self.assertEqual(self.ended()["FailureReason"], "AccessDenied")
        self.assertEqual([task["Status"] for task in self.tasks(MaxResults=10)], ["FAILED", "CANCELLED"])

    def test_a_task_needs_a_dead_letter_queue_and_a_destination_that_exists(self) -> None:
        with self.refused(400, "InvalidParameterValue"):
            SQS.start_message_move_task(SourceArn=f"{self.arn}-source")
        with self.refused(404, "ResourceNotFoundException"):
            SQS.start_message_move_task(SourceArn=self.arn, DestinationArn=f"{self.arn}-missing")
        with self.refused(400, "InvalidParameterValue"):
            SQS.cancel_message_move_task(TaskHandle="garbage")
        self.assertEqual(self.tasks(), [])


class PresignedUrls(QueueCase):
    def link(self, query: str, credentials: Credentials | None = None, method: str = "GET", expires_s: int = 300) -> str:
        request = AWSRequest(method, f"{self.url}?{query}")
        SigV4QueryAuth(credentials or Credentials(ROOT.key_id, ROOT.secret), "sqs", REGION, expires_s).add_auth(request)
        return request.url.removeprefix(ENDPOINT)

    def follow(self, link: str, method: str = "GET", headers: dict[str, str] | None = None, body: bytes = b"") -> Response:
        return ask(HOST, Request(method, "", (), {"host": HOST} | (headers or {}), body, raw_path=link, host=HOST))

    def test_a_link_sends_and_receives_also_with_a_temporary_key(self) -> None:
        key = client("sts", ENDPOINT).get_session_token()["Credentials"]
        temporary = Credentials(key["AccessKeyId"], key["SecretAccessKey"], key["SessionToken"])
        for credentials in (None, temporary):
            self.assertEqual(self.follow(self.link("Action=SendMessage&MessageBody=a%20%2B%C3%A9", credentials)).status, 200)
            answer = self.follow(self.link("Action=ReceiveMessage", credentials))
            self.assertIn("<Body>a +é</Body>", answer.body.decode())
            self.assertEqual(answer.headers["cache-control"], "no-store")
        self.assertIn(b"<ReceiveMessageResult/>", self.follow(self.link("Action=ReceiveMessage")).body)

    def test_the_holder_of_a_link_can_change_nothing_in_it(self) -> None:
        self.send()
        link = self.link("Action=SendMessage&MessageBody=job", method="POST")
        for answer in [
            self.follow(link.replace("=job", "=other"), "POST"),
            self.follow(f"{link}&DelaySeconds=1", "POST"),
            self.follow(link, "POST", {"content-type": "application/x-www-form-urlencoded"}, b"Action=PurgeQueue"),
            self.follow(link, "POST", {"x-amz-target": "AmazonSQS.PurgeQueue"}),
            self.follow(self.link("Action=PurgeQueue", expires_s=0)),
        ]:
            self.assertEqual(answer.status, 403, answer)
        self.assertEqual(self.lengths(), [1, 0, 0])
        self.assertEqual(self.follow(link, "POST").status, 200)

    def test_the_url_of_a_queue_takes_only_operations_on_queues(self) -> None:
        for query, status, text in [("Version=2012-11-05", 404, b"<UnknownOperationException/>"), ("Action=ListQueues", 400, b"InvalidAction")]:
            answer = self.follow(self.link(query))
            self.assertEqual(answer.status, status, answer)
            self.assertIn(text, answer.body)


class Permissions(QueueCase):
    def test_a_statement_without_the_arn_of_a_queue_grants_nothing_but_denies(self) -> None:
        statement = {"Effect": "Allow", "Principal": {"AWS": OTHER_ACCOUNT}, "Action": "sqs:SendMessage"}
        for resource in ({}, {"Resource": self.name}):
            self.set(Policy=policy(statement | resource))
            with self.denied():
                self.send(sender=STRANGER)
            self.send()
        self.set(Policy=policy(statement | {"Resource": [self.name, self.arn]}))
        self.send(sender=STRANGER)
        self.set(Policy=policy(statement | {"Effect": "Deny", "Principal": "*"}))
        with self.denied():
            self.send()

    def test_a_public_policy_admits_every_tenant_to_its_actions(self) -> None:
        self.set(Policy=policy({"Effect": "Allow", "Principal": "*", "Action": "sqs:SendMessage", "Resource": self.arn}))
        self.send(sender=self.user())
        self.send(sender=STRANGER)
        with self.denied():
            STRANGER.receive_message(QueueUrl=self.url)

    def test_a_permission_admits_another_tenant_to_its_actions_alone(self) -> None:
        with self.denied():
            self.send(sender=STRANGER)
        SQS.add_permission(QueueUrl=self.url, Label="partner", AWSAccountIds=[OTHER_ACCOUNT], Actions=["SendMessage", "GetQueueUrl"])
        self.assertEqual(STRANGER.get_queue_url(QueueName=self.name, QueueOwnerAWSAccountId=self.account)["QueueUrl"], self.url)
        self.send(sender=STRANGER)
        self.assertEqual(self.receive(AttributeNames=["SenderId"])[0]["Attributes"], {"SenderId": OTHER_ACCOUNT})
        with self.denied():
            STRANGER.receive_message(QueueUrl=self.url)
        SQS.add_permission(QueueUrl=self.url, Label="all", AWSAccountIds=[OTHER_ACCOUNT], Actions=["*"])
        STRANGER.purge_queue(QueueUrl=self.url)
        with self.denied():
            STRANGER.set_queue_attributes(QueueUrl=self.url, Attributes={"Policy": ""})
        with self.denied():
            STRANGER.delete_queue(QueueUrl=self.url)
        for label in ("partner", "all"):
            SQS.remove_permission(QueueUrl=self.url, Label=label)
        self.assertNotIn("Policy", self.attributes())
        with self.denied():
            self.send(sender=STRANGER)

    def test_a_deny_stops_root_which_can_still_repair_the_policy(self) -> None:
        deny = {"Effect": "Deny", "Principal": "*", "Action": "sqs:*", "Resource": self.arn}
        for wrong in ({"Action": "s3:*"}, {"Resource": "arn:aws:s3:::a"}, {"Principal": {"AWS": "999999999999"}}):
            with self.refused(400, "InvalidAttributeValue"):
                self.set(Policy=policy(deny | wrong))
        self.set(Policy=policy(deny))
        with self.denied():
            self.send()
        explained = SITE.ask("policy", "explain", "--as", "root", "--action", "sqs:SendMessage", "--resource", self.arn)
        self.assertIn("the queue's policy", explained["reason"])
        self.set(Policy="")
        self.send()

    def test_a_grant_does_not_pass_to_a_new_user_of_the_same_name(self) -> None:
        first = self.user()
        named = {"AWS": f"arn:aws:iam::{self.account}:user/{self.name}"}
        self.set(Policy=policy({"Effect": "Allow", "Principal": named, "Action": "sqs:SendMessage", "Resource": self.arn}))
        self.send(sender=first)
        IAM.delete_access_key(UserName=self.name, AccessKeyId=IAM.list_access_keys(UserName=self.name)["AccessKeyMetadata"][0]["AccessKeyId"])
        IAM.delete_user(UserName=self.name)
        second = self.user()
        SQS.add_permission(QueueUrl=self.url, Label="other", AWSAccountIds=[OTHER_ACCOUNT], Actions=["SendMessage"])
        with self.denied():
            self.send(sender=second)

    def test_tags_decide_and_need_their_own_right(self) -> None:
        of_team = {"Effect": "Allow", "Action": "sqs:SendMessage", "Resource": "*", "Condition": {"StringEquals": {"aws:ResourceTag/team": "a"}}}
        user = self.user(of_team, {"Effect": "Allow", "Action": "sqs:CreateQueue", "Resource": "*"})
        SQS.tag_queue(QueueUrl=self.url, Tags={"team": "a", "empty": ""})
        self.send(sender=user)
        explained = SITE.ask("policy", "explain", "--as", self.name, "--action", "sqs:SendMessage", "--resource", self.arn)
        self.assertEqual(explained["decision"], "allow")
        SQS.untag_queue(QueueUrl=self.url, TagKeys=["team", "absent"])
        with self.denied():
            self.send(sender=user)
        with self.denied():
            user.create_queue(QueueName=f"{self.name}-own", tags={"team": "a"})
        with self.refused(400, "InvalidParameterValue"):
            SQS.tag_queue(QueueUrl=self.url, Tags={str(number): "" for number in range(50)})
        self.assertEqual(SQS.list_queue_tags(QueueUrl=self.url)["Tags"], {"empty": ""})

    def test_the_managed_policies_see_or_use_queues(self) -> None:
        user = self.user()
        IAM.attach_user_policy(UserName=self.name, PolicyArn="arn:aws:iam::aws:policy/AmazonSQSReadOnlyAccess")
        self.assertIn(self.url, user.list_queues()["QueueUrls"])
        with self.denied():
            user.receive_message(QueueUrl=self.url)
        IAM.attach_user_policy(UserName=self.name, PolicyArn="arn:aws:iam::aws:policy/AmazonSQSFullAccess")
        self.send(sender=user)

    def test_events_wait_while_the_policy_does_not_admit_their_bucket(self) -> None:
        def admit(bucket: str) -> None:
            allow = {"Effect": "Allow", "Principal": {"Service": "s3.amazonaws.com"}, "Action": "SQS:SendMessage", "Resource": self.arn}
            source = {"ArnLike": {"aws:SourceArn": f"arn:aws:s3:*:*:{bucket}"}, "StringEquals": {"aws:SourceAccount": self.account}}
            needs_tls = allow | {"Effect": "Deny", "Condition": {"Bool": {"aws:SecureTransport": "false"}}}
            self.set(Policy=policy(allow | {"Condition": source}, needs_tls))

        def route() -> None:
            rules = {"QueueConfigurations": [{"QueueArn": self.arn, "Events": ["s3:ObjectCreated:*"]}]}
            self.s3.put_bucket_notification_configuration(Bucket=self.bucket, NotificationConfiguration=rules)

        admit("another")
        with self.refused(400, "InvalidArgument"):
            route()
        admit(self.bucket)
        route()
        self.assertIn("s3:TestEvent", self.receive()[0]["Body"])
        admit("another")
        self.put("held")
        wait_for(lambda: "must allow sqs:SendMessage" in SITE.run("event", "list").stdout, lambda: SITE.ask("event", "list"))
        self.assertEqual(self.receive(), [])
        admit(self.bucket)
        self.assertIn('"held"', wait_for(lambda: self.receive(WaitTimeSeconds=20), "the event")[0]["Body"])


class Forms(QueueCase):
    """The names are those of the API reference of SQS."""

    def form(self, action: str, fields: dict[str, str], status: int = 200) -> ElementTree.Element:
        body = urllib.parse.urlencode({"Action": action, "Version": "2012-11-05"} | fields, errors="surrogateescape")
        headers = {"content-type": "application/x-www-form-urlencoded"}
        answer = post("/" if action == "CreateQueue" else urllib.parse.urlsplit(self.url).path, headers, body.encode())
        self.assertEqual(answer.status, status, answer)
        root = ElementTree.fromstring(answer.body)
        for element in root.iter():
            element.tag = element.tag.partition("}")[2]
        return root.find(f"{action}Result" if status == 200 else "Error")

    def test_messages(self) -> None:
        fields = {
            "MessageBody": BODY,
            "MessageAttribute.1.Name": "trace.id",
            "MessageAttribute.1.Value.DataType": "String.custom",
            "MessageAttribute.1.Value.StringValue": "<é>",
            "MessageAttribute.2.Name": "raw",
            "MessageAttribute.2.Value.DataType": "Binary",
            "MessageAttribute.2.Value.BinaryValue": "AP/+",
            "MessageSystemAttribute.1.Name": "AWSTraceHeader",
            **{f"MessageSystemAttribute.1.Value.{name}": value for name, value in TRACE["AWSTraceHeader"].items()},
        }
        digest = attributes_md5({name: ATTRIBUTES[name] for name in ("trace.id", "raw")})
        self.assertEqual(self.form("SendMessage", fields).findtext("MD5OfMessageAttributes"), digest)
        entries = {f"SendMessageBatchRequestEntry.1.{name}": value for name, value in (fields | {"Id": "good"}).items()}
        entries |= {"SendMessageBatchRequestEntry.2.Id": "bad", "SendMessageBatchRequestEntry.2.MessageBody": ""}
        sent = self.form("SendMessageBatch", entries)
        self.assertEqual(sent.findtext("SendMessageBatchResultEntry/MD5OfMessageSystemAttributes"), attributes_md5(TRACE))
        self.assertEqual(sent.findtext("BatchResultErrorEntry/Id"), "bad")
        self.assertEqual(self.form("SendMessage", {"MessageBody": "\udcff"}, 400).findtext("Code"), "InvalidMessageContents")
        received = self.form("ReceiveMessage", {"MaxNumberOfMessages": "10", "MessageAttributeName.1": "All", "AttributeName": "All", "MessageSystemAttributeNames": ""})
        self.assertEqual([message.findtext("Body") for message in received], [BODY, BODY])
        for message in received:
            self.assertEqual(message.findtext("MD5OfMessageAttributes"), digest)
            self.assertEqual(message.findtext("MessageAttribute[Name='raw']/Value/BinaryValue"), "AP/+")
            self.assertEqual(message.findtext("Attribute[Name='SenderId']/Value"), self.account)
        self.form("PurgeQueue", {})
        self.assertEqual(self.lengths(), [0, 0, 0])

    def test_settings(self) -> None:
        redrive = json.dumps({"deadLetterTargetArn": self.arn, "maxReceiveCount": 1})
        fields = {"QueueName": f"{self.name}-source", "Attribute.1.Name": "RedrivePolicy", "Attribute.1.Value": redrive}
        source = self.form("CreateQueue", fields | {"Tag.Key": "team", "Tag.Value": "a"}).findtext("QueueUrl")
        self.assertEqual(SQS.list_queue_tags(QueueUrl=source)["Tags"], {"team": "a"})
        self.assertEqual(self.form("ListDeadLetterSourceQueues", {}).findtext("QueueUrl"), source)
        self.form("StartMessageMoveTask", {"SourceArn": self.arn})
        self.assertEqual(self.form("ListMessageMoveTasks", {"SourceArn": self.arn}).findtext("ListMessageMoveTasksResultEntry/SourceArn"), self.arn)
        self.form("TagQueue", {"Tag.1.Key": "a", "Tag.1.Value": "<b>", "Tag.2.Key": "c", "Tag.2.Value": "d"})
        self.form("UntagQueue", {"TagKey.1": "c"})
        self.assertEqual([(tag.findtext("Key"), tag.findtext("Value")) for tag in self.form("ListQueueTags", {})], [("a", "<b>")])
        self.form("AddPermission", {"Label": "partner", "AWSAccountId.1": OTHER_ACCOUNT, "ActionName.1": "SendMessage"})
        self.send(sender=STRANGER)
        self.form("SetQueueAttributes", {"Attribute.Name": "DelaySeconds", "Attribute.Value": "7"})
        self.assertEqual(self.form("GetQueueAttributes", {"AttributeName.1": "DelaySeconds"}).findtext("Attribute/Value"), "7")


if __name__ == "__main__":
    main()
