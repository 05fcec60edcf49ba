"""An HTTP proxy between a sender and its target. It can be cut, lose answers, and refuse as other servers do."""

import contextlib
import dataclasses
import io
import socket
import socketserver
import threading
import urllib.parse
from collections.abc import Callable, Iterator
from typing import NamedTuple

from harness import sigv4

from .connections import connection
from .site import Site


@dataclasses.dataclass(frozen=True)
class Message:
    method: str
    key: str
    query: str
    raw: bytes


class Refusal(NamedTuple):
    status: int
    code: str
    applies: Callable[[Message], bool]


class Line(socketserver.ThreadingTCPServer):
    daemon_threads = True
    request_queue_size = 256

    def __init__(self, target: Site) -> None:
        super().__init__(("127.0.0.1", 0), socketserver.BaseRequestHandler)
        self.target = target
        self.url = f"http://127.0.0.1:{self.server_address[1]}"
        self.is_cut = False
        # The target carries out this many further writes whose answers never arrive.
        self.answers_to_lose = 0
        self.refusals: list[Refusal] = []
        self.written_keys: set[str] = set()
        # Reads wait while this is clear, so that the probes and retries of a resting round cost no processor time.
        self.awake = threading.Event()
        self.awake.set()
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def heal(self) -> None:
        self.is_cut = False

    def close(self) -> None:
        self.awake.set()
        self.shutdown()
        self.server_close()

    @contextlib.contextmanager
    def refusing(self, refusal: Refusal) -> Iterator[None]:
        former = self.refusals
        self.refusals = [*former, refusal]
        yield
        self.refusals = former

    def finish_request(self, request: socket.socket, client_address: object) -> None:
        with contextlib.suppress(OSError), request.makefile("rb") as reader:
            while (message := read_message(reader)) and (answer := self._answer(message)):
                request.sendall(encode_answer(answer, message.method))

    def _answer(self, message: Message) -> sigv4.Response | None:
        """`None` ends the connection."""
        is_read = message.method in ("GET", "HEAD")
        if is_read:
            self.awake.wait()
        host = self.target.host
        if self.is_cut or not host:
            return None
        for refusal in self.refusals:
            if refusal.applies(message):
                body = f"<Error><Code>{refusal.code}</Code><Message>The line refuses this.</Message></Error>"
                return sigv4.Response(refusal.status, {"content-type": "application/xml"}, body.encode())
        with connection(host) as wire:
            # The target may refuse before the end of the body.
            with contextlib.suppress(ConnectionError):
                wire.send(message.raw)
            answer = wire.answer(message.method)
            if not is_read and answer.status >= 300:
                wire.close()
        if not is_read:
            self.written_keys.add(message.key)
            if self.answers_to_lose > 0:
                self.answers_to_lose -= 1
                return None
        return answer


def read_message(reader: io.BufferedReader) -> Message | None:
    lines = []
    body_bytes = 0
    while (line := reader.readline()) != b"\r\n":
        if not line.endswith(b"\n"):
            return None
        lines.append(line)
        name, _, value = line.partition(b":")
        if name.lower() == b"content-length":
            body_bytes = int(value)
    body = reader.read(body_bytes)
    if len(body) < body_bytes:
        return None
    method, target, _ = lines[0].decode().split()
    path, _, query = target.partition("?")
    key = urllib.parse.unquote(path[1:].partition("/")[2])
    return Message(method, key, query, b"".join([*lines, b"\r\n", body]))


def encode_answer(answer: sigv4.Response, method: str) -> bytes:
    headers = {name: value for name, value in answer.headers.items() if name != "transfer-encoding"}
    body = b""
    if method != "HEAD":
        body = answer.body
        headers["content-length"] = str(len(body))
    lines = [f"HTTP/1.1 {answer.status} X", *(f"{name}: {value}" for name, value in headers.items())]
    return "\r\n".join(lines).encode("latin-1") + b"\r\n\r\n" + body
