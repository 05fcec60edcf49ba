"""boto3 on tables, client and resource, and the plain API beside it: what one writes the other reads."""

import decimal
import functools
import json
import operator
import os
import threading
import time
import unittest
import urllib.error
import urllib.parse
import urllib.request
from collections.abc import Callable
from typing import Any

import boto3
from botocore.auth import SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.config import Config
from botocore.credentials import Credentials
from botocore.exceptions import ClientError

from harness.cases import main
from harness.common import REGION, ROOT, unique

TABLES = os.environ["UC_TABLES"]
TOKEN, TENANT = os.environ["UC_TOKEN"], os.environ["UC_TENANT"]


def connect(kind: str, service: str, identity: tuple[str, str] = (ROOT.key_id, ROOT.secret)) -> Any:
    retries = {"total_max_attempts": 1, "mode": "standard"}
    key, secret = identity
    return getattr(boto3, kind)(
        service,
        endpoint_url=TABLES,
        region_name=REGION,
        aws_access_key_id=key,
        aws_secret_access_key=secret,
        config=Config(retries=retries, read_timeout=60),
    )


class Case(unittest.TestCase):
    def setUp(self) -> None:
        self.client, self.resource = connect("client", "dynamodb"), connect("resource", "dynamodb")

    def table(self, sort: str | None = None, **more: Any) -> Any:
        keys, kinds = [("pk", "S")] + ([("sk", sort)] if sort else []), more.pop("kinds", [])
        self.client.create_table(
            TableName=(name := unique("table")),
            AttributeDefinitions=[{"AttributeName": n, "AttributeType": k} for n, k in keys + kinds],
            KeySchema=[{"AttributeName": n, "KeyType": role} for (n, _), role in zip(keys, ("HASH", "RANGE"))],
            BillingMode="PAY_PER_REQUEST",
            **more,
        )
        self.client.get_waiter("table_exists").wait(TableName=name, WaiterConfig={"Delay": 1})
        return self.resource.Table(name)

    def refused(self, code: str, call: Callable[..., object], **given: Any) -> dict[str, Any]:
        with self.assertRaises(ClientError) as caught:
            call(**given)
        self.assertEqual(caught.exception.response["Error"]["Code"], code)
        return caught.exception.response


