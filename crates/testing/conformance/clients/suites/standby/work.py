"""The writes of clients. Each step chooses among the things that the ledger knows, and does nothing if there is none."""

import itertools
import json
import random
from collections.abc import Callable
from contextlib import AbstractContextManager
from typing import Any

from harness import sigv4
from harness.common import PART_MIN, noise
from suites.feeds.sites_model.features import KEYS
from suites.operate.operator_model.machine import eventually, expect

from .client import Client, texts
from .ledger import ACCOUNT_TABLES, ACCOUNTS, ENTRIES_TABLE, MARKER, OPENING_BALANCE, ROOT, Changes, Fact, Ledger, describe
from .site import SHORT_FEED_ENTRIES, Site
from .survey import INDEX, NOTE

# By weight: empty, inline, in a segment, and of several stripes.
SIZES = {0: 2, 200: 12, 9_000: 8, 1_100_000: 1}
# These hold the background traffic, and no step deletes them.
TRAFFIC_BUCKET = Fact(ROOT, "bucket", "traffic")
ENTRIES = Fact(ROOT, "table", ENTRIES_TABLE)
POLICY = json.dumps({"Version": "2012-10-17", "Statement": [{"Effect": "Allow", "Action": "s3:GetObject", "Resource": "*"}]})
# The kinds of facts that end with their holder.
CONTENTS = {"bucket": ("versioning", "bucket tag", "version", "tag", "hold"), "table": ("item",)}
_numbers = itertools.count()


def new_name(stem: str) -> str:
    return f"{stem}-{next(_numbers)}"


def tagging(value: str) -> bytes:
    return f"<Tagging><TagSet><Tag><Key>t</Key><Value>{value}</Value></Tag></TagSet></Tagging>".encode()


def ending(version: Fact) -> Changes:
    return {version._replace(kind=kind): None for kind in ("version", "tag", "hold")}


