"""The guide to a standby: a shop with objects, transfers and a queue loses its site of three machines, and changes only its address."""

import contextlib
import json
import shutil
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from threading import Event
from typing import Any

from botocore.exceptions import ClientError
from harness.common import data
from harness.feeds import client
from harness.sigv4 import Identity

from suites.operate.operator_model.cluster import Cluster
from suites.operate.operator_model.machine import eventually, expect
from suites.standby.pair import Pair, two_sites
from suites.standby.site import Shape, Site

from .page import Page
from .terminal import Terminal

BUCKET = "receipts"
ACCOUNTS = 5
OPENING_BALANCE = 1000
HEALTHY_LOSS_MAX_S = 10
POLICY = {"Version": "2012-10-17", "Statement": [{"Effect": "Allow", "Action": ["s3:*", "dynamodb:*", "sqs:*"], "Resource": "*"}]}

class Shop:
    """An application that knows one address and one key. An order is a transfer, a receipt, and a job for a worker."""

    def __init__(self, site: Site, key: Identity, acknowledged: dict[int, float]) -> None:
        address = f"http://{site.host}"
        self.s3, self.tables, self.sqs = (client(service, address, key, attempts=10) for service in ("s3", "dynamodb", "sqs"))
        self.jobs = self.sqs.get_queue_url(QueueName="jobs")["QueueUrl"]
        # The monotonic time at which each order's transfer and receipt had both been acknowledged.
        self.acknowledged = acknowledged

    def order(self) -> None:
        number = max(self.acknowledged, default=0) + 1

        def add(account: int, amount: int) -> Any:
            change = {"UpdateExpression": "ADD balance :a", "ExpressionAttributeValues": {":a": {"N": str(amount)}}}
            return {"Update": {"TableName": "accounts", "Key": {"k": {"N": str(account % ACCOUNTS)}}, **change}}

        record = {"Put": {"TableName": "orders", "Item": {"k": {"N": str(number)}}}}
        self.tables.transact_write_items(TransactItems=[add(number, -number), add(number + 1, number), record])
        self.s3.put_object(Bucket=BUCKET, Key=str(number), Body=data(5_000, number))
        self.acknowledged[number] = time.monotonic()
        self.sqs.send_message(QueueUrl=self.jobs, MessageBody=str(number))
        (job,) = self.sqs.receive_message(QueueUrl=self.jobs, WaitTimeSeconds=20)["Messages"]
        assert job["Body"] == str(number), job
        self.sqs.delete_message(QueueUrl=self.jobs, ReceiptHandle=job["ReceiptHandle"])

    @contextlib.contextmanager
    def busy(self) -> Iterator[None]:
        has_ended = Event()

        def run() -> None:
            while not has_ended.wait(0.1):
                self.order()

        with ThreadPoolExecutor(1) as pool:
            work = pool.submit(run)
            try:
                yield
                goal = len(self.acknowledged) + 5
                eventually(lambda: expect(work.done() or len(self.acknowledged) >= goal, "the shop takes no orders"))
            finally:
                has_ended.set()
                work.result()

    def whole_orders(self) -> set[int]:
        """The orders that have both their transfer and their receipt. The balances must follow from the transfers."""
        orders = {int(item["k"]["N"]) for item in self.tables.scan(TableName="orders", ConsistentRead=True)["Items"]}
        expected = [OPENING_BALANCE] * ACCOUNTS
        for number in orders:
            expected[number % ACCOUNTS] -= number
            expected[(number + 1) % ACCOUNTS] += number
        accounts = self.tables.scan(TableName="accounts", ConsistentRead=True)["Items"]
        balances = {int(item["k"]["N"]): int(item["balance"]["N"]) for item in accounts}
        assert balances == dict(enumerate(expected)) and sum(balances.values()) == ACCOUNTS * OPENING_BALANCE, (balances, expected)
        return orders & self.receipts(BUCKET)

    def receipts(self, bucket: str) -> set[int]:
        numbers = {int(it["Key"]) for it in self.s3.list_objects_v2(Bucket=bucket).get("Contents", [])}
        for number in numbers:
            assert self.s3.get_object(Bucket=bucket, Key=str(number))["Body"].read() == data(5_000, number), number
        return numbers

    def events(self) -> int:
        url = self.sqs.get_queue_url(QueueName="events")["QueueUrl"]
        attributes = self.sqs.get_queue_attributes(QueueUrl=url, AttributeNames=["ApproximateNumberOfMessages"])["Attributes"]
        return int(attributes["ApproximateNumberOfMessages"])

