"""A tenant of its own for a route, and its state as its root sees it.

A route names what it needs as `$bucket`, `$backup` and so on, and the first use creates it. Every stored value that no
request needs to spell begins with `canary`. Requests go over bare connections, because boto3 would cost ten times as much.
"""

import base64
import dataclasses
import functools
import hashlib
import http.server
import json
import os
import re
import select
import string
import threading
import urllib.parse
from collections.abc import Callable, Mapping
from typing import Any

from harness import sigv4
from harness.common import ENDPOINT, HOST, unique
from harness.console.harness import admin, allow, exchange, wait_for
from harness.sigv4 import Identity, Request, Response

TABLES_HOST = urllib.parse.urlsplit(os.environ["UC_TABLES"]).netloc
TARGETS = {"dynamodb": "DynamoDB_20120810", "streams": "DynamoDBStreams_20120810", "sqs": "AmazonSQS"}
SHAPE = {
    "BillingMode": "PAY_PER_REQUEST",
    "KeySchema": [{"AttributeName": "id", "KeyType": "HASH"}],
    "AttributeDefinitions": [{"AttributeName": "id", "AttributeType": "S"}],
}
CONTENT = "id\ncanarybody\n"
CONTENT_MD5 = hashlib.md5(CONTENT.encode()).hexdigest()
REPLICA = {"x-minio-source-replication-request": "true", "x-minio-source-mtime": "2020-01-02T03:04:05Z"}
FOREIGN = "versionId=5f0c1c6e-7a3b-4d52-9c1e-0123456789ab"
_connections = threading.local()


def send(request: Request) -> Response:
    """Each thread keeps its connections for as long as requests succeed."""
    wire = vars(_connections).pop(request.host, None)
    # An idle connection is readable only after the server has closed it.
    if wire is None or select.select([wire.socket], [], [], 0)[0]:
        wire = sigv4.Wire(request.host)
    reply = wire.ask(request)
    if reply.status < 300 and reply.headers.get("connection") != "close":
        vars(_connections)[request.host] = wire
    else:
        wire.close()
    return reply


def s3_request(line: str, headers: Mapping[str, str] | None = None, body: bytes = b"") -> Request:
    method, target = line.split(" ")
    path, _, query = target.partition("?")
    digest = {"content-md5": base64.b64encode(hashlib.md5(body).digest()).decode()} if body else {}
    return Request(method, path, urllib.parse.parse_qsl(query, keep_blank_values=True), digest | dict(headers or {}), body, host=HOST)


def call_json(key: Identity, service: str, operation: str, body: str) -> Response:
    headers = {"x-amz-target": f"{TARGETS[service]}.{operation}", "content-type": "application/x-amz-json-1.0"}
    request = Request("POST", "/", (), headers, body.encode(), host=HOST if service == "sqs" else TABLES_HOST)
    return send(request.sign(Identity(key.key_id, key.secret, service="sqs" if service == "sqs" else "dynamodb")))


def elements(name: str, reply: Response) -> list[str]:
    return re.findall(f"<{name}>(.*?)</{name}>", reply.body.decode())


def policy(*statements: dict[str, Any]) -> str:
    return json.dumps({"Version": "2012-10-17", "Statement": statements})


class EchoFunction(http.server.BaseHTTPRequestHandler):
    def do_POST(self) -> None:
        context = json.loads(self.rfile.read(int(self.headers["content-length"])))["getObjectContext"]
        original = exchange("GET", context["inputS3Url"], {})
        self.send_response_only(original.status)
        self.send_header("x-amz-request-route", context["outputRoute"])
        self.send_header("x-amz-request-token", context["outputToken"])
        self.send_header("content-length", str(len(original.body)))
        self.end_headers()
        self.wfile.write(original.body)


@functools.cache
def function_url() -> str:
    server = http.server.ThreadingHTTPServer(("127.0.0.1", 0), EchoFunction)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    return f"http://127.0.0.1:{server.server_port}/"


@dataclasses.dataclass
class User:
    name: str
    key: Identity
    token: str


