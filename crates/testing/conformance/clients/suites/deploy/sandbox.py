"""Runs the server as a container would: as process 1 and a user without rights, under a read-only root without a shell."""

import os
import re
import shlex
import signal
import subprocess
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from harness.deploy_harness import BINARY, IMAGE_ENV, output
from harness.waiting import eventually, expect

PROGRAM = "/usr/bin/undercroft"
IMAGE_VARIABLES = IMAGE_ENV | {"PATH": "/usr/bin", "XDG_RUNTIME_DIR": "/tmp"}
PIPES: dict[str, Any] = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "stderr": subprocess.PIPE}


@dataclass
class BindMount:
    source: Path
    is_read_only: bool


@dataclass
class ContainerSpec:
    args: list[str]
    variables: dict[str, str]
    # By their paths in the container.
    mounts: dict[str, BindMount]
    user: int
    # The file of a network namespace.
    network: str


def image_files() -> dict[str, BindMount]:
    libraries = {path: BindMount(Path(path), is_read_only=True) for path in re.findall(r"(/\S+) \(", output("ldd", BINARY))}
    return libraries | {PROGRAM: BindMount(Path(BINARY), is_read_only=True), "/dev/null": BindMount(Path("/dev/null"), is_read_only=False)}


def start_script(root: Path, spec: ContainerSpec) -> str:
    """Creates the mount points below `root`, and returns the commands that mount them and become the server."""
    for folder in ("etc", "proc", "tmp"):
        (root / folder).mkdir(parents=True, exist_ok=True)
    (root / "etc/nsswitch.conf").write_text("hosts: files\n")
    commands: list[list[Any]] = [["mount", "--bind", root, root], ["mount", "-t", "proc", "proc", root / "proc"]]
    for path, mount in (image_files() | spec.mounts).items():
        target = root / path.lstrip("/")
        target.parent.mkdir(parents=True, exist_ok=True)
        if mount.source.is_dir():
            target.mkdir(exist_ok=True)
        else:
            target.touch()
        commands.append(["mount", "--bind", *(["--read-only"] if mount.is_read_only else []), mount.source, target])
    commands.append(["mount", "-o", "remount,bind,ro", root])
    commands.append(["exec", "unshare", f"--map-user={spec.user}", f"--map-group={spec.user}", f"--root={root}", PROGRAM, *spec.args])
    return "\n".join(shlex.join(map(str, command)) for command in commands)


class Sandbox:
    """One run of a container. Its output goes to `log` in `folder`, unless it is attached and has pipes."""

    def __init__(self, folder: Path, spec: ContainerSpec, is_attached: bool = False) -> None:
        self._variables = IMAGE_VARIABLES | spec.variables
        namespaces = ["nsenter", f"--net={spec.network}", "unshare", "--mount", "--pid", "--fork", "--kill-child"]
        with open(folder / "log", "ab") as log:
            command = [*namespaces, "sh", "-ec", start_script(folder / "root", spec)]
            streams = PIPES if is_attached else {"stdin": subprocess.DEVNULL, "stdout": log, "stderr": log}
            self.child = subprocess.Popen(command, env=self._variables, **streams)
        eventually(lambda: expect(self._server() or not self.is_running(), "the server has not started"))
        self._pid = self._server()

    def _server(self) -> int | None:
        try:
            pid = int(Path(f"/proc/{self.child.pid}/task/{self.child.pid}/children").read_text())
            return pid if Path(f"/proc/{pid}/comm").read_text() == "undercroft\n" else None
        except (OSError, ValueError):
            return None

    def entrance(self) -> dict[str, Any]:
        """The `launcher` and the `variables` with which another process runs a command in the container."""
        parts = ["--user", "--mount", "--net", "--pid", "--root", "--wd", "--preserve-credentials"]
        return {"launcher": ["/usr/bin/nsenter", f"--target={self._pid}", *parts], "variables": self._variables}

    def execute(self, command: list[str]) -> subprocess.Popen[bytes]:
        """Starts a command in the container, with pipes."""
        return subprocess.Popen([*self.entrance()["launcher"], *command], env=self._variables, **PIPES)

    def is_running(self) -> bool:
        return self.child.poll() is None

    def terminate(self, grace_s: float) -> bool:
        """Sends SIGTERM, and returns whether the server has ended in time."""
        try:
            if self._pid and self.is_running():
                os.kill(self._pid, signal.SIGTERM)
        except ProcessLookupError:
            return True
        try:
            self.child.wait(grace_s)
        except subprocess.TimeoutExpired:
            return False
        return True

    def kill(self) -> None:
        self.child.kill()
        self.child.wait()
