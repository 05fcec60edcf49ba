"""The rows that read, repair and open drives."""

import contextlib
import itertools
import re
import shutil
import signal
import statistics
import threading
import time
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path

from benchmarks.hardware.page_cache import evict, preload
from benchmarks.hardware.servers import UndercroftMachine
from benchmarks.hardware.spindle import Spindle, counts_of
from benchmarks.hardware.trial import Figures, Rounds, Trial, stored_path
from harness import sigv4
from harness.common import KIB, MIB
from harness.feeds import LIMIT_S, wait_for

REPAIRED_BLOBS = "undercroft_repaired_blobs_total"
REPAIRED_BYTES = "undercroft_repaired_bytes_total"
POLL_S = 0.05
# A server begins its sweep ten seconds after a start.
SWEEP_BEGUN_S = 11


def drives_on(spindles: Sequence[Spindle]) -> list[Path]:
    return [spindle.mount_point / "drive" for spindle in spindles]


def await_idle(spindles: Sequence[Spindle]) -> None:
    def is_idle() -> bool:
        before = counts_of(spindles)
        time.sleep(1)
        return counts_of(spindles).read_bytes == before.read_bytes

    wait_for(is_idle, "the end of the background reads")


def poll(is_done: Callable[[], object], what: str) -> float:
    """Returns the time of the event. `wait_for` slows down too much to time one."""
    limit = time.monotonic() + LIMIT_S
    while not is_done():
        assert time.monotonic() < limit, f"still waiting for {what}"
        time.sleep(POLL_S)
    return time.monotonic()


def paused_downloads(trial: Trial) -> Rounds:
    """Divides the length of an object by the server's read calls during its GET.

    Every download begins with a cold cache, because cached bytes take a path without read-ahead.
    """
    # No window of read-ahead and no socket buffer holds a whole object.
    size = 64 * MIB
    objects = 4
    paused = trial.scaled(200, least=24)
    machine = trial.undercroft(trial.drives(6), "--memory=16GiB")
    trial.fill([machine], "", count=1 + objects, size=size, streams=2)

    def read_calls() -> int:
        return int(re.findall(r"syscr: (\d+)", Path(f"/proc/{machine.pid}/io").read_text())[0])

    def read_kib() -> float:
        evict(machine.drives)
        time.sleep(1)
        before = read_calls()
        machine.ask("GET", stored_path("", objects))
        return size / KIB / (read_calls() - before)

    while True:
        alone = read_kib()
        with contextlib.ExitStack() as downloads:
            for number in range(paused):
                if number % objects == 0:
                    evict(machine.drives)
                wire = downloads.enter_context(sigv4.Wire(machine.host))
                wire.send_head(machine.request("GET", stored_path("", number % objects)))
                status = wire.reader.readline()
                assert b" 200 " in status, f"download {number + 1} got {status!r}"
                wire.reader.read(2 * MIB)
            crowded = read_kib()
        yield {"KiB a read, alone": alone, f"KiB a read, with {paused} paused downloads": crowded}


def lose_drive(machine: UndercroftMachine) -> None:
    """Empties the last drive, and waits until the server misses it."""
    drive = machine.drives[-1]
    lost = drive.rename(drive.with_name(f"{drive.name}-lost"))
    drive.mkdir()
    wait_for(lambda: machine.own_drives()[-1]["state"] == "away", "the loss of the drive")
    shutil.rmtree(lost)


def repair_seconds(machine: UndercroftMachine, blobs: int) -> float:
    """Replaces the lost drive. The time runs from its first shard to the last commit, so it omits the search."""

    def shards() -> int:
        return len(list(machine.drives[-1].glob("files/*/*/*.shard")))

    before = machine.metric(REPAIRED_BLOBS)
    machine.operate("drive", "replace", machine.own_drives()[-1]["id"])
    began = poll(shards, "the first shard")
    # A request for the metrics costs the server much more than this listing.
    poll(lambda: shards() >= blobs, "the last shard")
    return poll(lambda: machine.metric(REPAIRED_BLOBS) >= before + blobs, "the end of the repair") - began


@contextlib.contextmanager
def trickle(machine: UndercroftMachine) -> Iterator[None]:
    """Sends ten HEADs a second."""
    is_over = threading.Event()

    def send() -> None:
        due = time.monotonic()
        while not is_over.wait(due - time.monotonic()):
            machine.ask("HEAD", stored_path("", 0))
            due += 0.1

    sender = threading.Thread(target=send)
    sender.start()
    try:
        yield
        assert sender.is_alive(), "a HEAD has failed"
    finally:
        is_over.set()
        sender.join()


