"""The default backups on the drives, and those that go to another Undercroft or to MinIO."""

import contextlib
import http.client
import http.server
import json
import os
import re
import shutil
import subprocess
import tempfile
import threading
import unittest
import urllib.request
from collections.abc import Iterator
from pathlib import Path
from typing import Any
from unittest import mock

from harness.cases import main
from harness.common import ROOT, data
from harness.feeds import LIMIT_S, client, running, wait_for
from harness.moves import BINARY, MINIO_ROOT, PORTS, Store, minio, undercroft
from harness.sigv4 import Identity

SECRET_NAME = "the-merger-plans"
BODY = data(100_000)
# The items outgrow one part of 8 MiB.
ITEMS = 24
ITEM_BYTES = 380_000


class Machine:
    """A lone server, with its keyring off the drives."""

    def __init__(self, drives: str) -> None:
        self.folder = Path(tempfile.mkdtemp(dir=".")).resolve()
        self.drives = [self.folder / name for name in drives]
        for drive in self.drives:
            drive.mkdir()
        self.ports = [next(PORTS) for _ in range(3)]
        self.store = Store(f"http://127.0.0.1:{self.ports[0]}", ROOT)
        self.tables = client("dynamodb", f"http://127.0.0.1:{self.ports[1]}")
        self.keyring = f"--keyring={self.folder / 'keyring.json'}"

    def place(self) -> list[str]:
        return [f"--data={drive}" for drive in self.drives]

    @contextlib.contextmanager
    def serving(self, *flags: str, **variables: str) -> Iterator[None]:
        faces = [f"--{face}-listen=127.0.0.1:{port}" for face, port in zip(["s3", "tables", "admin"], self.ports)]
        words = [*self.place(), *faces, self.keyring, "--console-listen=off", "--keep-free=0", *flags]
        root = {"UNDERCROFT_ACCESS_KEY_ID": ROOT.key_id, "UNDERCROFT_SECRET_ACCESS_KEY": ROOT.secret}
        log = self.folder / "log"
        with running(BINARY, "serve", *words, log=str(log), **root, **variables):
            wait_for(self.store.is_ready, log.read_text)
            yield

    def run(self, *words: str) -> subprocess.CompletedProcess[str]:
        command = [BINARY, *words, *self.place()]
        return subprocess.run(command, text=True, capture_output=True, timeout=LIMIT_S, check=False)

    def succeed(self, *words: str) -> str:
        done = self.run(*words)
        assert done.returncode == 0, done
        return done.stdout

    def read(self, path: str) -> str:
        with urllib.request.urlopen(f"http://127.0.0.1:{self.ports[2]}{path}") as reply:
            return str(reply.read().decode())

    def health(self) -> Any:
        return json.loads(self.read("/health"))

    def backups(self) -> Any:
        return wait_for(lambda: self.health()["backups"], self.health)

    def fill(self) -> None:
        self.store.s3.create_bucket(Bucket=SECRET_NAME)
        self.store.s3.put_object(Bucket=SECRET_NAME, Key="object", Body=BODY)

    def has_its_object(self) -> bool:
        return bool(self.store.s3.get_object(Bucket=SECRET_NAME, Key="object")["Body"].read() == BODY)

    def lose_metadata(self) -> None:
        shutil.rmtree(self.drives[0] / "meta/kv")


class UnsteadyGateway(http.server.ThreadingHTTPServer):
    """Stands before a store. It gives out that store's key as STS does, throttles one part, and loses one reply."""

    def __init__(self, store: Store) -> None:
        super().__init__(("127.0.0.1", 0), GatewayHandler)
        self.store = store
        self.url = f"http://127.0.0.1:{self.server_port}"
        self.accidents = {"PUT partNumber=2", "POST uploadId="}
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def strikes(self, accident: str, method: str, path: str) -> bool:
        is_due = accident in self.accidents and accident.startswith(method) and accident.split()[1] in path
        self.accidents -= {accident} if is_due else set()
        return is_due


