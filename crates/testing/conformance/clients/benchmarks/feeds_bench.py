"""Measures events and replication, beside MinIO. Run it with `cargo measure feeds`."""

import contextlib
import itertools
import json
import os
import re
import socket
import statistics
import subprocess
import sys
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

os.environ |= {"AWS_ACCESS_KEY_ID": "BENCHMARK", "AWS_SECRET_ACCESS_KEY": os.urandom(16).hex()}
os.environ["UC_BINARY"] = BINARY = str(Path(sys.argv[1]).resolve())

from harness.common import ROOT
from harness.feeds import Site, Webhook, alias, client, installed, listens, running, wait_for

SMALL = ["--size", "4KiB", "--concurrency", "32"]
OBJECTS = 10_000
BACKLOG = int(os.environ.get("BACKLOG", "1000000"))


def free_port() -> int:
    with socket.create_server(("127.0.0.1", 0)) as listener:
        return listener.getsockname()[1]


@contextlib.contextmanager
def undercroft(name: str) -> Iterator[Site]:
    port = free_port()
    flags = [
        f"--meta={name}/meta",
        f"--data={name}/drive",
        f"--s3-listen=127.0.0.1:{port}",
        "--allow-outbound=127.0.0.1",
    ]
    flags += [f"--{it}-listen=127.0.0.1:0" for it in ("tables", "admin", "console")]
    keys = {"UNDERCROFT_ACCESS_KEY_ID": ROOT.key_id, "UNDERCROFT_SECRET_ACCESS_KEY": ROOT.secret}
    with running(BINARY, "serve", *flags, log=f"{name}.log", **keys) as pid:
        site = Site(f"http://127.0.0.1:{port}", f"{name}/meta", pid)
        wait_for(lambda: listens(port) and site.run("event", "list").returncode == 0, name)
        yield site


@contextlib.contextmanager
def minio(name: str) -> Iterator[str]:
    port = free_port()
    settings = {"MINIO_ROOT_USER": ROOT.key_id, "MINIO_ROOT_PASSWORD": ROOT.secret, "MINIO_CI_CD": "1"}
    settings |= dict.fromkeys(["MINIO_UPDATE", "MINIO_CALLHOME_ENABLE", "MINIO_BROWSER"], "off")
    with running("minio", "server", name, "--address", f"127.0.0.1:{port}", log=f"{name}.log", **settings):
        url = f"http://127.0.0.1:{port}"
        wait_for(lambda: listens(port), name)
        mc("ready", "it", it=url)
        yield url


def mc(*words: str, **aliases: str) -> None:
    hosts = {f"MC_HOST_{name}": alias(url) for name, url in aliases.items()}
    subprocess.run(
        [installed("mc"), "--config-dir=mc", *words], env=os.environ | hosts, check=True, capture_output=True
    )


def bench(endpoint: str, bucket: str, *flags: str) -> Any:
    command = [BINARY, "bench", "s3", "--endpoint", endpoint, "--bucket", bucket, "--keep", "--json", *flags]
    return json.loads(subprocess.run(command, check=True, capture_output=True).stdout)


def fill(endpoint: str, bucket: str, count: int, *flags: str) -> None:
    bench(endpoint, bucket, "--op", "get", "--objects", str(count), "--duration", "1ms", *flags)


def create(s3: Any, bucket: str) -> None:
    s3.create_bucket(Bucket=bucket)
    s3.put_bucket_versioning(Bucket=bucket, VersioningConfiguration={"Status": "Enabled"})


def announce(site: Site, bucket: str, url: str) -> None:
    create(site.s3, bucket)
    rule = {"TopicArn": site.ask("event", "add", bucket, "--to", url)["arn"], "Events": ["s3:ObjectCreated:*"]}
    site.s3.put_bucket_notification_configuration(
        Bucket=bucket, NotificationConfiguration={"TopicConfigurations": [rule]}
    )