def repair_with_heads(trial: Trial) -> Rounds:
    """Repairs the same drive without and with clients, on the real disk."""
    blobs = trial.scaled(300, least=30)
    machine = trial.undercroft(trial.drives(5))
    # At 3+2 each shard is just long enough for a file of its own.
    trial.fill([machine], "", count=blobs, size=3 * MIB + 4 * KIB, streams=4)

    def rate(clients: contextlib.AbstractContextManager[None]) -> float:
        lose_drive(machine)
        trial.settle()
        with clients:
            seconds = repair_seconds(machine, blobs)
        machine.await_health()
        return blobs / seconds

    preload(machine.drives)
    while True:
        alone = rate(contextlib.nullcontext())
        disturbed = rate(trickle(machine))
        yield {"blobs a second, alone": alone, "blobs a second, with HEADs": disturbed, "% of alone": 100 * disturbed / alone}


def repair_on_spindles(trial: Trial) -> Rounds:
    """Repairs one of six spindles from a cold cache. The blobs have the usual size of a part."""
    blobs = trial.scaled(120, least=12)
    spindles = trial.spindles(6)
    machine = trial.undercroft(drives_on(spindles))
    trial.fill([machine], "", count=blobs, size=8 * MIB, streams=8)
    while True:
        lose_drive(machine)
        evict(machine.drives)
        bytes_before = machine.metric(REPAIRED_BYTES)
        counts_before = counts_of(spindles)
        seconds = repair_seconds(machine, blobs)
        work = counts_of(spindles) - counts_before
        rebuilt_bytes = machine.metric(REPAIRED_BYTES) - bytes_before
        machine.await_health()
        yield {
            "MB/s onto the new drive": rebuilt_bytes / 1e6 / seconds,
            "read seeks a blob": work.read_seeks / blobs,
            "write seeks a blob": work.write_seeks / blobs,
            "flushes a blob": work.flushes / blobs,
        }


def start(trial: Trial) -> Rounds:
    """Counts the read seeks of two stores of one spindle, from a fresh mount to the end of the background reads."""
    few = trial.scaled(10)
    files = (few, 100 * few)
    spindles = trial.spindles(len(files))
    machines = [trial.undercroft(drives_on([spindle])) for spindle in spindles]
    for machine, count in zip(machines, files):
        trial.fill([machine], "", count=count, size=MIB + 1, streams=8)

    def await_sweep() -> None:
        time.sleep(SWEEP_BEGUN_S)
        await_idle(spindles)

    def restart(name: str, cause: signal.Signals) -> Figures:
        before = []
        for machine, spindle in zip(machines, spindles):
            machine.stop(cause)
            spindle.remount()
            before.append(spindle.counts())
            machine.start()
        await_sweep()
        seeks = [(spindle.counts() - earlier).read_seeks for spindle, earlier in zip(spindles, before)]
        figures: Figures = {f"{name}: seeks at {count:,} files": it for count, it in zip(files, seeks)}
        return figures | {f"{name}: ratio": seeks[1] / seeks[0]}

    # A stop before the end of the first sweep would not be a clean one.
    await_sweep()
    while True:
        yield restart("after a clean stop", signal.SIGTERM) | restart("after `kill -9`", signal.SIGKILL)


def cold_read(trial: Trial) -> Rounds:
    """Uploads objects at the same time onto six spindles, and reads them one by one from a cold cache."""
    uploads = 16
    spindles = trial.spindles(6)
    machine = trial.one_machine(drives_on(spindles))
    for round_number in itertools.count():
        prefix = f"{round_number}/"
        trial.fill([machine], prefix, count=uploads, size=24 * MIB, streams=uploads)
        evict(machine.drives)
        await_idle(spindles)
        seeks = []
        milliseconds = []
        for number in range(trial.scaled(uploads, least=5))[:uploads]:
            before = counts_of(spindles)
            began = time.monotonic()
            machine.ask("GET", stored_path(prefix, number))
            milliseconds.append(1000 * (time.monotonic() - began))
            seeks.append((counts_of(spindles) - before).read_seeks)
        yield {"seeks": statistics.median(seeks), "ms": statistics.median(milliseconds)}
