"""The clients of tests/quotas.rs. Usage: quotas.py STEP S3_URL_OF_THE_OTHER_MACHINE."""

import json
import os
import sys
import threading
import time
import urllib.parse
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from typing import Any

from harness import common
from harness import sigv4
from harness.common import KIB, MIB

HOSTS = [common.HOST, urllib.parse.urlsplit(sys.argv[2]).netloc]
TABLES = urllib.parse.urlsplit(os.environ["UC_TABLES"]).netloc
ADMIN = urllib.parse.urlsplit(os.environ["UC_ADMIN"]).netloc
ACME = sigv4.Identity(os.environ["UC_TENANT_KEY"], os.environ["UC_TENANT_SECRET"], common.REGION)
WRITERS = 32


def until(holds: Callable[[], bool]) -> None:
    deadline = time.monotonic() + 120
    while not holds():
        assert time.monotonic() < deadline
        time.sleep(0.2)


def put(path: str, size: int, identity: sigv4.Identity = ACME, host: str = common.HOST) -> bool:
    """Whether it fits. Retries when the server is busy, as an SDK does."""
    for _ in range(100):
        answer = sigv4.ask(host, sigv4.Request("PUT", path, body=bytes(size), host=host).sign(identity))
        if answer.status != 503:
            break
        time.sleep(0.2)
    assert answer.status == 200 or (answer.status == 403 and b"QuotaExceeded" in answer.body), answer
    return answer.status == 200


def dynamodb(operation: str, **body: Any) -> Any:
    """The reply, or None if the quota refuses."""
    headers = {"x-amz-target": f"DynamoDB_20120810.{operation}", "content-type": "application/x-amz-json-1.0"}
    request = sigv4.Request("POST", "/", (), headers, json.dumps(body).encode(), host=TABLES)
    answer = sigv4.ask(TABLES, request.sign(sigv4.Identity(ACME.key_id, ACME.secret, common.REGION, "dynamodb")))
    if answer.status == 200:
        return json.loads(answer.body)
    assert answer.status == 400 and b"ValidationException" in answer.body and b"QuotaExceeded" in answer.body, answer
    return None


def document(path: str, body: bytes) -> sigv4.Response:
    headers = {"authorization": f"Bearer {os.environ['UC_TOKEN']}"}
    return sigv4.ask(TABLES, sigv4.Request("PUT", f"/v1/tenant/acme/table/{path}", (), headers, body, host=TABLES))


def key(name: str) -> dict[str, Any]:
    return {"_id": {"S": name}}


def item(name: str, size: int) -> dict[str, Any]:
    return {**key(name), "v": {"S": "x" * size}}


def put_item(name: str, size: int) -> bool:
    return dynamodb("PutItem", TableName="notes", Item=item(name, size)) is not None


def assert_refused_before_the_body(path: str, identity: sigv4.Identity) -> None:
    request = common.request("PUT", path, headers={"expect": "100-continue"}, body=bytes(2 * MIB)).sign(identity)
    with sigv4.Wire(common.HOST) as wire:
        wire.send_head(request)
        answer = wire.answer()
    assert answer.status == 403 and b"QuotaExceeded" in answer.body, answer


def prepare() -> None:
    assert put("/race", 0, common.ROOT) and put("/race/first", MIB, common.ROOT) and put("/acme", 0)
    assert document("notes", b"").status == 201


def fill() -> None:
    assert_refused_before_the_body("/race/large", common.ROOT)
    assert_refused_before_the_body("/acme/large", ACME)
    start = threading.Barrier(WRITERS)

    def write(writer: int) -> int:
        start.wait()
        return sum(put(f"/race/{writer}-{turn}", 64 * KIB, common.ROOT, HOSTS[writer % 2]) for turn in range(2))

    with ThreadPoolExecutor(WRITERS) as pool:
        assert sum(pool.map(write, range(WRITERS))) == 16
    assert common.signed("GET", "/race").body.count(b"<Size>65536</Size>") == 16
    # Objects and items share the tenant's 100 KB.
    assert put("/acme/large", 60_000) and all(put_item(name, 10_000) for name in "abc")
    assert not put("/acme/more", 10_000) and not put_item("d", 10_000)


def assert_tables_only_shrink() -> None:
    new = {"TableName": "notes", "Item": item("d", 1)}
    insert = {"Statement": "INSERT INTO notes VALUE {'_id': 'd'}"}
    request = {"PutRequest": {"Item": item("d", 1)}}
    assert dynamodb("PutItem", **new) is None
    assert dynamodb("UpdateItem", TableName="notes", Key=key("a"), UpdateExpression="SET w = v") is None
    assert dynamodb("BatchWriteItem", RequestItems={"notes": [request]}) is None
    assert dynamodb("TransactWriteItems", TransactItems=[{"Put": new}]) is None
    assert dynamodb("ExecuteStatement", **insert) is None
    assert dynamodb("ExecuteTransaction", TransactStatements=[insert]) is None
    assert "QuotaExceeded" in dynamodb("BatchExecuteStatement", Statements=[insert])["Responses"][0]["Error"]["Message"]
    refused = document("notes/id/d", b"{}")
    assert refused.status == 403 and b"quota_exceeded" in refused.body, refused

    assert put_item("a", 10_000) and put_item("a", 9_000)
    mixed = dynamodb("BatchWriteItem", RequestItems={"notes": [request, {"DeleteRequest": {"Key": key("a")}}]})
    assert mixed["UnprocessedItems"] == {"notes": [request]}
    swap = [{"Put": new}, {"Delete": {"TableName": "notes", "Key": key("b")}}]
    assert dynamodb("TransactWriteItems", TransactItems=swap) is not None
    # Concurrent writes to one item share a commit, and the refused ones must not fail the deletes.
    delete = {"TableName": "notes", "Key": key("c")}
    with ThreadPoolExecutor(WRITERS) as pool:
        pairs = [(pool.submit(put_item, "c", 20_000), pool.submit(dynamodb, "DeleteItem", **delete)) for _ in range(16)]
    assert all(not grown.result() and deleted.result() is not None for grown, deleted in pairs)
    assert dynamodb("Scan", TableName="notes")["Items"] == [item("d", 1)]


def admin_page(path: str) -> bytes:
    return sigv4.ask(ADMIN, sigv4.Request("GET", path, host=ADMIN)).body


def free() -> None:
    """The machine has just started, and the tenant is above its quota of 50 KB."""
    assert not put("/acme/more", 1) and not put("/race/more", 1, common.ROOT)
    until(lambda: b"tenant acme uses 180% of its quota" in admin_page("/health"))
    until(lambda: b"undercroft_quotas_nearly_full 2" in admin_page("/metrics"))
    assert_tables_only_shrink()
    assert put("/acme/large", 55_000)
    assert common.signed("DELETE", "/acme/large", identity=ACME).status == 204
    until(lambda: put("/acme/more", 30_000, host=HOSTS[1]))
    until(lambda: put_item("e", 10_000))
    assert common.signed("DELETE", "/race/first").status == 204 and put("/race/more", 1, common.ROOT)


def hurry() -> None:
    def status(_: int) -> int:
        return common.signed("HEAD", "/acme", identity=ACME).status

    with ThreadPoolExecutor(WRITERS) as pool:
        until(lambda: 503 in list(pool.map(status, range(WRITERS))))


if __name__ == "__main__":
    {"prepare": prepare, "fill": fill, "free": free, "hurry": hurry}[sys.argv[1]]()