class Tables(Case):
    def test_every_kind_of_value_comes_back(self) -> None:
        item = {
            "pk": "a",
            "text": "ä🦀\x00",
            "number": decimal.Decimal("12345678901234567890.123456789012345678"),
            "small": decimal.Decimal("-1E-130"),
            "bytes": boto3.dynamodb.types.Binary(bytes(range(256))),
            "flag": True,
            "nothing": None,
            "list": [1, "x", [], {}],
            "map": {"deep": {"er": [decimal.Decimal("0.1")]}},
            "texts": {"a", "b"},
            "numbers": {decimal.Decimal(1), decimal.Decimal("2.5")},
        }
        table = self.table()
        table.put_item(Item=item)
        self.assertEqual(table.get_item(Key={"pk": "a"}, ConsistentRead=True)["Item"], item)

    def test_updates_conditions_and_what_they_return(self) -> None:
        table = self.table()
        add = {"UpdateExpression": "ADD n :one", "ExpressionAttributeValues": {":one": 1}}
        for count in (1, 2):
            got = table.update_item(Key={"pk": "a"}, ReturnValues="UPDATED_NEW", **add)
            self.assertEqual(got["Attributes"], {"n": count})
        refused = self.refused(
            "ConditionalCheckFailedException",
            table.put_item,
            Item={"pk": "a"},
            ConditionExpression="attribute_not_exists(pk)",
            ReturnValuesOnConditionCheckFailure="ALL_OLD",
        )
        self.assertEqual(refused["Item"]["n"], {"N": "2"})
        gone = table.delete_item(Key={"pk": "a"}, ReturnValues="ALL_OLD")
        self.assertEqual(gone["Attributes"]["n"], 2)
        self.assertNotIn("Item", table.get_item(Key={"pk": "a"}))

    def test_queries_in_order_and_by_pages(self) -> None:
        index = {
            "IndexName": "by-colour",
            "KeySchema": [{"AttributeName": "colour", "KeyType": "HASH"}, {"AttributeName": "sk", "KeyType": "RANGE"}],
            "Projection": {"ProjectionType": "ALL"},
        }
        table = self.table("N", kinds=[("colour", "S")], GlobalSecondaryIndexes=[index])
        with table.batch_writer() as batch:
            for number in range(-60, 60):
                batch.put_item(Item={"pk": "p", "sk": number, "colour": ["red", "blue"][number % 2], "pad": "x" * 20_000})
        key = boto3.dynamodb.conditions.Key
        found, more = [], {}
        while True:
            page = table.query(KeyConditionExpression=key("pk").eq("p") & key("sk").gte(-50), ScanIndexForward=False, **more)
            self.assertLessEqual(len(page["Items"]), 53, "a page is 1 MB")
            found += [int(item["sk"]) for item in page["Items"]]
            if "LastEvaluatedKey" not in page:
                break
            more = {"ExclusiveStartKey": page["LastEvaluatedKey"]}
        self.assertEqual(found, list(range(59, -51, -1)))
        red = table.query(IndexName="by-colour", KeyConditionExpression=key("colour").eq("red") & key("sk").lt(0), Limit=5)
        self.assertEqual([int(item["sk"]) for item in red["Items"]], [-60, -58, -56, -54, -52])
        parts = [table.scan(Segment=n, TotalSegments=4, ProjectionExpression="sk")["Items"] for n in range(4)]
        self.assertLessEqual(sum(map(len, parts)), 120)

    def test_transactions_are_all_or_nothing(self) -> None:
        table = self.table()
        put = lambda pk, **more: {"Put": {"TableName": table.name, "Item": {"pk": {"S": pk}}, **more}}  # noqa: E731
        self.client.transact_write_items(TransactItems=[put(f"t{n}") for n in range(100)], ClientRequestToken="once")
        self.client.transact_write_items(TransactItems=[put(f"t{n}") for n in range(100)], ClientRequestToken="once")
        self.assertEqual(table.scan(Select="COUNT")["Count"], 100)
        absent = {"ConditionExpression": "attribute_not_exists(pk)"}
        refused = self.refused(
            "TransactionCanceledException",
            self.client.transact_write_items,
            TransactItems=[put("new"), put("t1", **absent)],
        )
        self.assertEqual([r["Code"] for r in refused["CancellationReasons"]], ["None", "ConditionalCheckFailed"])
        self.assertNotIn("Item", table.get_item(Key={"pk": "new"}))

    def test_a_large_transaction(self) -> None:
        table = self.table()
        large = {"x": {"S": "x" * 390_000}}
        puts = [{"Put": {"TableName": table.name, "Item": {"pk": {"S": str(n)}, **large}}} for n in range(10)]
        self.client.transact_write_items(TransactItems=puts)
        self.assertEqual(self.client.describe_table(TableName=table.name)["Table"]["ItemCount"], 10)

    def test_statements(self) -> None:
        table = self.table()
        run = lambda text, *values: self.client.execute_statement(Statement=text, Parameters=list(values))["Items"] if values else self.client.execute_statement(Statement=text)["Items"]  # noqa: E731
        run(f"INSERT INTO \"{table.name}\" VALUE {{'pk': 'a', 'n': 1}}")
        run(f'UPDATE "{table.name}" SET n = ? WHERE pk = ?', {"N": "5"}, {"S": "a"})
        self.assertEqual(run(f"SELECT n FROM \"{table.name}\" WHERE pk = 'a'"), [{"n": {"N": "5"}}])

    def test_an_index_comes_while_items_are_there(self) -> None:
        table = self.table()
        with table.batch_writer() as batch:
            for number in range(1500):
                batch.put_item(Item={"pk": str(number), "g": number % 3})
        index = {"IndexName": "by-g", "KeySchema": [{"AttributeName": "g", "KeyType": "HASH"}], "Projection": {"ProjectionType": "KEYS_ONLY"}}
        self.client.update_table(
            TableName=table.name,
            AttributeDefinitions=[{"AttributeName": "g", "AttributeType": "N"}],
            GlobalSecondaryIndexUpdates=[{"Create": index}],
        )
        status = lambda: self.client.describe_table(TableName=table.name)["Table"]["GlobalSecondaryIndexes"][0]["IndexStatus"]  # noqa: E731
        while status() != "ACTIVE":
            time.sleep(0.05)
        condition = boto3.dynamodb.conditions.Key("g").eq(1)
        self.assertEqual(table.query(IndexName="by-g", KeyConditionExpression=condition, Select="COUNT")["Count"], 500)

    def test_items_go_when_their_time_has_come(self) -> None:
        table = self.table(StreamSpecification={"StreamEnabled": True, "StreamViewType": "OLD_IMAGE"})
        self.client.update_time_to_live(TableName=table.name, TimeToLiveSpecification={"Enabled": True, "AttributeName": "t"})
        table.put_item(Item={"pk": "new", "t": int(time.time()) + 3600})
        table.put_item(Item={"pk": "old", "t": int(time.time()) - 10})
        while "Item" in table.get_item(Key={"pk": "old"}):
            time.sleep(0.05)
        self.assertIn("Item", table.get_item(Key={"pk": "new"}))
        self.assertEqual(self.told(table)[-1]["userIdentity"]["Type"], "Service")

    def told(self, table: Any) -> list[dict[str, Any]]:
        """All that the table's stream has told so far."""
        streams = connect("client", "dynamodbstreams")
        arn = self.client.describe_table(TableName=table.name)["Table"]["LatestStreamArn"]
        (shard,) = streams.describe_stream(StreamArn=arn)["StreamDescription"]["Shards"]
        place = streams.get_shard_iterator(StreamArn=arn, ShardId=shard["ShardId"], ShardIteratorType="TRIM_HORIZON")
        place, records = place["ShardIterator"], []
        while page := streams.get_records(ShardIterator=place, Limit=7)["Records"]:
            records += page
            at = page[-1]["dynamodb"]["SequenceNumber"]
            place = streams.get_shard_iterator(StreamArn=arn, ShardId=shard["ShardId"], ShardIteratorType="AFTER_SEQUENCE_NUMBER", SequenceNumber=at)
            place = place["ShardIterator"]
        return records

    def test_a_stream_tells_what_many_writers_did(self) -> None:
        table = self.table(StreamSpecification={"StreamEnabled": True, "StreamViewType": "NEW_AND_OLD_IMAGES"})

        def add() -> None:
            mine = connect("resource", "dynamodb").Table(table.name)
            for _ in range(25):
                mine.update_item(Key={"pk": "a"}, UpdateExpression="ADD n :one", ExpressionAttributeValues={":one": 1})

        threads = [threading.Thread(target=add) for _ in range(8)]
        [thread.start() for thread in threads]
        [thread.join() for thread in threads]
        new = [int(record["dynamodb"]["NewImage"]["n"]["N"]) for record in self.told(table)]
        self.assertEqual(new, list(range(1, 201)))

    def test_conditions_lie_in_each_other(self) -> None:
        table = self.table()
        for n in range(3):
            table.put_item(Item={"pk": str(n), "n": n})
        attr = boto3.dynamodb.conditions.Attr("n")
        wanted = functools.reduce(operator.or_, [attr.eq(n) for n in range(1, 111)])
        self.assertEqual(table.scan(FilterExpression=wanted)["Count"], 2)

    def test_every_operation_is_known(self) -> None:
        """Those that are not built say so."""
        for name in self.client.meta.service_model.operation_names:
            refused = self.ask_for_nothing(name).get("__type", "")
            self.assertFalse(refused.endswith("#UnknownOperationException"), name)
        self.assertEqual(self.client.list_backups()["BackupSummaries"], [])

    def ask_for_nothing(self, operation: str) -> dict[str, object]:
        """The reply to a request without parameters, which boto3 would not send."""
        headers = {"Content-Type": "application/x-amz-json-1.0", "X-Amz-Target": f"DynamoDB_20120810.{operation}"}
        signed = AWSRequest("POST", f"{TABLES}/", headers, b"{}")
        SigV4Auth(Credentials(ROOT.key_id, ROOT.secret), "dynamodb", REGION).add_auth(signed)
        request = urllib.request.Request(signed.url, signed.data, dict(signed.headers), method="POST")
        try:
            with urllib.request.urlopen(request, timeout=60) as reply:
                return json.load(reply)
        except urllib.error.HTTPError as error:
            return json.load(error)

    def test_what_makes_no_sense_is_refused(self) -> None:
        table = self.table()
        self.refused("ResourceNotFoundException", self.client.describe_table, TableName="nothing")
        self.refused("ResourceInUseException", self.client.create_table, TableName=table.name, **SCHEMA)
        self.refused("ValidationException", table.put_item, Item={"other": 1})
        deep = "(" * 10_000 + "a = b" + ")" * 10_000
        self.refused("ValidationException", table.put_item, Item={"pk": "a"}, ConditionExpression=deep)
        stranger = connect("client", "dynamodb", ("NOBODYHASTHIS", "secret"))
        self.refused("UnrecognizedClientException", stranger.list_tables)
        liar = connect("client", "dynamodb", (ROOT.key_id, "another secret"))
        self.refused("InvalidSignatureException", liar.list_tables)


