"""The tenants and identities of the matrix, and their state as S3, DynamoDB, SQS, IAM and the admin API show it.

Each name or value of the victim that no URL needs begins with `canary`.
"""

import contextlib
import json
import tempfile
from collections.abc import Callable
from typing import Any

from botocore.exceptions import ClientError
from harness.console.harness import (
    ENDPOINT,
    Identity,
    Visitor,
    admin,
    allow,
    client,
    new_tenant,
    new_user,
    wait_for,
)

TENANT, PASSWORD = "victimcorp", "the-first-password"
READS = ["s3:Get*", "s3:List*", "iam:Get*", "iam:List*", "undercroft:Get*", "ce:Get*", "sqs:Get*", "sqs:List*"]
READS += [
    f"dynamodb:{it}"
    for it in ("Describe*", "List*", "GetItem", "Scan", "Query", "PartiQLSelect")
]
BUCKET_SETTINGS = [
    "bucket_versioning",
    "object_lock_configuration",
    "bucket_lifecycle_configuration",
    "bucket_policy",
]
BUCKET_SETTINGS += ["public_access_block", "bucket_cors", "bucket_tagging", "bucket_notification_configuration"]
BUCKET_SETTINGS += ["bucket_encryption", "bucket_logging"]


def policy(*statements: dict[str, Any]) -> str:
    return json.dumps({"Version": "2012-10-17", "Statement": statements})


def read(call: Callable[..., dict[str, Any]], **arguments: str) -> Any:
    """The answer, or the code that says that there is none."""
    try:
        return call(**arguments) | {"ResponseMetadata": None}
    except ClientError as error:
        assert error.response["ResponseMetadata"]["HTTPStatusCode"] == 404, error
        return error.response["Error"]["Code"]


def columns(path: str, *names: str) -> list[list[Any]]:
    """Only these fields of a list of the admin API, because the others change by themselves."""
    return [[row[name] for name in names] for row in admin("GET", path)]


