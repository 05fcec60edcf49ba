"""What a new user is shown must help: the banners' commands, and the note on a throttled table.

The script starts its own servers.
"""

import json
import os
import re
import shlex
import subprocess
import sys
import tempfile
import unittest
from pathlib import Path
from typing import Any

import boto3
from botocore.config import Config
from botocore.exceptions import ClientError

from suites.operate.operator_model.machine import BINARY, PATIENCE_S, Machine, eventually, expect

KEY_ID = "first-day"
# A shell would split this secret and expand it.
SECRET = "it's-$HOME-*-;-(secret)"
KEY = {"UNDERCROFT_ACCESS_KEY_ID": KEY_ID, "UNDERCROFT_SECRET_ACCESS_KEY": SECRET}
FREE_PORTS = [f"--{face}-listen=127.0.0.1:0" for face in ("s3", "tables", "admin")]
# Each server's command, with paths relative to its own directory, and its variables.
STARTS: list[tuple[list[str], dict[str, str]]] = [
    (["dev", "--nodes=1", "--tls-self-signed"], {}),
    (["dev", "--nodes=1"], KEY),
    (["serve", "--data=a", "--data=b", "--region=eu-1"], {}),
    (["serve", "--data=a", "--meta=meta"], KEY),
    (["serve", "--data=a", "--credentials=keys.json"], {}),
    (["server", "a"], {}),
    (["server", "a", "--dialect=minio"], {"MINIO_ROOT_USER": KEY_ID, "MINIO_ROOT_PASSWORD": SECRET}),
]


class FirstDay(unittest.TestCase):
    def setUp(self) -> None:
        self.folder = Path(self.enterContext(tempfile.TemporaryDirectory()))

    def machine(self, name: str, drives: int, *options: str) -> Machine:
        machine = Machine(self.folder / name, drives, set(options), "")
        self.addCleanup(machine.kill)
        return machine

    def reader_environment(self) -> dict[str, str]:
        """That of a new shell of the servers' user, with `aws` and `undercroft` installed."""
        programs = self.folder / "bin"
        programs.mkdir()
        (programs / "undercroft").symlink_to(BINARY)
        aws = shlex.join([sys.executable, "-B", str(Path(sys.executable).with_name("aws"))])
        (programs / "aws").write_text(f'#!/bin/sh\nexec {aws} "$@"\n')
        (programs / "aws").chmod(0o755)
        return {
            "PATH": f"{programs}:{os.defpath}",
            "HOME": str(self.folder),
            "XDG_RUNTIME_DIR": str(self.folder),
            "UNDERCROFT_SETTINGS": "",
            "AWS_EC2_METADATA_DISABLED": "true",
        }

    def paste(self, lines: list[str], environment: dict[str, str]) -> str:
        empty = tempfile.mkdtemp(dir=self.folder)
        done = subprocess.run(
            ["bash", "-eo", "pipefail", "-c", "\n".join(lines)],
            cwd=empty,
            env=environment,
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
            timeout=PATIENCE_S,
            check=False,
        )
        self.assertEqual(done.returncode, 0, f"{lines}\n{done.stdout}{done.stderr}")
        return done.stdout

    def test_banners(self) -> None:
        reader = self.reader_environment()
        servers = [self.machine(f"it's server {number}", 0) for number in range(len(STARTS))]
        for server, (words, variables) in zip(servers, STARTS, strict=True):
            # The program of `make run` is not installed.
            path = {"PATH": os.defpath} if "--meta=meta" in words else {}
            server.launch([BINARY, *words, *FREE_PORTS], reader | variables | path)
        banners = [eventually(lambda server=server: banner_of(server)) for server in servers]
        for server, banner, (words, variables) in zip(servers, banners, STARTS, strict=True):
            with self.subTest(command=words, has_key=bool(variables)):
                lines = re.findall(r"^  (\S.*)$", banner, re.MULTILINE)
                output = self.paste([*lines, 'echo "$AWS_SECRET_ACCESS_KEY"'], reader)
                self.assertRegex(output, r"(?s) 6 hello\.txt\n.*TableNames")
                is_trial = words[0] == "dev" and not variables
                secret = output.splitlines()[-1]
                self.assertEqual(secret in server.log.read_text(), is_trial)
                advised = re.findall(r"`(\S*undercroft [^`]+)`", banner)
                output = self.paste(advised, reader)
                if not variables and "--credentials=keys.json" not in words:
                    self.assertIn(secret, output)
                if words[0] != "dev":
                    self.assertIn(":root", output)
                if words[:2] == ["server", "a"] and not variables:
                    self.assertIn("UNDERCROFT_ACCESS_KEY_ID", server.log.read_text())
                    self.assertNotIn("MINIO_", server.log.read_text())

    def test_throttling(self) -> None:
        lenient = self.machine("lenient", 1, "url")
        strict = self.machine("strict", 1, "url")
        lenient.environment |= KEY | {"UNDERCROFT_IGNORE_PROVISIONED_CAPACITY": "true"}
        strict.environment |= KEY
        lenient.start()
        strict.attempt("join", "--token", lenient.ask("token", "create")["token"], *strict.reach())
        strict.start()
        capacity = {"ReadCapacityUnits": 1, "WriteCapacityUnits": 1}
        tables_of(lenient).create_table(
            TableName="Music",
            AttributeDefinitions=[{"AttributeName": "id", "AttributeType": "S"}],
            KeySchema=[{"AttributeName": "id", "KeyType": "HASH"}],
            ProvisionedThroughput=capacity,
        )
        # One write takes more than the five minutes of capacity that a burst may use.
        item = {"id": {"S": "a"}, "text": {"S": "x" * 390_000}}
        for _ in range(3):
            tables_of(lenient).put_item(TableName="Music", Item=item)
        described = tables_of(lenient).describe_table(TableName="Music")["Table"]
        self.assertLessEqual(capacity.items(), described["ProvisionedThroughput"].items())
        self.assertNotIn("throttled", json.dumps(lenient.status()["notes"]))

        with self.assertRaisesRegex(ClientError, "ProvisionedThroughputExceeded"):
            for _ in range(3):
                tables_of(strict).put_item(TableName="Music", Item=item)
        for machine in (strict, lenient):
            eventually(lambda machine=machine: expect_note(machine, "Note: table Music of tenant"))


def banner_of(server: Machine) -> str:
    """The server writes its banner in one piece. Log lines begin with a date or a brace."""
    assert server.process and server.process.poll() is None, server.log.read_text()
    _, start, rest = server.log.read_text().partition("S3 endpoint:")
    expect("list-tables" in rest, f"{server.name} has no banner")
    return start + re.sub(r"(?m)^[\d{].*\n", "", rest)


def tables_of(machine: Machine) -> Any:
    return boto3.client(
        "dynamodb",
        endpoint_url=f"http://{machine.endpoint('S3')}",
        region_name="us-east-1",
        aws_access_key_id=KEY_ID,
        aws_secret_access_key=SECRET,
        config=Config(retries={"total_max_attempts": 1}),
    )


def expect_note(machine: Machine, words: str) -> None:
    status = machine.run("status").stdout
    expect(words in status and "--ignore-provisioned-capacity" in status, status)


if __name__ == "__main__":
    unittest.main()
