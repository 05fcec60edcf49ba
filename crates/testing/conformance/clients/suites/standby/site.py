"""One site: a cluster of one or more machines, and its operator's commands."""

import itertools
import json
import re
import subprocess
import time
from pathlib import Path
from typing import Any, NamedTuple

from harness import sigv4
from suites.operate.operator_model.machine import ADDRESS, PATIENCE_S, Machine, NotYet, eventually, expect, free_url

from .tls import Certificate

ADMIN_TOKEN = "the-admin-token-of-the-model-of-a-standby"
SHORT_FEED_ENTRIES = 100
SETTINGS = {
    "UNDERCROFT_ADMIN_TOKEN": ADMIN_TOKEN,
    "UNDERCROFT_ALLOW_OUTBOUND": "127.0.0.1",
    "UNDERCROFT_CONSOLE_LISTEN": "off",
    "UNDERCROFT_FEED_LIMIT": str(SHORT_FEED_ENTRIES),
    "UNDERCROFT_LOG_LEVEL": "warn",
    "UNDERCROFT_SLOW_REQUEST": "0",
}


class Shape(NamedTuple):
    machines: int = 1
    # The URL of a database, in which SITE stands for a new name.
    database: str | None = None
    # The sites then call each other directly, so their lines cannot be cut.
    has_tls: bool = False


class SiteMachine(Machine):
    # Further flags of `serve`.
    flags: tuple[str, ...] = ()
    certificate: Certificate | None = None

    def launch(self, command: list[str], environment: dict[str, str]) -> None:
        super().launch([*command, *self.flags, *(self.certificate.flags if self.certificate else ())], environment)

    def endpoint(self, face: str) -> str:
        if not self.certificate:
            return super().endpoint(face)
        said = self.log.read_bytes()[self._log_offset :].decode(errors="replace")
        assert self.process and self.process.poll() is None, f"{self.name} has ended: {said[-1500:]}"
        found = re.findall(rf"{face} endpoint:\s+https://([\d.:]+)\s", said)
        expect(found, f"{self.name} does not serve HTTPS: {said[-1500:]}")
        return found[-1]


class Site:
    def __init__(self, home: Path, shape: Shape, certificate: Certificate | None) -> None:
        home.mkdir()
        self.home = home
        self.name = home.name
        options = {"url"} if shape.machines > 1 else set()
        self.machines = [SiteMachine(home / f"{self.name}{number}", 1, options, "") for number in range(shape.machines)]
        self.connect = certificate.connect if certificate else sigv4.Wire
        self._turns = itertools.count()
        self._admin_hosts: dict[Machine, str] = {}
        for machine in self.machines:
            machine.s3_address = free_url().removeprefix("grpc://")
            machine.environment |= SETTINGS
            if certificate:
                machine.certificate = certificate
                machine.environment["UNDERCROFT_ALLOW_OUTBOUND"] = ADDRESS
            if shape.database:
                machine.environment["UNDERCROFT_METADATA"] = shape.database.replace("SITE", f"{home.parent.name}_{self.name}".lower())

    def found(self) -> None:
        first, *others = self.machines
        self._start([first])
        for machine in others:
            eventually(lambda: machine.attempt("join", "--token", first.ask("token", "create")["token"], *machine.reach()))
            self._start([machine])
        if others:
            eventually(lambda: expect(first.status()["machines_may_be_lost_now"], f"{self.name} can lose no machine"))

    def start(self) -> None:
        self._start([machine for machine in self.machines if not machine.process])

    def _start(self, machines: list[Machine]) -> None:
        for machine in machines:
            machine.spawn()
        for machine in machines:
            machine.await_banner()
            self._admin_hosts[machine] = machine.endpoint("Admin")

    def restart(self, *flags: str) -> None:
        self.stop()
        for machine in self.machines:
            machine.flags = flags
        self.start()

    def kill(self) -> None:
        for machine in self.machines:
            machine.kill()

    def stop(self) -> None:
        for machine in self.running():
            machine.stop()

    def running(self) -> list[Machine]:
        return [machine for machine in self.machines if machine.process]

    def next_machine(self) -> Machine:
        """Takes turns among the running machines, as a load balancer does."""
        machines = self.running() or self.machines
        return machines[next(self._turns) % len(machines)]

    @property
    def host(self) -> str:
        return self.next_machine().s3_address

    def new_key(self, *flags: str) -> sigv4.Identity:
        key = self.ask("key", "create", "--root", *flags)
        return sigv4.Identity(key["access_key_id"], key["secret_access_key"])

    def ask(self, *words: object) -> Any:
        return self.next_machine().ask(*words)

    def run(self, *words: object) -> subprocess.CompletedProcess[str]:
        return self.next_machine().run(*words)

    def refuses(self, *words: object, saying: str) -> None:
        done = self.run(*words)
        assert done.returncode == 1 and saying in done.stderr, done

    def pair(self) -> Any:
        """The answer of `site status`, by the admin API, because a poll should not start a process."""
        request = sigv4.Request("GET", "/v1/site", (), {"authorization": f"Bearer {ADMIN_TOKEN}"})
        try:
            with self.connect(self._admin_hosts[self.next_machine()]) as wire:
                wire.socket.settimeout(PATIENCE_S)
                answer = wire.ask(request)
        except OSError as error:
            raise NotYet(f"{self.name}: {error}") from None
        expect(answer.status == 200, f"{self.name}: {answer}")
        return json.loads(answer.body)["pair"]

    def await_problem(self, words: str) -> None:
        """Both `site status` and health must name it."""
        eventually(lambda: expect(words in str((pair := self.pair())["problems"]), f"{self.name} does not say {words!r}: {pair}"))
        eventually(lambda: expect(words in str((status := self.next_machine().status())["problems"]), status["problems"]))

    def await_role(self, role: str) -> None:
        eventually(lambda: expect((pair := self.pair()) and pair["role"] == role, f"{self.name} is no {role}: {pair}"))

    def promised_moment(self) -> float:
        """The site states that the standby has every write that was acknowledged before this monotonic time.

        It may name exceptions in `missing`. No test damages data, so none is accepted.
        """
        asked_at = time.monotonic()
        pair = self.pair()
        expect(pair and pair["loss_ms"] is not None, f"{self.name} promises nothing: {pair}")
        return asked_at - pair["loss_ms"] / 1000

    def logs(self) -> str:
        return "".join(f"--- {it.name}\n{it.log.read_text(errors='replace')[-4000:]}" for it in self.machines if it.log.exists())

    def examine(self) -> None:
        """Stops the site, and verifies its records."""
        if len(self.machines) > 1:
            eventually(lambda: self.next_machine().attempt("meta", "verify"))
        self.stop()
        if len(self.machines) == 1:
            self.machines[0].attempt("check")
        for machine in self.machines:
            log = machine.log.read_text(errors="replace")
            assert "panicked at" not in log, log[log.find("panicked at") :][:3000]
