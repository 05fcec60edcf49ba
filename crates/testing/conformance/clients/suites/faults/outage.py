"""A few objects, before and after something happened.

    outage.py fill        writes them
    outage.py back        they are there as they were, and others are taken
    outage.py keyless WHY while their key cannot be had: reads and writes get 503 with this reason
    outage.py unverified  while the keyring is missing: a recorded key gets 503, and is not called unknown
    outage.py gone SECONDS
                          while the metadata is gone: everything waits so long at least, and hears 503 and why; nothing
                          is answered, whole or stale
"""

import concurrent.futures
import json
import sys
import time

from harness.common import HOST, ROOT, data, request
from harness.sigv4 import UNSIGNED, Response, Wire

BUCKET, KEY = "outage", "kept"
SMALL, LARGE = data(5_000, 1), data(300_000, 2)


def ask(method: str, key: str = "", content: bytes = b"") -> Response:
    path = f"/{BUCKET}/{key}" if key else f"/{BUCKET}"
    with Wire(HOST, timeout_s=120) as wire:
        return wire.ask(request(method, path, (), {}, content).sign(ROOT, UNSIGNED))


def must(answer: Response, *statuses: int) -> Response:
    assert answer.status in (statuses or (200,)), answer
    return answer


def fill() -> None:
    must(ask("PUT"))
    must(ask("PUT", KEY, SMALL))
    must(ask("PUT", KEY + "-large", LARGE))


def back() -> None:
    assert must(ask("GET", KEY)).body == SMALL
    assert must(ask("GET", KEY + "-large")).body == LARGE
    must(ask("PUT", "later", SMALL))
    assert must(ask("GET", "later")).body == SMALL


def keyless(reason: str) -> None:
    for answer in [ask("GET", KEY), ask("GET", KEY + "-large"), ask("PUT", "refused", SMALL)]:
        assert reason.encode() in must(answer, 503).body, answer
    must(ask("GET", "refused"), 404)


def unverified() -> None:
    assert b"cannot verify this key" in must(ask("GET"), 503).body


def gone(least_s: str) -> None:
    # Nothing of what is kept is written to: nobody can say whether these come to something later.
    asked = [("GET", KEY), ("HEAD", KEY), ("GET", KEY + "-large"), ("GET", "never-written"), ("GET", "")]
    asked += [("PUT", "unsure", SMALL), ("PUT", "unsure-large", LARGE), ("DELETE", "unsure-too")]

    def refused(request_: tuple[str, str] | tuple[str, str, bytes]) -> float:
        begin = time.monotonic()
        answer = ask(*request_)
        waited_s = time.monotonic() - begin
        assert answer.status == 503, f"{request_[:2]}: {answer}"
        if request_[0] != "HEAD":
            assert answer.code() in ("ServiceUnavailable", "SlowDown") and b"<Message>" in answer.body, answer
        assert waited_s >= float(least_s), f"{request_[:2]} waited {waited_s} s only: {answer}"
        return waited_s

    with concurrent.futures.ThreadPoolExecutor(len(asked)) as pool:
        print(f"waited {sorted(pool.map(refused, asked))} s")


if __name__ == "__main__":
    {"fill": fill, "back": back, "keyless": keyless, "unverified": unverified, "gone": gone}[sys.argv[1]](*sys.argv[2:])
    print(json.dumps({"done": sys.argv[1]}))
