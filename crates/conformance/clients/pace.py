"""The pace of background clients: full while a test injects a fault or counts their requests, and slow while it waits for timeouts.

`Scratch::hurry` sets the modification time of the file `hurry` to the end of the full pace. `make soak` always has the full pace.
"""

import os
import time

from common import SOAK

SLOWDOWN = 6


def is_hurried() -> bool:
    try:
        return SOAK or os.stat("hurry").st_mtime > time.time()
    except FileNotFoundError:
        return False


def pause(seconds: float) -> None:
    """Sleeps between two requests: this long at the full pace, otherwise up to SLOWDOWN times as long."""
    for _ in range(SLOWDOWN):
        time.sleep(seconds)
        if is_hurried():
            return
