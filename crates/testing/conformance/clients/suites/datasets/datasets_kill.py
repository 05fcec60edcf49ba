"""Writes objects, takes snapshots and moves money until the file `stop` exists, then reads every past state back.

The file `endpoints` names the machines, and `progress` has the number of rounds that all writers have made.
"""

import functools
import itertools
import json
import random
import threading
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import tigris_boto3_ext as tigris
from botocore.exceptions import BotoCoreError, ClientError
from harness.common import SOAK, data
from harness.feeds import client, wait_for

BUCKET, TABLE, STOP = "sets", "accounts", Path("stop")
WRITERS, KEYS, SUM = 2, 5, 1000
LEAD_MAX = 30
local = threading.local()
# For each writer, the number of its writes that are known to be stored.
stored = [0] * WRITERS
# The id of each snapshot, and `stored` before and after it.
snapshots: list[tuple[str, list[int], list[int]]] = []
# The time at which each transfer was first sent, and the time at which it was known to be done.
transfers: list[tuple[float, float]] = []


def persist(service: str, call: Callable[[Any], Any], *fine: str) -> Any:
    """Repeats a call on any machine until it succeeds, or fails with one of the codes `fine`."""
    local.at = getattr(local, "at", None) or functools.cache(client)
    deadline = time.monotonic() + 150
    while True:
        machine = random.choice(Path("endpoints").read_text().splitlines()).split()
        try:
            return call(local.at(service, machine[service == "dynamodb"]))
        except ClientError as error:
            if error.response["Error"]["Code"] in fine:
                return None
            if error.response["ResponseMetadata"]["HTTPStatusCode"] < 500 or time.monotonic() > deadline:
                raise
        except BotoCoreError:
            if time.monotonic() > deadline:
                raise
        time.sleep(0.1)


def content(number: int) -> bytes:
    return b"%08d" % number + data([10, 30_000][number % 2], number)


def after(writer: int, count: int) -> dict[str, bytes]:
    """A writer's objects after `count` writes. It goes round its keys, and every seventh write is a delete."""
    last = {number % KEYS: number for number in range(count)}
    return {f"{writer}/{key}": content(number) for key, number in last.items() if number % 7}


def write(writer: int, number: int) -> None:
    name = {"Bucket": BUCKET, "Key": f"{writer}/{number % KEYS}"}
    persist("s3", lambda s3: s3.put_object(**name, Body=content(number)) if number % 7 else s3.delete_object(**name))
    stored[writer] = number + 1


def snapshot(number: int) -> None:
    before = list(stored)
    taken = persist("s3", lambda s3: tigris.create_snapshot(s3, BUCKET))
    snapshots.append((tigris.get_snapshot_version(taken), before, list(stored)))
    if number % 3 == 2:
        gone, *_ = snapshots.pop(random.randrange(len(snapshots)))
        persist("s3", lambda s3: tigris.delete_snapshot(s3, BUCKET, gone), "NoSuchSnapshot")
    # Each snapshot is read back at the end, so a slow machine must not take many more than a fast one.
    time.sleep(0.2 if SOAK else min(0.2 + number / 50, 1))


def expire(_: int) -> None:
    """A day of `serve` cannot be shortened, so this stands in for a lifecycle rule."""
    listed = persist("s3", lambda s3: s3.list_object_versions(Bucket=BUCKET))
    old = [it for it in listed.get("Versions", []) + listed.get("DeleteMarkers", []) if not it["IsLatest"]]
    if names := [{"Key": it["Key"], "VersionId": it["VersionId"]} for it in old]:
        persist("s3", lambda s3: s3.delete_objects(Bucket=BUCKET, Delete={"Objects": names}))
    time.sleep(0.3)


def transfer(number: int) -> None:
    def change(account: str, amount: int) -> Any:
        values = {":amount": {"N": str(amount)}, ":old": {"N": str(number)}, ":new": {"N": str(number + 1)}}
        update = {"UpdateExpression": "ADD money :amount SET turn = :new", "ConditionExpression": "turn = :old"}
        return {"Update": {"TableName": TABLE, "Key": {"id": {"S": account}}, "ExpressionAttributeValues": values, **update}}

    def attempt(db: Any) -> None:
        db.transact_write_items(TransactItems=[change("a", -number - 1), change("b", number + 1)])

    began = time.time()
    while persist("dynamodb", lambda db: balances(db, TABLE))[0][1] == number:
        persist("dynamodb", attempt, "TransactionCanceledException")
    transfers.append((began, time.time()))