class Scene:
    def __init__(self, tenant: str | None = None) -> None:
        self.name = unique("scene")
        self.account: str = admin("POST", f"/v1/tenants/{tenant or self.name}", {})["tenant"]
        self.root = self.new_root_key()
        self.made = {"account": self.account, "new": f"{self.name}-new"}
        # Cells share a scene until one has made its change. A refusal leaves the state that it has verified for the next.
        self.is_spent = False
        self.known_state: dict[str, Any] | None = None

    def __getitem__(self, name: str) -> str:
        if name not in self.made:
            make: Callable[[], str] = getattr(self, f"make_{name}")
            self.made[name] = make()
            self.known_state = None
        return self.made[name]

    def fill(self, text: str) -> str:
        return string.Template(text).substitute(self)

    def operate(self, method: str, path: str, **fields: Any) -> Any:
        return admin(method, path, {"tenant": self.account, **fields})

    def s3(self, line: str, headers: Mapping[str, str] | None = None, body: str = "") -> Response:
        reply = send(s3_request(self.fill(line), headers, self.fill(body).encode()).sign(self.root))
        assert reply.status < 300, (line, reply)
        return reply

    def call(self, service: str, operation: str, **members: Any) -> Any:
        reply = call_json(self.root, service, operation, self.fill(json.dumps(members)))
        assert reply.status == 200, (operation, reply)
        return json.loads(reply.body)

    def new_root_key(self) -> Identity:
        key = self.operate("POST", "/v1/keys", label="root")
        return Identity(key["access_key_id"], key["secret_access_key"])

    def new_user(self, name: str) -> User:
        """A user who may do everything."""
        self.operate("POST", f"/v1/users/{name}")
        self.operate("POST", "/v1/inline-policies/all", user=name, document=policy(allow("*")))
        key = self.operate("POST", f"/v1/users/{name}/keys", label=name)
        return User(name, Identity(key["access_key_id"], key["secret_access_key"]), key["bearer_token"])

    def make_bucket(self) -> str:
        """Versioned, with the keys `doc` and `dir/canarykey`."""
        self.s3(f"PUT /{self.name}", {"x-tigris-enable-snapshot": "true", "x-amz-object-ownership": "ObjectWriter"})
        headers = {"x-amz-tagging": "tag=canarytag", "x-amz-meta-note": "canarynote", "content-type": "image/png"}
        for key in ("doc", "dir/canarykey"):
            self.s3(f"PUT /{self.name}/{key}", headers, CONTENT)
        return self.name

    def make_plain(self) -> str:
        """Without versions and ACLs."""
        self.s3(f"PUT /{self.name}-plain")
        self.s3(f"PUT /{self.name}-plain/doc", {"x-amz-meta-note": "canarynote"}, CONTENT)
        return f"{self.name}-plain"

    def make_empty(self) -> str:
        self.s3(f"PUT /{self.name}-empty")
        return f"{self.name}-empty"

    def make_locked(self) -> str:
        bucket = f"{self.name}-locked"
        self.s3(f"PUT /{bucket}", {"x-amz-bucket-object-lock-enabled": "true"})
        lock = {"mode": "GOVERNANCE", "retain-until-date": "2090-01-01T00:00:00Z", "legal-hold": "OFF"}
        self.s3(f"PUT /{bucket}/doc", {f"x-amz-object-lock-{name}": value for name, value in lock.items()}, CONTENT)
        return bucket

    def make_archived(self) -> str:
        self.s3("PUT /$bucket/doc", {"x-amz-storage-class": "GLACIER"}, CONTENT)
        return "doc"

    def make_deleted(self) -> str:
        self.s3("DELETE /$bucket/doc")
        return "doc"

    def make_version(self) -> str:
        """The current version of `doc`."""
        return self.s3("HEAD /$bucket/doc").headers["x-amz-version-id"]

    def make_upload(self) -> str:
        """Of the key `big`, with one part."""
        [upload] = elements("UploadId", self.s3("POST /$bucket/big?uploads"))
        self.s3(f"PUT /$bucket/big?uploadId={upload}&partNumber=1", body=CONTENT)
        return upload

    def make_replica_upload(self) -> str:
        [upload] = elements("UploadId", self.s3(f"POST /$bucket/big?uploads&{FOREIGN}", REPLICA))
        self.s3(f"PUT /$bucket/big?uploadId={upload}&partNumber=1", REPLICA, CONTENT)
        return upload

    def make_snapshot(self) -> str:
        return self.s3("PUT /$bucket", {"x-tigris-snapshot": "true; name=canarysnapshot"}).headers["x-tigris-snapshot-version"]

    def make_function(self) -> str:
        self.operate("POST", "/v1/functions/echo", to=function_url(), s3_url=ENDPOINT)
        return "arn:minio:s3-object-lambda::echo:webhook"

    def make_table(self) -> str:
        """With a stream, and the item `one`."""
        stream = {"StreamEnabled": True, "StreamViewType": "NEW_IMAGE"}
        self.call("dynamodb", "CreateTable", TableName="records", StreamSpecification=stream, **SHAPE)
        self.call("dynamodb", "PutItem", TableName="records", Item={"id": {"S": "one"}, "note": {"S": "canaryitem"}})
        return "records"

    def make_logged(self) -> str:
        """The table, with point-in-time recovery."""
        self.call("dynamodb", "UpdateContinuousBackups", TableName="$table", PointInTimeRecoverySpecification={"PointInTimeRecoveryEnabled": True})
        return self["table"]

    def make_iterator(self) -> str:
        stream = self.call("dynamodb", "DescribeTable", TableName="$table")["Table"]["LatestStreamArn"]
        [shard] = self.call("streams", "DescribeStream", StreamArn=stream)["StreamDescription"]["Shards"]
        return self.call("streams", "GetShardIterator", StreamArn=stream, ShardId=shard["ShardId"], ShardIteratorType="TRIM_HORIZON")["ShardIterator"]

    def make_backup(self) -> str:
        made = self.call("dynamodb", "CreateBackup", TableName="$table", BackupName="first")
        self.state()
        return made["BackupDetails"]["BackupArn"]

    def make_queue(self) -> str:
        """With the event of one object."""
        url = self.call("sqs", "CreateQueue", QueueName="uploads", Attributes={"VisibilityTimeout": "3600"})["QueueUrl"]
        rule = "<QueueConfiguration><Queue>arn:aws:sqs:us-east-1:$account:uploads</Queue><Event>s3:ObjectCreated:*</Event></QueueConfiguration>"
        self.s3("PUT /$bucket?notification", {"x-amz-skip-destination-validation": "true"}, f"<NotificationConfiguration>{rule}</NotificationConfiguration>")
        self.s3("PUT /$bucket/canaryevent")
        wait_for(lambda: "canary" in str(self.call("sqs", "ReceiveMessage", QueueUrl=url, VisibilityTimeout=0, MaxNumberOfMessages=10)), "the event")
        return url

    def make_queue_name(self) -> str:
        return self["queue"].rpartition("/")[2]

    def make_dead_arn(self) -> str:
        """A dead-letter queue with one message. The name of its source ends with `-source`."""
        arn = self.fill("arn:aws:sqs:us-east-1:$account:dead")
        url = self.call("sqs", "CreateQueue", QueueName="dead")["QueueUrl"]
        self.call("sqs", "CreateQueue", QueueName="dead-source", Attributes={"RedrivePolicy": json.dumps({"deadLetterTargetArn": arn})})
        self.call("sqs", "SendMessage", QueueUrl=url, MessageBody="canary")
        return arn

    def make_dead_name(self) -> str:
        return self["dead_arn"].rpartition(":")[2]

    def make_receipt(self) -> str:
        return self.call("sqs", "ReceiveMessage", QueueUrl="$queue", WaitTimeSeconds=20)["Messages"][0]["ReceiptHandle"]

    def state(self) -> dict[str, Any]:
        """All of the tenant's data, once its accepted work has ended."""
        wait_for(self.is_settled, "the end of the transfers")
        state: dict[str, Any] = {}
        for bucket in elements("Name", self.s3("GET /")):
            state[f"bucket {bucket}"] = self.bucket_state(bucket)
        for table in self.call("dynamodb", "ListTables")["TableNames"]:
            state[f"table {table}"] = self.call("dynamodb", "Scan", TableName=table)["Items"]
        if "table" in self.made:
            state["backups"] = [it["BackupArn"] for it in self.backups()]
        if "dead_arn" in self.made:
            wait_for(lambda: "RUNNING" not in str(self.call("sqs", "ListMessageMoveTasks", SourceArn="$dead_arn")), "the end of the move")
        if "queue" in self.made or "dead_arn" in self.made:
            for url in self.call("sqs", "ListQueues").get("QueueUrls", []):
                state[url] = self.call("sqs", "GetQueueAttributes", QueueUrl=url, AttributeNames=["All"])
        return state

    def backups(self) -> list[Any]:
        return self.call("dynamodb", "ListBackups", BackupType="ALL")["BackupSummaries"]

    def is_settled(self) -> bool:
        tables = self.call("dynamodb", "ListTables")["TableNames"]
        if not tables:
            return True
        facts = [call_json(self.root, "dynamodb", "DescribeTable", json.dumps({"TableName": it})).body for it in tables]
        if not re.search("CREATING|DELETING|IN_PROGRESS", str([facts, self.backups(), self.call("dynamodb", "ListExports")])):
            return True
        admin("POST", "/workers/jobs/run")
        return False

    def bucket_state(self, bucket: str) -> list[Any]:
        versions = self.s3(f"GET /{bucket}?versions")
        state: list[Any] = [versions.body, elements("Name", self.s3("GET /", {"x-tigris-snapshot": bucket}))]
        uploads = self.s3(f"GET /{bucket}?uploads")
        for key, upload in zip(elements("Key", uploads), elements("UploadId", uploads)):
            state.append(self.s3(f"GET /{bucket}/{key}?uploadId={upload}").body)
        head = send(s3_request(f"HEAD /{bucket}/doc").sign(self.root))
        if head.status == 200:
            state += [{name: value for name, value in head.headers.items() if "lock" in name}, "x-amz-restore" in head.headers]
            state += [self.s3(f"GET /{bucket}/doc?{part}").body for part in ("tagging", "acl")]
        return state
