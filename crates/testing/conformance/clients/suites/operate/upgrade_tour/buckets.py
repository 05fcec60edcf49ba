"""The features of buckets. Each is set up once. `use` adds work under a new name, and checks all work so far."""

import http.server
import json
import random
import threading
import urllib.request
from typing import Any

from harness import sigv4
from harness.feeds import Webhook
from suites.operate.operator_model.machine import eventually, expect
from suites.operate.operator_model.second_site import SecondSite

from .world import World, refusal

PART_BYTES = 5 << 20


def content(name: str, size: int = 40_000) -> bytes:
    return random.Random(name).randbytes(size)


def create_versioned(s3: Any, bucket: str) -> None:
    s3.create_bucket(Bucket=bucket)
    s3.put_bucket_versioning(Bucket=bucket, VersioningConfiguration={"Status": "Enabled"})


class Versions:
    """Versions with tags, metadata, checksums, a storage class and a key of KMS, below delete markers."""

    def __init__(self, world: World) -> None:
        create_versioned(world.client("s3"), "versions")
        world.ask("kms", "create", "invoices")
        world.ask("class", "set", "STANDARD_IA", "3+3", "--tier", "hot")
        self.ids: dict[str, str] = {}

    def use(self, world: World, name: str) -> None:
        s3 = world.client("s3")
        options = {"ServerSideEncryption": "aws:kms", "SSEKMSKeyId": "invoices", "StorageClass": "STANDARD_IA", "ChecksumAlgorithm": "SHA256"}
        stored = s3.put_object(Bucket="versions", Key="a", Body=content(name), Tagging=f"name={name}", Metadata={"name": name}, **options)
        self.ids[name] = stored["VersionId"]
        s3.delete_object(Bucket="versions", Key="a")
        assert refusal(s3.get_object, Bucket="versions", Key="a") == "NoSuchKey"
        for earlier, version in self.ids.items():
            found = s3.get_object(Bucket="versions", Key="a", VersionId=version, ChecksumMode="ENABLED")
            assert found["Body"].read() == content(earlier), earlier
            assert found["Metadata"] == {"name": earlier} and found["TagCount"] == 1, found
            assert found["ServerSideEncryption"] == "aws:kms" and found["StorageClass"] == "STANDARD_IA", found


class Uploads:
    """Each use completes the multipart upload that the use before it began."""

    def __init__(self, world: World) -> None:
        world.client("s3").create_bucket(Bucket="uploads")
        self._begin(world.client("s3"), "first")

    def _begin(self, s3: Any, name: str) -> None:
        upload_id = s3.create_multipart_upload(Bucket="uploads", Key=name)["UploadId"]
        self.upload = {"Bucket": "uploads", "Key": name, "UploadId": upload_id}
        self.etag = s3.upload_part(**self.upload, PartNumber=1, Body=content(name, PART_BYTES))["ETag"]

    def use(self, world: World, name: str) -> None:
        s3 = world.client("s3")
        last = s3.upload_part(**self.upload, PartNumber=2, Body=b"end")["ETag"]
        parts = [{"PartNumber": 1, "ETag": self.etag}, {"PartNumber": 2, "ETag": last}]
        s3.complete_multipart_upload(**self.upload, MultipartUpload={"Parts": parts})
        for key in {"first", self.upload["Key"]}:
            assert s3.get_object(Bucket="uploads", Key=key)["Body"].read() == content(key, PART_BYTES) + b"end", key
        self._begin(s3, name)


class CustomerKeys:
    """Each use stores an object under a new SSE-C key. Every machine reads each object with its key, and only with that."""

    def __init__(self, world: World) -> None:
        world.client("s3").create_bucket(Bucket="sealed")
        self.names: list[str] = []

    def _key(self, name: str) -> dict[str, Any]:
        return {"SSECustomerAlgorithm": "AES256", "SSECustomerKey": content(f"key of {name}", 32)}

    def use(self, world: World, name: str) -> None:
        world.client("s3").put_object(Bucket="sealed", Key=name, Body=content(name), **self._key(name))
        self.names.append(name)
        for machine in world.machines:
            s3 = world.client("s3", machine=machine)
            for earlier in self.names:
                assert s3.get_object(Bucket="sealed", Key=earlier, **self._key(earlier))["Body"].read() == content(earlier), earlier
                assert refusal(s3.get_object, Bucket="sealed", Key=earlier) == "InvalidRequest"
                assert refusal(s3.get_object, Bucket="sealed", Key=earlier, **self._key("another")) == "InvalidRequest"


