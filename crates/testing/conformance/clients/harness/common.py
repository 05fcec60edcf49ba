"""What the scripts share: where the server is, clients for it, and made-up data."""

import functools
import hashlib
import os
import random
import urllib.parse
from collections.abc import Iterable, Mapping
from typing import Any

from harness import sigv4

ENDPOINT = os.environ.get("UC_ENDPOINT", "http://127.0.0.1:9000")
HOST = urllib.parse.urlsplit(ENDPOINT).netloc
REGION = os.environ.get("AWS_DEFAULT_REGION", "us-east-1")
ROOT = sigv4.Identity(os.environ.get("AWS_ACCESS_KEY_ID", "root"), os.environ.get("AWS_SECRET_ACCESS_KEY", "secret"), REGION)
OTHER = sigv4.Identity(os.environ.get("UC_OTHER_KEY", "other"), os.environ.get("UC_OTHER_SECRET", "secret"), REGION)
OTHER_ACCOUNT = "424242424242"
KIB, MIB, GIB = 1 << 10, 1 << 20, 1 << 30
PART_MIN = 5 * MIB
# `make soak` uses the full loads, `make test` a share of them.
SOAK = "UC_SOAK" in os.environ
PIECE = 16 * KIB

_counter = 0


def unique(stem: str = "b") -> str:
    """A bucket name that nobody else uses."""
    global _counter
    _counter += 1
    return f"{stem}-{os.getpid()}-{_counter}-{random.randrange(1 << 32):08x}"


@functools.cache
def _pool() -> memoryview:
    return memoryview(random.Random(0).randbytes(MIB + PIECE))


def noise(chance: random.Random, size: int) -> bytes:
    """Random bytes. Long ones consist of pieces from random offsets of one pool, because copying is ten times as fast as drawing."""
    if size <= PIECE:
        return chance.randbytes(size)
    pool, lengths = _pool(), (min(PIECE, size - at) for at in range(0, size, PIECE))
    return b"".join([pool[chance.randrange(MIB) :][:length] for length in lengths])


def data(size: int, seed: int = 0) -> bytes:
    """`size` bytes that no compression and no misplaced block can fake."""
    return noise(random.Random(seed * 1_000_003 + size), size)


def md5(content: bytes) -> str:
    return hashlib.md5(content).hexdigest()


def boto(identity: sigv4.Identity = ROOT, **config: Any) -> Any:
    """A boto3 client that tries once."""
    import boto3
    from botocore.config import Config

    config.setdefault("s3", {"addressing_style": "path"})
    config.setdefault("retries", {"total_max_attempts": 1, "mode": "standard"})
    config.setdefault("read_timeout", 120)
    config.setdefault("signature_version", "s3v4")
    return boto3.client(
        "s3",
        endpoint_url=ENDPOINT,
        region_name=REGION,
        aws_access_key_id=identity.key_id,
        aws_secret_access_key=identity.secret,
        config=Config(**config),
    )


def request(
    method: str,
    path: str,
    query: Iterable[tuple[str, str]] = (),
    headers: Mapping[str, str] | None = None,
    body: bytes = b"",
    **more: Any,
) -> sigv4.Request:
    """An unsigned request to the server."""
    return sigv4.Request(method, path, query, headers, body, host=HOST, **more)


def ask(req: sigv4.Request, timeout_s: float = 60) -> sigv4.Response:
    return sigv4.ask(HOST, req, timeout_s)


def signed(
    method: str,
    path: str,
    query: Iterable[tuple[str, str]] = (),
    headers: Mapping[str, str] | None = None,
    body: bytes = b"",
    identity: sigv4.Identity = ROOT,
    **more: Any,
) -> sigv4.Response:
    """Sends a request signed by header."""
    return ask(request(method, path, query, headers, body, **more).sign(identity))


def put_all(bucket: str, puts: Iterable[tuple[str, list[tuple[str, str]], bytes]]) -> None:
    """Puts each (key, query, body) into a bucket over one bare connection, at a fraction of boto3's cost."""
    with sigv4.Wire(HOST) as wire:
        for key, query, body in puts:
            answer = wire.ask(request("PUT", f"/{bucket}/{key}", query, body=body).sign(ROOT))
            assert answer.status == 200, answer


def server_status(field: str) -> int:
    """A figure of the server's /proc status, in KiB (`VmRSS`, `VmHWM`)."""
    with open(f"/proc/{os.environ['UC_SERVER_PID']}/status", encoding="ascii") as status:
        for line in status:
            if line.startswith(field + ":"):
                return int(line.split()[1])
    raise AssertionError(field)
