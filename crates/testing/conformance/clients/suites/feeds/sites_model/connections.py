"""Reuses connections, because opening one costs both ends as much as a small request."""

import contextlib
import threading
import time
from collections.abc import Callable, Iterator

from harness import sigv4

# Far below the time after which a server closes an idle connection.
IDLE_MAX_S = 1


class IdleConnections(threading.local):
    def __init__(self) -> None:
        self.by_host: dict[str, tuple[sigv4.Wire, float]] = {}


IDLE = IdleConnections()


@contextlib.contextmanager
def connection(host: str, connect: Callable[[str], sigv4.Wire] = sigv4.Wire) -> Iterator[sigv4.Wire]:
    """A connection of this thread. It serves again unless the caller closes it or fails."""
    wire, used_at = IDLE.by_host.pop(host, (None, 0))
    now = time.monotonic()
    if not wire or wire.reader.closed or now - used_at > IDLE_MAX_S:
        wire = connect(host)
    yield wire
    IDLE.by_host[host] = (wire, now)
