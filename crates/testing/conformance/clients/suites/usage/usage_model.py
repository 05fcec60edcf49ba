"""Twelve tenants work at random on three machines, which stop and die. `usage` must agree with listings and with their own counts."""

import json
import random
import sys
import tempfile
from base64 import b64encode
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from hashlib import md5
from http.client import HTTPException
from pathlib import Path
from typing import Any
from xml.etree import ElementTree

from harness import sigv4
from suites.operate.operator_model.cluster import Cluster, Shape
from suites.operate.operator_model.machine import Machine, NotYet, eventually, expect

TENANTS, STEPS = 12, 12
MOVES = (
    "<LifecycleConfiguration><Rule><Status>Enabled</Status><Filter><Prefix>old/</Prefix></Filter>"
    "<Transition><Date>2020-01-01T00:00:00Z</Date><StorageClass>SCANS</StorageClass></Transition></Rule></LifecycleConfiguration>"
)
Endpoints = dict[str, dict[str, str]]


def text(element: ElementTree.Element, name: str) -> str:
    return element.findtext("{*}" + name) or ""


class Tenant:
    def __init__(self, number: int, cluster: Cluster, endpoints: Endpoints) -> None:
        self.name, self.endpoints = f"tenant-{number}", endpoints
        self.chance = random.Random(cluster.chance.getrandbits(32))
        cluster.any().ask("tenant", "create", self.name)
        key = cluster.any().ask("key", "create", "--root", "--tenant", self.name)
        self.key = key["access_key_id"], key["secret_access_key"]
        self.sent = self.flushed = 0
        # By machine, the answers since the last comparison: a kill may lose only these.
        self.answered: Counter[str] = Counter()

    def send(self, service: str, request: sigv4.Request) -> sigv4.Response:
        machine = self.chance.choice(sorted(self.endpoints))
        request.host = self.endpoints[machine][service]
        self.sent += 1
        try:
            answer = sigv4.ask(request.host, request.sign(sigv4.Identity(*self.key, service=service)))
        except (OSError, HTTPException) as error:
            raise NotYet(error) from None
        # A new key reaches the other machines a moment later.
        is_unknown = b"InvalidAccessKeyId" in answer.body or b"UnrecognizedClient" in answer.body
        expect(answer.status < 500 and not is_unknown, answer)
        self.answered[machine] += 1
        is_repeated = b"ResourceInUse" in answer.body or answer.status == 409
        assert answer.status < 300 or answer.status == 404 or is_repeated, (request.path, answer)
        return answer

    def s3(self, method: str, key: str, body: bytes = b"", headers: dict[str, str] | None = None, **query: str) -> sigv4.Response:
        fields = (headers or {}) | ({"content-md5": b64encode(md5(body).digest()).decode()} if body else {})
        return eventually(lambda: self.send("s3", sigv4.Request(method, f"/{self.name}/{key}", query.items(), dict(fields), body)))

    def listed(self, element: str, key: str = "", **query: str) -> list[ElementTree.Element]:
        return ElementTree.fromstring(self.s3("GET", key, **query).body).findall("{*}" + element)

    def table(self, operation: str, **fields: object) -> Any:
        headers = {"x-amz-target": f"DynamoDB_20120810.{operation}", "content-type": "application/x-amz-json-1.0"}
        body = json.dumps({"TableName": "items", **fields}).encode()
        return json.loads(eventually(lambda: self.send("dynamodb", sigv4.Request("POST", "/", headers=dict(headers), body=body))).body)

    def prepare(self) -> None:
        self.s3("PUT", "")
        self.s3("PUT", "old/kept", bytes(9000))
        name = {"AttributeName": "k"}
        schema = {"AttributeDefinitions": [name | {"AttributeType": "S"}], "KeySchema": [name | {"KeyType": "HASH"}]}
        self.table("CreateTable", BillingMode="PAY_PER_REQUEST", **schema)

    def work(self) -> None:
        self.s3("PUT", "", MOVES.encode(), lifecycle="")
        for _ in range(STEPS):
            self.step()

    def step(self) -> None:
        choice = self.chance.choice
        key, other = self.chance.sample(["a", "b", "old/a", "old/b"], 2)
        body = bytes(self.chance.randrange(choice((100, 30_000))))
        in_class = {"x-amz-storage-class": choice(("STANDARD", "STANDARD", "STANDARD_IA"))}
        match choice("put put put copy delete erase upload versioning get item".split()):
            case "put":
                self.s3("PUT", key, body, in_class)
            case "copy":
                self.s3("PUT", key, headers=in_class | {"x-amz-copy-source": f"{self.name}/{other}"})
            case "delete":
                self.s3("DELETE", key)
            case "erase":
                if versions := self.listed(choice(("Version", "DeleteMarker")), versions="", prefix=key):
                    self.s3("DELETE", key, versionId=text(choice(versions), "VersionId"))
            case "upload":
                self.upload(key, body, in_class)
            case "versioning":
                status = choice(("Enabled", "Enabled", "Suspended"))
                self.s3("PUT", "", f"<VersioningConfiguration><Status>{status}</Status></VersioningConfiguration>".encode(), versioning="")
            case "get":
                self.s3("GET", key)
            case "item":
                self.table("PutItem", Item={"k": {"S": key}, "v": {"S": "x" * len(body)}})
                self.table("DeleteItem", Key={"k": {"S": other}})

    def upload(self, key: str, body: bytes, in_class: dict[str, str]) -> None:
        """Replaces one part and leaves one out. Then it completes, aborts or abandons the upload."""
        upload = text(ElementTree.fromstring(self.s3("POST", key, headers=in_class, uploads="").body), "UploadId")
        for number, part in (("2", b"left out"), ("1", b"replaced"), ("1", body)):
            etag = self.s3("PUT", key, part, uploadId=upload, partNumber=number).headers["etag"]
        parts = f"<CompleteMultipartUpload><Part><PartNumber>1</PartNumber><ETag>{etag}</ETag></Part></CompleteMultipartUpload>"
        if ending := self.chance.choice((("POST", key, parts.encode()), ("DELETE", key), None)):
            self.s3(*ending, uploadId=upload)

    def compare_requests(self, traffic: dict[str, int]) -> None:
        least, counted = self.flushed + self.answered.total(), traffic["reads"] + traffic["writes"]
        assert counted <= self.sent, f"{self.name} sent {self.sent} requests, and {counted} are counted"
        expect(counted >= least, f"{self.name} has {counted} of at least {least} requests")
        self.flushed = least
        self.answered.clear()

    def compare_storage(self, machine: Machine) -> Counter[tuple[str, str, str]]:
        sizes = [
            (text(it, "StorageClass"), "current" if text(it, "IsLatest") == "true" else "noncurrent", text(it, "Size"))
            for it in self.listed("Version", versions="")
        ]
        for upload in self.listed("Upload", uploads=""):
            parts = self.listed("Part", text(upload, "Key"), uploadId=text(upload, "UploadId"))
            sizes += [(text(upload, "StorageClass"), "parts", text(part, "Size")) for part in parts]
        listed: Counter[tuple[str, str, str]] = Counter()
        for in_class, state, size in sizes:
            listed.update({(in_class, state, "count"): 1, (in_class, state, "bytes"): int(size)})
        usage = machine.ask("usage", "--tenant", self.name, "--by", "class")
        states = ("current", "noncurrent", "parts")
        counted = Counter({(row["class"], state, unit): n for row in usage["rows"] for state in states for unit, n in row[state].items()})
        # A transition may commit between the listing and the command.
        expect(counted == listed and listed["SCANS", "current", "count"], f"{self.name}: {counted} != {listed}")
        assert usage["total"]["markers"] == len(self.listed("DeleteMarker", versions=""))
        items = self.table("Scan", ConsistentRead=True)["Items"]
        scanned = {"count": len(items), "bytes": sum(len(name) + len(value["S"]) for item in items for name, value in item.items())}
        assert (total := machine.ask("usage", "--tenant", self.name, "--by", "table")["total"])["current"] == scanned, (total, scanned)
        return listed


