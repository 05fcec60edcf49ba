"""A site of one machine that a test can stop, burn and restore."""

import contextlib
import json
import os
import re
import shutil
import subprocess
import tempfile
import urllib.error
import urllib.request
from pathlib import Path
from typing import Any

from harness.common import ROOT
from harness.feeds import LIMIT_S, Site, reserve_port, wait_for

KEY = {"UNDERCROFT_ACCESS_KEY_ID": ROOT.key_id, "UNDERCROFT_SECRET_ACCESS_KEY": ROOT.secret}


class MortalSite(Site):
    """Its only replica of the metadata is on the first drive, so the records outlive the loss of the others."""

    def __init__(self, stack: contextlib.ExitStack, drives: int = 3, *flags: str) -> None:
        self.folder = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="site-")))
        self.drives = [self.folder / f"d{number}" for number in range(drives)]
        for drive in self.drives:
            drive.mkdir()
        self.ports = {name: reserve_port(stack) for name in ("s3", "admin", "tables")}
        self.flags = flags
        self.backup = self.folder / "backup"
        self.log = self.folder / "log"
        self.process: subprocess.Popen[bytes] | None = None
        super().__init__(f"http://127.0.0.1:{self.ports['s3']}", str(self.drives[0] / "meta"))
        stack.callback(self.stop, kill=True)
        self.start()

    def data_flags(self) -> list[str]:
        return [f"--data={drive}" for drive in self.drives]

    def start(self, *flags: str) -> None:
        listeners = [f"--{name}-listen=127.0.0.1:{port}" for name, port in self.ports.items()]
        usual = ["--console-listen=off", "--metadata-replicas=1", "--keep-free=0", "--allow-outbound=127.0.0.1"]
        command = [os.environ["UC_BINARY"], "serve", *self.data_flags(), *listeners, *usual, *self.flags, *flags]
        variables = os.environ | KEY | {"XDG_RUNTIME_DIR": str(self.folder), "UNDERCROFT_SETTINGS": ""}
        with self.log.open("ab") as log:
            process = subprocess.Popen(["setpriv", "--pdeathsig", "KILL", *command], env=variables, stdout=log, stderr=log)
        self.process = process

        def serves() -> bool:
            assert process.poll() is None, self.log.read_text()
            return self.health().get("status") in ("healthy", "degraded", "unhealthy")

        wait_for(serves, self.log.read_text)

    def stop(self, kill: bool = False) -> None:
        if self.process:
            self.process.kill() if kill else self.process.terminate()
            self.process.wait(LIMIT_S)
        self.process = None

    def health(self) -> Any:
        try:
            with urllib.request.urlopen(f"http://127.0.0.1:{self.ports['admin']}/health", timeout=LIMIT_S) as reply:
                return json.load(reply)
        except urllib.error.HTTPError as reply:
            return json.load(reply)
        except OSError:
            return {}

    def peak_memory_mb(self) -> int:
        assert self.process
        return int(re.findall(r"VmHWM:\s*(\d+)", Path(f"/proc/{self.process.pid}/status").read_text())[0]) // 1000

    def burn(self) -> None:
        """Starts again with empty drives in place of all but the first."""
        self.stop()
        for drive in self.drives[1:]:
            shutil.rmtree(drive)
            drive.mkdir()
        self.start(*(f"--accept-empty={drive}" for drive in self.drives[1:]))

    def back_up(self) -> None:
        self.ask("meta", "backup", str(self.backup))

    def restore(self) -> None:
        self.stop()
        self.ask("meta", "restore", str(self.backup), "--yes", "--metadata-replicas=1", *self.data_flags())
        self.start()