class Work:
    """Writes to one site."""

    def __init__(self, site: Site, ledger: Ledger, chance: random.Random, is_patient: bool = True) -> None:
        self.site = site
        self.ledger = ledger
        self.chance = chance
        self.is_patient = is_patient

    def client(self, tenant: str = ROOT) -> Client:
        return Client(self.site, self.ledger.roots[tenant], self.is_patient)

    def recording(self, changes: Changes) -> AbstractContextManager[Changes]:
        return self.ledger.recording(self.site.name, changes)

    def pick(self, kind: str, fits: Callable[[Fact, str], object] = lambda *_: True) -> Fact | None:
        facts = [fact for fact, value in self.ledger.state().items() if fact.kind == kind and fits(fact, value)]
        facts = [fact for fact in facts if fact.holder not in (TRAFFIC_BUCKET.holder, ENTRIES_TABLE)]
        return self.chance.choice(facts) if facts else None

    def any_tenant(self) -> str:
        return (self.pick("tenant") or TRAFFIC_BUCKET).tenant

    def begin(self) -> None:
        """Makes what the background traffic needs."""
        with self.recording({Fact(ROOT, "tenant", ROOT): "exists", TRAFFIC_BUCKET: "exists", ENTRIES: "plain"}):
            self.client().s3("PUT", TRAFFIC_BUCKET.holder)
            for table in (*ACCOUNT_TABLES, ENTRIES_TABLE):
                self._create_table(ROOT, table, has_index=False)
        for table, key in ACCOUNTS:
            self.client().tables("PutItem", TableName=table, Item={"k": {"S": key}, "balance": {"N": str(OPENING_BALANCE)}})

    def mix(self, count: int) -> None:
        for step in self.chance.choices(list(STEPS), list(STEPS.values()), k=count):
            step(self)

    def overflow_the_feed(self) -> None:
        for number in range(SHORT_FEED_ENTRIES * 3 // 2):
            self.put(TRAFFIC_BUCKET, f"hot-{number % 20}", size=10)

    # Buckets and objects

    def create_bucket(self, name: str | None = None, tenant: str | None = None) -> Fact:
        bucket = Fact(tenant or self.any_tenant(), "bucket", name or new_name(self.chance.choice(("bucket", "bucket", "locked"))))
        is_locked = bucket.holder.startswith("locked")
        with self.recording({bucket: "exists", bucket._replace(kind="versioning"): "Enabled" if is_locked else None}):
            self.client(bucket.tenant).s3("PUT", bucket.holder, headers={"x-amz-bucket-object-lock-enabled": str(is_locked).lower()})
        return bucket

    def set_versioning(self) -> None:
        if bucket := self.pick("bucket", lambda fact, _: not fact.holder.startswith("locked")):
            status = self.chance.choice(("Enabled", "Enabled", "Suspended"))
            document = f"<VersioningConfiguration><Status>{status}</Status></VersioningConfiguration>"
            with self.recording({bucket._replace(kind="versioning"): status}):
                self.client(bucket.tenant).s3("PUT", bucket.holder, document.encode(), versioning="")

    def tag_bucket(self) -> None:
        if bucket := self.pick("bucket"):
            value = new_name("tag")
            with self.recording({bucket._replace(kind="bucket tag"): value}):
                self.client(bucket.tenant).s3("PUT", bucket.holder, tagging(value), tagging="")

    def delete_bucket(self, bucket: Fact | None = None) -> None:
        if bucket := bucket or self.pick("bucket"):
            for version in self._contents(bucket):
                if version.kind == "version":
                    self.remove_version(version)
            with self.recording(dict.fromkeys([bucket, *self._contents(bucket)])):
                self.client(bucket.tenant).s3("DELETE", bucket.holder)

    def replace_bucket(self) -> None:
        if bucket := self.pick("bucket"):
            self.delete_bucket(bucket)
            self.put(self.create_bucket(bucket.holder, bucket.tenant))

    def put(self, bucket: Fact | None = None, key: str | None = None, size: int | None = None) -> Fact | None:
        if not (bucket := bucket or self.pick("bucket")):
            return None
        body = noise(self.chance, size or self.chance.choices(list(SIZES), list(SIZES.values()))[0])
        note = new_name("write")
        version = bucket._replace(kind="version", key=key or self.chance.choice(KEYS), version="null")
        # Only the background traffic can miss an answer, and its bucket has no versioning.
        with self.recording({version: describe(body, note)}) as changes:
            answer = self.client(bucket.tenant).s3("PUT", f"{bucket.holder}/{version.key}", body, {NOTE: note})
            return self._record_version(changes, version, answer, describe(body, note))

    def put_in_parts(self) -> None:
        if not (bucket := self.pick("bucket")):
            return
        client = self.client(bucket.tenant)
        version = bucket._replace(kind="version", key=self.chance.choice(KEYS))
        path = f"{bucket.holder}/{version.key}"
        note = new_name("parts")
        parts = [noise(self.chance, size) for size in self.chance.choice(([7_000], [7_000], [PART_MIN, 100]))]
        (upload,) = texts(client.s3("POST", path, headers={NOTE: note}, uploads=""), "UploadId")
        listed = ""
        for number, part in enumerate(parts, 1):
            etag = client.s3("PUT", path, part, uploadId=upload, partNumber=str(number)).headers["etag"]
            listed += f"<Part><PartNumber>{number}</PartNumber><ETag>{etag}</ETag></Part>"
        with self.recording({}) as changes:
            answer = client.s3("POST", path, f"<CompleteMultipartUpload>{listed}</CompleteMultipartUpload>".encode(), uploadId=upload)
            self._record_version(changes, version, answer, describe(b"".join(parts), note))

    def delete_object(self) -> None:
        if version := self.pick("version"):
            with self.recording({}) as changes:
                answer = self.client(version.tenant).s3("DELETE", f"{version.holder}/{version.key}")
                self._record_version(changes, version, answer, MARKER if answer.headers.get("x-amz-delete-marker") == "true" else None)

    def remove_version(self, version: Fact | None = None) -> None:
        if version := version or self.pick("version"):
            if version._replace(kind="hold") in self.ledger.state():
                self.set_hold(version, "OFF")
            with self.recording(ending(version)):
                self.client(version.tenant).s3("DELETE", f"{version.holder}/{version.key}", versionId=version.version)

    def tag_version(self) -> None:
        if version := self.pick("version", lambda _, value: value != MARKER):
            value = new_name("tag")
            with self.recording({version._replace(kind="tag"): value}):
                self.client(version.tenant).s3("PUT", f"{version.holder}/{version.key}", tagging(value), tagging="", versionId=version.version)

    def set_hold(self, version: Fact | None = None, status: str = "ON") -> None:
        if version := version or self.pick("version", lambda fact, value: fact.holder.startswith("locked") and value != MARKER):
            document = f"<LegalHold><Status>{status}</Status></LegalHold>".encode()
            with self.recording({version._replace(kind="hold"): "ON" if status == "ON" else None}):
                self.client(version.tenant).s3("PUT", f"{version.holder}/{version.key}", document, legal_hold="", versionId=version.version)

    def _record_version(self, changes: Changes, version: Fact, answer: sigv4.Response, value: str | None) -> Fact:
        version = version._replace(version=answer.headers.get("x-amz-version-id", "null"))
        changes.clear()
        changes |= ending(version) | {version: value}
        return version

    # Tables and items

    def create_table(self, name: str | None = None, tenant: str | None = None) -> Fact:
        table = Fact(tenant or self.any_tenant(), "table", name or new_name("table"))
        has_index = self.chance.random() < 0.5
        with self.recording({table: "indexed" if has_index else "plain"}):
            self._create_table(table.tenant, table.holder, has_index)
        return table

    def delete_table(self, table: Fact | None = None) -> None:
        if table := table or self.pick("table"):
            client = self.client(table.tenant)
            with self.recording(dict.fromkeys([table, *self._contents(table)])):
                client.tables("DeleteTable", TableName=table.holder)
            eventually(lambda: expect(table.holder not in client.tables("ListTables")["TableNames"], f"{table} is still listed"))

    def replace_table(self) -> None:
        if table := self.pick("table"):
            self.delete_table(table)
            self.put_item(self.create_table(table.holder, table.tenant))

    def put_item(self, table: Fact | None = None, key: str | None = None) -> None:
        if table := table or self.pick("table"):
            item = table._replace(kind="item", key=key or str(self.chance.randrange(8)))
            value = new_name("item") + "x" * self.chance.choice((0, 0, 0, 30_000))
            indexed = {"g": {"S": self.chance.choice("abc")}} if self.chance.random() < 0.7 else {}
            with self.recording({item: value}):
                self.client(table.tenant).tables("PutItem", TableName=table.holder, Item={"k": {"S": item.key}, "v": {"S": value}, **indexed})

    def delete_item(self) -> None:
        if item := self.pick("item"):
            with self.recording({item: None}):
                self.client(item.tenant).tables("DeleteItem", TableName=item.holder, Key={"k": {"S": item.key}})

    def transfer(self) -> None:
        payer, payee = self.chance.sample(range(len(ACCOUNTS)), 2)
        amount = self.chance.randint(1, 50)
        entry = ENTRIES._replace(kind="item", key=new_name("transfer"))
        value = f"{payer} {payee} {amount}"

        def add(account: int, difference: int) -> Any:
            table, key = ACCOUNTS[account]
            change = {"UpdateExpression": "ADD balance :d", "ExpressionAttributeValues": {":d": {"N": str(difference)}}}
            return {"Update": {"TableName": table, "Key": {"k": {"S": key}}, **change}}

        record = {"Put": {"TableName": ENTRIES_TABLE, "Item": {"k": {"S": entry.key}, "v": {"S": value}}}}
        with self.recording({entry: value}):
            self.client().tables("TransactWriteItems", TransactItems=[add(payer, -amount), add(payee, amount), record], ClientRequestToken=entry.key)

    def _create_table(self, tenant: str, name: str, has_index: bool) -> None:
        def keyed_by(attribute: str) -> dict[str, Any]:
            return {"KeySchema": [{"AttributeName": attribute, "KeyType": "HASH"}]}

        members = keyed_by("k") | {"AttributeDefinitions": [{"AttributeName": it, "AttributeType": "S"} for it in ("kg" if has_index else "k")]}
        if has_index:
            members["GlobalSecondaryIndexes"] = [{"IndexName": INDEX, "Projection": {"ProjectionType": "ALL"}, **keyed_by("g")}]
        self.client(tenant).tables("CreateTable", TableName=name, BillingMode="PAY_PER_REQUEST", **members)

    def _contents(self, holder: Fact) -> list[Fact]:
        facts = [fact for fact in self.ledger.state() if fact.kind in CONTENTS[holder.kind]]
        return [fact for fact in facts if (fact.tenant, fact.holder) == (holder.tenant, holder.holder)]

    # Tenants, identities and queues

    def create_tenant(self) -> None:
        name = new_name("tenant")
        with self.recording({Fact(name, "tenant", name): "exists"}):
            self.site.ask("tenant", "create", name)
            self.ledger.roots[name] = self.site.new_key(f"--tenant={name}")

    def create_user(self, tenant: str | None = None) -> Fact:
        user = Fact(tenant or self.any_tenant(), "user", new_name("user"))
        with self.recording({user: "exists"}):
            self.client(user.tenant).iam("CreateUser", UserName=user.holder)
        return user

    def create_key(self) -> None:
        user = self.create_user()
        with self.recording({}) as changes:
            answer = self.client(user.tenant).iam("CreateAccessKey", UserName=user.holder)
            key = sigv4.Identity(*texts(answer, "AccessKeyId"), *texts(answer, "SecretAccessKey"))
            fact = user._replace(kind="key", key=key.key_id)
            self.ledger.user_keys[fact] = key
            changes[fact] = "works"

    def revoke_key(self) -> None:
        if key := self.pick("key"):
            action, members = self.chance.choice([("DeleteAccessKey", {}), ("UpdateAccessKey", {"Status": "Inactive"})])
            with self.recording({key: None}):
                self.client(key.tenant).iam(action, UserName=key.holder, AccessKeyId=key.key, **members)

    def grant(self) -> None:
        if user := self.pick("user"):
            policy = user._replace(kind="policy", key=new_name("policy"))
            with self.recording({policy: "exists"}):
                self.client(user.tenant).iam("PutUserPolicy", UserName=user.holder, PolicyName=policy.key, PolicyDocument=POLICY)

    def withdraw(self) -> None:
        if policy := self.pick("policy"):
            with self.recording({policy: None}):
                self.client(policy.tenant).iam("DeleteUserPolicy", UserName=policy.holder, PolicyName=policy.key)

    def create_queue(self, tenant: str | None = None) -> None:
        queue = Fact(tenant or self.any_tenant(), "queue", new_name("queue"))
        timeout = str(self.chance.randint(1, 999))
        with self.recording({queue: timeout}):
            self.client(queue.tenant).queues("CreateQueue", QueueName=queue.holder, Attributes={"VisibilityTimeout": timeout})

    def change_queue(self) -> None:
        if queue := self.pick("queue"):
            client = self.client(queue.tenant)
            url = client.queues("GetQueueUrl", QueueName=queue.holder)["QueueUrl"]
            timeout = self.chance.choice((None, str(self.chance.randint(1, 999))))
            with self.recording({queue: timeout}):
                if timeout:
                    client.queues("SetQueueAttributes", QueueUrl=url, Attributes={"VisibilityTimeout": timeout})
                else:
                    client.queues("DeleteQueue", QueueUrl=url)


# By weight.
STEPS: dict[Callable[[Work], object], float] = {
    Work.create_bucket: 2,
    Work.set_versioning: 2,
    Work.tag_bucket: 1,
    Work.delete_bucket: 1,
    Work.replace_bucket: 1,
    Work.put: 20,
    Work.put_in_parts: 1,
    Work.delete_object: 4,
    Work.remove_version: 4,
    Work.tag_version: 3,
    Work.set_hold: 3,
    Work.create_table: 1.5,
    Work.delete_table: 1,
    Work.replace_table: 1,
    Work.put_item: 12,
    Work.delete_item: 3,
    Work.transfer: 6,
    Work.create_tenant: 0.3,
    Work.create_key: 3,
    Work.revoke_key: 1,
    Work.grant: 2,
    Work.withdraw: 1,
    Work.create_queue: 1,
    Work.change_queue: 1,
}
