"""The surroundings of the tests of the move from MinIO: both servers, mc, and `undercroft mirror`."""

import contextlib
import itertools
import json
import os
import subprocess
import tempfile
import urllib.request
from collections.abc import Iterator
from typing import Any

from botocore.exceptions import ClientError, ConnectionClosedError
from harness.common import REGION, ROOT
from harness.feeds import LIMIT_S, MINIO_QUIET, client, installed, running, wait_for
from harness.sigv4 import Identity

BINARY = os.environ["UC_BINARY"]
PORTS = itertools.cycle(os.environ["UC_FREE_PORTS"].split())
MINIO_ROOT = Identity("minio.admin", "not a sëcret", REGION)


def key(name: str, secret: str = "not-a-secret") -> Identity:
    return Identity(name, secret, REGION)


class Store:
    """A running server and a key of it."""

    def __init__(self, url: str, root: Identity, folder: str = "") -> None:
        self.url, self.root, self.folder, self.s3 = url, root, folder, client("s3", url, root)
        self.alias = url.replace("://", f"://{root.key_id}:{root.secret}@")

    def as_key(self, other: Identity) -> "Store":
        return Store(self.url, other, self.folder)

    def is_ready(self) -> bool:
        with contextlib.suppress(OSError, ClientError), urllib.request.urlopen(f"{self.url}/minio/health/cluster"):
            return bool(self.s3.list_buckets())
        return False

    def try_mc(self, *words: str, stdin: str = "", program: str = "") -> subprocess.CompletedProcess[str]:
        """Runs mc, for which this server is the alias `s`."""
        home = tempfile.mkdtemp()
        alias = {
            "url": self.url,
            "accessKey": self.root.key_id,
            "secretKey": self.root.secret,
            "api": "s3v4",
            "path": "on",
        }
        with open(f"{home}/config.json", "w") as file:
            json.dump({"version": "10", "aliases": {"s": alias}}, file)
        command = [*([program, "mc"] if program else [installed("mc")]), "--config-dir", home, *words]
        return subprocess.run(command, input=stdin, text=True, capture_output=True, timeout=LIMIT_S, check=False)

    def mc(self, line: str, *more: str, stdin: str = "", program: str = "") -> str:
        done = self.try_mc(*line.split(), *more, stdin=stdin, program=program)
        assert done.returncode == 0, done
        return done.stdout

    def ask(self, line: str, stdin: str = "") -> Any:
        command = [BINARY, *line.split(), "--json", "--data", self.folder]
        done = subprocess.run(command, input=stdin, text=True, capture_output=True, timeout=LIMIT_S, check=False)
        assert done.returncode == 0, done
        return json.loads(done.stdout)


@contextlib.contextmanager
def minio(drives: str, root: Identity = MINIO_ROOT, **more: str) -> Iterator[Store]:
    store = Store(f"http://127.0.0.1:{next(PORTS)}", root)
    settings = MINIO_QUIET | {"MINIO_ROOT_USER": root.key_id, "MINIO_ROOT_PASSWORD": root.secret} | more
    with running("minio", "server", *drives.split(), "--address", store.url[7:], log="minio.log", **settings):
        wait_for(store.is_ready, "MinIO")
        yield store


@contextlib.contextmanager
def undercroft(*flags: str, root: Identity = ROOT, volume: str = "", **more: str) -> Iterator[Store]:
    """`server` on one drive. Once it has been killed, `check` must find nothing."""
    volume = volume or tempfile.mkdtemp(dir=".")
    store = Store(f"http://127.0.0.1:{next(PORTS)}", root, volume)
    others = ["--admin-listen=127.0.0.1:0", "--tables-listen=127.0.0.1:0", "--console-listen=off", "--keep-free=0"]
    settings = {"MINIO_ROOT_USER": root.key_id, "MINIO_ROOT_PASSWORD": root.secret} | more
    with running(
        BINARY, "server", volume, "--address", store.url[7:], *others, *flags, log=f"{volume}.log", **settings
    ):
        wait_for(store.is_ready, lambda: open(f"{volume}.log").read())
        yield store
    checked = subprocess.run([BINARY, "check", "--data", store.folder], text=True, capture_output=True, check=False)
    assert checked.returncode == 0, checked


def start_mirror(*words: str, **stores: Store) -> "subprocess.Popen[str]":
    """Each store is an alias under its name."""
    aliases = {f"MC_HOST_{name}": store.alias for name, store in stores.items()}
    command = ["setpriv", "--pdeathsig", "KILL", BINARY, "mirror", *words, "--json"]
    return subprocess.Popen(
        command, env=os.environ | aliases, text=True, stdout=subprocess.PIPE, stderr=subprocess.PIPE
    )


def report_of(child: "subprocess.Popen[str]") -> Any:
    output, errors = child.communicate(timeout=2 * LIMIT_S)
    assert output, errors
    report = json.loads(output)
    assert report["exit_code"] == child.returncode, (report, errors)
    return report


def mirror(*words: str, code: int = 0, **stores: Store) -> Any:
    report = report_of(start_mirror(*words, **stores))
    assert report["exit_code"] == code, report
    return report


def named(report: Any, kind: str) -> dict[str, str]:
    """The cause for each name, without its version."""
    groups = [group for group in report["findings"] if group["kind"] == kind]
    return {name.split(" (version")[0]: group["cause"] for group in groups for name in group["names"] or [""]}


def code_of(call: Any, **arguments: Any) -> str:
    """The error code of a request, or `ok`."""
    try:
        try:
            call(**arguments)
        except ConnectionClosedError:
            # MinIO closes some connections after a refusal, just as the next request takes them.
            call(**arguments)
    except ClientError as error:
        return str(error.response["Error"]["Code"])
    return "ok"


def sender(store: Store, operation: str, headers: dict[str, str], query: str = "") -> Any:
    """A client that adds these to each request of `operation`, and sends no checksum."""

    def change(request: Any, **_: Any) -> None:
        for name in [it for it in request.headers if "checksum" in it.lower()]:
            del request.headers[name]
        for name, value in headers.items():
            request.headers.add_header(name, value)
        request.url += query

    s3 = client("s3", store.url)
    s3.meta.events.register(f"before-sign.s3.{operation}", change)
    return s3


def forge_copy(store: Store, source: str, target: str, key: str) -> None:
    """Stores other bytes under the id, date and ETag of the original, as 0.3 did from MinIO's drives."""
    head = store.s3.head_object(Bucket=source, Key=key)
    forged = {
        "x-minio-source-replication-request": "true",
        "x-undercroft-import": "true",
        "x-minio-source-etag": head["ETag"],
        "x-minio-source-mtime": head["LastModified"].isoformat(),
    }
    query = f"?versionId={head['VersionId']}" if "VersionId" in head else ""
    sender(store, "PutObject", forged, query).put_object(Bucket=target, Key=key, Body=b"WRONG")


def policy_file(*statements: Any) -> str:
    with tempfile.NamedTemporaryFile("w", suffix=".json", delete=False) as file:
        json.dump({"Version": "2012-10-17", "Statement": list(statements)}, file)
    return file.name


def allow(actions: str, *resources: str, effect: str = "Allow", **more: Any) -> Any:
    arns = [f"arn:aws:s3:::{it}" for it in resources]
    return {"Effect": effect, "Action": [f"s3:{it}" for it in actions.split()], "Resource": arns, **more}
