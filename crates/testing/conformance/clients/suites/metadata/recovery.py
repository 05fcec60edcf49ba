"""Five objects with shards in each of some buckets: recovery.py put|get|absent BUCKET[,BUCKET…]"""

import sys

from harness.common import HOST, ROOT, data, request
from harness.sigv4 import UNSIGNED, Wire

OBJECTS = {str(number): data(20_000 * number, number) for number in range(1, 6)}


def ask(method: str, path: str, content: bytes = b"", status: int = 200) -> bytes:
    with Wire(HOST, timeout_s=120) as wire:
        answer = wire.ask(request(method, path, (), {}, content).sign(ROOT, UNSIGNED))
    assert answer.status == status, (path, answer)
    return answer.body


def put(bucket: str) -> None:
    ask("PUT", f"/{bucket}")
    for key, content in OBJECTS.items():
        ask("PUT", f"/{bucket}/{key}", content)


def get(bucket: str) -> None:
    for key, content in OBJECTS.items():
        assert ask("GET", f"/{bucket}/{key}") == content, key


def absent(bucket: str) -> None:
    ask("GET", f"/{bucket}", status=404)


if __name__ == "__main__":
    for name in sys.argv[2].split(","):
        {"put": put, "get": get, "absent": absent}[sys.argv[1]](name)
