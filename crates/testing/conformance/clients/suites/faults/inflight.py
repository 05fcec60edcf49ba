"""Requests that are under way when the server is asked to end.

    inflight.py finish     they are finished, and answered as ever
    inflight.py stall      they never go on
    inflight.py left       puts, one after the other and many at once, until the server is gone
    inflight.py gone       those of them that are there are whole; removes them
    inflight.py check      what was answered is there
"""

import contextlib
import itertools
import os
import re
import signal
import socket
import sys
import time
from concurrent.futures import ThreadPoolExecutor

from harness.common import HOST, KIB, MIB, ROOT, data, request, signed
from harness.sigv4 import UNSIGNED, Wire

BUCKET = "inflight"
BODY = data(12 * MIB)


def half_put() -> Wire:
    wire = Wire(HOST)
    headers = {"content-length": str(len(BODY))}
    wire.send_head(request("PUT", f"/{BUCKET}/put", headers=headers).sign(ROOT, UNSIGNED))
    wire.send(BODY[: len(BODY) // 2])
    return wire


def half_get() -> Wire:
    wire = Wire(HOST)
    wire.socket.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 65536)
    wire.send_head(request("GET", f"/{BUCKET}/before").sign(ROOT))
    # The request is under way only once its answer has begun.
    assert wire.socket.recv(1, socket.MSG_PEEK)
    return wire


def ask_to_end() -> None:
    os.kill(int(os.environ["UC_SERVER_PID"]), signal.SIGTERM)
    time.sleep(0.5)


def begin() -> tuple[Wire, Wire, Wire]:
    assert signed("PUT", f"/{BUCKET}").status in (200, 409)
    assert signed("PUT", f"/{BUCKET}/before", body=BODY).status == 200
    idle = Wire(HOST)
    assert idle.ask(request("GET", f"/{BUCKET}").sign(ROOT)).status == 200
    return idle, half_put(), half_get()


def finish() -> None:
    _idle, putting, getting = begin()
    ask_to_end()
    putting.send(BODY[len(BODY) // 2 :])
    answer = putting.answer("PUT")
    assert answer.status == 200, answer
    got = getting.answer("GET")
    assert got.status == 200 and got.body == BODY, len(got.body)


def stall() -> None:
    _held = begin()
    ask_to_end()
    # Held open for as long as the server lives, and no longer.
    end = time.monotonic() + 120
    while os.path.exists(f"/proc/{os.environ['UC_SERVER_PID']}/fd") and time.monotonic() < end:
        try:
            os.listdir(f"/proc/{os.environ['UC_SERVER_PID']}/fd")
        except OSError:
            break
        if open(f"/proc/{os.environ['UC_SERVER_PID']}/stat", encoding="ascii").read().split()[2] == "Z":
            break
        time.sleep(0.1)


def left() -> None:
    assert signed("PUT", f"/{BUCKET}").status in (200, 409)
    held = half_put()

    def write(writer: int) -> None:
        with contextlib.suppress(OSError, ValueError), Wire(HOST) as wire:
            for n in itertools.count():
                key = f"/{BUCKET}/{writer}-{n}"
                answer = wire.ask(request("PUT", key, body=data(300 * KIB, writer)).sign(ROOT, UNSIGNED))
                assert answer.status == 200, answer

    with ThreadPoolExecutor(16) as writers:
        list(writers.map(write, range(16)))
    del held


def gone() -> None:
    answer = signed("GET", f"/{BUCKET}/put")
    assert answer.status == 404, answer
    removed = 0
    while keys := re.findall("<Key>(.*?)</Key>", signed("GET", f"/{BUCKET}").body.decode()):
        for key in keys:
            answer = signed("GET", f"/{BUCKET}/{key}")
            assert answer.status == 200 and answer.body == data(300 * KIB, int(key.split("-")[0])), key
            assert signed("DELETE", f"/{BUCKET}/{key}").status == 204, key
        removed += len(keys)
    print(f"{removed} had ended")


def check() -> None:
    for key in ("before", "put"):
        answer = signed("GET", f"/{BUCKET}/{key}")
        assert answer.status == 200 and answer.body == BODY, (key, answer.status)


if __name__ == "__main__":
    {"finish": finish, "stall": stall, "left": left, "gone": gone, "check": check}[sys.argv[1]]()