def open_shop(site: Site, root: Identity) -> list[Identity]:
    """Returns two keys of the shop's user."""
    s3, tables, sqs, iam = (client(service, f"http://{site.host}", root, attempts=10) for service in ("s3", "dynamodb", "sqs", "iam"))
    iam.create_user(UserName="shop")
    iam.put_user_policy(UserName="shop", PolicyName="own", PolicyDocument=json.dumps(POLICY))
    schema = {"KeySchema": [{"AttributeName": "k", "KeyType": "HASH"}], "AttributeDefinitions": [{"AttributeName": "k", "AttributeType": "N"}]}
    for name in ("accounts", "orders"):
        tables.create_table(TableName=name, BillingMode="PAY_PER_REQUEST", **schema)
    for account in range(ACCOUNTS):
        tables.put_item(TableName="accounts", Item={"k": {"N": str(account)}, "balance": {"N": str(OPENING_BALANCE)}})
    sqs.create_queue(QueueName="jobs")
    events = sqs.get_queue_attributes(QueueUrl=sqs.create_queue(QueueName="events")["QueueUrl"], AttributeNames=["QueueArn"])
    rule = {"QueueArn": events["Attributes"]["QueueArn"], "Events": ["s3:ObjectCreated:*"]}
    s3.create_bucket(Bucket=BUCKET)
    s3.put_bucket_notification_configuration(Bucket=BUCKET, NotificationConfiguration={"QueueConfigurations": [rule]})
    keys = [iam.create_access_key(UserName="shop")["AccessKey"] for _ in range(2)]
    return [Identity(key["AccessKeyId"], key["SecretAccessKey"]) for key in keys]

def is_revoked(site: Site, key: Identity) -> bool:
    try:
        client("s3", f"http://{site.host}", key).list_objects_v2(Bucket=BUCKET)
    except ClientError as error:
        assert error.response["Error"]["Code"] == "InvalidAccessKeyId", error
        return True
    return False

def promised_moment(site: Site) -> float:
    """By the command of the guide. A busy test machine can stall a server, so the caller repeats this."""
    asked_at = time.monotonic()
    loss_s = site.ask("site", "status")["pair"]["loss_ms"] / 1000
    expect(loss_s < HEALTHY_LOSS_MAX_S, f"a healthy line has a loss of {loss_s} s")
    return asked_at - loss_s

def standby(page: Page, _: Cluster) -> None:
    with two_sites(Shape(machines=3), Shape()) as pair:
        pair.found()
        follow(page, pair)

def follow(page: Page, pair: Pair) -> None:
    a = pair.primary
    b = pair.standby
    root = a.new_key()
    key, leaked = open_shop(a, root)
    places = {"https://s3.a.example.com": pair.lines[a].url, "https://s3.b.example.com": pair.lines[b].url}
    on_a, on_b = (Terminal(site.machines[-1], places) for site in (a, b))
    for shell in (on_a, on_b):
        shell.enter([f"export AWS_ACCESS_KEY_ID=KEY AWS_SECRET_ACCESS_KEY=SECRET AWS_DEFAULT_REGION={key.region}"], KEY=key.key_id, SECRET=key.secret)
    acknowledged: dict[int, float] = {}
    shop = Shop(a, key, acknowledged)
    shop.order()

    with shop.busy():
        on_b.enter(page.commands("Set it up", 1))
        shutil.move(on_b.machine.home / "site-b.key", on_a.machine.home)
        on_a.enter(page.commands("Set it up", 2, 3))
    assert "5000 1\n" in on_a.enter(page.commands("Set it up", 4))
    assert not is_revoked(b, leaked)
    client("iam", f"http://{a.host}", root, attempts=10).delete_access_key(UserName="shop", AccessKeyId=leaked.key_id)

    shop.s3.create_bucket(Bucket="drafts")
    shop.s3.put_object(Bucket="drafts", Key="plan", Body=b"plan")
    pair.catch_up()
    shop.s3.delete_object(Bucket="drafts", Key="plan")
    shop.s3.delete_bucket(Bucket="drafts")
    pair.catch_up()
    assert "plan" in on_b.enter(page.commands("Undelete a bucket or table", 0))

    # The line fails a moment before the site does, so some orders are sure to stay unsent.
    with shop.busy():
        goal = len(acknowledged) + 10
        eventually(lambda: expect(len(acknowledged) >= goal, "the shop takes no orders"))
        promised = eventually(lambda: promised_moment(a))
        pair.cut()
    a.kill()
    pair.heal()

    warning = on_b.enter(page.commands("Fail over", 2))
    assert "gives up at most" in warning and "may only be cut off" in warning, warning
    shop = Shop(b, key, acknowledged)
    lost = acknowledged.keys() - shop.whole_orders()
    unsent_receipts = acknowledged.keys() - shop.receipts(BUCKET)
    assert lost and all(acknowledged[number] > promised for number in lost), (lost, acknowledged, promised)
    assert is_revoked(b, leaked)
    assert shop.events() == 0, "the standby has announced the primary's writes"
    for _ in range(3):
        shop.order()
    eventually(lambda: expect(shop.events() == 3, "the new primary announces no writes"))

    a.start()
    on_a.enter(page.commands("Bring the former primary back", 1, 2))
    assert Shop(a, key, acknowledged).receipts("receipts-unsent") == unsent_receipts
    on_a.enter(page.commands("Bring the former primary back", 3))

    shop.order()
    on_b.enter(page.commands("Switch over", 1))
    shop = Shop(a, key, acknowledged)
    shop.order()
    assert shop.whole_orders() == acknowledged.keys() - lost
    assert is_revoked(a, leaked)
