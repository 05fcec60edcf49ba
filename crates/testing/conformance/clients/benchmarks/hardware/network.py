"""A private network for a cluster of MinIO, which refuses loopback addresses for its machines in a container."""

import ctypes
import os

from benchmarks.hardware.spindle import output_of

LOOPBACK = "127.0.0.1"
# It exists only after `isolate`, on the loopback interface.
PRIVATE_ADDRESS = "10.0.0.1"
CLONE_NEWNET = 0x40000000


def isolate() -> None:
    """Moves this thread, and all that it starts later, into an empty network namespace. The host's stays as it is."""
    if ctypes.CDLL(None, use_errno=True).unshare(CLONE_NEWNET) != 0:
        raise OSError(f"cannot create a network namespace: {os.strerror(ctypes.get_errno())}")
    output_of("ip", "link", "set", "lo", "up")
    output_of("ip", "address", "add", f"{PRIVATE_ADDRESS}/32", "dev", "lo")
