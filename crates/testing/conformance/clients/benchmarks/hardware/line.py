"""A line between machines that delays each byte. It loses nothing, and has no limit on its bandwidth."""

import contextlib
import queue
import socket
import threading
import time

from harness.feeds import Line


class DelayedLine(Line):
    """Delays each direction by half of `round_trip_s`."""

    round_trip_s = 0.0

    def pump(self, source: socket.socket, sink: socket.socket) -> None:
        # A second thread waits, so that the delays of consecutive pieces overlap.
        under_way: queue.SimpleQueue[tuple[float, bytes] | None] = queue.SimpleQueue()
        threading.Thread(target=self.deliver, args=(under_way, sink), daemon=True).start()
        with contextlib.suppress(OSError):
            while piece := source.recv(1 << 16):
                under_way.put((time.monotonic() + self.round_trip_s / 2, piece))
        under_way.put(None)

    def deliver(self, under_way: queue.SimpleQueue[tuple[float, bytes] | None], sink: socket.socket) -> None:
        with contextlib.suppress(OSError):
            while next_piece := under_way.get():
                due, piece = next_piece
                time.sleep(max(0, due - time.monotonic()))
                sink.sendall(piece)
        with contextlib.suppress(OSError):
            sink.shutdown(socket.SHUT_RDWR)
