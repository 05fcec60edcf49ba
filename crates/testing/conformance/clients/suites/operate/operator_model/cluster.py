"""The machines of a round, as their operator sees them."""

import itertools
import random
import time
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from .ledger import BUCKET, Ledger
from .machine import Machine, eventually, expect
from .second_site import SecondSite

MACHINES_MAX, DRIVES_MAX = 5, 6


@dataclass
class Shape:
    """The drives of each machine, and some of the options `meta`, `keyring`, `url`, `zones`, `quic`, `former` and `format4`."""

    drives: list[int]
    options: set[str]

    @staticmethod
    def draw(chance: random.Random) -> "Shape":
        drives = [chance.randint(1, DRIVES_MAX) for _ in range(chance.choice((1, 1, 2, 3, 3, 4, 5)))]
        return Shape(drives, {option for option in ("meta", "keyring", "url", "zones") if chance.random() < 0.4})

    @staticmethod
    def parse(text: str) -> "Shape":
        drives, *options = text.split("+")
        return Shape([int(count) for count in drives.split(",")], set(options))

    def __str__(self) -> str:
        return "+".join([",".join(map(str, self.drives)), *sorted(self.options)])


@dataclass
class Backup:
    """A backup, its keyring, and what the ledger knew at that time."""

    file: Path
    keyring: Path
    objects: dict[str, bytes | None]
    items: set[str]


