"""A client that writes objects and transfers money without a pause, through whichever machine answers."""

import itertools
import random
import threading
from typing import Any

from botocore.exceptions import BotoCoreError, ClientError
from harness.feeds import client
from suites.operate.operator_model.machine import Machine, NotYet

from .tables import KEY_SCHEMA
from .world import World

NAME = "load"
SIZES = (100, 9_000, 150_000)


def content(number: int) -> bytes:
    return random.Random(number).randbytes(SIZES[number % len(SIZES)])


class Load:
    def __init__(self, world: World) -> None:
        self.world = world
        self.objects: list[int] = []
        self.transfers: list[int] = []
        self.interrupted = 0
        self._clients: dict[tuple[str, str], Any] = {}
        self._is_stopped = threading.Event()
        self._thread = threading.Thread(target=self._write, daemon=True)
        world.client("s3").create_bucket(Bucket=NAME)
        world.client("dynamodb").create_table(TableName=NAME, **KEY_SCHEMA)
        self._thread.start()

    def _client(self, service: str, machine: Machine) -> Any:
        url = f"https://{machine.endpoint('S3' if service == 's3' else 'Tables')}"
        if (service, url) not in self._clients:
            self._clients[service, url] = client(service, url, self.world.root)
        return self._clients[service, url]

    def _write(self) -> None:
        for number in itertools.count():
            if self._is_stopped.wait(0.05):
                return
            machine = self.world.machines[number % len(self.world.machines)]
            try:
                self._client("s3", machine).put_object(Bucket=NAME, Key=str(number), Body=content(number))
                self.objects.append(number)
                self._client("dynamodb", machine).transact_write_items(TransactItems=transfer(number))
                self.transfers.append(number)
            # `endpoint` asserts that its machine runs.
            except (BotoCoreError, ClientError, NotYet, AssertionError):
                self.interrupted += 1

    def finish(self) -> None:
        """Every acknowledged write is there, and no transaction is there in part."""
        assert self._thread.is_alive(), "the writer has died"
        assert self.transfers, "no write has succeeded"
        self._is_stopped.set()
        self._thread.join()
        s3 = self.world.client("s3")
        for number in self.objects:
            assert s3.get_object(Bucket=NAME, Key=str(number))["Body"].read() == content(number), number
        pages = self.world.client("dynamodb").get_paginator("scan").paginate(TableName=NAME, ConsistentRead=True)
        items = {item["k"]["S"]: item for page in pages for item in page["Items"]}
        paid = int(items.pop("payer")["balance"]["N"])
        received = int(items.pop("payee")["balance"]["N"])
        assert received == -paid == len(items), (paid, received, len(items))
        assert {str(number) for number in self.transfers} <= set(items)


def transfer(number: int) -> list[Any]:
    def add(account: str, amount: int) -> Any:
        change = {"UpdateExpression": "ADD balance :amount", "ExpressionAttributeValues": {":amount": {"N": str(amount)}}}
        return {"Update": {"TableName": NAME, "Key": {"k": {"S": account}}, **change}}

    receipt = {"Put": {"TableName": NAME, "Item": {"k": {"S": str(number)}}}}
    return [add("payer", -1), add("payee", 1), receipt]