def cost_of_the_feed(site: Site) -> None:
    """The target is down, so that only the feed's own work counts."""
    create(site.s3, "plain")
    announce(site, "fed", Webhook(lambda: 503).url)
    rates: dict[str, list[float]] = {"plain": [], "fed": []}
    for bucket in ["plain", "fed", "fed", "plain"] * 10:
        rates[bucket].append(
            bench(site.endpoint, bucket, "--op", "put", "--duration", "1s", *SMALL)["total"]["requests_per_second"]
        )
    print("PUTs a second:", {bucket: round(statistics.median(runs)) for bucket, runs in rates.items()})


def delay_of_events(site: Site) -> None:
    """From the answer to a PUT to the webhook's request, with one writer."""
    answered, arrived = [], []
    hook = Webhook(lambda: arrived.append(time.monotonic()) or 200)
    announce(site, "timed", hook.url)
    for _ in range(2000):
        site.s3.put_object(Bucket="timed", Key="one", Body=bytes(4096))
        answered.append(time.monotonic())
        time.sleep(0.005)
    wait_for(lambda: len(arrived) >= len(answered), "the events")
    marks = statistics.quantiles([1000 * (late - early) for early, late in zip(answered, arrived)], n=100)
    print(f"delay of an event: p50 {marks[49]:.0f} ms, p99 {marks[98]:.0f} ms")


def replication_rate(name: str, source: str, target: str) -> None:
    """From the first PUT until the target lists the last object."""
    s3, begin = client("s3", target), time.monotonic()
    fill(source, "copied", OBJECTS, *SMALL)
    written, after = time.monotonic() - begin, ""
    keys = [
        it["Key"]
        for page in client("s3", source).get_paginator("list_objects_v2").paginate(Bucket="copied")
        for it in page.get("Contents", [])
    ]
    while keys:
        page = s3.list_objects_v2(Bucket="copied", StartAfter=after).get("Contents", [])
        arrived = list(itertools.takewhile(lambda pair: pair[0] == pair[1]["Key"], zip(keys, page)))
        after, keys = arrived[-1][0] if arrived else after, keys[len(arrived) :]
        time.sleep(0.5 if keys and len(arrived) < 1000 else 0)
    print(
        f"{name}: {OBJECTS / (time.monotonic() - begin):.0f} objects a second replicated, {OBJECTS / written:.0f} written"
    )


def memory_mb(pid: int) -> int:
    return int(re.findall(r"RssAnon:\s*(\d+)", Path(f"/proc/{pid}/status").read_text())[0]) // 1000


def memory_of_a_backlog() -> None:
    """A restart empties the caches that the writes have filled."""
    hook = Webhook(lambda: 503)
    for count, waits in [(1000, True), (BACKLOG, True), (BACKLOG, False)]:
        name = f"backlog-{count}-{waits}"
        with undercroft(name) as site:
            announce(site, "waiting", hook.url) if waits else create(site.s3, "waiting")
            fill(site.endpoint, "waiting", count, "--size", "1", "--concurrency", "128")
        with undercroft(name) as site:
            time.sleep(40)
            pending = sum(target["pending"] for target in site.ask("event", "list"))
            print(f"{count} objects, {pending} waiting changes: {memory_mb(site.pid)} MB")


if __name__ == "__main__":
    with undercroft("events") as alone:
        delay_of_events(alone)
        cost_of_the_feed(alone)
    with undercroft("first") as first, undercroft("second") as second:
        create(first.s3, "copied")
        first.replicate("copied", f"{second.endpoint}/copied")
        replication_rate("Undercroft", first.endpoint, second.endpoint)
    with minio("minio-first") as one, minio("minio-second") as other:
        for url in (one, other):
            create(client("s3", url), "copied")
        mc("replicate", "add", "one/copied", "--remote-bucket", f"{alias(other)}/copied", one=one)
        replication_rate("MinIO", one, other)
    memory_of_a_backlog()
