"""The cost of each request to a spinning disk with one head. The model moves no data and reads no clock."""

from __future__ import annotations

import dataclasses
import struct

SEEK_S = 0.008
# The drive writes its cache in the order of the offsets, so these seeks are short.
SORTED_SEEK_S = 0.004
FLUSH_S = 0.004
BYTES_PER_S = 200e6
# The drive keeps this much of what has passed the head.
TRACK_BYTES = 512 << 10
# The drive reads over a gap of up to this length instead of seeking.
GAP_BYTES = 1 << 20
CACHE_BYTES = 32 << 20
CACHE_WRITES = 4096


@dataclasses.dataclass
class DiskCounts:
    """The work of one disk, or of several."""

    read_seeks: int = 0
    write_seeks: int = 0
    flushes: int = 0
    read_bytes: int = 0

    LAYOUT = struct.Struct("4q")

    def fields(self) -> tuple[int, ...]:
        return self.read_seeks, self.write_seeks, self.flushes, self.read_bytes

    def __add__(self, other: DiskCounts) -> DiskCounts:
        return DiskCounts(*(mine + theirs for mine, theirs in zip(self.fields(), other.fields())))

    def __sub__(self, other: DiskCounts) -> DiskCounts:
        return DiskCounts(*(mine - theirs for mine, theirs in zip(self.fields(), other.fields())))


class DiskModel:
    """Serves requests in the order of their arrival. Each method returns the seconds that its request takes."""

    def __init__(self) -> None:
        self.counts = DiskCounts()
        self.head = 0
        self.cached: list[range] = []
        self.cached_bytes = 0

    def read(self, offset: int, length: int) -> float:
        gap = offset - self.head
        self.head = offset + length
        self.counts.read_bytes += length
        if -TRACK_BYTES <= gap <= GAP_BYTES:
            return (max(gap, 0) + length) / BYTES_PER_S
        self.counts.read_seeks += 1
        return SEEK_S + length / BYTES_PER_S

    def write(self, offset: int, length: int) -> float:
        self.cached.append(range(offset, offset + length))
        self.cached_bytes += length
        is_full = self.cached_bytes > CACHE_BYTES or len(self.cached) == CACHE_WRITES
        return self.write_back() if is_full else 0

    def flush(self) -> float:
        if not self.cached:
            return 0
        self.counts.flushes += 1
        return self.write_back() + FLUSH_S

    def write_back(self) -> float:
        seconds = self.cached_bytes / BYTES_PER_S
        for extent in sorted(self.cached, key=lambda extent: extent.start):
            if abs(extent.start - self.head) > TRACK_BYTES:
                self.counts.write_seeks += 1
                seconds += SORTED_SEEK_S
            self.head = extent.stop
        self.cached = []
        self.cached_bytes = 0
        return seconds


class DiskPacer:
    """Turns the model's times into pauses, so that the simulator's own time is a part of them and not an addition."""

    # A late wake-up shortens the next pauses by at most this much. More credit would let a disk burst after a stall.
    CREDIT_MAX_S = 0.002
    # Shorter pauses add up first, because the kernel cannot keep them.
    PAUSE_MIN_S = 0.001

    def __init__(self) -> None:
        self.owed_s = 0.0

    def pause_after(self, cost_s: float, spent_s: float) -> float:
        """The pause after a request that costs `cost_s` in the model, and whose copying has taken `spent_s`."""
        self.owed_s += cost_s
        self.credit(spent_s)
        return self.owed_s if self.owed_s >= self.PAUSE_MIN_S else 0

    def credit(self, spent_s: float) -> None:
        self.owed_s = max(self.owed_s - spent_s, -self.CREDIT_MAX_S)