class World:
    def __init__(self) -> None:
        self.owner, self.stranger, staff = (
            self.new_victim(),
            new_tenant("strangers"),
            new_tenant("operatorscorp"),
        )
        self.s3, self.db, self.iam = (
            client(service, self.owner) for service in ("s3", "dynamodb", "iam")
        )
        self.sqs = client("sqs", self.owner)
        self.account: str = admin("GET", f"/v1/tenants/{TENANT}")["tenant"]
        ended = new_user("ended", allow("*"), root=self.owner)
        keys = {
            "nobody": None,
            "ended": ended,
            "powerless": new_user("powerless", root=self.owner),
            "stranger": self.stranger,
            "reader": new_user("reader", allow(READS), root=self.owner),
            "owner": self.owner,
            "operator": new_user("operator", root=staff),
        }
        admin(
            "POST", "/v1/operators", {"tenant": TENANT, "kind": "user", "name": "ended"}
        )
        admin(
            "POST",
            "/v1/operators",
            {"tenant": "operatorscorp", "kind": "user", "name": "operator"},
        )
        self.cookies = {who: Visitor(key).cookies for who, key in keys.items()}
        self.iam.delete_access_key(UserName="ended", AccessKeyId=ended.key_id)
        self.fill()
        self.pause_jobs()
        wait_for(self.has_backed_up, "the first backup")

    def pause_jobs(self) -> None:
        """A job must still run when its form cancels it."""
        wait_for(
            lambda: admin("POST", "/workers/jobs/pause")["state"] == "paused",
            "the pause",
        )

    def new_victim(self) -> Identity:
        admin("POST", f"/v1/tenants/{TENANT}", {})
        key = admin("POST", "/v1/keys", {"tenant": TENANT, "label": "canarylabel"})
        return Identity(key["access_key_id"], key["secret_access_key"])

    def fill(self) -> None:
        self.s3.create_bucket(Bucket="canarybucket")
        self.s3.put_object(Bucket="canarybucket", Key="a", Body=b"a")
        self.sqs.create_queue(QueueName="canaryevents")
        self.sqs.create_queue(QueueName="canarydead")
        redrive = {"deadLetterTargetArn": f"arn:aws:sqs:us-east-1:{self.account}:canarydead", "maxReceiveCount": 1000}
        jobs = self.sqs.create_queue(QueueName="jobs", Attributes={"RedrivePolicy": json.dumps(redrive)})["QueueUrl"]
        self.sqs.send_message(QueueUrl=jobs, MessageBody="canarymessage")
        # A task that moves one of these messages in a second outlasts its cases.
        dead = self.sqs.create_queue(QueueName="moving-dead")["QueueUrl"]
        redrive = {"deadLetterTargetArn": f"arn:aws:sqs:us-east-1:{self.account}:moving-dead"}
        self.sqs.create_queue(QueueName="moving", Attributes={"RedrivePolicy": json.dumps(redrive)})
        for _ in range(60):
            self.sqs.send_message_batch(QueueUrl=dead, Entries=[{"Id": str(it), "MessageBody": "dead"} for it in range(10)])
        rule = {"QueueArn": f"arn:aws:sqs:us-east-1:{self.account}:canaryevents", "Events": ["s3:ObjectCreated:*"]}
        self.s3.put_bucket_notification_configuration(
            Bucket="canarybucket", NotificationConfiguration={"QueueConfigurations": [rule]}
        )
        self.s3.create_bucket(Bucket="files", ObjectLockEnabledForBucket=True)
        self.s3.put_bucket_tagging(
            Bucket="files", Tagging={"TagSet": [{"Key": "a", "Value": "canarytag"}]}
        )
        for key in ("file.txt", "file.txt", "folder/canarykey", "canarykey"):
            self.s3.put_object(
                Bucket="files",
                Key=key,
                Body=b"canarybody",
                ContentType="text/plain",
                Tagging="a=canarytag",
            )
        self.s3.put_object(
            Bucket="files",
            Key="image.png",
            Body=b"canaryimage",
            ContentType="image/png",
        )
        for table in ("canarytable", "records"):
            self.db.create_table(
                TableName=table,
                KeySchema=[{"AttributeName": "canaryid", "KeyType": "HASH"}],
                AttributeDefinitions=[
                    {"AttributeName": "canaryid", "AttributeType": "S"}
                ],
                BillingMode="PAY_PER_REQUEST",
            )
        self.db.put_item(
            TableName="records",
            Item={"canaryid": {"S": "1"}, "note": {"S": "canaryitem"}},
        )
        document = policy({"Sid": "canarystatement", **allow("s3:GetObject")})
        for user in ("ann", "canaryuser"):
            self.iam.create_user(UserName=user)
            self.iam.put_user_policy(
                UserName=user, PolicyName="canaryinline", PolicyDocument=document
            )
        for group in ("staff", "canarygroup"):
            self.iam.create_group(GroupName=group)
        self.iam.add_user_to_group(GroupName="staff", UserName="canaryuser")
        for name in ("shared", "canarypolicy"):
            self.iam.create_policy(PolicyName=name, PolicyDocument=document)
        self.iam.create_login_profile(UserName="reader", Password=PASSWORD)

    def has_backed_up(self) -> bool:
        return admin("GET", "/v1/backups")["schedule"]["next_in_s"] > 0

    def upload(self) -> dict[str, str]:
        [upload] = self.s3.list_multipart_uploads(Bucket="files")["Uploads"]
        return {"Bucket": "files", "Key": upload["Key"], "UploadId": upload["UploadId"]}

    def value(self, name: str) -> str:
        """The value of `$name` in a case, as of now."""
        values: dict[str, Callable[[], str]] = {
            "tenant": lambda: TENANT,
            "endpoint": lambda: ENDPOINT,
            "password": lambda: PASSWORD,
            "stranger_key": lambda: self.stranger.key_id,
            "stranger_secret": lambda: self.stranger.secret,
            "document": lambda: policy(allow("s3:ListBucket")),
            "bucket_policy": lambda: policy(
                allow("s3:GetObject", "arn:aws:s3:::files/*")
                | {"Principal": {"AWS": self.account}}
            ),
            "queue_policy": lambda: policy(allow("sqs:SendMessage") | {"Principal": {"AWS": self.account}}),
            "move_task": lambda: self.move_tasks()[0]["TaskHandle"],
            "policy": lambda: f"arn:aws:iam::{self.account}:policy/shared",
            "upload": lambda: self.upload()["UploadId"],
            "etag": lambda: self.s3.list_parts(**self.upload())["Parts"][0]["ETag"],
            "oldest_version": lambda: self.s3.list_object_versions(
                Bucket="files", Prefix="file.txt"
            )["Versions"][-1]["VersionId"],
            "anns_key": lambda: self.iam.list_access_keys(UserName="ann")[
                "AccessKeyMetadata"
            ][0]["AccessKeyId"],
            "spare_key": lambda: next(
                it["id"]
                for it in admin("GET", f"/v1/keys?tenant={TENANT}")
                if it["label"] == "owner"
            ),
            "hold": lambda: self.holds()[0],
            "new_directory": lambda: tempfile.mkdtemp(prefix="added-drive"),
            "drive": lambda: next(
                it["id"]
                for it in admin("GET", "/v1/drives")
                if "added-drive" in it["path"]
            ),
            "machine": lambda: min(
                it["id"]
                for it in admin("GET", "/v1/nodes")
                if not it["is_up"] and it["state"] != "removed"
            ),
        }
        return values[name]()

    def holds(self) -> list[str]:
        """The admin API does not list them."""
        operator = Visitor()
        operator.cookies = self.cookies["operator"]
        [page] = wait_for(
            lambda: [
                it
                for it in [operator.get("/cluster/backups")]
                if "The metadata does not" not in it.html
            ],
            "the holds",
        )
        return [field["value"] for field in page.dom.all("input", name="id")]

    def state(self, route: str) -> Any:
        """All that the forms of a route can change."""
        if route.endswith(("{bucket}", "/object", "/upload")):
            return self.objects()
        sections = {
            "buckets": self.buckets,
            "tables": self.tables,
            "queues": self.queues,
            "cluster": self.cluster,
        }
        if route == "/cluster/backups":
            wait_for(self.has_backed_up, "the backup")
            return self.holds()
        return sections.get(route.split("/")[1], self.identities)()

    def buckets(self) -> Any:
        names = [bucket["Name"] for bucket in self.s3.list_buckets()["Buckets"]]
        settings = [
            read(getattr(self.s3, f"get_{setting}"), Bucket="files")
            for setting in BUCKET_SETTINGS
        ]
        quotas = [quota["size"]["limit"] for quota in admin("GET", "/v1/quotas")]
        return (
            {name: read(self.s3.get_bucket_versioning, Bucket=name) for name in names},
            settings,
            quotas,
            columns("/v1/event-targets", "name"),
            admin("GET", "/v1/buckets/files/snapshots")["snapshots"],
        )

    def objects(self) -> Any:
        state = [
            read(call, Bucket="files")
            for call in (self.s3.list_object_versions, self.s3.list_multipart_uploads)
        ]
        if state[1].get("Uploads"):
            state.append(read(self.s3.list_parts, **self.upload()))
        with contextlib.suppress(ClientError):
            state += [
                read(call, Bucket="files", Key="file.txt")
                for call in (self.s3.get_object_tagging, self.s3.head_object)
            ]
        return state

    def tables(self) -> Any:
        def settled() -> Any:
            table = self.db.describe_table(TableName="records")["Table"]
            indexes = {
                it["IndexName"]: it["IndexStatus"]
                for it in table.get("GlobalSecondaryIndexes", [])
            }
            return set(indexes.values()) <= {"ACTIVE"} and (
                indexes,
                table["DeletionProtectionEnabled"],
            )

        settings, expiry = (
            wait_for(settled, "the indexes"),
            read(self.db.describe_time_to_live, TableName="records"),
        )

        def backups() -> Any:
            listed = self.db.list_backups(TableName="records")["BackupSummaries"]
            tables = [self.db.describe_table(TableName=name)["Table"] for name in self.db.list_tables()["TableNames"]]
            states = {it["BackupStatus"] for it in listed} | {it["TableStatus"] for it in tables}
            exports = self.db.list_exports()["ExportSummaries"]
            states |= {it["ExportStatus"] for it in exports}
            return states <= {"AVAILABLE", "ACTIVE", "COMPLETED"} and [listed, exports]

        if not backups():
            admin("POST", "/workers/jobs/resume")
            wait_for(backups, "the backups")
            wait_for(lambda: admin("GET", "/v1/jobs/table-backups")["state"] == "done", "the job")
            self.pause_jobs()
        recovery = self.db.describe_continuous_backups(TableName="records")["ContinuousBackupsDescription"]
        return (
            settings,
            expiry,
            backups(),
            recovery["PointInTimeRecoveryDescription"]["PointInTimeRecoveryStatus"],
            self.db.list_tables()["TableNames"],
            self.db.scan(TableName="records")["Items"],
        )

    def queues(self) -> Any:
        # Events and moved messages reach the other queues at their own pace.
        urls = [url for url in self.sqs.list_queues()["QueueUrls"] if not url.endswith(("canaryevents", "moving", "moving-dead"))]
        attributes = {url: self.sqs.get_queue_attributes(QueueUrl=url, AttributeNames=["All"])["Attributes"] for url in urls}
        return attributes, [task["Status"] for task in self.move_tasks()]

    def move_tasks(self) -> list[Any]:
        return self.sqs.list_message_move_tasks(SourceArn=f"arn:aws:sqs:us-east-1:{self.account}:moving-dead")["Results"]

    def identities(self) -> Any:
        def whole(noun: str) -> list[Any]:
            listed = admin("GET", f"/v1/{noun}?tenant={TENANT}")
            return [
                admin("GET", f"/v1/{noun}/{it['name']}?tenant={TENANT}")
                for it in listed
                if self.account in it["arn"]
            ]

        return [whole(noun) for noun in ("users", "groups", "policies")], columns(
            f"/v1/keys?tenant={TENANT}", "id", "is_disabled"
        )

    def cluster(self) -> Any:
        return [
            admin("GET", "/v1/tenants"),
            admin("GET", "/v1/operators"),
            [quota["size"]["limit"] for quota in admin("GET", "/v1/quotas")],
            *(
                columns(f"/v1/keys?tenant={tenant['tenant']}", "id")
                for tenant in admin("GET", "/v1/tenants")
            ),
            columns("/v1/event-targets", "name"),
            columns("/v1/replication", "name", "bandwidth"),
            columns("/v1/tokens", "id"),
            columns("/v1/jobs", "id", "state"),
            columns("/v1/nodes", "id", "state"),
            [
                [drive["id"], drive["wanted"], drive.get("tier")]
                for drive in admin("GET", "/v1/drives")
            ],
        ]
