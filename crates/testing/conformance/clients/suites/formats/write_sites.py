"""Writes `format-4-sites.tar.xz` into the current, empty directory. `kept_sites.py` verifies it.

Set UC_BINARY to the program of release 0.4, and AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY to the root key of
`src/accounts.rs`.
"""

import contextlib
import dataclasses
import json
import os
import subprocess
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any, Self

from harness.common import KIB, ROOT, data
from harness.feeds import Site, client, wait_for
from harness.sigv4 import Identity

# Large enough to have shards; the other bodies are inline.
BLOB = data(10 * KIB)
# The test allows outbound connections only to 127.0.0.1, so it never dials the stored addresses.
HOSTS = {"data": "127.0.0.2", "second": "127.0.0.3"}
S3_PORT = 19000
# A cluster forgets all ended writer sessions but the last hundred, and each start ends one.
RESTARTS = 105
DELETED_TENANT = "222222222222"
LIMITED_TENANT = "333333333333"
LIMIT = {"Version": "2012-10-17", "Statement": [{"Effect": "Allow", "Action": "s3:*", "Resource": "*"}]}
SCHEMA = {"KeySchema": [{"AttributeName": "id", "KeyType": "HASH"}], "AttributeDefinitions": [{"AttributeName": "id", "AttributeType": "S"}]}


@dataclasses.dataclass
class RunningSite:
    site: Site
    tables: Any
    sqs: Any

    @classmethod
    def at(cls, endpoint: str, directory: str) -> Self:
        return cls(Site(endpoint, f"{directory}/meta"), client("dynamodb", endpoint, attempts=10), client("sqs", endpoint, attempts=10))

    def status(self) -> Any:
        return self.site.ask("site", "status")["pair"]

    def catch_up(self) -> None:
        began_at = time.monotonic()

        def has_everything() -> bool:
            asked_at = time.monotonic()
            status = self.status()
            return status["loss_ms"] is not None and asked_at - status["loss_ms"] / 1000 > began_at and not status["missing"]

        wait_for(has_everything, self.status)

    def put_item(self, table: str, key: str) -> None:
        self.tables.put_item(TableName=table, Item={"id": {"S": key}})

    def send(self, queue: str, body: str) -> None:
        self.sqs.send_message(QueueUrl=self.sqs.create_queue(QueueName=queue)["QueueUrl"], MessageBody=body)


@contextlib.contextmanager
def serve(directory: str) -> Iterator[str]:
    """Runs `dev` on a relative path, which keeps this machine's paths out of the store. Gives its S3 address."""
    host = HOSTS[directory]
    command = [os.environ["UC_BINARY"], "dev", f"--dir={directory}", "--nodes=1", "--access-log=off", f"--s3-listen={host}:{S3_PORT}"]
    command += [f"--{face}-listen={host}:0" for face in ("tables", "admin", "console")]
    command += [f"--allow-outbound={other}" for other in HOSTS.values()]
    environment = {"UNDERCROFT_SETTINGS": "", "UNDERCROFT_ACCESS_KEY_ID": ROOT.key_id, "UNDERCROFT_SECRET_ACCESS_KEY": ROOT.secret}
    with subprocess.Popen(command, env=environment, stdout=subprocess.PIPE, text=True) as process:
        try:
            assert process.stdout
            yield next(line.split()[2] for line in process.stdout if line.startswith("S3 endpoint:"))
        finally:
            process.terminate()
            process.communicate()
    assert process.returncode == 0, process


@contextlib.contextmanager
def running(directory: str) -> Iterator[RunningSite]:
    with serve(directory) as endpoint:
        yield RunningSite.at(endpoint, directory)


def write_before_pairing() -> None:
    with running("data") as first:
        first.site.s3.create_bucket(Bucket="photos")
        first.site.s3.put_object(Bucket="photos", Key="oldest", Body=BLOB)
        for table in ("paints", "doomed"):
            first.tables.create_table(TableName=table, BillingMode="PAY_PER_REQUEST", **SCHEMA)
            first.put_item(table, "oldest")
        first.send("jobs", "purged")
    for _ in range(RESTARTS):
        with serve("data"):
            pass


def leave_a_backup(primary: RunningSite) -> str:
    """Creates a tenant that has nothing but a key and a table's backup at this site. Gives the key's id."""
    primary.site.ask("tenant", "create", DELETED_TENANT)
    key = primary.site.ask("key", "create", "--root", "--tenant", DELETED_TENANT)
    identity = Identity(key["access_key_id"], key["secret_access_key"])
    tables = client("dynamodb", primary.site.endpoint, identity, attempts=10)
    tables.create_table(TableName="staff", BillingMode="PAY_PER_REQUEST", **SCHEMA)
    tables.put_item(TableName="staff", Item={"id": {"S": "ada"}})
    tables.create_backup(TableName="staff", BackupName="monday")
    wait_for(lambda: "AVAILABLE" in str(tables.list_backups()), tables.list_backups)
    tables.delete_table(TableName="staff")
    return identity.key_id


def write_pair() -> None:
    """`data` is the first primary, loses its role with unsent changes, rejoins, and gets the role back."""
    with running("data") as first:
        with running("second") as second:
            add = ["site", "add", "--to", second.site.endpoint, "--key-file", "-"]
            first.site.ask(*add, stdin=f"{ROOT.key_id}:{ROOT.secret}")
            first.site.s3.create_bucket(Bucket="doomed")
            first.site.s3.put_object(Bucket="doomed", Key="plan", Body=BLOB)
            first.catch_up()
            first.site.s3.delete_object(Bucket="doomed", Key="plan")
            first.site.s3.delete_bucket(Bucket="doomed")
            first.tables.delete_table(TableName="doomed")
            first.sqs.purge_queue(QueueUrl=first.sqs.get_queue_url(QueueName="jobs")["QueueUrl"])
            first.catch_up()
        first.site.s3.put_object(Bucket="photos", Key="unsent", Body=b"unsent")
        first.put_item("paints", "unsent")
        first.send("unsent", "unsent")

    with contextlib.ExitStack() as standby:
        second = standby.enter_context(running("second"))
        second.site.ask("site", "promote", "--yes")
        second.send("jobs", "waiting")
        key_id = leave_a_backup(second)
        with running("data") as first:
            wait_for(lambda: first.status()["role"] == "replaced", first.status)
            first.site.ask("site", "rejoin", "--yes")
            second.catch_up()
            second.site.ask("site", "switchover", "--yes")
            first.site.ask("key", "delete", key_id)
            first.site.ask("tenant", "delete", DELETED_TENANT)
            first.site.ask("tenant", "create", LIMITED_TENANT)
            first.site.ask("tenant", "set", LIMITED_TENANT, "--limit", "-", stdin=json.dumps(LIMIT))
            first.catch_up()
            standby.close()
            first.site.s3.put_object(Bucket="photos", Key="pending", Body=BLOB)
            first.put_item("paints", "pending")
            first.sqs.create_queue(QueueName="pending")


def main() -> None:
    write_before_pairing()
    write_pair()
    Path("manifest.json").write_text(json.dumps({"stopped_at_s": int(time.time())}))
    flags = ["--sparse", "--owner=0", "--group=0", "--numeric-owner", "--exclude=credentials.json", "--exclude=admin.*"]
    subprocess.run(["tar", *flags, "-cJf", "format-4-sites.tar.xz", *HOSTS, "manifest.json"], check=True)


if __name__ == "__main__":
    main()
