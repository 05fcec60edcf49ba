"""Measures `undercroft mirror` beside mc and rclone. Run it with `cargo measure mirror`."""

import contextlib
import os
import re
import shutil
import socket
import statistics
import subprocess
import sys
import time
from pathlib import Path

os.environ |= {"AWS_ACCESS_KEY_ID": "BENCHMARK", "AWS_SECRET_ACCESS_KEY": os.urandom(16).hex()}
os.environ["UC_BINARY"] = str(Path(sys.argv[1]).resolve())
with contextlib.ExitStack() as stack:
    listeners = [stack.enter_context(socket.create_server(("127.0.0.1", 0))) for _ in range(32)]
    os.environ["UC_FREE_PORTS"] = " ".join(str(it.getsockname()[1]) for it in listeners)

from harness.common import ROOT
from harness.feeds import installed
from harness.moves import BINARY, Store, minio, undercroft

ROUNDS = int(os.environ.get("ROUNDS", "3"))
KEYS = int(os.environ.get("KEYS", "1000000"))
LOADS = {"small": (10_000, "4KiB"), "large": (16, "64MiB")}
MIRROR = [BINARY, "mirror", "old/{}", "new/{}"]
TOOLS = {
    "undercroft mirror": MIRROR,
    "mc mirror": [installed("mc"), "--config-dir=mc", "mirror", "--quiet", "--preserve", "old/{}", "new/{}"],
    "rclone sync": ["rclone", "sync", "--metadata", "old:{}", "new:{}"],
    "rclone sync, 32 at once": ["rclone", "sync", "--metadata", "--transfers=32", "old:{}", "new:{}"],
}


def fill(store: Store, bucket: str, count: int, size: str) -> None:
    flags = ["--op=get", "--duration=1ms", "--keep", f"--objects={count}", f"--size={size}"]
    flags.append(f"--concurrency={min(64, count // 4)}")
    command = [BINARY, "bench", "s3", "--endpoint", store.url, "--bucket", bucket, *flags]
    subprocess.run(command, check=True, capture_output=True)


def copy(command: list[str], bucket: str, **stores: Store) -> tuple[float, int]:
    """Returns the seconds, and the peak of the tool's memory in MB."""
    variables = dict(os.environ)
    variables.pop("AWS_CA_BUNDLE", None)
    for name, store in stores.items():
        remote = {"TYPE": "s3", "PROVIDER": "Minio", "ENV_AUTH": "true", "ENDPOINT": store.url}
        variables |= {f"RCLONE_CONFIG_{name.upper()}_{field}": value for field, value in remote.items()}
        variables[f"MC_HOST_{name}"] = store.alias
    stores["new"].s3.create_bucket(Bucket=bucket)
    begin = time.monotonic()
    with open("tools.log", "ab") as log:
        child = subprocess.Popen([word.format(bucket) for word in command], env=variables, stdout=log, stderr=log)
    # The peak that `wait4` reports includes this script's memory.
    peaks = ["0"]
    while child.poll() is None:
        peaks = re.findall(r"VmHWM:\s*(\d+)", Path(f"/proc/{child.pid}/status").read_text()) or peaks
        time.sleep(0.02)
    assert child.returncode == 0, f"{command} has failed: see tools.log"
    return time.monotonic() - begin, int(peaks[0]) // 1000


def count_of(store: Store, bucket: str) -> int:
    return sum(page["KeyCount"] for page in store.s3.get_paginator("list_objects_v2").paginate(Bucket=bucket))


def speeds(old: Store) -> None:
    """The tools take turns, each into a fresh server."""
    runs: dict[tuple[str, str], list[tuple[float, int]]] = {}
    for bucket, (count, size) in LOADS.items():
        fill(old, bucket, count, size)
    for tool, command in list(TOOLS.items()) * ROUNDS:
        with undercroft() as new:
            for bucket, (count, _) in LOADS.items():
                runs.setdefault((bucket, tool), []).append(copy(command, bucket, old=old, new=new))
                assert count_of(new, bucket) == count, tool
        shutil.rmtree(new.folder)
    for (bucket, tool), results in sorted(runs.items()):
        seconds, peaks = zip(*results)
        print(f"{bucket}, {tool}: {statistics.median(seconds):.1f} s, {max(peaks)} MB", flush=True)


if __name__ == "__main__":
    if ROUNDS:
        with minio("minio", ROOT) as source:
            speeds(source)
    if KEYS:
        with undercroft() as source, undercroft() as target:
            fill(source, "many", KEYS, "1")
            print("{} keys: {:.0f} s, {} MB".format(KEYS, *copy(MIRROR, "many", old=source, new=target)))
