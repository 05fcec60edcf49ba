"""The surroundings of the tests of events and replication: sites, receivers, a line that can be cut, and other servers."""

import contextlib
import http.server
import json
import os
import socket
import subprocess
import threading
import time
import urllib.parse
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any, TypeVar

import boto3
import botocore.loaders
import botocore.session
from botocore.config import Config
from harness.common import ROOT
from harness.sigv4 import Identity

SERVERS = Path(__file__).resolve().parents[5] / ".servers"
LIMIT_S = 150
# MinIO then contacts no other host, and accepts drives on the root file system.
MINIO_QUIET = dict.fromkeys(["MINIO_UPDATE", "MINIO_CALLHOME_ENABLE", "MINIO_BROWSER"], "off") | {"MINIO_CI_CD": "1"}
# Sessions are not thread-safe, so each client has its own. They share the models, which are slow to parse.
MODELS = botocore.loaders.create_loader()
T = TypeVar("T")


def wait_for(probe: Callable[[], T], what: Callable[[], object] | str) -> T:
    began = time.monotonic()
    while not (found := probe()):
        waited_s = time.monotonic() - began
        assert waited_s < LIMIT_S, f"still waiting for {what if isinstance(what, str) else what()}"
        # Many probes start a process, which competes with the work that they wait for.
        time.sleep(min(0.1 + waited_s / 5, 0.5))
    return found


def client(service: str, endpoint: str, key: Identity = ROOT, attempts: int = 1, token: str | None = None) -> Any:
    config = Config(s3={"addressing_style": "path"}, retries={"total_max_attempts": attempts}, read_timeout=120)
    secrets = {"aws_access_key_id": key.key_id, "aws_secret_access_key": key.secret, "aws_session_token": token}
    session = botocore.session.get_session()
    session.register_component("data_loader", MODELS)
    return boto3.Session(botocore_session=session).client(service, key.region, endpoint_url=endpoint, config=config, **secrets)


class Site:
    """A running server, and the commands on its machine."""

    def __init__(self, endpoint: str, meta: str, pid: int = 0) -> None:
        self.endpoint, self.meta, self.pid, self.s3 = endpoint, meta, pid, client("s3", endpoint)

    def run(self, *words: str, stdin: str = "") -> subprocess.CompletedProcess[str]:
        command = [os.environ["UC_BINARY"], *words, "--meta", self.meta]
        return subprocess.run(command, input=stdin, text=True, capture_output=True, timeout=LIMIT_S, check=False)

    def ask(self, *words: str, stdin: str = "") -> Any:
        done = self.run(*words, "--json", stdin=stdin)
        assert done.returncode == 0, done
        return json.loads(done.stdout)

    def replicate(self, bucket: str, url: str, *flags: str, key: Identity = ROOT) -> Any:
        words = ["replicate", "add", bucket, "--to", url, "--key-file", "-", *flags]
        return self.ask(*words, stdin=f"{key.key_id}:{key.secret}")

    def link(self, bucket: str) -> Any:
        return next(link for link in self.ask("replicate", "list") if link["bucket"] == bucket)

    def catch_up(self, bucket: str) -> None:
        wait_for(lambda: self.link(bucket)["state"] == "current", lambda: self.link(bucket))


class Webhook:
    """Collects requests. `answer` chooses each status; only those answered 200 count as received."""

    def __init__(self, answer: Callable[[], int] = lambda: 200) -> None:
        self.answer = answer
        self.requests: list[tuple[dict[str, str], bytes]] = []
        hook = self

        class Handler(http.server.BaseHTTPRequestHandler):
            protocol_version = "HTTP/1.1"

            def do_POST(self) -> None:
                length = int(self.headers["content-length"])
                body, status = self.rfile.read(length), hook.answer()
                if status == 200 and len(body) == length:
                    hook.requests.append((dict(self.headers), body))
                self.close_connection = status == 0
                if status:
                    self.wfile.write(f"HTTP/1.1 {status} X\r\ncontent-length: 0\r\n\r\n".encode())

            def handle(self) -> None:
                with contextlib.suppress(ConnectionError):
                    super().handle()

        server = http.server.ThreadingHTTPServer(("127.0.0.1", 0), Handler)
        server.socket.listen(256)
        threading.Thread(target=server.serve_forever, daemon=True).start()
        self.url = f"http://127.0.0.1:{server.server_port}/hook"

    def records(self) -> list[Any]:
        return [json.loads(body)["Records"][0] for _, body in list(self.requests)]


