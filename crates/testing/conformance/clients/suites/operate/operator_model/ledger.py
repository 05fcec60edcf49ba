"""The client: it writes objects and items, and knows what each key must hold."""

import json
import random
import re

from harness import sigv4

from .machine import Machine, NotYet, eventually, expect

# Inline, in a segment, of several frames, and (with few data shards) in a file of its own.
SIZES = (100, 9_000, 20_000, 150_000, 1_100_000)
BUCKET, TABLE = "/model", "model"


class Ledger:
    def __init__(self, machine: Machine, seed: int) -> None:
        self.chance = random.Random(seed)
        key = machine.ask("key", "create", "--root")
        self.key = key["access_key_id"], key["secret_access_key"]
        # How far the servers' clocks are ahead.
        self.skew_s = 0
        # `None` stands for a key that must be absent.
        self.objects: dict[str, bytes | None] = {}
        self.items: set[str] = set()
        eventually(lambda: self._s3(machine, "PUT", ""))
        schema = {
            "AttributeDefinitions": [{"AttributeName": "k", "AttributeType": "S"}],
            "KeySchema": [{"AttributeName": "k", "KeyType": "HASH"}],
        }
        eventually(lambda: self._table(machine, "CreateTable", BillingMode="PAY_PER_REQUEST", **schema))

    def write(self, machine: Machine, count: int = 4) -> None:
        """Adds objects, one of them in parts, overwrites one, deletes one, and adds an item."""
        for _ in range(count):
            self.put(machine, f"/{len(self.objects)}")
        eventually(lambda: self._upload(machine, f"/{len(self.objects)}"))
        replaced, deleted = self.chance.sample(sorted(self.objects), 2)
        self.put(machine, replaced)
        eventually(lambda: self._s3(machine, "DELETE", deleted))
        self.objects[deleted] = None
        item = str(len(self.objects))
        eventually(lambda: self._table(machine, "PutItem", Item={"k": {"S": item}}))
        self.items.add(item)

    def verify(self, machine: Machine) -> None:
        """An error may pass, as during an election. A wrong answer fails at once."""
        for key in self.objects:
            eventually(lambda: self._read(machine, key))
        scanned = json.loads(eventually(lambda: self._table(machine, "Scan", ConsistentRead=True)).body)
        assert {item["k"]["S"] for item in scanned["Items"]} == self.items, f"{machine.name} has {scanned}, not {self.items}"

    def is_readable(self, machine: Machine) -> bool:
        try:
            for key in self.objects:
                self._read(machine, key)
        except NotYet:
            return False
        return True

    def snapshot(self) -> tuple[dict[str, bytes | None], set[str]]:
        return dict(self.objects), set(self.items)

    def roll_back(self, objects: dict[str, bytes | None], items: set[str]) -> None:
        self.objects, self.items = dict.fromkeys(self.objects) | objects, set(items)

    def put(self, machine: Machine, key: str) -> None:
        body = self.chance.randbytes(self.chance.choices(SIZES, (3, 6, 6, 3, 1))[0])
        eventually(lambda: self._s3(machine, "PUT", key, body))
        self.objects[key] = body

    def _upload(self, machine: Machine, key: str) -> None:
        body = random.Random(key).randbytes(30_000)
        (upload,) = re.findall("<UploadId>(.*?)<", self._s3(machine, "POST", key, uploads="").body.decode())
        etag = self._s3(machine, "PUT", key, body, uploadId=upload, partNumber="1").headers["etag"]
        parts = f"<CompleteMultipartUpload><Part><PartNumber>1</PartNumber><ETag>{etag}</ETag></Part></CompleteMultipartUpload>"
        completed = self._s3(machine, "POST", key, parts.encode(), uploadId=upload)
        expect(not completed.code(), completed)
        self.objects[key] = body

    def _read(self, machine: Machine, key: str) -> None:
        answer = self._s3(machine, "GET", key)
        found = None if answer.status == 404 else answer.body
        assert found == self.objects[key], f"{machine.name} gives a wrong answer for {key}: {answer.status}, {len(answer.body)} bytes"

    def _s3(self, machine: Machine, method: str, key: str, body: bytes = b"", **query: str) -> sigv4.Response:
        return self._send(machine, "S3", "s3", sigv4.Request(method, BUCKET + key, query.items(), body=body))

    def _table(self, machine: Machine, operation: str, **fields: object) -> sigv4.Response:
        headers = {"x-amz-target": f"DynamoDB_20120810.{operation}", "content-type": "application/x-amz-json-1.0"}
        body = json.dumps({"TableName": TABLE, **fields}).encode()
        return self._send(machine, "Tables", "dynamodb", sigv4.Request("POST", "/", headers=headers, body=body))

    def _send(self, machine: Machine, face: str, service: str, request: sigv4.Request) -> sigv4.Response:
        request.host = machine.endpoint(face)
        asked = f"{machine.name}: {request.method} {request.path}"
        try:
            answer = sigv4.ask(request.host, request.sign(sigv4.Identity(*self.key, service=service), skew_s=self.skew_s))
        except OSError as error:
            raise NotYet(f"{asked}: {error}") from None
        is_repeated = b"ResourceInUseException" in answer.body
        expect(answer.status < 300 or answer.code() == "NoSuchKey" or is_repeated, f"{asked}: {answer.status} {answer.body[:400]!r}")
        return answer
