"""Concurrent clients put, read and delete versions of one key, and change the versioning of its bucket.

    version_history.py run JOURNAL      appends each request to JOURNAL, until the server dies
    version_history.py check JOURNAL    reads what is left, and checks that each bucket's history is linearizable

A history spans the kills of the server. The clients move to a new bucket after a few requests, which keeps the search short.
"""

import collections
import itertools
import json
import os
import random
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from typing import Any
from xml.etree import ElementTree

from harness.common import HOST, KIB, ROOT, data
from harness.sigv4 import Request, Response, Wire
from suites.s3.version_model import NULL, READS, Event, Version, is_linearizable, read_answer, test_search

REQUESTS_PER_BUCKET, THREADS = 60, 4
WEIGHTS = {"put": 6, "delete": 3, "delete_version": 4, "versioning": 2, "get": 4, "list": 1}
# A write that got 503 may take effect at any later time. One whose server died cannot outlive the restart.
NEVER_NS = 1 << 63


class Journal:
    """The requests of all buckets, one line each."""

    def __init__(self, path: str) -> None:
        self.lock, self.events = threading.Lock(), collections.defaultdict(list)
        last = 0
        if os.path.exists(path):
            with open(path) as lines:
                for number, bucket, *event in map(json.loads, lines):
                    self.events[bucket].append(Event(*event))
                    last = max(last, number)
        self.numbers = itertools.count(last + 1)
        self.file = open(path, "a", buffering=1)

    def append(self, number: int, bucket: str, event: Event) -> None:
        with self.lock:
            self.events[bucket].append(event)
            self.file.write(json.dumps([number, bucket, *event]) + "\n")

    def recent_ids(self, bucket: str) -> list[str]:
        """The null id and the ids of the last writes, so that clients meet at the newest versions."""
        with self.lock:
            ids = [e.answer["id"] for e in self.events[bucket] if e.answer and e.action in ("put", "delete")]
        return [NULL, *ids[-3:]]


def request_of(bucket: str, action: str, argument: Any) -> Request:
    key = f"/{bucket}/key"
    match action:
        case "put":
            return Request("PUT", key, body=data(argument))
        case "delete" | "delete_version" | "get":
            return Request("GET" if action == "get" else "DELETE", key, [("versionId", argument)] if argument else [])
        case "versioning":
            body = f"<VersioningConfiguration><Status>{argument}</Status></VersioningConfiguration>"
            return Request("PUT", f"/{bucket}", [("versioning", "")], body=body.encode())
        case _:
            return Request("GET", f"/{bucket}", [("versions", "")])


def parse_listing(body: bytes) -> dict[str, Any]:
    root = ElementTree.fromstring(body)
    objects, markers = root.findall("{*}Version"), root.findall("{*}DeleteMarker")
    return {
        "objects": [[v.findtext("{*}VersionId"), int(v.findtext("{*}Size"))] for v in objects],
        "markers": [v.findtext("{*}VersionId") for v in markers],
        "latest": [v.findtext("{*}VersionId") for v in objects + markers if v.findtext("{*}IsLatest") == "true"],
    }


def answer_of(action: str, response: Response) -> dict[str, Any] | None:
    """The response in the model's terms; `None` for 503."""
    version_id = response.headers.get("x-amz-version-id", NULL)
    is_marker = response.headers.get("x-amz-delete-marker") == "true"
    match action, response.status:
        case _, 503:
            return None
        case ("put", 200) | ("delete", 204):
            return {"id": version_id, "marker": is_marker}
        case "delete_version", 204:
            return {"marker": is_marker}
        case "versioning", 200:
            return {}
        case "get", 200:
            assert response.body == data(len(response.body)), f"version {version_id} has wrong bytes"
            return read_answer(Version(version_id, len(response.body)))
        case "get", 404 | 405:
            return read_answer(Version(version_id, None) if is_marker else None)
        case "list", 200:
            return parse_listing(response.body)
    raise AssertionError(f"{action}: {response}")


class Client:
    """One connection. It raises `OSError` when the server has died, and never reconnects."""

    def __init__(self, journal: Journal) -> None:
        self.journal, self.wire, self.chance = journal, Wire(HOST), random.Random()

    def send(self, request: Request) -> Response:
        request.host = HOST
        return self.wire.ask(request.sign(ROOT))

    def perform(self, number: int, bucket: str, action: str, argument: Any) -> dict[str, Any] | None:
        began_ns, answer, is_refused = time.monotonic_ns(), None, False
        try:
            answer = answer_of(action, self.send(request_of(bucket, action, argument)))
            is_refused = answer is None
        finally:
            ended_ns = NEVER_NS if is_refused else time.monotonic_ns()
            if answer is not None or action not in READS:
                self.journal.append(number, bucket, Event(action, argument, answer, began_ns, ended_ns))
        return answer

    def choose(self, number: int, bucket: str) -> tuple[str, Any]:
        [action] = self.chance.choices(list(WEIGHTS), list(WEIGHTS.values()))
        arguments = {
            # Inline, or on the drives.
            "put": [2 * number, 2 * number + 20 * KIB + 1],
            "delete_version": self.journal.recent_ids(bucket),
            "get": [None, None, *self.journal.recent_ids(bucket)],
            "versioning": ["Enabled", "Enabled", "Suspended"],
        }
        return action, self.chance.choice(arguments.get(action, [None]))

    def run(self) -> None:
        created = None
        for number in self.journal.numbers:
            bucket = f"history-{number // REQUESTS_PER_BUCKET}"
            while created != bucket:
                response = self.send(Request("PUT", f"/{bucket}"))
                assert response.status in (200, 409, 503), response
                created = bucket if response.status == 200 or response.code() == "BucketAlreadyOwnedByYou" else None
            self.perform(number, bucket, *self.choose(number, bucket))


def run(journal: Journal) -> None:
    with ThreadPoolExecutor(THREADS) as pool:
        for client in [pool.submit(run_or_exit, Client(journal)) for _ in range(THREADS)]:
            client.result()


def run_or_exit(client: Client) -> None:
    """Ends with the server. A wrong response ends the whole process, so that the test does not wait for the other clients."""
    try:
        client.run()
    except OSError:
        return
    except AssertionError as error:
        print(error, file=sys.stderr, flush=True)
        os._exit(1)


def check(journal: Journal) -> None:
    test_search()
    client = Client(journal)
    for bucket, events in journal.events.items():
        listing = client.perform(0, bucket, "list", None)
        for version_id, _ in listing["objects"]:
            assert client.perform(0, bucket, "get", version_id) is not None, f"{bucket}: {version_id} cannot be read"
        lines = "\n".join(map(str, sorted(events, key=lambda event: event.began_ns)))
        assert is_linearizable(events), f"no order explains the history of {bucket}:\n{lines}"
    answers = [event.answer for events in journal.events.values() for event in events]
    print(json.dumps({"answered": len(answers) - answers.count(None), "unanswered": answers.count(None)}))


if __name__ == "__main__":
    {"run": run, "check": check}[sys.argv[1]](Journal(sys.argv[2]))
