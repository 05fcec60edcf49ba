"""Builds of Undercroft and MinIO as processes on loopback, each on the drives that a row gives it."""

import base64
import contextlib
import dataclasses
import http.client
import json
import os
import signal
import ssl
import time
from collections.abc import Sequence
from pathlib import Path
from typing import Any

from benchmarks.hardware.line import DelayedLine
from benchmarks.hardware.network import LOOPBACK, PRIVATE_ADDRESS
from benchmarks.hardware.spindle import output_of
from harness import sigv4
from harness.common import ROOT
from harness.feeds import LIMIT_S, MINIO_QUIET, reserve_port, running, wait_for
from harness.sites import KEY

BUCKET = "measured"
# A cluster has formed when its members have not changed for this time.
STEADY_S = 3


@dataclasses.dataclass(frozen=True)
class Certificate:
    """A self-signed certificate for both addresses, in the folders that MinIO prescribes."""

    folder: Path

    @property
    def public(self) -> Path:
        return self.folder / "public.crt"

    @property
    def private(self) -> Path:
        return self.folder / "private.key"

    def create(self) -> None:
        (self.folder / "CAs").mkdir(parents=True)
        key = ["-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-keyout", self.private]
        extensions = ["-addext", f"subjectAltName=IP:{LOOPBACK},IP:{PRIVATE_ADDRESS}", "-addext", "basicConstraints=critical,CA:FALSE"]
        output_of("openssl", "req", "-x509", "-subj", "/CN=measured", *key, *extensions, "-out", self.public)
        (self.folder / "CAs/public.crt").write_bytes(self.public.read_bytes())


class Machine:
    """One process of a server. It ends when `stack` closes."""

    def __init__(self, stack: contextlib.ExitStack, folder: Path, drives: Sequence[Path], tls: Certificate | None, address: str = LOOPBACK) -> None:
        for path in (folder, *drives):
            path.mkdir(parents=True, exist_ok=True)
        self.folder = folder
        self.drives = drives
        self.tls = tls
        self.port = reserve_port(stack)
        self.address = address
        self.host = f"{address}:{self.port}"
        self.url = f"{'https' if tls else 'http'}://{self.host}"
        self.log = folder / "log"
        self.pid = 0
        self.process = stack.enter_context(contextlib.ExitStack())

    def launch(self, command: Sequence[str], variables: dict[str, str]) -> None:
        self.pid = self.process.enter_context(running(*command, log=str(self.log), **variables))

    def has_ended(self) -> bool:
        return os.waitid(os.P_PID, self.pid, os.WEXITED | os.WNOHANG | os.WNOWAIT) is not None

    def stop(self, cause: signal.Signals) -> None:
        os.kill(self.pid, cause)
        wait_for(self.has_ended, "the end of the server")
        self.process.close()

    def log_tail(self) -> str:
        return "the server, whose log ends:\n" + self.log.read_text(errors="replace")[-2000:]

    def page(self, port: int, path: str) -> tuple[int, bytes]:
        """Sends an unsigned GET. The status is 0 while the server does not listen."""
        assert not self.has_ended(), f"ended: {self.log_tail()}"
        if self.tls:
            trust = ssl.create_default_context(cafile=self.tls.public)
            connection: http.client.HTTPConnection = http.client.HTTPSConnection(self.address, port, context=trust, timeout=LIMIT_S)
        else:
            connection = http.client.HTTPConnection(self.address, port, timeout=LIMIT_S)
        with contextlib.closing(connection), contextlib.suppress(ConnectionError):
            connection.request("GET", path)
            reply = connection.getresponse()
            return reply.status, reply.read()
        return 0, b""

    def request(self, method: str, path: str, **more: Any) -> sigv4.Request:
        return sigv4.Request(method, path, host=self.host, **more).sign(ROOT, sigv4.UNSIGNED)

    def ask(self, method: str, path: str, **more: Any) -> sigv4.Response:
        """Sends an S3 request without TLS, which must succeed."""
        answer = sigv4.ask(self.host, self.request(method, path, **more))
        assert answer.status == 200, f"{method} {path}: {answer}"
        return answer

    def takes_a_write(self, limit_s: float) -> bool:
        with contextlib.suppress(OSError):
            request = self.request("PUT", f"/{BUCKET}/probe-{self.port}", body=bytes(4096))
            return sigv4.ask(self.host, request, limit_s).status == 200
        return False


