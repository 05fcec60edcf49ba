"""Writes `format-3-services.tar.xz` into the current, empty directory. `kept_services.py` verifies it.

Set UC_BINARY to release 0.3, and AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY to the root key of `src/accounts.rs`.
"""

import contextlib
import dataclasses
import json
import os
import subprocess
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import tigris_boto3_ext as tigris
from harness.common import KIB, ROOT, data
from harness.feeds import Site, client, versions, wait_for

# Large enough to have shards; the other bodies are inline.
BLOB = data(10 * KIB)
# The test allows outbound connections only to 127.0.0.1, so it never dials the stored port.
TARGET_HOST = "127.0.0.2"
# A recovery log is archived after 15 minutes. The two runs are further apart than that, and each stays within
# the clock skew that signatures allow.
FIRST_RUN_AHEAD_S = -14 * 60
SECOND_RUN_AHEAD_S = 2 * 60


@dataclasses.dataclass
class RunningServer:
    site: Site
    tables: Any
    ahead_s: int

    def restore_point(self) -> int:
        """A whole second of the server's clock, after all earlier writes and before all later ones."""
        point_s = int(time.time()) + 1
        time.sleep(1.1)
        return point_s + self.ahead_s


@contextlib.contextmanager
def serve(directory: str, host: str, ahead_s: int, *flags: str) -> Iterator[RunningServer]:
    """Runs `dev` on a relative path, which keeps this machine's paths out of the store."""
    command = [os.environ["UC_BINARY"], "dev", f"--dir={directory}", "--nodes=1", "--access-log=off", *flags]
    command += [f"--{face}-listen={host}:0" for face in ("s3", "tables", "admin", "console")]
    environment = {
        "UNDERCROFT_SETTINGS": "",
        "UNDERCROFT_ACCESS_KEY_ID": ROOT.key_id,
        "UNDERCROFT_SECRET_ACCESS_KEY": ROOT.secret,
        "LD_PRELOAD": "./wrong_clock.so",
        "UC_CLOCK_AHEAD_S": str(ahead_s),
    }
    with subprocess.Popen(command, env=environment, stdout=subprocess.PIPE, text=True) as process:
        try:
            assert process.stdout
            s3_url = next(line.split()[2] for line in process.stdout if line.startswith("S3 endpoint:"))
            tables_url = next(line.split()[2] for line in process.stdout if line.startswith("Tables endpoint:"))
            yield RunningServer(Site(s3_url, f"{directory}/meta"), client("dynamodb", tables_url), ahead_s)
        finally:
            process.terminate()
            process.communicate()
    assert process.returncode == 0, process


def item(key: str, colour: str) -> dict[str, Any]:
    return {"id": {"S": key}, "colour": {"S": colour}, "more": {"L": [{"N": "1.5"}, {"B": b"\0\xff"}]}}


def write_snapshots(s3: Any) -> None:
    tigris.create_snapshot_bucket(s3, "samples")
    erased = s3.put_object(Bucket="samples", Key="erased", Body=BLOB)
    s3.put_object(Bucket="samples", Key="changed", Body=b"first")
    first = tigris.get_snapshot_version(tigris.create_snapshot(s3, "samples", "first"))
    tigris.create_fork(s3, "fork", "samples", first)
    s3.put_object(Bucket="fork", Key="own", Body=b"forked")
    s3.delete_object(Bucket="samples", Key="erased", VersionId=erased["VersionId"])
    s3.put_object(Bucket="samples", Key="changed", Body=b"second")
    tigris.create_snapshot(s3, "samples", "second")
    s3.put_object(Bucket="samples", Key="changed", Body=b"current")


