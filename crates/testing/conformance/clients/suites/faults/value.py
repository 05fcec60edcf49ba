"""One small object, on a connection of its own each time; tells what came of it.

    value.py put TEXT      writes it
    value.py get           reads it
"""

import json
import sys

from harness.common import HOST, ROOT, request
from harness.sigv4 import Response, Wire

BUCKET = "value"


def ask(method: str, path: str, body: bytes = b"") -> Response:
    with Wire(HOST, timeout_s=60) as wire:
        return wire.ask(request(method, path, body=body).sign(ROOT))


if __name__ == "__main__":
    if sys.argv[1] == "put":
        answer = ask("PUT", f"/{BUCKET}/one", sys.argv[2].encode())
        if answer.status == 404:
            ask("PUT", f"/{BUCKET}")
            answer = ask("PUT", f"/{BUCKET}/one", sys.argv[2].encode())
        print(json.dumps({"status": answer.status}))
    else:
        answer = ask("GET", f"/{BUCKET}/one")
        print(json.dumps({"status": answer.status, "body": answer.body.decode("utf-8", "replace")[:200]}))
