"""A reader's shell on one machine."""

import os
import re
import shlex
import subprocess
import sys
from pathlib import Path

from suites.operate.operator_model.machine import BINARY, PATIENCE_S, Machine, eventually, expect, free_url

AWS = shlex.join([sys.executable, "-B", str(Path(sys.executable).with_name("aws"))])
PROGRAMS = f'aws() {{ {AWS} "$@"; }}; undercroft() {{ {shlex.quote(BINARY)} "$@"; }}'


class Terminal:
    def __init__(self, machine: Machine, places: dict[str, str] | None = None) -> None:
        """`places` has substitutes for further paths and addresses of the page."""
        self.machine = machine
        self._environment = machine.environment | {"PATH": os.defpath, "AWS_EC2_METADATA_DISABLED": "true"}
        if machine.drives:
            # Stands for the settings file that the guides assume.
            self._environment["UNDERCROFT_DATA"] = ",".join(map(str, machine.drives))
        self._places = {"grpc://10.0.0.4:7400": free_url()}
        for face, port in (("S3", 9000), ("TABLES", 8000), ("ADMIN", 9001), ("CONSOLE", 9002)):
            address = free_url().removeprefix("grpc://")
            self._places[f"127.0.0.1:{port}"] = self._environment[f"UNDERCROFT_{face}_LISTEN"] = address
        mounts = {"/mnt/backups": "backups", "/media/safe": "safe"} | {f"/mnt/disk{n}": f"d{n}" for n in (1, 2, 3)}
        for printed, name in mounts.items():
            (machine.home / name).mkdir(exist_ok=True)
            self._places[printed] = str(machine.home / name)
        self._places |= places or {}

    def enter(self, commands: list[str], **placeholders: str) -> str:
        """Returns the output of all commands."""
        values = self._places | placeholders
        known = re.compile(rf"(?<!\w)({'|'.join(map(re.escape, values))})(?!\w)")
        output = ""
        for command in commands:
            print(f"{self.machine.name}$ {command}")
            assert not re.search(r"[ =][/~](?!dev/urandom)|:\d{4}", known.sub("X", command)), "a path or address has no substitute"
            said = self._run(known.sub(lambda found: shlex.quote(values[found[0]]), command))
            print(said)
            output += said
        return output

    def _run(self, command: str) -> str:
        match shlex.split(command, comments=True):
            case ["export", *assignments]:
                self._environment.update(assignment.split("=", 1) for assignment in assignments)
                return ""
            case ["undercroft", "dev" | "serve" as verb, *flags]:
                self.machine.launch([BINARY, verb, *flags], self._environment)
                self.machine.await_banner()
                return ""
        condition, _, words = command.partition(" # ")[2].partition(": ")
        assert condition in ("", "prints", "repeat until"), f"unknown comment: {condition}"
        if condition == "repeat until" or self.machine.url:
            return eventually(lambda: self._attempt(command, words))
        return self._attempt(command, words)

    def _attempt(self, command: str, words: str) -> str:
        """Standard input is a terminal, on which the reader agrees to any question."""
        keyboard, stdin = os.openpty()
        try:
            os.write(keyboard, b"yes\n")
            shell = ["bash", "-euo", "pipefail", "-c", f"{PROGRAMS}; {command}"]
            done = subprocess.run(
                shell, stdin=stdin, capture_output=True, text=True, cwd=self.machine.home, env=self._environment, timeout=PATIENCE_S
            )
        finally:
            os.close(keyboard)
            os.close(stdin)
        said = done.stdout + done.stderr
        has_words = not words or re.search(rf"\b{re.escape(words)}\b", done.stdout)
        expect(done.returncode == 0 and has_words, f"{command}: exit code {done.returncode}\n{said}")
        return said
