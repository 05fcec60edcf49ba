"""A reader who enters the commands of the manual, and an application that judges what becomes of its data.

The release workflow imports this module with only boto3 and PyYAML, and without a server's binary.
"""

import os
import random
import re
import subprocess
from abc import ABC, abstractmethod
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from harness.feeds import client
from harness.sigv4 import Identity
from harness.waiting import eventually, expect

from suites.operate.guides.page import Page

ROOT = Path(__file__).resolve().parents[6]
COMMAND_TIMEOUT_S = 600
BUCKET = "photos"
TABLE = "orders"


def whole_commands(lines: list[str]) -> list[str]:
    """Joins the lines of a here-document, and those that end with `&&`."""
    commands: list[str] = []
    for line in lines:
        last = commands[-1] if commands else ""
        if last.endswith("&&") or ("<<END" in last and not last.endswith("\nEND")):
            commands[-1] += f"\n{line}"
        else:
            commands.append(line)
    return commands


class Reader:
    """Has a home folder and a checkout below `folder`. `functions` is shell code that precedes each command."""

    def __init__(self, folder: Path, environment: dict[str, str], functions: str = "") -> None:
        self.home = folder / "home"
        self.checkout = folder / "checkout"
        self.home.mkdir()
        self.checkout.mkdir()
        self._working_folder = self.checkout
        self._environment = environment | {"HOME": str(self.home)}
        self._functions = functions

    def follow(self, page: str, heading: str, *steps: int, **placeholders: str) -> str:
        """Enters the commands of these steps, and returns their output."""
        commands = whole_commands(Page(ROOT / "docs" / page).commands(heading, *(steps or [0])))
        for name, value in placeholders.items():
            commands = [re.sub(rf"\b{name}\b", value, command) for command in commands]
        return "".join(self.enter(self.adapt(command)) for command in commands)

    def adapt(self, command: str) -> str:
        """Puts the reader's own choices into a printed command."""
        return command

    def enter(self, command: str) -> str:
        """The command must succeed at once, unless it ends with `# repeat until: WORD`."""
        print(f"$ {command}", flush=True)
        _, _, word = command.partition("# repeat until: ")

        def attempt() -> str:
            done = self.attempt(command)
            expect(done.returncode == 0 and re.search(rf"\b{word}\b", done.stdout), done.stdout + done.stderr)
            return done.stdout

        if word:
            return eventually(attempt)
        done = self.attempt(command)
        print(done.stdout + done.stderr, flush=True)
        assert done.returncode == 0, f"{command}: exit code {done.returncode}\n{done.stdout}{done.stderr}"
        if command.startswith("cd "):
            self._working_folder /= command.removeprefix("cd ")
        return done.stdout

    def refused(self, command: str, reason: str) -> None:
        print(f"$ {command}    # must fail", flush=True)
        done = self.attempt(command)
        said = done.stdout + done.stderr
        assert done.returncode != 0 and reason in said, f"{command}: exit code {done.returncode}, expected {reason!r}\n{said}"

    def attempt(self, command: str) -> subprocess.CompletedProcess[str]:
        """Standard input is a terminal, on which the reader agrees to any question."""
        keyboard, terminal = os.openpty()
        try:
            os.write(keyboard, b"yes\n")
            shell = ["bash", "-euo", "pipefail", "-c", self._functions + command]
            return subprocess.run(shell, stdin=terminal, capture_output=True, text=True, cwd=self._working_folder, env=self._environment, timeout=COMMAND_TIMEOUT_S, check=False)
        finally:
            os.close(keyboard)
            os.close(terminal)


class Application(ABC):
    """Writes with boto3, and remembers what each server must return."""

    def __init__(self, has_tables: bool) -> None:
        self._has_tables = has_tables
        self._random = random.Random(0)
        self._objects: dict[str, bytes] = {}
        self._items: set[str] = set()
        self._client("s3").create_bucket(Bucket=BUCKET)
        if has_tables:
            key = {"AttributeDefinitions": [{"AttributeName": "k", "AttributeType": "S"}], "KeySchema": [{"AttributeName": "k", "KeyType": "HASH"}]}
            self._client("dynamodb").create_table(TableName=TABLE, BillingMode="PAY_PER_REQUEST", **key)

    @abstractmethod
    def endpoints(self) -> list[str]:
        """The URLs of the servers that clients can reach. There is at least one."""

    @abstractmethod
    def identity(self) -> Identity:
        """The access key of the deployment."""

    def write(self, name: str) -> None:
        """Writes an object that lies in the metadata, one that has shards, and an item."""
        for key, size in {f"{name}/small": 100, f"{name}/large": 300_000}.items():
            self._objects[key] = self._random.randbytes(size)
            self._client("s3").put_object(Bucket=BUCKET, Key=key, Body=self._objects[key])
        if self._has_tables:
            self._items.add(name)
            self._client("dynamodb").put_item(TableName=TABLE, Item={"k": {"S": name}})

    def delete(self, key: str) -> None:
        self._client("s3").delete_object(Bucket=BUCKET, Key=key)
        del self._objects[key]

    @contextmanager
    def to_be_undone(self) -> Iterator[None]:
        """After the block, the application expects the state from before it."""
        objects = dict(self._objects)
        items = set(self._items)
        yield
        self.verify()
        self._objects = objects
        self._items = items

    def verify(self) -> None:
        for endpoint in self.endpoints():
            s3 = self._client("s3", endpoint)
            keys = [found["Key"] for found in s3.list_objects_v2(Bucket=BUCKET)["Contents"]]
            assert keys == sorted(self._objects), keys
            for key, content in self._objects.items():
                assert s3.get_object(Bucket=BUCKET, Key=key)["Body"].read() == content, key
            if self._has_tables:
                items = self._client("dynamodb", endpoint).scan(TableName=TABLE, ConsistentRead=True)["Items"]
                assert {item["k"]["S"] for item in items} == self._items, items

    def _client(self, service: str, endpoint: str = "") -> Any:
        return client(service, endpoint or self.endpoints()[0], self.identity(), attempts=10)
