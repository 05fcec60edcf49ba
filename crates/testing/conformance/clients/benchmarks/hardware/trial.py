"""The surroundings of one program in one row: its folder, drives and servers, and the load generator."""

import contextlib
import dataclasses
import enum
import itertools
import json
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Any

from benchmarks.hardware.network import PRIVATE_ADDRESS
from benchmarks.hardware.servers import BUCKET, Certificate, Machine, UndercroftCluster, UndercroftMachine, start_minio
from benchmarks.hardware.spindle import COMMAND_LIMIT_S, Spindle, output_of

# The figures of one round, by their labels. A row sets its servers up, and then yields one round after another.
Figures = dict[str, float]
Rounds = Iterator[Figures]
MACHINES = 3
DRIVES_PER_MACHINE = 2


class Peer(enum.Enum):
    MINIO = "MinIO"
    ENCRYPTING_MINIO = "MinIO, encrypting"


@dataclasses.dataclass
class Trial:
    """Everything that a trial starts ends when `stack` closes."""

    # A peer, or the path of a build of Undercroft.
    program: Peer | str
    generator: str
    scale: float
    folder: Path
    stack: contextlib.ExitStack
    numbers: Iterator[int] = dataclasses.field(default_factory=itertools.count)

    def scaled(self, count: int, least: int = 1) -> int:
        return max(round(count * self.scale), least)

    def run_ms(self) -> int:
        """The length of one run of the load generator."""
        return self.scaled(3000, least=500)

    def new_path(self) -> Path:
        return self.folder / str(next(self.numbers))

    def drives(self, count: int) -> list[Path]:
        return [self.new_path() for _ in range(count)]

    def spindles(self, count: int) -> list[Spindle]:
        return [Spindle(self.stack, self.new_path()) for _ in range(count)]

    def certificate(self) -> Certificate:
        certificate = Certificate(self.new_path())
        certificate.create()
        return certificate

    def undercroft(self, drives: Sequence[Path], *flags: str) -> UndercroftMachine:
        assert isinstance(self.program, str)
        machine = UndercroftMachine(self.stack, self.program, self.new_path(), drives)
        machine.flags += flags
        machine.start()
        machine.await_health()
        return machine

    def undercroft_cluster(self, *, has_lines: bool, tls: Certificate | None = None) -> UndercroftCluster:
        assert isinstance(self.program, str)
        machines = [
            UndercroftMachine(self.stack, self.program, self.new_path(), self.drives(DRIVES_PER_MACHINE), tls)
            for _ in range(MACHINES)
        ]
        return UndercroftCluster(self.stack, machines, has_lines=has_lines)

    def one_machine(self, drives: Sequence[Path]) -> Machine:
        """Starts any program."""
        if isinstance(self.program, str):
            return self.undercroft(drives)
        machine = Machine(self.stack, self.new_path(), drives, None)
        start_minio([machine], encrypts=self.program is Peer.ENCRYPTING_MINIO)
        return machine

    def three_machines(self, *, clients_use_tls: bool) -> Sequence[Machine]:
        """Starts any program. MinIO has one port, so it uses TLS with both its machines and its clients, or neither."""
        if isinstance(self.program, str):
            return self.undercroft_cluster(has_lines=False, tls=self.certificate() if clients_use_tls else None).machines
        encrypts = self.program is Peer.ENCRYPTING_MINIO
        tls = self.certificate() if encrypts or clients_use_tls else None
        machines = [
            Machine(self.stack, self.new_path(), self.drives(DRIVES_PER_MACHINE), tls, PRIVATE_ADDRESS)
            for _ in range(MACHINES)
        ]
        start_minio(machines, encrypts=encrypts)
        return machines

    def bench(self, machines: Sequence[Machine], *flags: str, bucket: str = BUCKET) -> Any:
        """Runs `undercroft bench s3`, in which no request may fail, and returns its report."""
        command = [self.generator, "bench", "s3", f"--bucket={bucket}", "--keep", "--json", *flags]
        for machine in machines:
            command += [f"--endpoint={machine.url}", f"--server-pid={machine.pid}"]
        if tls := machines[0].tls:
            command.append(f"--ca-file={tls.public}")
        report = json.loads(output_of(*command))
        assert not report["errors_by_kind"], f"requests failed: {report['errors_by_kind']}"
        return report

    def fill(self, machines: Sequence[Machine], prefix: str, *, count: int, size: int, streams: int) -> None:
        """Stores `count` objects of `size` bytes, which `stored_path` names."""
        flags = [f"--prefix={prefix}", f"--objects={count}", f"--size={size}", f"--concurrency={streams}"]
        report = self.bench(machines, "--op=put", "--fill-from=0", f"--duration={COMMAND_LIMIT_S}s", *flags)
        assert report["total"]["requests"] == count, f"{report['total']['requests']} of {count} objects are stored"

    def settle(self) -> None:
        """Writes the dirty pages back, which would slow the next program down."""
        output_of("sync", "--file-system", self.folder)


def stored_path(prefix: str, number: int) -> str:
    """The path of an object of `Trial.fill`."""
    return f"/{BUCKET}/{prefix}o{number:010}"
