"""Measures the refill of lost objects against `undercroft mirror` of the same. Run it with `cargo measure refill`.

OBJECTS and SIZE in the environment choose the load.
"""

import contextlib
import os
import subprocess
import sys
import tempfile
import time
from pathlib import Path

os.environ |= {"AWS_ACCESS_KEY_ID": "BENCHMARK", "AWS_SECRET_ACCESS_KEY": os.urandom(16).hex()}
os.environ["UC_BINARY"] = str(Path(sys.argv[1]).resolve())

from harness.feeds import alias
from harness.sites import MortalSite

BINARY = os.environ["UC_BINARY"]
OBJECTS = int(os.environ.get("OBJECTS", "100000"))
# Shorter bodies would lie in the metadata, or whole on each drive, and survive.
SIZE = os.environ.get("SIZE", "32KiB")
BUCKET = "many"


def fill(site: MortalSite) -> None:
    flags = ["--op=get", "--duration=1ms", "--keep", f"--objects={OBJECTS}", f"--size={SIZE}", "--concurrency=32"]
    subprocess.run([BINARY, "bench", "s3", "--endpoint", site.endpoint, "--bucket", BUCKET, *flags], check=True, capture_output=True)


def seconds_of(*words: str, **variables: str) -> float:
    begin = time.monotonic()
    subprocess.run([BINARY, *words], env=os.environ | variables, check=True, capture_output=True)
    return time.monotonic() - begin


def report(tool: str, seconds: float, site: MortalSite) -> None:
    rate = f"{OBJECTS / seconds:.0f} a second"
    print(f"{tool}: {OBJECTS} objects of {SIZE} in {seconds:.1f} s, {rate}; the server's peak is {site.peak_memory_mb()} MB", flush=True)


def main(stack: contextlib.ExitStack) -> None:
    first = MortalSite(stack)
    second = MortalSite(stack)
    first.s3.create_bucket(Bucket=BUCKET)
    first.replicate(BUCKET, f"{second.endpoint}/{BUCKET}")
    fill(first)
    while first.link(BUCKET)["state"] != "current":
        time.sleep(1)

    first.burn()
    report("refill", seconds_of("replicate", "fetch", BUCKET, "--meta", first.meta), first)
    refilled = first.link(BUCKET)["refill"]["refilled"]
    assert refilled == OBJECTS, refilled
    first.stop()

    # The same source, and a fresh server of the same shape.
    third = MortalSite(stack)
    aliases = {"MC_HOST_old": alias(second.endpoint), "MC_HOST_new": alias(third.endpoint)}
    report("mirror", seconds_of("mirror", f"old/{BUCKET}", f"new/{BUCKET}", **aliases), third)


if __name__ == "__main__":
    tempfile.tempdir = str(Path.cwd())
    with contextlib.ExitStack() as sites:
        main(sites)
