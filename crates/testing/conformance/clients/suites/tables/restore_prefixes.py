"""Each restore to a time equals a prefix of the acknowledged history.

Arguments: the number of restores, a seed, and the endpoint of a second machine with the seconds that its clock is ahead.
One client writes in sequence through both machines, and each write leaves another state.
"""

import json
import math
import os
import random
import sys
import time
from dataclasses import dataclass
from typing import Any

from harness.feeds import client, wait_for

RESTORES = int(sys.argv[1])
RANDOM = random.Random(int(sys.argv[2]))
MACHINES = [
    client("dynamodb", endpoint) for endpoint in (os.environ["UC_TABLES"], sys.argv[3])
]
AHEAD_MS = 1000 * int(sys.argv[4])
DB = MACHINES[0]
SOURCE = f"source{sys.argv[2]}"
RESTORES_AT_ONCE = 3


@dataclass
class Write:
    """An acknowledged write, with its times by the clock of its machine."""

    began_ms: int
    ended_ms: int
    state: dict[str, int]


def now_ms() -> int:
    return time.time_ns() // 1_000_000


def write(history: list[Write], machine: int, keys: list[str]) -> None:
    number = len(history)
    puts = [
        {"TableName": SOURCE, "Item": {"id": {"S": key}, "n": {"N": str(number)}}}
        for key in keys
    ]
    began_ms = now_ms()
    if len(puts) == 1:
        MACHINES[machine].put_item(**puts[0])
    else:
        MACHINES[machine].transact_write_items(
            TransactItems=[{"Put": put} for put in puts]
        )
    skew_ms = machine * AHEAD_MS
    history.append(
        Write(
            began_ms + skew_ms,
            now_ms() + skew_ms,
            history[-1].state | dict.fromkeys(keys, number),
        )
    )


def restore(table: str, instant_ms: int) -> None:
    def keep_milliseconds(params: dict[str, Any], **_: Any) -> None:
        params["body"] = json.dumps(
            json.loads(params["body"]) | {"RestoreDateTime": (instant_ms + 0.25) / 1000}
        ).encode()

    event = "before-call.dynamodb.RestoreTableToPointInTime"
    DB.meta.events.register(event, keep_milliseconds)
    DB.restore_table_to_point_in_time(
        SourceTableName=SOURCE, TargetTableName=table, RestoreDateTime=1
    )
    DB.meta.events.unregister(event, keep_milliseconds)


def check(table: str, instant_ms: int, history: list[Write]) -> None:
    wait_for(
        lambda: DB.describe_table(TableName=table)["Table"]["TableStatus"] == "ACTIVE",
        table,
    )
    state = {
        item["id"]["S"]: int(item["n"]["N"])
        for item in DB.scan(TableName=table)["Items"]
    }
    last = max(state.values(), default=0)
    assert state == history[last].state, (
        f"{table} never existed: {state}, where write {last} left {history[last].state}"
    )
    assert all(it.began_ms <= instant_ms for it in history[: last + 1]), (
        f"{table} has a later write"
    )
    next_ended_ms = history[last + 1].ended_ms if last + 1 < len(history) else math.inf
    assert next_ended_ms > instant_ms, (
        f"{table} lacks the acknowledged write {last + 1}"
    )
    DB.delete_table(TableName=table)


def main() -> None:
    DB.create_table(
        TableName=SOURCE,
        KeySchema=[{"AttributeName": "id", "KeyType": "HASH"}],
        AttributeDefinitions=[{"AttributeName": "id", "AttributeType": "S"}],
        BillingMode="PAY_PER_REQUEST",
    )
    DB.update_continuous_backups(
        TableName=SOURCE,
        PointInTimeRecoverySpecification={"PointInTimeRecoveryEnabled": True},
    )
    history = [Write(0, 0, {})]
    instants = []
    for turn in range(RESTORES):
        # One machine drives one slice ahead, and then the other writes elsewhere.
        hot, first, second, third = (str(key) for key in RANDOM.sample(range(40), 4))
        other = 1 - turn % 2
        for _ in range(4):
            write(history, turn % 2, [hot])
        write(history, other, [first])
        instants.append(history[-1].ended_ms)
        write(history, other, [second, third])
    wait_for(lambda: now_ms() > max(instants), "the last instant")
    targets = [
        (f"{SOURCE}-{turn}", instant_ms) for turn, instant_ms in enumerate(instants)
    ]
    for start in range(0, RESTORES, RESTORES_AT_ONCE):
        group = targets[start : start + RESTORES_AT_ONCE]
        for table, instant_ms in group:
            restore(table, instant_ms)
        for table, instant_ms in group:
            check(table, instant_ms, history)


main()