def balances(db: Any, table: str) -> list[tuple[int, int]]:
    items = db.scan(TableName=table, ConsistentRead=True)["Items"]
    return [(int(it["money"]["N"]), int(it["turn"]["N"])) for it in items]


def repeat(step: Callable[[int], None]) -> None:
    for number in itertools.takewhile(lambda _: not STOP.exists(), itertools.count()):
        step(number)
        # Leaves the processor to the servers. The test waits for the transfers, so a writer far ahead of them slows down.
        is_ahead = not SOAK and number > len(transfers) + LEAD_MAX
        time.sleep(0.3 if is_ahead else 0.03)


def read_all(s3: Any, bucket: str) -> dict[str, bytes]:
    keys = [it["Key"] for it in s3.list_objects_v2(Bucket=bucket).get("Contents", [])]
    return {key: s3.get_object(Bucket=bucket, Key=key)["Body"].read() for key in keys}


def remove(s3: Any, bucket: str) -> None:
    for listed in tigris.list_snapshots(s3, bucket)["Buckets"]:
        tigris.delete_snapshot(s3, bucket, listed["Name"])
    for page in s3.get_paginator("list_object_versions").paginate(Bucket=bucket):
        for it in page.get("Versions", []) + page.get("DeleteMarkers", []):
            s3.delete_object(Bucket=bucket, Key=it["Key"], VersionId=it["VersionId"])
    s3.delete_bucket(Bucket=bucket)


def check_snapshots(s3: Any) -> None:
    expire(0)
    for version, before, later in snapshots:
        with tigris.TigrisSnapshot(s3, BUCKET, version):
            seen = read_all(s3, BUCKET)
        for writer in range(WRITERS):
            own = {key: value for key, value in seen.items() if key.startswith(f"{writer}/")}
            assert any(own == after(writer, count) for count in range(before[writer], later[writer] + 2)), (version, writer)
    tigris.create_fork(s3, "fork", BUCKET, version)
    remove(s3, BUCKET)
    assert seen and read_all(s3, "fork") == seen
    remove(s3, "fork")


def check_restores(db: Any) -> None:
    chance = random.Random(1)
    instants = [chance.uniform(*transfers[1 + at * (len(transfers) - 1) // 20]) for at in range(20)]
    for at, instant in enumerate(instants):
        db.restore_table_to_point_in_time(SourceTableName=TABLE, TargetTableName=f"past-{at}", RestoreDateTime=instant)
    for at, instant in enumerate(instants):
        wait_for(lambda at=at: db.describe_table(TableName=f"past-{at}")["Table"]["TableStatus"] == "ACTIVE", "a restore")
        (one, turn), (two, other_turn) = balances(db, f"past-{at}")
        assert (one + two, turn) == (SUM, other_turn), (one, two, turn, other_turn)
        # boto3 sends whole seconds.
        low, high = sum(end < int(instant) for _, end in transfers), sum(began <= instant + 1 for began, _ in transfers)
        assert low <= turn <= high, (low, turn, high)


def run() -> None:
    s3, db = (persist(service, lambda it: it) for service in ("s3", "dynamodb"))
    tigris.create_snapshot_bucket(s3, BUCKET)
    key = {"KeySchema": [{"AttributeName": "id", "KeyType": "HASH"}], "BillingMode": "PAY_PER_REQUEST"}
    db.create_table(TableName=TABLE, AttributeDefinitions=[{"AttributeName": "id", "AttributeType": "S"}], **key)
    for account, money in (("a", SUM), ("b", 0)):
        db.put_item(TableName=TABLE, Item={"id": {"S": account}, "money": {"N": str(money)}, "turn": {"N": "0"}})
    db.update_continuous_backups(TableName=TABLE, PointInTimeRecoverySpecification={"PointInTimeRecoveryEnabled": True})
    began = time.time()
    wait_for(lambda: int(time.time()) > began, "the next second")
    with ThreadPoolExecutor(WRITERS + 3) as pool:
        steps = [snapshot, expire, transfer, *(functools.partial(write, writer) for writer in range(WRITERS))]
        running = [pool.submit(repeat, step) for step in steps]
        while not any(it.done() for it in running):
            Path("progress.new").write_text(str(min(*stored, len(transfers))))
            Path("progress.new").replace("progress")
            time.sleep(0.2)
        STOP.touch()
    for it in running:
        it.result()
    check_snapshots(persist("s3", lambda it: it.list_buckets() and it))
    check_restores(persist("dynamodb", lambda it: it.list_tables() and it))
    print(json.dumps({"snapshots": len(snapshots), "transfers": len(transfers)}))


if __name__ == "__main__":
    run()