class UndercroftMachine(Machine):
    """`undercroft serve` without the object cache, which would hide the drives and the line."""

    def __init__(self, stack: contextlib.ExitStack, binary: str, folder: Path, drives: Sequence[Path], tls: Certificate | None = None) -> None:
        super().__init__(stack, folder, drives, tls)
        self.binary = binary
        self.admin_port = reserve_port(stack)
        self.tables_port = reserve_port(stack)
        self.data_flags = [f"--data={drive}" for drive in drives]
        self.flags = [
            f"--s3-listen={self.host}",
            f"--admin-listen={LOOPBACK}:{self.admin_port}",
            f"--tables-listen={LOOPBACK}:{self.tables_port}",
            "--console-listen=off",
            "--object-cache=0",
            "--keep-free=0",
            f"--buckets={BUCKET}",
        ]
        if tls:
            self.flags += [f"--tls-cert={tls.public}", f"--tls-key={tls.private}"]

    def start(self) -> None:
        self.launch([self.binary, "serve", *self.data_flags, *self.flags], KEY | {"XDG_RUNTIME_DIR": str(self.folder)})
        wait_for(lambda: self.page(self.admin_port, "/readyz")[0] == 200, self.log_tail)

    def operate(self, *words: str) -> Any:
        return json.loads(output_of(self.binary, *words, *self.data_flags, "--json"))

    def health(self) -> Any:
        return json.loads(self.page(self.admin_port, "/health")[1])

    def await_health(self) -> None:
        wait_for(lambda: self.health()["status"] == "healthy", lambda: f"health: {self.health()['problems']}")

    def metric(self, name: str) -> float:
        lines = self.page(self.admin_port, "/metrics")[1].decode().splitlines()
        return next(float(line.split()[1]) for line in lines if line.startswith(f"{name} "))

    def own_drives(self) -> list[Any]:
        """The reports of health on this machine's drives, in their order."""
        by_path = {drive["path"]: drive for node in self.health()["nodes"] for drive in node["drives"]}
        return [by_path[str(path)] for path in self.drives]

    def is_leader(self) -> bool:
        leading = [member["drive"] for member in self.health()["metadata"]["members"] if member["state"] == "leader"]
        return any(drive["id"] in leading for drive in self.own_drives())


class UndercroftCluster:
    """Machines that have joined the first. With `has_lines`, all traffic between them passes this process."""

    def __init__(self, stack: contextlib.ExitStack, machines: Sequence[UndercroftMachine], *, has_lines: bool) -> None:
        self.machines = machines
        self.lines: list[DelayedLine] = []
        for machine in machines:
            address = f"{LOOPBACK}:{reserve_port(stack)}"
            url = f"grpc://{address}"
            if has_lines:
                line = DelayedLine(url)
                stack.callback(line.cut)
                self.lines.append(line)
                url = line.url.replace("http:", "grpc:")
            machine.flags += [f"--node-url={url}", f"--node-listen={address}"]
            if machine is not machines[0]:
                token = machines[0].operate("token", "create")["token"]
                output_of(machine.binary, "join", f"--token={token}", f"--node-url={url}", *machine.data_flags)
            machine.start()
        self.await_health()

    def set_round_trip(self, seconds: float) -> None:
        for line in self.lines:
            line.round_trip_s = seconds

    def await_health(self) -> None:
        def members() -> list[Any]:
            for machine in self.machines:
                machine.await_health()
            return [(member["id"], member["state"]) for member in self.machines[0].health()["metadata"]["members"]]

        def is_steady() -> bool:
            before = members()
            time.sleep(STEADY_S)
            return members() == before

        wait_for(is_steady, "steady replicas of the metadata")

    def followers(self) -> list[UndercroftMachine]:
        return [machine for machine in self.machines if not machine.is_leader()]


def start_minio(machines: Sequence[Machine], *, encrypts: bool) -> None:
    """Starts one MinIO with two parity shards on all these machines."""
    variables = MINIO_QUIET | {"MINIO_ROOT_USER": ROOT.key_id, "MINIO_ROOT_PASSWORD": ROOT.secret}
    variables["MINIO_STORAGE_CLASS_STANDARD"] = "EC:2"
    if encrypts:
        variables["MINIO_KMS_SECRET_KEY"] = f"measured:{base64.b64encode(os.urandom(32)).decode()}"
        variables["MINIO_KMS_AUTO_ENCRYPTION"] = "on"
    is_cluster = len(machines) > 1
    drives = [f"{machine.url if is_cluster else ''}{drive}" for machine in machines for drive in machine.drives]
    for machine in machines:
        certificates = machine.tls.folder if machine.tls else machine.folder / "no-certificates"
        flags = ["--quiet", f"--address={machine.host}", f"--certs-dir={certificates}"]
        machine.launch(["minio", "server", *flags, *drives], variables | {"HOME": str(machine.folder)})
    for machine in machines:
        wait_for(lambda machine=machine: machine.page(machine.port, "/minio/health/cluster")[0] == 200, machine.log_tail)
    if is_cluster:
        # MinIO serves with a quorum of its drives, and would write fewer shards until all are connected.
        time.sleep(2 * STEADY_S)
