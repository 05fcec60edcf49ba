"""Objects of every layout, written once and read back under whatever happened since.

    dataset.py fill PREFIX           writes them
    dataset.py check PREFIX          every one must read back byte for byte, in every way of reading
    dataset.py many COUNT            writes so many objects of 100 KiB
    dataset.py check-many COUNT      reads those back
    dataset.py survey PREFIX         each reads back byte for byte or fails clearly; never wrong bytes
"""

import json
import random
import sys
import xml.etree.ElementTree as xml
from collections.abc import Iterable

from harness.common import HOST, KIB, MIB, PART_MIN, ROOT, SOAK, data, request
from harness.sigv4 import UNSIGNED, Response, Wire

BUCKET = "dataset"
NAMESPACE = "{http://s3.amazonaws.com/doc/2006-03-01/}"
INLINE = [0, 1, KIB]
SIZES = INLINE + [8 * KIB, 8 * KIB + 1, 64 * KIB, 192 * KIB + 1, 777_777, 3 * MIB, 3 * MIB + 1]
SMALL = 30
PARTS = {"two": [PART_MIN, 11]}
RANGES = 4 if SOAK else 1
if SOAK:
    SIZES += [6 * MIB + 13]
    PARTS |= {"three": [PART_MIN + 1, PART_MIN + MIB + 7, 300 * KIB]}


def contents(prefix: str) -> tuple[dict[str, bytes], dict[str, list[bytes]]]:
    """Name to bytes of all the objects, and the parts of those that have some."""
    seed = sum(prefix.encode())
    whole = {f"{prefix}/size-{size}": data(size, seed) for size in SIZES}
    whole |= {f"{prefix}/small-{n}": data(10_000 + n * 3000, seed + n) for n in range(SMALL)}
    parts = {f"{prefix}/parts-{n}": [data(size, seed + size) for size in sizes] for n, sizes in PARTS.items()}
    return whole, parts


def ask(
    wire: Wire, method: str, key: str, query: Iterable[tuple[str, str]] = (), body: bytes = b"", **headers: str
) -> Response:
    req = request(method, f"/{BUCKET}/{key}" if key else f"/{BUCKET}", query, headers, body)
    return wire.ask(req.sign(ROOT, UNSIGNED))


def must(answer: Response) -> Response:
    assert answer.status == 200, answer
    return answer


def fill(prefix: str) -> None:
    whole, parts = contents(prefix)
    with Wire(HOST) as wire:
        created = ask(wire, "PUT", "")
        assert created.status in (200, 409), created
        for key, body in whole.items():
            must(ask(wire, "PUT", key, body=body, **{"x-amz-meta-key": key}))
        for key, bodies in parts.items():
            started = must(ask(wire, "POST", key, [("uploads", "")]))
            upload = [("uploadId", xml.fromstring(started.body).findtext(NAMESPACE + "UploadId"))]
            listed = ""
            for n, body in enumerate(bodies, 1):
                etag = must(ask(wire, "PUT", key, [("partNumber", str(n))] + upload, body)).headers["etag"]
                listed += f"<Part><PartNumber>{n}</PartNumber><ETag>{etag}</ETag></Part>"
            done = f"<CompleteMultipartUpload>{listed}</CompleteMultipartUpload>".encode()
            assert b"<ETag>" in must(ask(wire, "POST", key, upload, done)).body
    print(json.dumps({"written": len(whole) + len(parts)}))


def many(count: int) -> None:
    from concurrent.futures import ThreadPoolExecutor

    def write(numbers: Iterable[int]) -> None:
        with Wire(HOST) as wire:
            for n in numbers:
                must(ask(wire, "PUT", f"many/{n}", body=data(100 * KIB, n)))

    with Wire(HOST) as wire:
        created = ask(wire, "PUT", "")
        assert created.status in (200, 409), created
    with ThreadPoolExecutor(8) as writers:
        list(writers.map(write, [range(first, count, 8) for first in range(8)]))


def check_many(count: int) -> None:
    with Wire(HOST) as wire:
        for n in range(count):
            answer = ask(wire, "GET", f"many/{n}")
            assert answer.status == 200 and answer.body == data(100 * KIB, n), (n, answer.status)


class Reader:
    def __init__(self, strict: bool) -> None:
        self.strict, self.whole, self.failed, self.failed_keys = strict, 0, 0, set()

    def read(
        self, key: str, expected: bytes, status: int, query: Iterable[tuple[str, str]] = (), **headers: str
    ) -> None:
        """One reading on a connection of its own, as a failure may break it."""
        try:
            with Wire(HOST, timeout_s=120) as wire:
                answer = ask(wire, "GET", key, query, **headers)
        except ConnectionError as error:
            answer = error
        if isinstance(answer, Exception) or answer.status in (500, 503):
            assert not self.strict, f"{key} {headers} {query}: {answer}"
            self.failed += 1
            self.failed_keys.add(key.split("/", 1)[1])
        else:
            assert answer.status == status, f"{key} {headers}: {answer}"
            assert answer.body == expected, f"WRONG BYTES: {key} {headers} {query}: {len(answer.body)}"
            self.whole += 1

    def everything(self, prefix: str) -> None:
        whole, parts = contents(prefix)
        chance = random.Random(5)
        for key, body in (whole | {key: b"".join(bodies) for key, bodies in parts.items()}).items():
            self.read(key, body, 200)
            for _ in range(4 if len(body) > 192 * KIB else RANGES if len(body) > 8 * KIB else 1):
                if body:
                    first = chance.randrange(len(body))
                    last = min(len(body) - 1, first + chance.randrange(2 * MIB))
                    self.read(key, body[first : last + 1], 206, range=f"bytes={first}-{last}")
        for key, bodies in parts.items():
            for n, body in enumerate(bodies, 1):
                self.read(key, body, 206, [("partNumber", str(n))])
        with Wire(HOST) as wire:
            page = xml.fromstring(must(ask(wire, "GET", "", [("list-type", "2"), ("prefix", prefix + "/")])).body)
        listed = {e.findtext(NAMESPACE + "Key"): e.findtext(NAMESPACE + "Size") for e in page.iter(NAMESPACE + "Contents")}
        sizes = {key: len(body) for key, body in whole.items()} | {k: sum(map(len, b)) for k, b in parts.items()}
        assert listed == {key: str(size) for key, size in sizes.items()}, "the listing is not what was written"
        print(json.dumps({"whole": self.whole, "failed": self.failed, "failed_keys": sorted(self.failed_keys)}))


if __name__ == "__main__":
    if sys.argv[1] == "fill":
        fill(sys.argv[2])
    elif sys.argv[1] == "many":
        many(int(sys.argv[2]))
    elif sys.argv[1] == "check-many":
        check_many(int(sys.argv[2]))
    else:
        Reader(sys.argv[1] == "check").everything(sys.argv[2])