class Line:
    """Forwards connections to a server. While it is cut, it ends them at once."""

    def __init__(self, endpoint: str) -> None:
        self.target = ("127.0.0.1", urllib.parse.urlsplit(endpoint).port)
        self.is_cut = False
        self.lock = threading.Lock()
        self.open: list[socket.socket] = []
        self.listener = socket.create_server(("127.0.0.1", 0), backlog=256)
        self.url = f"http://127.0.0.1:{self.listener.getsockname()[1]}"
        threading.Thread(target=self.accept, daemon=True).start()

    def accept(self) -> None:
        while True:
            near, _ = self.listener.accept()
            with self.lock:
                if self.is_cut:
                    near.close()
                    continue
                try:
                    far = socket.create_connection(self.target)
                except ConnectionError:
                    near.close()
                    continue
                self.open += [near, far]
            for ends in ((near, far), (far, near)):
                ends[0].setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                threading.Thread(target=self.pump, args=ends, daemon=True).start()

    def pump(self, source: socket.socket, sink: socket.socket) -> None:
        with contextlib.suppress(OSError):
            while piece := source.recv(1 << 16):
                sink.sendall(piece)
        with contextlib.suppress(OSError):
            sink.shutdown(socket.SHUT_RDWR)

    def cut(self) -> None:
        with self.lock:
            self.is_cut = True
            for end in self.open:
                with contextlib.suppress(OSError):
                    end.shutdown(socket.SHUT_RDWR)
            self.open = []

    def heal(self) -> None:
        self.is_cut = False


def installed(program: str) -> str:
    own = [SERVERS / program / "bin" / program, SERVERS / "usr/sbin" / program]
    return next((str(path) for path in own if path.exists()), program)


@contextlib.contextmanager
def running(program: str, *words: str, log: str, **variables: str) -> Iterator[int]:
    """Yields the id of the process, which also ends with this one."""
    command = ["setpriv", "--pdeathsig", "KILL", installed(program), *words]
    with open(log, "ab") as output:
        child = subprocess.Popen(command, stdout=output, stderr=output, env=os.environ | variables)
    try:
        yield child.pid
    finally:
        child.kill()
        child.wait()


def reserve_port(stack: contextlib.ExitStack) -> int:
    """A port that the kernel assigns to no other socket, and on which a server with SO_REUSEADDR can still listen."""
    holder = stack.enter_context(socket.socket())
    holder.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    holder.bind(("127.0.0.1", 0))
    return int(holder.getsockname()[1])


def listens(port: int) -> bool:
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) == 0


def alias(endpoint: str) -> str:
    """The value of `MC_HOST_NAME`."""
    return endpoint.replace("://", f"://{ROOT.key_id}:{ROOT.secret}@")


def versions(s3: Any, bucket: str) -> list[tuple[Any, ...]]:
    """Key, id without dashes, date in seconds, ETag or None for a marker, and whether it is current."""
    pages = s3.get_paginator("list_object_versions").paginate(Bucket=bucket)
    listed = [it for page in pages for it in page.get("Versions", []) + page.get("DeleteMarkers", [])]
    return sorted(
        (
            it["Key"],
            it["VersionId"].replace("-", ""),
            int(it["LastModified"].timestamp()),
            it.get("ETag"),
            it["IsLatest"],
        )
        for it in listed
    )


def put_in_parts(s3: Any, bucket: str, key: str, parts: list[bytes], **more: Any) -> Any:
    name = {"Bucket": bucket, "Key": key}
    name["UploadId"] = s3.create_multipart_upload(**name, **more)["UploadId"]
    listed = []
    for number, part in enumerate(parts, 1):
        stored = s3.upload_part(**name, PartNumber=number, Body=part)
        checksum = {"ChecksumCRC32": stored["ChecksumCRC32"]} if "ChecksumAlgorithm" in more else {}
        listed.append({"PartNumber": number, "ETag": stored["ETag"], **checksum})
    return s3.complete_multipart_upload(**name, MultipartUpload={"Parts": listed})
