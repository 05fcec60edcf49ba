"""The list of the rows, and their measurement in turns."""

import contextlib
import dataclasses
import enum
import statistics
import sys
import tempfile
import time
import traceback
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path

from benchmarks.hardware import drive_rows, line_rows, load_rows
from benchmarks.hardware.trial import Figures, Peer, Rounds, Trial


class Simulated(enum.Enum):
    SPINDLES = "simulated spindles"
    LINE = "simulated line"


@dataclasses.dataclass(frozen=True)
class Row:
    name: str
    title: str
    rounds: Callable[[Trial], Rounds]
    simulated: Simulated | None = None
    peers: Sequence[Peer] = ()
    has_cluster_of_peers: bool = False


BOTH = tuple(Peer)
ROWS = [
    Row("slow-line", "writes over a slow line", line_rows.slow_line, Simulated.LINE),
    Row("failover", "failover without a delay", line_rows.failover),
    Row("paused-downloads", "size of a read, `--memory 16GiB`", drive_rows.paused_downloads),
    Row("repair-heads", "repair with ten HEADs a second", drive_rows.repair_with_heads),
    Row("repair-spindles", "repair of blobs of 8 MiB at 4+2", drive_rows.repair_on_spindles, Simulated.SPINDLES),
    Row("start", "a start at 100 times the files", drive_rows.start, Simulated.SPINDLES),
    Row("cold-read", "cold GET of 24 MiB after 16 concurrent uploads", drive_rows.cold_read, Simulated.SPINDLES, BOTH),
    Row("round-trips", "round trips on a follower", line_rows.round_trips, Simulated.LINE),
    Row("three-machines", "three machines, 64 MiB", load_rows.three_machines, peers=BOTH, has_cluster_of_peers=True),
    Row(
        "three-machines-tls",
        "three machines, 64 MiB, TLS to clients",
        load_rows.three_machines_with_tls,
        peers=[Peer.ENCRYPTING_MINIO],
        has_cluster_of_peers=True,
    ),
    Row("one-machine", "one machine, 64 MiB", load_rows.one_machine, peers=BOTH),
    Row("neighbour", "PUT of 4 KiB next to 64 greedy connections", load_rows.neighbour),
    Row("fork", "a fork of a million keys", load_rows.fork),
]


@dataclasses.dataclass
class Cell:
    """The rounds of one program in one row."""

    measured: list[Figures] = dataclasses.field(default_factory=list)
    has_failed: bool = False

    def text(self, label: str) -> str:
        values = [figures[label] for figures in self.measured if label in figures]
        if not values:
            return "failed" if self.has_failed else ""
        text = rounded(statistics.median(values))
        if rounded(min(values)) != rounded(max(values)):
            text += f" ({rounded(min(values))} to {rounded(max(values))})"
        return f"{text}; round {len(values) + 1} failed" if self.has_failed else text


def rounded(value: float) -> str:
    return f"{value:,.0f}" if value >= 100 else f"{value:.3g}"


def title_of(program: Peer | str) -> str:
    return program.value if isinstance(program, Peer) else Path(program).name


def rounds_of(row: Row, program: Peer | str, generator: str, scale: float) -> Iterator[Figures]:
    """Closing the iterator ends the servers, unmounts the spindles and removes the data, in this order."""
    with tempfile.TemporaryDirectory(prefix="", dir=Path.cwd()) as folder, contextlib.ExitStack() as stack:
        yield from row.rounds(Trial(program, generator, scale, Path(folder), stack))


def measure(row: Row, programs: Sequence[Peer | str], generator: str, *, rounds: int, scale: float) -> list[Cell]:
    """The programs run side by side and take turns, so that a slow minute hits all. A failure costs only its cell."""
    cells = [Cell() for _ in programs]
    with contextlib.ExitStack() as stack:
        turns = [
            (program, cell, stack.enter_context(contextlib.closing(rounds_of(row, program, generator, scale))))
            for program, cell in zip(programs, cells)
            if isinstance(program, str) or program in row.peers
        ]
        for number in range(1, rounds + 1):
            for program, cell, series in turns:
                if cell.has_failed:
                    continue
                began = time.monotonic()
                step = f"{row.name}, round {number}, {title_of(program)}"
                try:
                    cell.measured.append(next(series))
                except Exception:
                    cell.has_failed = True
                    print(f"{step} failed:\n{traceback.format_exc()}", file=sys.stderr)
                else:
                    values = ", ".join(map(rounded, cell.measured[-1].values()))
                    print(f"{step}: {values} [{time.monotonic() - began:.0f} s]", file=sys.stderr)
    return cells


def lines_of(row: Row, cells: Sequence[Cell]) -> Iterator[list[str]]:
    """One line of the table for each figure."""
    labels = dict.fromkeys(label for cell in cells for figures in cell.measured for label in figures)
    title = f"{row.title} (**{row.simulated.value}**)" if row.simulated else row.title
    for label in labels or [""]:
        yield [title, label, *(cell.text(label) for cell in cells)]
        title = ""
