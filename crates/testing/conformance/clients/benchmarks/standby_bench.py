"""Measures a standby site over a line of 100 ms. Run it with `cargo measure standby`. It needs about 10 GB of disk.

Each site is one machine with one drive, and each gets half of the processors. The load generator and the line share the
standby's half, so the primary's half does only the primary's work. SCALE in the environment multiplies all times and
counts, and ROUND_TRIP_MS changes the line.
"""

import contextlib
import functools
import json
import os
import re
import signal
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any, NamedTuple

os.environ |= {"AWS_ACCESS_KEY_ID": "BENCHMARK", "AWS_SECRET_ACCESS_KEY": os.urandom(16).hex()}
os.environ |= {"UC_BINARY": str(Path(sys.argv[1]).resolve()), "UNDERCROFT_ADMIN_TOKEN": os.urandom(16).hex()}

from benchmarks.hardware.line import DelayedLine
from harness import sigv4
from harness.common import ROOT
from harness.sites import MortalSite

SCALE = float(os.environ.get("SCALE", "1"))
ROUND_TRIP_S = float(os.environ.get("ROUND_TRIP_MS", "100")) / 1000
ROUNDS = max(1, round(3 * SCALE))
PEAK_S = max(0.5, 5 * SCALE)
STEADY_S = max(2, 30 * SCALE)
BACKLOG_STEP_S = max(0.5, 8 * SCALE)
BACKLOG_STEPS = 4
CONNECTIONS = 32
POLL_S = 0.2
# At half the rate, the generator runs for this time, and then rests for at least as long.
TURN_S = 0.05
CATCH_UP_LIMIT_S = 1800
PROCESSORS = sorted(os.sched_getaffinity(0))
PRIMARY_HALF = PROCESSORS[: max(1, len(PROCESSORS) // 2)]
OTHER_HALF = PROCESSORS[len(PROCESSORS) // 2 :]


class Load(NamedTuple):
    title: str
    words: tuple[str, ...]
    # Large objects get shorter runs, so that they fit on the disk.
    time_share: float = 1


LOADS = (
    Load("PUT of 4 KiB", ("s3", "--op=put", "--size=4KiB")),
    Load("PUT of 1 MiB", ("s3", "--op=put", "--size=1MiB"), time_share=0.25),
    Load("PutItem of 200 bytes", ("tables", "--op=put", "--size=200")),
)


class Server(MortalSite):
    def __init__(self, stack: contextlib.ExitStack, processors: list[int]) -> None:
        # The server inherits the mask, and sizes its threads by it.
        os.sched_setaffinity(0, processors)
        # A full object cache or memtable would look like growth, so the budget is fixed.
        super().__init__(stack, 1, "--memory=512MB")
        os.sched_setaffinity(0, OTHER_HALF)
        self.host = self.endpoint.removeprefix("http://")
        self.runs = 0

    def load(self, load: Load, seconds: float, rest_s: float = 0) -> Any:
        """Each run has a new bucket or table. With `rest_s`, the generator stops for that time after each turn."""
        self.runs += 1
        name = f"--{'bucket' if load.words[0] == 's3' else 'table'}=run-{self.runs}"
        flags = [name, "--keep", "--random-keys", "--json", f"--concurrency={CONNECTIONS}", f"--duration={int(1000 * seconds * load.time_share)}ms"]
        command = [os.environ["UC_BINARY"], "bench", *load.words, f"--endpoint={self.endpoint}", *flags]
        with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True) as generator:
            while rest_s and generator.poll() is None:
                for order, wait_s in ((signal.SIGSTOP, rest_s), (signal.SIGCONT, TURN_S)):
                    generator.send_signal(order)
                    time.sleep(wait_s)
            report, errors = generator.communicate()
        assert generator.returncode == 0, errors
        total = json.loads(report)["total"]
        assert total["errors"] == 0, report
        return total

    def loss_s(self) -> float:
        """As `site status` states it."""
        request = sigv4.Request("GET", "/v1/site", headers={"authorization": f"Bearer {os.environ['UNDERCROFT_ADMIN_TOKEN']}"})
        answer = sigv4.ask(f"127.0.0.1:{self.ports['admin']}", request)
        assert answer.status == 200, answer
        pair = json.loads(answer.body)["pair"]
        return float("inf") if pair["loss_ms"] is None or pair["missing"] else pair["loss_ms"] / 1000

    def catch_up(self) -> float:
        """Returns the seconds that it took."""
        began = time.monotonic()
        while self.loss_s() > time.monotonic() - began:
            assert time.monotonic() < began + CATCH_UP_LIMIT_S, self.ask("site", "status")
            time.sleep(POLL_S)
        return time.monotonic() - began

    def own_memory_mb(self) -> float:
        """Without mapped files."""
        assert self.process
        return int(re.findall(r"RssAnon:\s*(\d+)", Path(f"/proc/{self.process.pid}/status").read_text())[0]) / 1000

    def takes_a_write(self) -> bool:
        request = sigv4.Request("PUT", "/probe/probe", body=bytes(100), host=self.host).sign(ROOT)
        return sigv4.ask(self.host, request).status == 200


class Pair:
    def __init__(self, stack: contextlib.ExitStack) -> None:
        self.primary = Server(stack, PRIMARY_HALF)
        self.standby = Server(stack, OTHER_HALF)
        self.line = DelayedLine(self.standby.endpoint)
        way_back = DelayedLine(self.primary.endpoint)
        self.line.round_trip_s = way_back.round_trip_s = ROUND_TRIP_S
        self.standby.ask("operator", "add", "--root")
        self.primary.ask("site", "add", "--to", self.line.url, "--own-url", way_back.url, "--key-file", "-", stdin=f"{ROOT.key_id}:{ROOT.secret}")
        self.primary.catch_up()


def sampled(work: Callable[[], Any], probe: Callable[[], float]) -> tuple[Any, list[float]]:
    samples = []
    with ThreadPoolExecutor(1) as pool:
        result = pool.submit(work)
        while not result.done():
            samples.append(probe())
            time.sleep(POLL_S)
    return result.result(), samples


def cost(load: Load, alone: Server, pair: Pair) -> float:
    """Compares the two in turns. Returns the peak rate of the primary."""
    rates: dict[Server, list[float]] = {alone: [], pair.primary: []}
    waits = []
    for _ in range(ROUNDS):
        for server, found in rates.items():
            found.append(server.load(load, PEAK_S)["requests_per_second"])
        waits.append(pair.primary.catch_up())
    unpaired, paired = map(statistics.median, rates.values())
    print(f"  peak: {unpaired:.0f} a second without a standby, {paired:.0f} with one: {100 * (paired / unpaired - 1):+.0f} %", flush=True)
    print(f"  after {PEAK_S * load.time_share:.1f} s at the peak, the standby catches up in {statistics.median(waits):.1f} s", flush=True)
    return paired


def lag(load: Load, pair: Pair, peak: float) -> None:
    # The server works on open requests during a rest, so a turn and its rest must last as long as two requests.
    request_s = CONNECTIONS / peak
    rest_s = max(TURN_S, 2 * request_s - TURN_S)
    report, losses = sampled(functools.partial(pair.primary.load, load, STEADY_S, rest_s), pair.primary.loss_s)
    rate = report["requests_per_second"]
    figures = f"{statistics.median(losses):.2f} s behind, at most {max(losses):.2f} s, and {losses[-1]:.2f} s at the end"
    print(f"  {STEADY_S * load.time_share:.1f} s at {rate:.0f} a second ({100 * rate / peak:.0f} % of the peak): {figures}", flush=True)
    pair.primary.catch_up()


def switchover(stack: contextlib.ExitStack) -> None:
    """The pause is the time between the last write at one site and the first at the other."""
    pair = Pair(stack)
    pair.primary.s3.create_bucket(Bucket="probe")
    for load in LOADS:
        pair.primary.load(load, PEAK_S)
    pauses = []
    sites = [pair.primary, pair.standby]
    for _ in range(2 * ROUNDS):
        former, successor = sites
        former.catch_up()
        with ThreadPoolExecutor(1) as pool:
            last_write = time.monotonic()
            command = pool.submit(former.ask, "site", "switchover", "--yes")
            while not successor.takes_a_write():
                assert not command.done() or command.result()
                sent = time.monotonic()
                last_write = sent if former.takes_a_write() else last_write
                time.sleep(0.01)
            pauses.append(time.monotonic() - last_write)
            command.result()
        sites.reverse()
    print(f"a switchover pauses writes for {statistics.median(pauses):.2f} s, at most {max(pauses):.2f} s", flush=True)


def backlog(load: Load, alone: Server, pair: Pair) -> None:
    """The unpaired server takes the same load, which shows how much memory the writes need by themselves."""
    pair.line.cut()
    waiting = 0
    for _ in range(BACKLOG_STEPS):
        _, baseline = sampled(functools.partial(alone.load, load, BACKLOG_STEP_S), alone.own_memory_mb)
        report, memory = sampled(functools.partial(pair.primary.load, load, BACKLOG_STEP_S), pair.primary.own_memory_mb)
        waiting += report["requests"]
        print(f"  line cut, {waiting} writes wait: {max(memory):.0f} MB; without a standby {max(baseline):.0f} MB", flush=True)
    pair.line.heal()
    seconds, memory = sampled(pair.primary.catch_up, lambda: max(pair.primary.own_memory_mb(), pair.standby.own_memory_mb()))
    peaks = f"neither site has more than {max(memory):.0f} MB"
    print(f"  the standby catches up in {seconds:.1f} s, {waiting / seconds:.0f} a second; {peaks}", flush=True)


def main() -> None:
    print(f"round trip {1000 * ROUND_TRIP_S:.0f} ms; the primary has {len(PRIMARY_HALF)} of {len(PROCESSORS)} processors", flush=True)
    for load in LOADS:
        with contextlib.ExitStack() as stack:
            print(load.title, flush=True)
            alone = Server(stack, PRIMARY_HALF)
            pair = Pair(stack)
            lag(load, pair, cost(load, alone, pair))
            backlog(load, alone, pair)
    with contextlib.ExitStack() as stack:
        switchover(stack)


if __name__ == "__main__":
    tempfile.tempdir = str(Path.cwd())
    main()
