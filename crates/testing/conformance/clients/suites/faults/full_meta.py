"""Metadata that fills up its file system: writes are refused, deletes are not, and then writes are taken again.

    full_meta.py JOURNAL fill      small objects, whose bodies are metadata, until they are refused
    full_meta.py JOURNAL refused   new objects and overwrites are refused; reads are answered
    full_meta.py JOURNAL empty     deletes all but a few: each delete is taken
    full_meta.py JOURNAL written   waits until writes are taken again; what was kept reads back
"""

import json
import random
import sys
import time
from concurrent.futures import ThreadPoolExecutor

from harness.common import HOST, ROOT, boto, request
from harness.sigv4 import UNSIGNED, Response, Wire

BUCKET, CLIENTS = "small", 8
# The largest body that is metadata (`INLINE_MAX_BYTES`). A larger one goes to the drives, and fills nothing here.
BYTES = 1024
REFILLS_MAX = 10
# User metadata near its limit makes each record three times as large, so that fewer requests fill the store.
PADDING = {"x-amz-meta-padding": random.Random(0).randbytes(1000).hex()}
RECORD_BYTES = BYTES + sum(map(len, PADDING.values()))


def body(number: int) -> bytes:
    return random.Random(number).randbytes(BYTES)


def put(wire: Wire, number: int) -> Response:
    return wire.ask(request("PUT", f"/{BUCKET}/{number:08}", (), PADDING, body(number)).sign(ROOT, UNSIGNED))


def is_full(answer: Response) -> bool:
    return answer.status == 507 and answer.code() == "XMinioStorageFull"


def fill_once(first: int) -> list[int]:
    """Writes from this number on until each client is refused."""

    def write(client: int) -> list[int]:
        written = []
        with Wire(HOST, timeout_s=120) as wire:
            for number in range(first + client, first + 1_000_000, CLIENTS):
                answer = put(wire, number)
                if answer.status != 200:
                    assert is_full(answer), answer
                    return written
                written.append(number)
        raise AssertionError("it is never full")

    with ThreadPoolExecutor(CLIENTS) as clients:
        return [number for written in clients.map(write, range(CLIENTS)) for number in written]


def fill() -> list[int]:
    """Until writes stay refused: merging what was written gives some room back."""
    boto().create_bucket(Bucket=BUCKET)
    written = fill_once(0)
    while True:
        time.sleep(3)
        more = fill_once(max(written) + 1)
        written += more
        if not more:
            return sorted(written)


def refused(written: list[int]) -> list[int]:
    """A late merge can give room back at any time. Then the store is filled again, and must refuse both kinds of write."""
    for _ in range(REFILLS_MAX):
        new = max(written) + 1
        with Wire(HOST, timeout_s=120) as wire:
            answers = [put(wire, written[0]), put(wire, new)]
        assert all(answer.status == 200 or is_full(answer) for answer in answers), answers
        if all(map(is_full, answers)):
            check(written[:20])
            return sorted(written)
        written += ([new] if answers[1].status == 200 else []) + fill_once(new + 1)
    raise AssertionError(f"a full store takes an overwrite or a new object: {answers}")


def check(written: list[int]) -> None:
    client = boto()
    for number in written:
        assert client.get_object(Bucket=BUCKET, Key=f"{number:08}")["Body"].read() == body(number), number


def empty(written: list[int]) -> list[int]:
    kept, gone = written[::100], [number for at, number in enumerate(written) if at % 100]
    client = boto()

    def delete(part: list[int]) -> None:
        keys = [{"Key": f"{number:08}"} for number in part]
        answer = client.delete_objects(Bucket=BUCKET, Delete={"Objects": keys, "Quiet": True})
        assert not answer.get("Errors"), answer["Errors"][:3]

    with ThreadPoolExecutor(CLIENTS) as clients:
        list(clients.map(delete, (gone[at : at + 500] for at in range(0, len(gone), 500))))
    return kept


def written_again(written: list[int]) -> None:
    end = time.monotonic() + 120
    with Wire(HOST, timeout_s=120) as wire:
        while (answer := put(wire, written[0])).status != 200:
            assert is_full(answer), answer
            assert time.monotonic() < end, "deletes have not given the room back"
            time.sleep(0.2)
    check(written)


def main() -> None:
    path, step = sys.argv[1:]
    if step == "fill":
        written = fill()
    else:
        with open(path, encoding="ascii") as file:
            written = json.load(file)
        written = {"refused": refused, "empty": empty, "written": written_again}[step](written) or written
    with open(path, "w", encoding="ascii") as file:
        json.dump(written, file)
    print(json.dumps({"objects": len(written), "bytes": len(written) * RECORD_BYTES}))


if __name__ == "__main__":
    main()
