"""The features of tables."""

from typing import Any

from suites.operate.operator_model.machine import eventually, expect

from .world import World

KEY_SCHEMA: dict[str, Any] = {
    "AttributeDefinitions": [{"AttributeName": "k", "AttributeType": "S"}],
    "KeySchema": [{"AttributeName": "k", "KeyType": "HASH"}],
    "BillingMode": "PAY_PER_REQUEST",
}


def keys(items: list[Any]) -> list[str]:
    return sorted(item["k"]["S"] for item in items)


class Tables:
    """A table with an index, a stream, expiry and point-in-time recovery. Each use restores the backup of the use before it."""

    def __init__(self, world: World) -> None:
        tables = world.client("dynamodb")
        attributes = [*KEY_SCHEMA["AttributeDefinitions"], {"AttributeName": "team", "AttributeType": "S"}]
        index = {"IndexName": "teams", "KeySchema": [{"AttributeName": "team", "KeyType": "HASH"}], "Projection": {"ProjectionType": "ALL"}}
        more = {"GlobalSecondaryIndexes": [index], "StreamSpecification": {"StreamEnabled": True, "StreamViewType": "KEYS_ONLY"}}
        created = tables.create_table(TableName="people", **KEY_SCHEMA | {"AttributeDefinitions": attributes}, **more)
        self.stream = created["TableDescription"]["LatestStreamArn"]
        tables.update_time_to_live(TableName="people", TimeToLiveSpecification={"Enabled": True, "AttributeName": "ends"})
        tables.update_continuous_backups(TableName="people", PointInTimeRecoverySpecification={"PointInTimeRecoveryEnabled": True})
        self.names: list[str] = []
        self.backup = self._back_up(tables, "empty")

    def _back_up(self, tables: Any, name: str) -> str:
        arn = tables.create_backup(TableName="people", BackupName=name)["BackupDetails"]["BackupArn"]

        def is_available() -> None:
            details = tables.describe_backup(BackupArn=arn)["BackupDescription"]["BackupDetails"]
            expect(details["BackupStatus"] == "AVAILABLE", details)

        eventually(is_available)
        return arn

    def use(self, world: World, name: str) -> None:
        tables = world.client("dynamodb")
        tables.restore_table_from_backup(TargetTableName=f"from-{name}", BackupArn=self.backup)
        assert restored_keys(tables, f"from-{name}") == sorted(self.names)
        tables.execute_statement(Statement="INSERT INTO people VALUE {'k': ?, 'team': 'red'}", Parameters=[{"S": name}])
        self.names.append(name)
        red = {"KeyConditionExpression": "team = :team", "ExpressionAttributeValues": {":team": {"S": "red"}}}
        assert keys(tables.query(TableName="people", IndexName="teams", **red)["Items"]) == sorted(self.names)
        eventually(lambda: expect(self._streamed(world) == sorted(self.names), "the stream differs"))
        assert tables.describe_time_to_live(TableName="people")["TimeToLiveDescription"]["TimeToLiveStatus"] == "ENABLED"
        self.backup = self._back_up(tables, name)

    def _streamed(self, world: World) -> list[str]:
        streams = world.client("dynamodbstreams")
        records = []
        for shard in streams.describe_stream(StreamArn=self.stream)["StreamDescription"]["Shards"]:
            start = streams.get_shard_iterator(StreamArn=self.stream, ShardId=shard["ShardId"], ShardIteratorType="TRIM_HORIZON")
            records += streams.get_records(ShardIterator=start["ShardIterator"])["Records"]
        return keys([record["dynamodb"]["Keys"] for record in records])

    def restore_the_present(self, world: World) -> None:
        """The recovery log, which both releases have written, leads to the items of today."""
        tables = world.client("dynamodb")
        tables.restore_table_to_point_in_time(SourceTableName="people", TargetTableName="latest", UseLatestRestorableTime=True)
        assert restored_keys(tables, "latest") == sorted(self.names)


def restored_keys(tables: Any, table: str) -> list[str]:
    eventually(lambda: expect(tables.describe_table(TableName=table)["Table"]["TableStatus"] == "ACTIVE", f"{table} is not restored"))
    return keys(tables.scan(TableName=table, ConsistentRead=True)["Items"])