class GatewayHandler(http.server.BaseHTTPRequestHandler):
    server: UnsteadyGateway

    def log_message(self, *_: Any) -> None:
        pass

    def reply(self, status: int, body: bytes, headers: dict[str, str]) -> None:
        self.send_response_only(status)
        for name, value in ({"content-length": str(len(body))} | headers).items():
            self.send_header(name, value)
        self.end_headers()
        self.wfile.write(body)

    def forward(self) -> None:
        body = self.rfile.read(int(self.headers.get("content-length", 0)))
        if b"WebIdentityToken=the-token" in body:
            root = self.server.store.root
            key = f"<AccessKeyId>{root.key_id}</AccessKeyId><SecretAccessKey>{root.secret}</SecretAccessKey>"
            rest = "<SessionToken></SessionToken><Expiration>2099-01-01T00:00:00Z</Expiration>"
            result = f"<AssumeRoleWithWebIdentityResult><Credentials>{key}{rest}</Credentials></AssumeRoleWithWebIdentityResult>"
            return self.reply(200, f"<AssumeRoleWithWebIdentityResponse>{result}</AssumeRoleWithWebIdentityResponse>".encode(), {})
        if self.server.strikes("PUT partNumber=2", self.command, self.path):
            return self.reply(503, b"<Error><Code>SlowDown</Code></Error>", {"retry-after": "1"})
        with contextlib.closing(http.client.HTTPConnection(self.server.store.url.removeprefix("http://"))) as store:
            store.request(self.command, self.path, body, dict(self.headers))
            answer = store.getresponse()
            headers = {name.lower(): value for name, value in answer.getheaders() if name.lower() != "transfer-encoding"}
            if not self.server.strikes("POST uploadId=", self.command, self.path):
                self.reply(answer.status, answer.read(), headers | {"connection": "close"})
        return None

    do_GET = do_HEAD = do_PUT = do_POST = do_DELETE = forward


def files_on(drive: Path) -> list[Path]:
    return sorted(drive.glob("meta/backups/*.enc"))


class Drives(unittest.TestCase):
    def test_a_new_store_has_them_unless_they_are_turned_off(self) -> None:
        machine = Machine("a")
        with machine.serving():
            self.assertTrue(0 < machine.backups()["next_in_s"] <= 600)
            self.assertIn("one is due in", machine.run("status").stdout)
        with machine.serving("--backup-on-drives=false"):
            self.assertIsNone(machine.backups()["next_in_s"])

    def test_they_restore_a_lost_store_and_leave_with_their_drive(self) -> None:
        machine = Machine("ab")
        first, second = machine.drives
        schedule = ["--backup-on-drives", "--backup-every=1s"]
        with machine.serving():
            machine.fill()
        with machine.serving(*schedule):
            wait_for(lambda: files_on(second), machine.health)
            self.assertEqual(machine.backups()["holds"], 0)
        self.assertEqual(files_on(first), [])
        self.assertNotIn(SECRET_NAME.encode(), files_on(second)[-1].read_bytes())

        machine.lose_metadata()
        machine.succeed("meta", "restore", str(second), machine.keyring, "--yes")
        needed = files_on(second)
        with machine.serving(*schedule):
            self.assertTrue(machine.has_its_object())

            def has_written_three_more() -> bool:
                machine.store.s3.put_object(Bucket=SECRET_NAME, Key="change", Body=b"")
                return len(set(files_on(second)) - set(needed)) >= 3

            wait_for(has_written_three_more, machine.health)
            self.assertLessEqual(set(needed), set(files_on(second)))
            drives = json.loads(machine.succeed("drive", "list", "--json"))
            [leaving] = [drive["id"] for drive in drives if drive["path"] == str(second)]
            machine.succeed("drive", "remove", str(leaving), "--forced")
            wait_for(lambda: files_on(first) and not files_on(second), machine.health)


