"""The rows that are limited by the processor. They simulate nothing."""

import concurrent.futures
import itertools
import time
from collections.abc import Sequence

from benchmarks.hardware.page_cache import preload
from benchmarks.hardware.servers import BUCKET, Machine
from benchmarks.hardware.trial import Figures, Rounds, Trial
from harness.common import MIB

LARGE_BYTES = 64 * MIB
MILLION = 10**6


def large_objects(trial: Trial, machines: Sequence[Machine], operations: Sequence[str]) -> Rounds:
    """Moves objects of 64 MiB in two streams. Reads come from the page cache."""
    objects = trial.scaled(8, least=2)
    trial.fill(machines, "read/", count=objects, size=LARGE_BYTES, streams=2)
    preload(drive for machine in machines for drive in machine.drives)
    load = [f"--size={LARGE_BYTES}", "--concurrency=2", f"--duration={trial.run_ms()}ms"]
    flags = {"GET": ["--op=get", "--prefix=read/", "--prepared", f"--objects={objects}"], "PUT": ["--op=put"]}
    for turn in itertools.count():
        # Two streams reach two machines, and one of the three has the leader.
        first = turn % len(machines)
        in_turn = [*machines[first:], *machines[:first]]
        figures: Figures = {}
        for name in operations:
            trial.settle()
            report = trial.bench(in_turn, *flags[name], *load)
            figures[f"{name}, MB/s"] = report["total"]["mb_per_second"]
            figures[f"{name}, CPU-s/GiB"] = report["server"]["cpu_seconds_per_gib"]
        yield figures


def three_machines(trial: Trial) -> Rounds:
    return large_objects(trial, trial.three_machines(clients_use_tls=False), ["GET", "PUT"])


def three_machines_with_tls(trial: Trial) -> Rounds:
    return large_objects(trial, trial.three_machines(clients_use_tls=True), ["GET", "PUT"])


def one_machine(trial: Trial) -> Rounds:
    return large_objects(trial, [trial.one_machine(trial.drives(6))], ["GET"])


def neighbour(trial: Trial) -> Rounds:
    """Compares the median latency of a tenant with 4 connections, without and with another tenant's 64."""
    machine = trial.undercroft(trial.drives(5))
    key = machine.operate("key", "create", "--root", "--tenant=modest")
    as_modest = [f"--access-key-id={key['access_key_id']}", f"--secret-access-key={key['secret_access_key']}"]
    puts = ["--op=put", "--size=4KiB", "--random-keys"]
    pool = trial.stack.enter_context(concurrent.futures.ThreadPoolExecutor(1))
    duration_ms = trial.run_ms()
    # The greedy load begins this much earlier, and ends this much later.
    margin_ms = 500

    def modest_latency_ms() -> float:
        report = trial.bench([machine], *puts, *as_modest, "--concurrency=4", f"--duration={duration_ms}ms", bucket="modest")
        return float(report["total"]["latency_ms"]["p50"])

    while True:
        trial.settle()
        alone = modest_latency_ms()
        greedy = pool.submit(trial.bench, [machine], *puts, "--concurrency=64", f"--duration={duration_ms + 2 * margin_ms}ms")
        time.sleep(margin_ms / 1000)
        together = modest_latency_ms()
        yield {
            "ms, alone": alone,
            "ms, with the neighbour": together,
            "ratio": together / alone,
            "the neighbour's PUTs a second": greedy.result()["total"]["requests_per_second"],
        }


def fork(trial: Trial) -> Rounds:
    """Times `snapshot fork` on one drive. The command returns when the fork is filled."""
    keys = trial.scaled(100_000)
    machine = trial.undercroft(trial.drives(1))
    versioning = b"<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>"
    machine.ask("PUT", f"/{BUCKET}", query=[("versioning", "")], body=versioning)
    trial.fill([machine], "", count=keys, size=16, streams=128)
    label = "seconds" if keys == MILLION else f"seconds, extrapolated from {keys:,} keys"
    for number in itertools.count():
        trial.settle()
        began = time.monotonic()
        machine.operate("snapshot", "fork", BUCKET, f"fork-{number}")
        yield {label: (time.monotonic() - began) * MILLION / keys}
