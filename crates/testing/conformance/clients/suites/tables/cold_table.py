"""A table that is larger than the memtable and the cache of a metadata replica, so that its reads go to the disk.

    cold_table.py fill
    cold_table.py read STOP   reads and writes until the file STOP exists; fails if any request does
"""

import json
import os
import random
import sys
import time
from concurrent.futures import ThreadPoolExecutor

import boto3
from botocore.config import Config

from harness import pace
from harness.common import KIB, REGION, data

TABLE, ITEMS, ITEM_BYTES = "cold", 300, 300 * KIB
# More than the server's runtime has threads.
READERS = 8
CLIENT = boto3.client(
    "dynamodb",
    endpoint_url=os.environ["UC_TABLES"],
    region_name=REGION,
    config=Config(retries={"total_max_attempts": 1}, read_timeout=60),
)


def key(number: int) -> dict[str, dict[str, str]]:
    return {"pk": {"N": str(number)}}


def fill() -> None:
    CLIENT.create_table(
        TableName=TABLE,
        KeySchema=[{"AttributeName": "pk", "KeyType": "HASH"}],
        AttributeDefinitions=[{"AttributeName": "pk", "AttributeType": "N"}],
        BillingMode="PAY_PER_REQUEST",
    )
    for number in range(ITEMS):
        CLIENT.put_item(TableName=TABLE, Item=key(number) | {"filler": {"B": data(ITEM_BYTES, number)}})


def get(number: int) -> None:
    found = CLIENT.get_item(TableName=TABLE, Key=key(number), ProjectionExpression="pk")
    assert found["Item"] == key(number), found


def put(number: int) -> None:
    CLIENT.put_item(TableName=TABLE, Item=key(ITEMS + number))


def work(seed: int, stop: str) -> float:
    """Worker 0 writes, the others read. Returns the seconds that the slowest request took."""
    chance, slowest = random.Random(seed), 0.0
    while not os.path.exists(stop):
        began = time.monotonic()
        (get if seed else put)(chance.randrange(ITEMS))
        slowest = max(slowest, time.monotonic() - began)
        pace.pause(chance.random() * 0.2)
    return slowest


def read(stop: str) -> None:
    with ThreadPoolExecutor(1 + READERS) as pool:
        writer, *readers = pool.map(lambda seed: work(seed, stop), range(1 + READERS))
    print(json.dumps({"slowest_put_s": round(writer, 2), "slowest_get_s": round(max(readers), 2)}))


if __name__ == "__main__":
    {"fill": fill, "read": read}[sys.argv[1]](*sys.argv[2:])
