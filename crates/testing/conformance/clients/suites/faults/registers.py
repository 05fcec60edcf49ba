"""Clients of several gateways that put, read and delete the same objects (or, with a token in UC_TOKEN, documents of a table), and write down
what they were told.

    registers.py JOURNAL STOP ENDPOINT...    until the file STOP is there

Each line of the journal is a request, as JSON: `key`, what it `did`, the length `len` of the body that was put or seen (no two puts
have the same; null: nothing was there), when it `began` and `ended` in nanoseconds, and whether it was `told` what came of it.
Whether some order of them explains all answers is for `sim` to say. A key is left for the next after so many requests that this stays easy.
"""

import itertools
import os
import random
import sys
import threading
import time
import urllib.parse
from collections.abc import Iterator

from harness import pace
from harness.common import KIB, ROOT
from suites.faults.load import Journal
from harness.sigv4 import Request, Response, Wire

BUCKET = "registers"
PER_KEY, THREADS = 48, 2


class Client:
    """Of objects."""

    base = f"/{BUCKET}"

    def request(self, method: str, path: str, body: bytes) -> Request:
        return Request(method, path, body=body, host=self.host).sign(ROOT)

    def body(self, number: int) -> bytes:
        # Beside its record, or on the drives.
        return bytes(number + self.chance.choice([0, 0, 100 * KIB]))

    def seen(self, body: bytes) -> int:
        """What tells a body from all others."""
        return len(body)

    def __init__(self, host: str, journal: Journal, numbers: Iterator[int], stop: str) -> None:
        self.host, self.journal, self.numbers, self.stop = host, journal, numbers, stop
        self.chance, self.wire, self.must_put = random.Random(), None, False

    def ask(self, method: str, path: str, body: bytes = b"") -> Response | None:
        """The answer; None when there was none."""
        try:
            if self.wire is None:
                self.wire = Wire(self.host, timeout_s=60)
            answer = self.wire.ask(self.request(method, path, body))
        except (OSError, ValueError):
            self.wire = None
            return None
        if answer.headers.get("connection") == "close":
            self.wire = None
        return answer

    def step(self) -> None:
        number = next(self.numbers)
        key, kind = f"key-{number // PER_KEY}", 0 if self.must_put else self.chance.random()
        did = "put" if kind < 0.4 else "delete" if kind < 0.5 else "get"
        body = self.body(number) if did == "put" else b""
        began = time.monotonic_ns()
        answer = self.ask(did.upper(), f"{self.base}/{key}", body)
        ended, status = time.monotonic_ns(), answer.status if answer else None
        told = status in (200, 201, 204) or (did == "get" and status == 404)
        # A read without an answer leaves no trace in the journal, so a write follows it.
        self.must_put = did == "get" and not told
        found = self.seen(body) if did == "put" else self.seen(answer.body) if did == "get" and status == 200 else None
        if told or did != "get":
            self.journal.write(key=key, did=did, len=found, began=began, ended=ended, told=told)
        if not told and status != 503:
            print(f"{self.host}: {did} {key}: {answer}", file=sys.stderr, flush=True)
        if told:
            pace.pause(self.chance.random() * 0.02)
        else:
            time.sleep(self.chance.random())

    def run(self) -> None:
        while not os.path.exists(self.stop):
            self.step()


class TableClient(Client):
    """Of documents in a table."""

    table = f"/v1/tenant/{os.environ.get('UC_TENANT')}/table/{BUCKET}"
    base = f"{table}/id"

    def request(self, method: str, path: str, body: bytes) -> Request:
        headers = {"authorization": f"Bearer {os.environ['UC_TOKEN']}"}
        return Request(method, path, headers=headers, body=body, host=self.host)

    def body(self, number: int) -> bytes:
        return str(number).encode()

    def seen(self, body: bytes) -> int:
        return int(body)


def main(path: str, stop: str, *endpoints: str) -> None:
    hosts = [urllib.parse.urlsplit(endpoint).netloc for endpoint in endpoints]
    # No body is empty: a length of 0 would be that of many.
    journal, numbers = Journal(path), itertools.count(1)
    kind = TableClient if "UC_TOKEN" in os.environ else Client
    clients = [kind(host, journal, numbers, stop) for host in hosts for _ in range(THREADS)]
    made = clients[0].ask("PUT", kind.table if kind is TableClient else kind.base)
    assert made and made.status in (200, 201), made
    threads = [threading.Thread(target=client.run) for client in clients]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()


if __name__ == "__main__":
    main(*sys.argv[1:])
