"""The cluster under test, and its clients."""

import os
from pathlib import Path
from typing import Any

from botocore.exceptions import ClientError
from harness.feeds import client
from harness.sigv4 import Identity, Request, Response
from suites.operate.operator_model.machine import ADDRESS, Machine, eventually, expect, free_url
from suites.standby.site import SiteMachine
from suites.standby.tls import Certificate

REGION = "us-east-1"
# An election may follow each restart.
ATTEMPTS = 8
ADMIN_TOKEN = "the-admin-token-of-the-tour-of-an-upgrade"


class World:
    def __init__(self, folder: Path, settings: dict[str, str]) -> None:
        """Each machine gets `settings` as environment variables."""
        self.folder = folder
        self.certificate = Certificate(folder)
        # boto3 reads the first variable, and the standard library the second.
        os.environ["AWS_CA_BUNDLE"] = str(self.certificate.chain)
        os.environ["SSL_CERT_FILE"] = str(self.certificate.chain)
        self.machines = [self._machine(number, settings) for number in (1, 2, 3)]
        # The machine that the features use.
        self.door = self.machines[0]

    def found(self) -> None:
        self.door.start()
        for machine in self.machines[1:]:
            eventually(lambda machine=machine: machine.attempt("join", "--token", self.ask("token", "create")["token"], *machine.reach()))
            machine.start()
        self.root = self.new_key("--root")
        self.settle()

    def _machine(self, number: int, settings: dict[str, str]) -> Machine:
        machine = SiteMachine(self.folder / f"m{number}", 2, {"url", "keyring", "former"}, "")
        machine.former_format = 3
        machine.certificate = self.certificate
        machine.environment |= settings
        machine.s3_address = free_url().removeprefix("grpc://")
        machine.environment["UNDERCROFT_ALLOW_OUTBOUND"] = f"{ADDRESS},127.0.0.1"
        machine.environment["UNDERCROFT_AUDIT_LOG"] = str(audit_log(machine))
        machine.environment["UNDERCROFT_ADMIN_TOKEN"] = ADMIN_TOKEN
        return machine

    def ask(self, *words: object) -> Any:
        return self.door.ask(*words)

    def new_key(self, *flags: str) -> Identity:
        made = self.ask("key", "create", *flags)
        return Identity(made["access_key_id"], made["secret_access_key"], REGION)

    def client(self, service: str, key: Identity | None = None, token: str | None = None, machine: Machine | None = None) -> Any:
        face = "Tables" if service.startswith("dynamodb") else "S3"
        return client(service, f"https://{(machine or self.door).endpoint(face)}", key or self.root, ATTEMPTS, token)

    def send(self, request: Request) -> Response:
        with self.certificate.connect(self.door.s3_address) as wire:
            return wire.ask(request)

    def settle(self) -> None:
        def is_healthy() -> None:
            for machine in self.machines:
                status = machine.status()
                if "key save" in str(status["problems"] + status["notes"]):
                    machine.run("key", "save", self.folder / "saved-keyring")
                if "would not survive the loss of one machine" in str(status):
                    self._rebalance_on_former_machines()
                expect(status["status"] == "healthy", f"{machine.name} is {status['status']}: {status['problems']}")
                expect(status["machines_may_be_lost_now"] == 1, f"{machine.name} tolerates no failure: {status}")

        eventually(is_healthy)

    def _rebalance_on_former_machines(self) -> None:
        """The guide's remedy for a leader of 0.3, which can miss the writes from the time of a restart."""
        request = Request("POST", "/workers/rebalance/run", (), {"authorization": f"Bearer {ADMIN_TOKEN}"})
        for machine in self.machines:
            if machine.is_former:
                with self.certificate.connect(machine.endpoint("Admin")) as wire:
                    answer = wire.ask(request)
                assert answer.status < 300, answer


def audit_log(machine: Machine) -> Path:
    return machine.home / "audit.log"


def refusal(call: Any, **arguments: object) -> str:
    """The code with which `call` fails, or an empty text if it succeeds."""
    try:
        call(**arguments)
    except ClientError as error:
        return error.response["Error"]["Code"]
    return ""
