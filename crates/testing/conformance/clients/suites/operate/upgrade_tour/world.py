"""The cluster under test, and its clients."""

from pathlib import Path
from typing import Any

from botocore.exceptions import ClientError
from harness.feeds import client
from harness.sigv4 import Identity
from suites.operate.operator_model.machine import ADDRESS, Machine, eventually, expect, free_url

REGION = "us-east-1"
# An election may follow each restart.
ATTEMPTS = 8


class World:
    def __init__(self, folder: Path) -> None:
        self.folder = folder
        self.machines = [self._machine(number) for number in (1, 2, 3)]
        # The machine that the features use.
        self.door = self.machines[0]

    def found(self) -> None:
        self.door.start()
        for machine in self.machines[1:]:
            eventually(lambda machine=machine: machine.attempt("join", "--token", self.ask("token", "create")["token"], *machine.reach()))
            machine.start()
        self.root = self.new_key("--root")
        self.settle()

    def _machine(self, number: int) -> Machine:
        machine = Machine(self.folder / f"m{number}", 2, {"url", "keyring", "former"}, "")
        machine.former_format = 3
        machine.s3_address = free_url().removeprefix("grpc://")
        machine.environment["UNDERCROFT_ALLOW_OUTBOUND"] = f"{ADDRESS},127.0.0.1"
        machine.environment["UNDERCROFT_AUDIT_LOG"] = str(machine.home / "audit.log")
        return machine

    def ask(self, *words: object) -> Any:
        return self.door.ask(*words)

    def new_key(self, *flags: str) -> Identity:
        made = self.ask("key", "create", *flags)
        return Identity(made["access_key_id"], made["secret_access_key"], REGION)

    def client(self, service: str, key: Identity | None = None) -> Any:
        face = "Tables" if service.startswith("dynamodb") else "S3"
        return client(service, f"http://{self.door.endpoint(face)}", key or self.root, ATTEMPTS)

    def settle(self) -> None:
        def is_healthy() -> None:
            for machine in self.machines:
                status = machine.status()
                if "key save" in str(status["problems"] + status["notes"]):
                    machine.run("key", "save", self.folder / "saved-keyring")
                expect(status["status"] == "healthy", f"{machine.name} is {status['status']}: {status['problems']}")
                expect(status["machines_may_be_lost_now"] == 1, f"{machine.name} tolerates no failure: {status}")

        eventually(is_healthy)


def refusal(call: Any, **arguments: object) -> str:
    """The code with which `call` fails, or an empty text if it succeeds."""
    try:
        call(**arguments)
    except ClientError as error:
        return error.response["Error"]["Code"]
    return ""
