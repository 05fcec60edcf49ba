"""What clients hold across restores: numbers_seen.py begin|write FILE

`write` makes new numbers, and judges them against all in FILE. The metadata went back before each run but the first.
"""

import json
import os
import sys
from pathlib import Path
from typing import Any

from botocore.exceptions import ClientError
from harness.common import boto
from harness.feeds import client, wait_for

NAME, WRITES = "numbers", 5
s3, queues = boto(), client("sqs", os.environ["UC_ENDPOINT"])
db, streams = (client(service, os.environ["UC_TABLES"]) for service in ("dynamodb", "dynamodbstreams"))


def begin() -> dict[str, Any]:
    table = db.create_table(
        TableName=NAME,
        AttributeDefinitions=[{"AttributeName": "k", "AttributeType": "S"}],
        KeySchema=[{"AttributeName": "k", "KeyType": "HASH"}],
        StreamSpecification={"StreamEnabled": True, "StreamViewType": "KEYS_ONLY"},
        BillingMode="PAY_PER_REQUEST",
    )["TableDescription"]
    s3.create_bucket(Bucket=NAME)
    queue = queues.create_queue(QueueName=NAME)["QueueUrl"]
    arn = queues.get_queue_attributes(QueueUrl=queue, AttributeNames=["QueueArn"])["Attributes"]["QueueArn"]
    rule = {"QueueArn": arn, "Events": ["s3:ObjectCreated:*"]}
    s3.put_bucket_notification_configuration(Bucket=NAME, NotificationConfiguration={"QueueConfigurations": [rule]})
    return {"stream": table["LatestStreamArn"], "runs": []}


def iterator(stream: str, **start: str) -> str:
    shard = streams.describe_stream(StreamArn=stream)["StreamDescription"]["Shards"][0]["ShardId"]
    return streams.get_shard_iterator(StreamArn=stream, ShardId=shard, **start)["ShardIterator"]


def keys_from(position: str) -> list[str]:
    return [it["dynamodb"]["Keys"]["k"]["S"] for it in streams.get_records(ShardIterator=position)["Records"]]


def event_of_put(key: str) -> tuple[str, str]:
    """The sequencer and the receipt handle."""
    queue = queues.get_queue_url(QueueName=NAME)["QueueUrl"]
    s3.put_object(Bucket=NAME, Key=key, Body=b"")
    found: list[tuple[str, str]] = []

    def has_arrived() -> bool:
        for message in queues.receive_message(QueueUrl=queue, MaxNumberOfMessages=10).get("Messages", []):
            objects = [it["s3"]["object"] for it in json.loads(message["Body"]).get("Records", [])]
            found.extend((it["sequencer"], message["ReceiptHandle"]) for it in objects if it["key"] == key)
        return bool(found)

    wait_for(has_arrived, "the event")
    return found[0]


def write(stream: str, runs: list[dict[str, Any]]) -> dict[str, Any]:
    keys = [f"{len(runs)}-{number}" for number in range(WRITES)]
    latest = iterator(stream, ShardIteratorType="LATEST")
    for key in keys:
        db.put_item(TableName=NAME, Item={"k": {"S": key}})
    page = streams.get_records(ShardIterator=latest)
    sequencer, receipt = event_of_put(keys[0])
    run = {
        "sequences": [it["dynamodb"]["SequenceNumber"] for it in page["Records"]],
        "ids": [it["eventID"] for it in page["Records"]],
        "iterator": page["NextShardIterator"],
        "sequencer": sequencer,
        "receipt": receipt,
    }
    assert len(run["sequences"]) == WRITES
    for former in runs:
        assert int(run["sequences"][0]) > int(former["sequences"][-1]), (run, former)
        assert not set(run["ids"]) & set(former["ids"])
        assert sequencer > former["sequencer"]
        assert receipt != former["receipt"]
        assert keys_from(former["iterator"])[-WRITES:] == keys
        try:
            resumed = iterator(stream, ShardIteratorType="AFTER_SEQUENCE_NUMBER", SequenceNumber=former["sequences"][-1])
        except ClientError as error:
            assert error.response["Error"]["Code"] == "TrimmedDataAccessException" and "restore" in str(error)
        else:
            assert keys_from(resumed)[-WRITES:] == keys
    return run


if __name__ == "__main__":
    file = Path(sys.argv[2])
    seen = begin() if sys.argv[1] == "begin" else json.loads(file.read_text())
    if sys.argv[1] == "write":
        seen["runs"].append(write(seen["stream"], seen["runs"]))
    file.write_text(json.dumps(seen))
