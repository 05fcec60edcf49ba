"""Reads everything that a site holds, as its clients would."""

from collections.abc import Iterator
from typing import Any
from xml.etree import ElementTree

from .client import Client, Refused, texts
from .ledger import ACCOUNT_TABLES, ACCOUNTS, MARKER, ROOT, Fact, Ledger, State, describe, expected_balances
from .site import Site

NOTE = "x-amz-meta-note"
INDEX = "by-g"
# The names of buckets and tables that `site recover` has brought back begin with this.
RESCUED = "rescued"


def balances(client: Client) -> dict[tuple[str, str], int]:
    """In one transaction."""
    gets = [{"Get": {"TableName": table, "Key": {"k": {"S": key}}}} for table, key in ACCOUNTS]
    answers = client.tables("TransactGetItems", TransactItems=gets)["Responses"]
    return {account: int(answer["Item"]["balance"]["N"]) for account, answer in zip(ACCOUNTS, answers, strict=True)}


def scan(client: Client, table: str, **members: Any) -> Iterator[Any]:
    while True:
        page = client.tables("Scan", TableName=table, **members)
        yield from page["Items"]
        if "LastEvaluatedKey" not in page:
            return
        members["ExclusiveStartKey"] = page["LastEvaluatedKey"]


def listed_versions(client: Client, bucket: str) -> Iterator[ElementTree.Element]:
    markers: dict[str, str] = {}
    while True:
        page = ElementTree.fromstring(client.s3("GET", bucket, versions="", **markers).body)
        yield from page.findall("{*}Version") + page.findall("{*}DeleteMarker")
        if page.findtext("{*}IsTruncated") == "false":
            return
        markers = {"key_marker": page.findtext("{*}NextKeyMarker", ""), "version_id_marker": page.findtext("{*}NextVersionIdMarker", "")}


class Survey:
    """The site must not change meanwhile."""

    def __init__(self, site: Site, ledger: Ledger) -> None:
        self.facts: State = {}
        # The dates, ETags and order of versions, which the server has chosen. Both sites must have the same.
        self.stamps: set[tuple[Any, ...]] = set()
        for tenant, key in ledger.roots.items():
            client = Client(site, key)
            if client.account():
                self._read_tenant(client, tenant)
        self.facts |= {fact: "works" for fact, key in ledger.user_keys.items() if Client(site, key).account()}
        self.rescued = {fact: self.facts.pop(fact) for fact in list(self.facts) if fact.holder.startswith(RESCUED)}
        self.stamps = {stamp for stamp in self.stamps if stamp[0] in self.facts}
        found = balances(Client(site, ledger.roots[ROOT]))
        assert found == expected_balances(self.facts), f"{site.name} has a torn transfer: {found}, not {expected_balances(self.facts)}"

    def _read_tenant(self, client: Client, tenant: str) -> None:
        self.facts[Fact(tenant, "tenant", tenant)] = "exists"
        for bucket in texts(client.s3("GET", ""), "Name"):
            self._read_bucket(client, Fact(tenant, "bucket", bucket))
        for table in client.tables("ListTables")["TableNames"]:
            if table not in ACCOUNT_TABLES:
                self._read_table(client, Fact(tenant, "table", table))
        for url in client.queues("ListQueues").get("QueueUrls", []):
            attributes = client.queues("GetQueueAttributes", QueueUrl=url, AttributeNames=["VisibilityTimeout"])["Attributes"]
            self.facts[Fact(tenant, "queue", url.rpartition("/")[2])] = attributes["VisibilityTimeout"]
        for user in texts(client.iam("ListUsers", MaxItems="1000"), "UserName"):
            self.facts[Fact(tenant, "user", user)] = "exists"
            for policy in texts(client.iam("ListUserPolicies", UserName=user), "member"):
                self.facts[Fact(tenant, "policy", user, policy)] = "exists"

    def _read_bucket(self, client: Client, bucket: Fact) -> None:
        self.facts[bucket] = "exists"
        for status in texts(client.s3("GET", bucket.holder, versioning=""), "Status"):
            self.facts[bucket._replace(kind="versioning")] = status
        try:
            (self.facts[bucket._replace(kind="bucket tag")],) = texts(client.s3("GET", bucket.holder, tagging=""), "Value")
        except Refused as refusal:
            assert "NoSuchTagSet" in str(refusal), refusal
        for entry in listed_versions(client, bucket.holder):
            version = bucket._replace(kind="version", key=entry.findtext("{*}Key"), version=entry.findtext("{*}VersionId"))
            self.stamps.add((version, *(entry.findtext(f"{{*}}{name}") for name in ("LastModified", "ETag", "IsLatest"))))
            if entry.tag.endswith("DeleteMarker"):
                self.facts[version] = MARKER
            else:
                self._read_version(client, version)

    def _read_version(self, client: Client, version: Fact) -> None:
        path = f"{version.holder}/{version.key}"
        answer = client.s3("GET", path, versionId=version.version)
        self.facts[version] = describe(answer.body, answer.headers.get(NOTE, ""))
        if answer.headers.get("x-amz-object-lock-legal-hold") == "ON":
            self.facts[version._replace(kind="hold")] = "ON"
        if int(answer.headers.get("x-amz-tagging-count", 0)):
            (self.facts[version._replace(kind="tag")],) = texts(client.s3("GET", path, tagging="", versionId=version.version), "Value")

    def _read_table(self, client: Client, table: Fact) -> None:
        indexes = client.tables("DescribeTable", TableName=table.holder)["Table"].get("GlobalSecondaryIndexes")
        self.facts[table] = "indexed" if indexes else "plain"
        items = {item["k"]["S"]: item for item in scan(client, table.holder, ConsistentRead=True)}
        self.facts |= {table._replace(kind="item", key=key): item.get("v", {}).get("S", "") for key, item in items.items()}
        if indexes:
            indexed = {item["k"]["S"]: item for item in scan(client, table.holder, IndexName=INDEX)}
            assert indexed == {key: item for key, item in items.items() if "g" in item}, f"{client.site.name}: the index of {table} is wrong"
