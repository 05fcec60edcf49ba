"""Many clients that count, transfer and collect in one table, until the server is gone; and what must be so afterwards.

    table_load.py run JOURNAL       until the server does not answer any more, or the file JOURNAL.stop is there
    table_load.py check JOURNAL...  over all journals so far

A line of the journal is a request, as JSON: what it `did`, for `whom`, and whether it was `told` what came of it. One that was told counts
once; one that was not may count once or not at all. Money only moves: the sum is always the same.
"""

import collections
import json
import os
import random
import sys
import threading
import uuid
from collections.abc import Callable
from typing import Any

import boto3
from botocore.config import Config
from botocore.exceptions import BotoCoreError, ClientError

from harness.common import REGION
from suites.faults.load import Journal

TABLE, CLIENTS, ACCOUNTS, MONEY = "load", 32, 8, 1000


def connect() -> Any:
    retries = {"total_max_attempts": 1, "mode": "standard"}
    config = Config(retries=retries, read_timeout=60, max_pool_connections=CLIENTS)
    return boto3.client("dynamodb", endpoint_url=os.environ["UC_TABLES"], region_name=REGION, config=config)


def key(name: str) -> dict[str, str | dict[str, dict[str, str]]]:
    return {"TableName": TABLE, "Key": {"pk": {"S": name}}}


def prepare(client: Any) -> None:
    """Makes the table with its accounts, unless a former run did."""
    try:
        client.create_table(
            TableName=TABLE,
            AttributeDefinitions=[{"AttributeName": "pk", "AttributeType": "S"}],
            KeySchema=[{"AttributeName": "pk", "KeyType": "HASH"}],
            BillingMode="PAY_PER_REQUEST",
        )
    except client.exceptions.ResourceInUseException:
        return
    for account in range(ACCOUNTS):
        client.put_item(TableName=TABLE, Item={"pk": {"S": f"account-{account}"}, "money": {"N": str(MONEY)}})


class Worker:
    def __init__(self, client: Any, journal: Journal, number: int, over: threading.Event) -> None:
        self.client, self.journal, self.number, self.over = client, journal, number, over
        self.chance = random.Random()

    def count(self) -> tuple[str, Callable[[], dict[str, Any]]]:
        whom = self.chance.choice(["hot", f"count-{self.number % 4}"])
        one = {"UpdateExpression": "ADD n :n", "ExpressionAttributeValues": {":n": {"N": "1"}}}
        return whom, lambda: self.client.update_item(**key(whom), **one)

    def collect(self) -> tuple[str, Callable[[], dict[str, Any]]]:
        whom = uuid.uuid4().hex
        more = {"UpdateExpression": "ADD members :m", "ExpressionAttributeValues": {":m": {"SS": [whom]}}}
        # A set for each hour of the load would be too large in the end.
        return whom, lambda: self.client.update_item(**key(f"set-{whom[:2]}"), **more)

    def transfer(self) -> tuple[str, Callable[[], dict[str, Any]]]:
        one, other = self.chance.sample(range(ACCOUNTS), 2)
        amount = {":a": {"N": str(self.chance.randint(1, 50))}}
        take = {**key(f"account-{one}"), "UpdateExpression": "SET money = money - :a", "ConditionExpression": "money >= :a"}
        give = {**key(f"account-{other}"), "UpdateExpression": "SET money = money + :a"}
        items = [{"Update": {**part, "ExpressionAttributeValues": amount}} for part in (take, give)]
        return "", lambda: self.client.transact_write_items(TransactItems=items, ClientRequestToken=uuid.uuid4().hex)

    def run(self) -> None:
        while not self.over.is_set():
            did = self.chance.choice(["count", "count", "collect", "transfer"])
            whom, ask = getattr(self, did)()
            told = True
            try:
                ask()
            except self.client.exceptions.TransactionCanceledException:
                continue
            except ClientError as error:
                assert error.response["ResponseMetadata"]["HTTPStatusCode"] == 503, error
                told = False
            except BotoCoreError:
                told = False
                self.over.set()
            self.journal.write(did=did, whom=whom, told=told)


def run(path: str) -> None:
    client, journal, over = connect(), Journal(path), threading.Event()
    prepare(client)
    threads = [threading.Thread(target=Worker(client, journal, number, over).run) for number in range(CLIENTS)]
    for thread in threads:
        thread.start()
    while not over.wait(0.05):
        if os.path.exists(f"{path}.stop"):
            over.set()
    for thread in threads:
        thread.join()


def check(*paths: str) -> None:
    told, untold = collections.Counter(), collections.Counter()
    for path in paths:
        with open(path, encoding="utf-8") as journal:
            for line in journal:
                # The last one may be cut off.
                if line.endswith("\n"):
                    entry = json.loads(line)
                    (told if entry["told"] else untold)[entry["did"], entry["whom"]] += 1
    client, found, more = connect(), {}, {}
    while True:
        page = client.scan(TableName=TABLE, **more)
        found |= {item["pk"]["S"]: item for item in page["Items"]}
        if "LastEvaluatedKey" not in page:
            break
        more = {"ExclusiveStartKey": page["LastEvaluatedKey"]}
    money = [int(found[f"account-{account}"]["money"]["N"]) for account in range(ACCOUNTS)]
    assert sum(money) == ACCOUNTS * MONEY and min(money) >= 0, money
    for did, whom in set(told) | set(untold):
        least, most = told[did, whom], told[did, whom] + untold[did, whom]
        if did == "count":
            count = int(found.get(whom, {}).get("n", {"N": "0"})["N"])
        elif did == "collect":
            count = int(whom in found.get(f"set-{whom[:2]}", {}).get("members", {"SS": []})["SS"])
        else:
            continue
        assert least <= count <= most, f"{did} {whom}: {count}, and {least} to {most} were asked for"
    described = client.describe_table(TableName=TABLE)["Table"]
    assert described["ItemCount"] == len(found), (described["ItemCount"], len(found))
    print(json.dumps({"told": sum(told.values()), "untold": sum(untold.values())}))


if __name__ == "__main__":
    {"run": run, "check": check}[sys.argv[1]](*sys.argv[2:])