def write_queues(site: Site) -> None:
    sqs = client("sqs", site.endpoint)
    urls = []
    rules = []
    for name, event in {"created": "s3:ObjectCreated:*", "removed": "s3:ObjectRemoved:*"}.items():
        url = sqs.create_queue(QueueName=name, Attributes={"VisibilityTimeout": "600"})["QueueUrl"]
        arn = sqs.get_queue_attributes(QueueUrl=url, AttributeNames=["QueueArn"])["Attributes"]["QueueArn"]
        urls.append(url)
        rules.append({"QueueArn": arn, "Events": [event]})
    site.s3.create_bucket(Bucket="uploads")
    site.s3.put_bucket_notification_configuration(
        Bucket="uploads", NotificationConfiguration={"QueueConfigurations": rules}
    )
    for key in ("a", "b"):
        site.s3.put_object(Bucket="uploads", Key=key, Body=key.encode())
        site.s3.delete_object(Bucket="uploads", Key=key)

    def length(url: str) -> int:
        attributes = sqs.get_queue_attributes(QueueUrl=url, AttributeNames=["All"])["Attributes"]
        return int(attributes["ApproximateNumberOfMessages"])

    wait_for(lambda: all(length(url) == 3 for url in urls), "the test event and two events in each queue")


def write_table(tables: Any) -> None:
    index = {
        "IndexName": "colours",
        "KeySchema": [{"AttributeName": "colour", "KeyType": "HASH"}],
        "Projection": {"ProjectionType": "ALL"},
    }
    tables.create_table(
        TableName="paints",
        KeySchema=[{"AttributeName": "id", "KeyType": "HASH"}],
        AttributeDefinitions=[{"AttributeName": name, "AttributeType": "S"} for name in ("id", "colour")],
        GlobalSecondaryIndexes=[index],
        BillingMode="PAY_PER_REQUEST",
    )
    tables.update_continuous_backups(
        TableName="paints", PointInTimeRecoverySpecification={"PointInTimeRecoveryEnabled": True}
    )
    for key in ("a", "b"):
        tables.put_item(TableName="paints", Item=item(key, "red"))
    tables.create_backup(TableName="paints", BackupName="all-red")
    wait_for(lambda: tables.list_backups()["BackupSummaries"][0]["BackupStatus"] == "AVAILABLE", "the backup")
    tables.put_item(TableName="paints", Item=item("a", "green"))


def backup_files(site: Site) -> int:
    rows = site.ask("usage")["rows"]
    return sum(row["current"]["count"] for row in rows if (row["bucket"] or "").startswith("table-backups-"))


def main() -> None:
    clock = Path(__file__).resolve().parents[3] / "tests/clocks/wrong_clock.c"
    subprocess.run(["cc", "-shared", "-fPIC", "-o", "wrong_clock.so", clock], check=True)
    manifest: dict[str, Any] = {}
    with (
        serve("second", TARGET_HOST, FIRST_RUN_AHEAD_S) as target,
        serve("data", "127.0.0.1", FIRST_RUN_AHEAD_S, f"--allow-outbound={TARGET_HOST}") as source,
    ):
        write_snapshots(source.site.s3)
        write_queues(source.site)
        source.site.s3.create_bucket(Bucket="photos")
        source.site.replicate("photos", f"{target.site.endpoint}/photos")
        source.site.s3.put_object(Bucket="photos", Key="sent", Body=BLOB)
        source.site.catch_up("photos")
        write_table(source.tables)
        manifest["archived_point_s"] = source.restore_point()
        source.tables.delete_item(TableName="paints", Key={"id": {"S": "b"}})
        files_before = backup_files(source.site)

    # Without `--allow-outbound`, new versions stay pending.
    with serve("data", "127.0.0.1", SECOND_RUN_AHEAD_S) as source:
        wait_for(lambda: backup_files(source.site) > files_before, "the archived log")
        source.tables.put_item(TableName="paints", Item=item("c", "blue"))
        manifest["recent_point_s"] = source.restore_point()
        source.tables.put_item(TableName="paints", Item=item("a", "white"))
        for body in (b"older", b"newer"):
            source.site.s3.put_object(Bucket="photos", Key="pending", Body=body)
        manifest["versions"] = versions(source.site.s3, "photos")
    manifest["stopped_at_s"] = int(time.time()) + SECOND_RUN_AHEAD_S

    Path("manifest.json").write_text(json.dumps(manifest))
    flags = ["--sparse", "--owner=0", "--group=0", "--numeric-owner", "--exclude=credentials.json", "--exclude=admin.*"]
    subprocess.run(["tar", *flags, "-cJf", "format-3-services.tar.xz", "data", "second", "manifest.json"], check=True)


if __name__ == "__main__":
    main()
