"""`begin N` makes a table and a bucket with a queue. `go-on N...` writes to those of each N, and resumes their consumers.

A consumer must get each write once and in order, from the checkpoints of its former run, wherever the metadata has moved.
"""

import json
import os
import sys
from pathlib import Path
from typing import Any

from harness.common import boto, data
from harness.feeds import client, wait_for

PARTITIONS, BODY_BYTES = 40, 20_000
s3, queues = boto(), client("sqs", os.environ["UC_ENDPOINT"])
db, streams = (client(service, os.environ["UC_TABLES"]) for service in ("dynamodb", "dynamodbstreams"))


def begin(name: str) -> dict[str, Any]:
    def keys(sort: str) -> list[dict[str, str]]:
        return [{"AttributeName": "pk", "KeyType": "HASH"}, {"AttributeName": sort, "KeyType": "RANGE"}]

    table = db.create_table(
        TableName=name,
        AttributeDefinitions=[{"AttributeName": it, "AttributeType": "N"} for it in ("pk", "turn", "rank")],
        KeySchema=keys("turn"),
        LocalSecondaryIndexes=[{"IndexName": "ranks", "KeySchema": keys("rank"), "Projection": {"ProjectionType": "ALL"}}],
        StreamSpecification={"StreamEnabled": True, "StreamViewType": "KEYS_ONLY"},
        BillingMode="PAY_PER_REQUEST",
    )["TableDescription"]
    s3.create_bucket(Bucket=name)
    queue = queues.create_queue(QueueName=name)["QueueUrl"]
    arn = queues.get_queue_attributes(QueueUrl=queue, AttributeNames=["QueueArn"])["Attributes"]["QueueArn"]
    rule = {"QueueArn": arn, "Events": ["s3:ObjectCreated:*"]}
    s3.put_bucket_notification_configuration(Bucket=name, NotificationConfiguration={"QueueConfigurations": [rule]})
    return {"stream": table["LatestStreamArn"], "turn": 0, "checkpoints": {}}


def shards_of(stream: str) -> list[str]:
    found: list[str] = []
    while True:
        start = {"ExclusiveStartShardId": found[-1]} if found else {}
        page = streams.describe_stream(StreamArn=stream, Limit=7, **start)["StreamDescription"]
        found += [shard["ShardId"] for shard in page["Shards"]]
        if "LastEvaluatedShardId" not in page:
            return found


def new_changes(stream: str, checkpoints: dict[str, str]) -> list[tuple[int, int]]:
    changes = []
    for shard in shards_of(stream):
        start = {"ShardIteratorType": "TRIM_HORIZON"}
        if shard in checkpoints:
            start = {"ShardIteratorType": "AFTER_SEQUENCE_NUMBER", "SequenceNumber": checkpoints[shard]}
        iterator = streams.get_shard_iterator(StreamArn=stream, ShardId=shard, **start)["ShardIterator"]
        for record in (it["dynamodb"] for it in streams.get_records(ShardIterator=iterator)["Records"]):
            assert record["SequenceNumber"] > checkpoints.get(shard, "")
            checkpoints[shard] = record["SequenceNumber"]
            changes.append((int(record["Keys"]["pk"]["N"]), int(record["Keys"]["turn"]["N"])))
    return changes


def has_event(name: str, key: str) -> bool:
    queue, found = queues.get_queue_url(QueueName=name)["QueueUrl"], False
    for message in queues.receive_message(QueueUrl=queue, WaitTimeSeconds=1).get("Messages", []):
        found |= any(it["s3"]["object"]["key"] == key for it in json.loads(message["Body"]).get("Records", []))
        queues.delete_message(QueueUrl=queue, ReceiptHandle=message["ReceiptHandle"])
    return found


def go_on(name: str, state: dict[str, Any]) -> None:
    turn = state["turn"] = state["turn"] + 1
    for pk in range(PARTITIONS):
        db.put_item(TableName=name, Item={"pk": {"N": str(pk)}, "turn": {"N": str(turn)}, "rank": {"N": str(-turn)}})
    assert sorted(new_changes(state["stream"], state["checkpoints"])) == [(pk, turn) for pk in range(PARTITIONS)]
    assert db.describe_table(TableName=name)["Table"]["ItemCount"] == db.scan(TableName=name)["Count"] == PARTITIONS * turn
    ranked = db.query(TableName=name, IndexName="ranks", KeyConditionExpression="pk = :pk", ExpressionAttributeValues={":pk": {"N": "7"}})
    assert [int(item["turn"]["N"]) for item in ranked["Items"]] == list(range(turn, 0, -1))
    s3.put_object(Bucket=name, Key=str(turn), Body=data(BODY_BYTES, turn))
    wait_for(lambda: has_event(name, str(turn)), "the event of the new object")
    for former in range(1, turn + 1):
        assert s3.get_object(Bucket=name, Key=str(former))["Body"].read() == data(BODY_BYTES, former)


def main(step: str, *names: str) -> None:
    shards = {}
    for name in names:
        state = begin(name) if step == "begin" else json.loads(Path(f"{name}.json").read_text())
        go_on(name, state)
        Path(f"{name}.json").write_text(json.dumps(state))
        shards[name] = len(shards_of(state["stream"]))
    print(json.dumps(shards))


main(*sys.argv[1:])