def play(cluster: Cluster, pool: ThreadPoolExecutor) -> None:
    endpoints: Endpoints = {}

    def start_all() -> None:
        cluster.start_all()
        endpoints.update({it.name: {"s3": it.endpoint("S3"), "dynamodb": it.endpoint("Tables")} for it in cluster.machines})

    def compare_requests() -> None:
        # Two days, because a month may end during the test.
        rows = {row["tenant_name"]: row for row in cluster.any().ask("usage", "--by", "tenant", "--period", "2d")["rows"]}
        for tenant in tenants:
            tenant.compare_requests(rows[tenant.name]["traffic"])

    cluster.found()
    start_all()
    cluster.any().ask("class", "set", "SCANS", "2+1", "--tier", "warm")
    tenants = [Tenant(number, cluster, endpoints) for number in range(TENANTS)]
    list(pool.map(Tenant.prepare, tenants))
    list(pool.map(Tenant.work, tenants))
    stopped, *victims = cluster.shuffled()
    stopped.stop()
    start_all()
    eventually(compare_requests)
    for victim in victims:
        working = pool.map(Tenant.work, tenants)
        eventually(lambda: expect(sum(tenant.answered[victim.name] for tenant in tenants) >= TENANTS, "the work has not begun"))
        victim.kill()
        list(working)
        for tenant in tenants:
            del tenant.answered[victim.name]
        start_all()
        eventually(compare_requests)
    stored = sum((eventually(lambda: tenant.compare_storage(cluster.any())) for tenant in tenants), Counter())
    assert {state for _, state, _ in stored} == {"current", "noncurrent", "parts"}, stored
    print(f"{sum(it.sent for it in tenants)} requests were sent, and at least {sum(it.flushed for it in tenants)} counted; {stored}")


def main() -> None:
    cluster = Cluster(Path(tempfile.mkdtemp()), Shape.parse("1,1,1"), random.Random(int(sys.argv[1])))
    try:
        with ThreadPoolExecutor(TENANTS) as pool:
            play(cluster, pool)
    finally:
        for machine in cluster.machines:
            machine.kill()


if __name__ == "__main__":
    main()
