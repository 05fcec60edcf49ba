"""Waits for a condition, and reports why it did not hold."""

import os
import time
from collections.abc import Callable
from typing import TypeVar

PATIENCE_S = float(os.environ.get("UC_PATIENCE_S", 180))

T = TypeVar("T")


class NotYet(Exception):
    """A condition that `eventually` waits for does not hold."""


def expect(holds: object, otherwise: object) -> None:
    if not holds:
        raise NotYet(otherwise)


def eventually(attempt: Callable[[], T]) -> T:
    began = time.monotonic()
    while True:
        try:
            return attempt()
        except NotYet as reason:
            waited = time.monotonic() - began
            if waited > PATIENCE_S:
                raise AssertionError(f"after {waited:.0f} s: {reason}") from None
            time.sleep(min(0.05 + waited / 5, 1))
