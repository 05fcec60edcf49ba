"""`write N` stores an object and an item in round N. `read N` expects those of all rounds so far."""

import os
import sys

from harness.common import MIB, boto, data
from harness.feeds import client

step, turn = sys.argv[1], int(sys.argv[2])
s3, db = boto(), client("dynamodb", os.environ["UC_TABLES"])
if step == "write":
    s3.create_bucket(Bucket=f"round-{turn}")
    s3.put_object(Bucket=f"round-{turn}", Key="a", Body=data(MIB, turn))
    key = {"KeySchema": [{"AttributeName": "id", "KeyType": "HASH"}], "BillingMode": "PAY_PER_REQUEST"}
    db.create_table(TableName=f"round-{turn}", AttributeDefinitions=[{"AttributeName": "id", "AttributeType": "N"}], **key)
    db.put_item(TableName=f"round-{turn}", Item={"id": {"N": str(turn)}})
else:
    for number in range(turn + 1):
        assert s3.get_object(Bucket=f"round-{number}", Key="a")["Body"].read() == data(MIB, number)
        assert db.scan(TableName=f"round-{number}")["Items"] == [{"id": {"N": str(number)}}]