class Cluster:
    def __init__(self, folder: Path, shape: Shape, chance: random.Random) -> None:
        self.folder, self.shape, self.chance = folder, shape, chance
        self.machines: list[Machine] = []
        self.backup: Backup | None = None
        self.second_site: SecondSite | None = None
        # The variables that set the clocks of all processes ahead.
        self.clock: dict[str, str] = {}
        self.journal: list[str] = []
        self._most_drives = sum(shape.drives)
        self._began = time.monotonic()
        self._machine_numbers, self._file_numbers = itertools.count(1), itertools.count(1)

    def found(self) -> None:
        """The first objects are written before the other machines join."""
        first = self._new_machine(self.shape.drives[0])
        first.start()
        self.ledger = Ledger(first, self.chance.getrandbits(32))
        self.ledger.write(first, 2)
        for drives in self.shape.drives[1:]:
            self.join(drives)
        self.settle()
        self.ledger.write(self.any(), 8)

    def add_second_site(self) -> SecondSite:
        self.second_site = SecondSite(self.folder / f"site-{next(self._file_numbers)}", self.clock)
        self.second_site.replicate(self.any(), BUCKET.removeprefix("/"))
        return self.second_site

    def refound(self, shape: Shape, old_drives: list[Path]) -> None:
        """The steps of docs/operate/restore.md#rebuild-a-site. Each of the `old_drives` goes to some new machine."""
        assert self.backup
        self.machines, self.shape, self._most_drives = [], shape, 0
        brought: list[list[Path]] = [[] for _ in shape.drives]
        for drive in old_drives:
            self.chance.choice(brought).append(drive)
        first = self._new_machine(shape.drives[0])
        first.drives += brought[0]
        first.attempt("recover", self.backup.file, "--saved-keyring", self.backup.keyring, "--yes")
        first.start()
        for drives, old in zip(shape.drives[1:], brought[1:], strict=True):
            self.join(drives, old)

    def kill_all(self) -> None:
        """The second site too."""
        for machine in self.machines:
            machine.kill()
        if self.second_site:
            self.second_site.machine.kill()

    def join(self, drives: int, old_drives: Sequence[Path] = ()) -> None:
        host = self.any()
        machine = self._new_machine(drives)
        machine.drives += old_drives
        eventually(lambda: machine.attempt("join", "--token", host.ask("token", "create")["token"], *machine.reach()))
        machine.start()

    def add_drive(self, machine: Machine) -> None:
        path = machine.mount()
        self.note(f"  adds {machine.name}/{path.name}")
        machine.ask("drive", "add", path)
        machine.drives.append(path)

    def _new_machine(self, drives: int) -> Machine:
        number = next(self._machine_numbers)
        options = self.shape.options | ({"url"} if number > 1 or len(self.shape.drives) > 1 else set())
        zone = f"rack-{number % 3}" if "zones" in options else ""
        self.machines.append(Machine(self.folder / f"m{number}", drives, options, zone))
        self.machines[-1].environment |= self.clock
        return self.machines[-1]

    def note(self, text: str) -> None:
        self.journal.append(f"{time.monotonic() - self._began:6.1f} s  {text}")

    def new_file(self, stem: str) -> Path:
        return self.folder / f"{stem}-{next(self._file_numbers)}"

    def running(self) -> list[Machine]:
        return [machine for machine in self.machines if machine.process]

    def any(self) -> Machine:
        return self.chance.choice(self.running())

    def shuffled(self) -> list[Machine]:
        return self.chance.sample(self.machines, len(self.machines))

    def drives(self) -> list[tuple[Machine, Path]]:
        return [(machine, drive) for machine in self.machines for drive in machine.drives]

    def listed(self, path: Path) -> Any:
        """The row of `drive list` for a directory."""

        def find() -> Any:
            rows = [row for row in self.running()[0].ask("drive", "list") if row["path"] == str(path)]
            expect(rows, f"{path} is not listed")
            return rows[0]

        return eventually(find)

    def node_id(self, machine: Machine) -> str:
        return self.listed(machine.drives[0])["node"]

    def may_lose(self, what: str) -> int:
        """The boldest claim of any machine about `drives`, `machines` or `zones`. Repairs may still be under way."""

        def claim() -> int:
            return max(self._tolerance(eventually(machine.status), what) for machine in self.running())

        if allowed := claim():
            return allowed
        self.settle()
        return claim()

    def _promised(self, what: str) -> int:
        """The manual promises one loss from three on."""
        zones = {machine.zone for machine in self.machines}
        return int(len({"drives": self.drives(), "machines": self.machines, "zones": zones}[what]) >= 3)

    def _tolerance(self, status: Any, what: str) -> int:
        # With a release that lacks the field, the operator has only the manual.
        return status.get(f"{what}_may_be_lost_now", self._promised(what))

    def start_all(self) -> None:
        stopped = [machine for machine in self.shuffled() if not machine.process]
        for machine in stopped:
            machine.spawn()
        for machine in stopped:
            machine.await_banner()

    def use(self) -> None:
        """Writes through one machine, and reads everything through another."""
        self._most_drives = max(self._most_drives, len(self.drives()))
        self.ledger.write(self.any())
        self.ledger.verify(self.any())

    def settle(self) -> None:
        """Follows the advice of `status` until every machine is healthy and the manual's promises hold."""

        def is_settled() -> None:
            for machine in self.running():
                status = machine.status()
                self._follow_advice(machine, status)
                expect(status["status"] == "healthy", f"{machine.name} is {status['status']}: {status['problems']}")
                paths = sorted(row["path"] for row in status["drives"])
                expect(paths == sorted(str(path) for _, path in self.drives()), f"{machine.name} has the drives {paths}")
                # A lone machine moves its single store to replicas at its next start.
                for what in ("drives", "machines", "zones") if status["metadata"]["members"] else ():
                    expect(self._tolerance(status, what) >= self._promised(what), f"{machine.name} can lose no {what}: {status}")

        eventually(is_settled)
        self.note("  healthy")

    def _follow_advice(self, machine: Machine, status: Any) -> None:
        advice = " ".join(status["problems"] + status["notes"])
        if "key save" in advice:
            machine.attempt("key", "save", self.new_file("keyring"))
        if "too few holders" in advice:
            machine.attempt("key", "shares", "off")
        if "clock confirm" in advice:
            machine.attempt("clock", "confirm")
        wants_drive = "Add a drive to keep the" in advice or "of its own: add a drive" in advice
        if wants_drive and len(self.drives()) < self._most_drives:
            self.add_drive(min(self.running(), key=lambda candidate: len(candidate.drives)))