class Tiers:
    """Each machine gets a cold drive. In each use, a lifecycle rule moves one more object to these drives."""

    OBJECT_BYTES = 400_000

    def __init__(self, world: World) -> None:
        # Each class must fit the drives of its tier.
        world.ask("class", "set", "STANDARD", "4+2")
        world.ask("class", "set", "GLACIER_IR", "2+1")
        for machine in world.machines:
            drive = machine.mount()
            machine.ask("drive", "add", drive, "--tier", "cold")
            machine.drives.append(drive)
        world.settle()
        world.client("s3").create_bucket(Bucket="scans")
        self.names: list[str] = []

    def use(self, world: World, name: str) -> None:
        s3 = world.client("s3")
        s3.put_object(Bucket="scans", Key=name, Body=content(name, self.OBJECT_BYTES))
        self.names.append(name)
        # A changed rule starts a scan, and a past date is due at once.
        transition = {"Date": "2020-01-01T00:00:00Z", "StorageClass": "GLACIER_IR"}
        rule = {"ID": name, "Status": "Enabled", "Filter": {"Prefix": name}, "Transitions": [transition]}
        s3.put_bucket_lifecycle_configuration(Bucket="scans", LifecycleConfiguration={"Rules": [rule]})
        eventually(lambda: expect(s3.head_object(Bucket="scans", Key=name).get("StorageClass") == "GLACIER_IR", f"{name} has not moved"))
        eventually(lambda: self._expect_cold_shards(world))
        for earlier in self.names:
            found = s3.get_object(Bucket="scans", Key=earlier)
            assert found["Body"].read() == content(earlier, self.OBJECT_BYTES), earlier
            assert found["StorageClass"] == "GLACIER_IR", found

    def _expect_cold_shards(self, world: World) -> None:
        used = [drive["used_bytes"] for drive in world.ask("drive", "list") if drive["tier"] == "cold"]
        assert len(used) == len(world.machines), used
        shard_bytes = self.OBJECT_BYTES // 2
        # Cold drives also take hot shards while a machine restarts.
        expect(all(size // shard_bytes >= len(self.names) for size in used), f"the cold drives hold {used} bytes for {self.names}")


class Locks:
    def __init__(self, world: World) -> None:
        s3 = world.client("s3")
        s3.create_bucket(Bucket="locks", ObjectLockEnabledForBucket=True)
        rule = {"DefaultRetention": {"Mode": "COMPLIANCE", "Days": 1}}
        s3.put_object_lock_configuration(Bucket="locks", ObjectLockConfiguration={"ObjectLockEnabled": "Enabled", "Rule": rule})
        self.ids: list[str] = []

    def use(self, world: World, name: str) -> None:
        s3 = world.client("s3")
        self.ids.append(s3.put_object(Bucket="locks", Key="a", Body=name.encode(), ChecksumAlgorithm="SHA256")["VersionId"])
        for version in self.ids:
            assert refusal(s3.delete_object, Bucket="locks", Key="a", VersionId=version, BypassGovernanceRetention=True) == "AccessDenied"


class Settings:
    """The settings of a public bucket read as they did at first, and its policy and Select work."""

    READS = ("lifecycle_configuration", "cors", "website", "tagging", "logging", "policy", "encryption")

    def __init__(self, world: World) -> None:
        s3 = world.client("s3")
        s3.create_bucket(Bucket="site")
        s3.create_bucket(Bucket="logs")
        s3.delete_public_access_block(Bucket="site")
        public = {"Effect": "Allow", "Principal": "*", "Action": "s3:GetObject", "Resource": "arn:aws:s3:::site/public/*"}
        s3.put_bucket_policy(Bucket="site", Policy=json.dumps({"Version": "2012-10-17", "Statement": [public]}))
        services = {"Service": ["logging.s3.amazonaws.com", "s3.amazonaws.com"]}
        delivery = {"Effect": "Allow", "Principal": services, "Action": "s3:PutObject", "Resource": "arn:aws:s3:::logs/*"}
        s3.put_bucket_policy(Bucket="logs", Policy=json.dumps({"Version": "2012-10-17", "Statement": [delivery]}))
        expiry = {"ID": "old", "Status": "Enabled", "Filter": {"Prefix": "old/"}, "Expiration": {"Days": 30}}
        s3.put_bucket_lifecycle_configuration(Bucket="site", LifecycleConfiguration={"Rules": [expiry]})
        s3.put_bucket_cors(Bucket="site", CORSConfiguration={"CORSRules": [{"AllowedMethods": ["GET"], "AllowedOrigins": ["*"]}]})
        s3.put_bucket_website(Bucket="site", WebsiteConfiguration={"IndexDocument": {"Suffix": "index.html"}})
        s3.put_bucket_tagging(Bucket="site", Tagging={"TagSet": [{"Key": "team", "Value": "red"}]})
        s3.put_bucket_logging(Bucket="site", BucketLoggingStatus={"LoggingEnabled": {"TargetBucket": "logs", "TargetPrefix": "site/"}})
        target = {"S3BucketDestination": {"Bucket": "arn:aws:s3:::logs", "Format": "CSV"}}
        inventory = {"Id": "all", "IsEnabled": True, "IncludedObjectVersions": "Current", "Schedule": {"Frequency": "Daily"}, "Destination": target}
        s3.put_bucket_inventory_configuration(Bucket="site", Id="all", InventoryConfiguration=inventory)
        s3.put_object(Bucket="site", Key="public/cities.csv", Body=b"Oslo,7\nLima,11\n")
        s3.put_object(Bucket="site", Key="private", Body=b"secret")
        self.first = self._read(s3)

    def _read(self, s3: Any) -> list[Any]:
        answers = [getattr(s3, f"get_bucket_{name}")(Bucket="site") for name in self.READS]
        answers.append(s3.get_bucket_inventory_configuration(Bucket="site", Id="all"))
        return [{field: value for field, value in answer.items() if field != "ResponseMetadata"} for answer in answers]

    def use(self, world: World, _name: str) -> None:
        s3 = world.client("s3")
        assert self._read(s3) == self.first
        host = world.door.s3_address
        assert world.send(sigv4.Request("GET", "/site/public/cities.csv", host=host)).body == b"Oslo,7\nLima,11\n"
        assert world.send(sigv4.Request("GET", "/site/private", host=host)).status == 403
        forms = {"InputSerialization": {"CSV": {}}, "OutputSerialization": {"CSV": {}}, "ExpressionType": "SQL"}
        query = "SELECT _1 FROM S3Object WHERE CAST(_2 AS INT) > 10"
        events = s3.select_object_content(Bucket="site", Key="public/cities.csv", Expression=query, **forms)["Payload"]
        assert b"".join(event["Records"]["Payload"] for event in events if "Records" in event) == b"Lima\n"


class Snapshots:
    """Each use takes a snapshot, overwrites its object, and forks it."""

    def __init__(self, world: World) -> None:
        create_versioned(world.client("s3"), "samples")
        self.names: list[str] = []

    def use(self, world: World, name: str) -> None:
        s3 = world.client("s3")
        version = s3.put_object(Bucket="samples", Key="a", Body=content(name))["VersionId"]
        world.ask("snapshot", "create", "samples", name)
        s3.delete_object(Bucket="samples", Key="a", VersionId=version)
        world.ask("snapshot", "fork", "samples", f"fork-{name}", "--from", name)
        self.names.append(name)
        eventually(lambda: expect(not refusal(s3.head_object, Bucket=f"fork-{name}", Key="a"), "the fork is unfinished"))
        for earlier in self.names:
            request = sigv4.Request("GET", "/samples/a", headers={"x-tigris-snapshot-version": earlier}, host=world.door.s3_address)
            assert world.send(request.sign(world.root)).body == content(earlier), earlier
            assert s3.get_object(Bucket=f"fork-{earlier}", Key="a")["Body"].read() == content(earlier), earlier


class Feeds:
    """Each write reaches a webhook, a queue, and a second site that stays on the former release."""

    def __init__(self, world: World) -> None:
        s3 = world.client("s3")
        sqs = world.client("sqs")
        create_versioned(s3, "feeds")
        self.webhook = Webhook()
        self.queue = sqs.create_queue(QueueName="feeds")["QueueUrl"]
        queue_arn = sqs.get_queue_attributes(QueueUrl=self.queue, AttributeNames=["QueueArn"])["Attributes"]["QueueArn"]
        topic_arn = world.ask("event", "add", "hook", "--to", self.webhook.url)["arn"]
        rules = {
            "QueueConfigurations": [{"QueueArn": queue_arn, "Events": ["s3:ObjectCreated:*"]}],
            "TopicConfigurations": [{"TopicArn": topic_arn, "Events": ["s3:ObjectRemoved:*"]}],
        }
        s3.put_bucket_notification_configuration(Bucket="feeds", NotificationConfiguration=rules)
        self.site = SecondSite(world.folder / "site", {}, former_format=3)
        self.site.replicate(world.door, "feeds")
        self.last = ""

    def use(self, world: World, name: str) -> None:
        s3 = world.client("s3")
        version = s3.put_object(Bucket="feeds", Key=name, Body=content(name))["VersionId"]
        s3.delete_object(Bucket="feeds", Key=name)
        eventually(lambda: expect(any(name.encode() in body for _, body in list(self.webhook.requests)), f"no webhook for {name}"))
        replica = self.site.client()
        eventually(lambda: expect(not refusal(replica.head_object, Bucket="feeds", Key=name, VersionId=version), f"no replica of {name}"))
        assert replica.get_object(Bucket="feeds", Key=name, VersionId=version)["Body"].read() == content(name)
        # The message of the use before has waited in the queue through a restart.
        if self.last:
            eventually(lambda: self._take(world.client("sqs"), self.last))
        self.last = name

    def _take(self, sqs: Any, name: str) -> None:
        messages = sqs.receive_message(QueueUrl=self.queue, MaxNumberOfMessages=10, VisibilityTimeout=0).get("Messages", [])
        wanted = [message for message in messages if name in message["Body"]]
        expect(wanted, f"no message for {name}")
        sqs.delete_message(QueueUrl=self.queue, ReceiptHandle=wanted[0]["ReceiptHandle"])


class UpperCase(http.server.BaseHTTPRequestHandler):
    def do_POST(self) -> None:
        context = json.loads(self.rfile.read(int(self.headers["content-length"])))["getObjectContext"]
        with urllib.request.urlopen(context["inputS3Url"]) as original:
            body = original.read().upper()
        self.send_response_only(200)
        self.send_header("x-amz-request-route", context["outputRoute"])
        self.send_header("x-amz-request-token", context["outputToken"])
        self.send_header("content-length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)


class Functions:
    """The function fetches each original from the second machine, whichever release that runs."""

    def __init__(self, world: World) -> None:
        server = http.server.ThreadingHTTPServer(("127.0.0.1", 0), UpperCase)
        threading.Thread(target=server.serve_forever, daemon=True).start()
        world.client("s3").create_bucket(Bucket="notes")
        world.ask("function", "add", "upper", "--to", f"http://127.0.0.1:{server.server_port}", "--s3-url", f"https://{world.machines[1].s3_address}")

    def use(self, world: World, name: str) -> None:
        world.client("s3").put_object(Bucket="notes", Key="a", Body=name.encode())
        host = world.door.s3_address
        request = sigv4.Request("GET", "/notes/a", [("lambdaArn", "arn:minio:s3-object-lambda::upper:webhook")], host=host)
        answer = world.send(request.sign(world.root))
        assert answer.body == name.upper().encode(), answer.body


class Quotas:
    """A quota refuses writes, and the prices and the report stay."""

    def __init__(self, world: World) -> None:
        s3 = world.client("s3")
        s3.create_bucket(Bucket="small")
        s3.create_bucket(Bucket="billing")
        world.ask("quota", "set", "--bucket", "small", "--size", "100KiB")
        world.ask("price", "set", "--hot", "0.023", "--currency", "EUR")
        world.ask("report", "add", "lake", "--to", "s3://billing/reports", "--format", "parquet")
        s3.put_object(Bucket="small", Key="fits", Body=bytes(50_000))

    def use(self, world: World, _name: str) -> None:
        s3 = world.client("s3")
        eventually(lambda: expect("Quota" in refusal(s3.put_object, Bucket="small", Key="large", Body=bytes(200_000)), "no quota holds"))
        assert "0.023" in world.door.attempt("price", "list")
        assert "lake" in world.door.attempt("report", "list")