SCHEMA = {
    "AttributeDefinitions": [{"AttributeName": "pk", "AttributeType": "S"}],
    "KeySchema": [{"AttributeName": "pk", "KeyType": "HASH"}],
    "BillingMode": "PAY_PER_REQUEST",
}


class Plain(unittest.TestCase):
    """The plain API, by the token of a tenant that was made while the server ran."""

    def ask(self, method: str, path: str, body: object = None, **headers: str) -> tuple[int, str | None, object]:
        headers = {name.replace("_", "-"): value for name, value in headers.items()}
        headers.setdefault("Authorization", f"Bearer {TOKEN}")
        url = f"{TABLES}/v1/tenant/{TENANT}/table{path}"
        data = None if body is None else json.dumps(body).encode()
        try:
            with urllib.request.urlopen(urllib.request.Request(url, data, headers, method=method), timeout=60) as reply:
                text = reply.read()
                return reply.status, reply.headers.get("ETag"), json.loads(text) if text else None
        except urllib.error.HTTPError as error:
            return error.code, None, json.loads(error.read() or b"null")

    def test_what_one_api_writes_the_other_reads(self) -> None:
        name = unique("notes")
        self.assertEqual(self.ask("PUT", f"/{name}")[0], 201)
        document = {"title": "ä", "n": 1.5, "tags": ["a", {"b": None}]}
        status, tag, _ = self.ask("PUT", f"/{name}/id/one", document)
        self.assertEqual(status, 201)
        identity = (os.environ["UC_TENANT_KEY"], os.environ["UC_TENANT_SECRET"])
        table = connect("resource", "dynamodb", identity).Table(name)
        item = table.get_item(Key={"_id": "one"})["Item"]
        self.assertEqual((item["title"], item["n"], item["tags"]), ("ä", decimal.Decimal("1.5"), ["a", {"b": None}]))
        table.update_item(Key={"_id": "one"}, UpdateExpression="SET n = :n", ExpressionAttributeValues={":n": 2})
        self.assertEqual(self.ask("GET", f"/{name}/id/one")[2], {**document, "n": 2})
        self.assertEqual(self.ask("PUT", f"/{name}/id/one", {}, If_Match=tag)[0], 412, "it has changed")
        table.put_item(Item={"_id": "two/½", "x": 1})
        self.assertEqual(self.ask("GET", f"/{name}/id/{urllib.parse.quote('two/½', safe='')}")[2], {"x": 1})
        entries = self.ask("GET", f"/{name}/id")[2]["entries"]
        self.assertEqual(sorted(entry["id"] for entry in entries), ["one", "two/½"])
        self.assertEqual(self.ask("DELETE", f"/{name}/id/one")[0], 204)
        self.assertNotIn("Item", table.get_item(Key={"_id": "one"}))

    def test_a_tenant_sees_its_own_tables_alone(self) -> None:
        name = unique("own")
        self.assertEqual(self.ask("PUT", f"/{name}")[0], 201)
        others = connect("client", "dynamodb")
        self.assertNotIn(name, others.list_tables()["TableNames"])
        with self.assertRaises(others.exceptions.ResourceNotFoundException):
            others.describe_table(TableName=name)
        self.assertEqual(self.ask("GET", "", Authorization="Bearer x.y")[0], 401)


if __name__ == "__main__":
    main()
