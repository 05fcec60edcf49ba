"""The pace of background clients: full while a test injects a fault or counts their requests, and slow while it waits for timeouts.

`Scratch::hurry` sets the modification time of the file `hurry` to the end of the full pace. `make soak` always has the full pace.
"""

import os
import time

from harness.common import SOAK

SLOWDOWN = 3
# Slow clients all rest during the same half of each period. The server then sees a quiet time, and stops throttling its workers.
PERIOD_S = 3


def is_hurried() -> bool:
    try:
        return SOAK or os.stat("hurry").st_mtime > time.time()
    except FileNotFoundError:
        return False


def pause(seconds: float) -> None:
    """Sleeps between two requests: this long at the full pace, otherwise SLOWDOWN times as long and until the end of a rest."""
    for _ in range(SLOWDOWN):
        time.sleep(seconds)
        if is_hurried():
            return
    while time.monotonic() % PERIOD_S < PERIOD_S / 2 and not is_hurried():
        time.sleep(0.05)
