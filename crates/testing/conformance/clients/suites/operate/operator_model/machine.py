"""One machine: a folder with its drives, and a `serve` process with default settings."""

import itertools
import json
import os
import re
import socket
import subprocess
from pathlib import Path
from typing import Any

from harness.waiting import PATIENCE_S, eventually, expect
from harness.waiting import NotYet as NotYet

BINARY = os.environ["UC_BINARY"]
# The last release. Without it, this program plays that part by keeping to format 2.
FORMER_BINARY = os.environ.get("UC_FORMER_BINARY", BINARY)
# A stopped machine must find its port free again, so each run has a loopback address of its own.
ADDRESS = socket.inet_ntoa((0x7F40_0000 + os.getpid()).to_bytes(4))
_ports = itertools.count(2000)


def free_url() -> str:
    while True:
        port = next(_ports)
        with socket.socket() as probe:
            try:
                probe.bind((ADDRESS, port))
            except OSError:
                continue
        return f"grpc://{ADDRESS}:{port}"


class Machine:
    def __init__(self, home: Path, drives: int, options: set[str], zone: str) -> None:
        home.mkdir()
        self.home, self.name, self.zone = home, home.name, zone
        self._numbers = itertools.count(1)
        self.drives = [self.mount() for _ in range(drives)]
        self.meta = home / "meta" if "meta" in options else None
        self.keyring = home / "keyring.json" if "keyring" in options else None
        self.url = free_url() if "url" in options else None
        if self.url and "quic" in options:
            self.url = self.url.replace("grpc", "quic")
        self.s3_address = f"{ADDRESS}:0"
        self.is_former = "former" in options
        self.former_format = 4 if "format4" in options else 2
        self.process: subprocess.Popen[bytes] | None = None
        self.log = home / "log"
        self._log_offset = 0
        self.environment = {"HOME": str(home), "UNDERCROFT_SETTINGS": "", "RUST_BACKTRACE": "1", "UNDERCROFT_ALLOW_OUTBOUND": ADDRESS}
        if self.keyring:
            self.environment["UNDERCROFT_KEYRING"] = str(self.keyring)

    def mount(self) -> Path:
        """A new, empty disk."""
        path = self.home / f"d{next(self._numbers)}"
        path.mkdir()
        return path

    def pull(self, path: Path) -> Path:
        """Leaves an empty mount point, and returns the disk."""
        disk = path.rename(self.home / f"pulled-{next(self._numbers)}")
        path.mkdir()
        return disk

    def binary(self) -> str:
        return FORMER_BINARY if self.is_former else BINARY

    def places(self) -> list[str]:
        return [f"--data={drive}" for drive in self.drives] + ([f"--meta={self.meta}"] if self.meta else [])

    def reach(self) -> list[str]:
        return [f"--{flag}={value}" for flag, value in (("node-url", self.url), ("zone", self.zone)) if self.url and value]

    def spawn(self) -> None:
        listeners = [f"--s3-listen={self.s3_address}", f"--tables-listen={ADDRESS}:0", f"--admin-listen={ADDRESS}:0"]
        speaks = [f"--speaks={self.former_format}"] if self.is_former else []
        self.launch([self.binary(), "serve", *self.places(), *self.reach(), *listeners, *speaks], self.environment)

    def launch(self, command: list[str], environment: dict[str, str]) -> None:
        with self.log.open("ab") as log:
            self._log_offset = log.tell()
            self.process = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=log, stderr=log, env=environment, cwd=self.home)

    def start(self) -> None:
        self.spawn()
        self.await_banner()

    def await_banner(self) -> None:
        eventually(lambda: self.endpoint("Admin"))

    def said(self) -> str:
        """The log of the latest start."""
        return self.log.read_bytes()[self._log_offset :].decode(errors="replace")

    def endpoint(self, face: str) -> str:
        """From the latest banner, because a server that restarts itself gets other ports."""
        has_ended = not self.process or self.process.poll() is not None
        said = self.said()
        assert not has_ended, f"{self.name} has ended: {said[-1500:]}"
        found = re.findall(rf"{face} endpoint:\s+http://([\d.:]+)\s", said)
        expect(found, f"{self.name} does not serve: {said[-1500:]}")
        return found[-1]

    def stop(self) -> None:
        assert self.process
        self.process.terminate()
        assert self.process.wait(PATIENCE_S) == 0, f"{self.name} ended with {self.process.returncode}"
        self.process = None

    def kill(self) -> None:
        if self.process:
            self.process.kill()
            self.process.wait()
        self.process = None

    def run(self, *words: object) -> subprocess.CompletedProcess[str]:
        command = [self.binary(), *map(str, words), *self.places()]
        return subprocess.run(
            command, stdin=subprocess.DEVNULL, capture_output=True, text=True, env=self.environment, timeout=PATIENCE_S, check=False
        )

    def attempt(self, *words: object) -> str:
        done = self.run(*words)
        expect(done.returncode == 0, f"{self.name}: {' '.join(map(str, words))}: {done.stdout}{done.stderr}")
        return done.stdout

    def ask(self, *words: object) -> Any:
        """Repeats a refused command, as an operator does during an election or a drain."""
        return json.loads(eventually(lambda: self.attempt(*words, "--json")))

    def status(self) -> Any:
        self.endpoint("Admin")
        done = self.run("status", "--json")
        expect(done.stdout, f"{self.name}: status: {done.stderr}")
        status = json.loads(done.stdout)
        assert (done.returncode != 0) == (status["status"] == "unhealthy"), done
        return status