class Buckets(unittest.TestCase):
    def test_undercroft(self) -> None:
        with undercroft() as target:
            self.back_up_and_restore(target)

    def test_minio_in_another_region(self) -> None:
        root = Identity(MINIO_ROOT.key_id, MINIO_ROOT.secret, "eu-west-3")
        with minio(tempfile.mkdtemp(dir="."), root, MINIO_SITE_REGION=root.region) as target:
            self.back_up_and_restore(target)

    def test_a_web_identity_and_an_unsteady_minio(self) -> None:
        machine = Machine("a")
        with machine.serving():
            self.fill_table(machine)
        # These would override the profile's endpoint.
        self.enterContext(mock.patch.dict(os.environ))
        for name in [name for name in os.environ if name.startswith("AWS_ENDPOINT_URL")]:
            del os.environ[name]
        token = machine.folder / "token"
        token.write_text("the-token")
        config = machine.folder / "config"
        with minio(tempfile.mkdtemp(dir=".")) as target, UnsteadyGateway(target) as gateway:
            target.s3.create_bucket(Bucket="safe")
            config.write_text(f"[default]\nendpoint_url = {gateway.url}\n")
            identity = {
                "HOME": str(machine.folder),
                "AWS_CONFIG_FILE": "~/config",
                "AWS_ACCESS_KEY_ID": "",
                "AWS_ROLE_ARN": "arn:aws:iam::111122223333:role/backup",
                "AWS_WEB_IDENTITY_TOKEN_FILE": str(token),
                # A request that ignores the profile's endpoint ends at a closed port.
                "HTTPS_PROXY": "http://127.0.0.1:1",
            }
            with machine.serving(f"--backup-to={gateway.url}/safe", "--allow-outbound=127.0.0.1", **identity):
                wait_for(lambda: machine.backups()["last_file"], machine.health)
            self.assertEqual(gateway.accidents, set())
            [backup] = target.s3.list_objects_v2(Bucket="safe")["Contents"]
            self.assertIn("-000001-", backup["Key"])
            gateway.shutdown()

    def back_up_and_restore(self, target: Store) -> None:
        machine = Machine("a")
        key_file = machine.folder / "backup.key"
        key_file.write_text(f"{target.root.key_id}:{target.root.secret}")
        url = f"{target.url}/safe/east"
        key = f"--backup-key-file={key_file}"
        schedule = [f"--backup-to={url}", key, "--allow-outbound=127.0.0.1", "--backup-on-drives=false"]
        foreign = ["east/notes", f"east/undercroft-{'f' * 32}-000001-20260101T000000Z-{1:016x}.backup.enc"]

        def own() -> list[Any]:
            listed = target.s3.list_objects_v2(Bucket="safe").get("Contents", [])
            return [entry for entry in listed if entry["Key"] not in foreign]

        with machine.serving(*schedule, "--backup-every=1s", "--backup-keep=2"):
            machine.fill()
            wait_for(lambda: "NoSuchBucket" in str(machine.health()["problems"]), machine.health)
            wait_for(lambda: re.search(r"^undercroft_backup_failing\S* 1", machine.read("/metrics"), re.M), "the gauge")
            target.s3.create_bucket(Bucket="safe")
            for name in foreign:
                target.s3.put_object(Bucket="safe", Key=name, Body=b"another's")
            wait_for(lambda: len(kept := own()) == 2 and "-000001-" not in kept[0]["Key"], machine.health)
            wait_for(lambda: machine.health()["status"] == "healthy" and machine.backups()["holds"] == 2, machine.health)
        for name in foreign:
            target.s3.head_object(Bucket="safe", Key=name)

        with machine.serving():
            self.fill_table(machine)
        earlier = own()
        # This process counts a backup of the last one, which is overdue for it, or else writes one at once.
        with machine.serving(*schedule, "--backup-every=1s"):
            wait_for(lambda: len(own()) > len(earlier), machine.health)
        newest = own()[-1]
        self.assertRegex(newest["ETag"], r'-2"$')
        stored = target.s3.get_object(Bucket="safe", Key=newest["Key"])["Body"].read()
        self.assertNotIn(SECRET_NAME.encode(), stored)

        machine.lose_metadata()
        restore = ["meta", "restore", url, key, machine.keyring, "--yes"]
        self.assertIn("several clusters", machine.run(*restore).stderr)
        target.s3.delete_object(Bucket="safe", Key=foreign[1])
        target.s3.put_object(Bucket="safe", Key=newest["Key"], Body=stored[:-50])
        self.assertRegex(machine.run(*restore).stderr, f"cut off.*older backup is .*{own()[-2]['Key']}")
        target.s3.put_object(Bucket="safe", Key=newest["Key"], Body=stored)
        machine.succeed(*restore)
        with machine.serving():
            self.assertTrue(machine.has_its_object())
            item = machine.tables.get_item(TableName="items", Key={"id": {"N": "7"}})["Item"]
            self.assertTrue(item["body"]["B"] == data(ITEM_BYTES, 7))

    def fill_table(self, machine: Machine) -> None:
        machine.tables.create_table(
            TableName="items",
            KeySchema=[{"AttributeName": "id", "KeyType": "HASH"}],
            AttributeDefinitions=[{"AttributeName": "id", "AttributeType": "N"}],
            BillingMode="PAY_PER_REQUEST",
        )
        for number in range(ITEMS):
            item = {"id": {"N": str(number)}, "body": {"B": data(ITEM_BYTES, number)}}
            machine.tables.put_item(TableName="items", Item=item)


if __name__ == "__main__":
    main()
