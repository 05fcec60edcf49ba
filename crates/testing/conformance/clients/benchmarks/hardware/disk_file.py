"""Serves an image as one FUSE file that takes the time of a spinning disk. Arguments: IMAGE COUNTS MOUNT_POINT.

Each disk is a process with one thread, as it has one head. The process ends when its file is unmounted and closed.
"""

import mmap
import os
import sys
import time
from typing import Any

# Version 2 of the library would cut requests into pieces of 128 KiB.
os.environ["FUSE_LIBRARY_NAME"] = "fuse3"

import mfusepy
from benchmarks.hardware.disk_model import DiskCounts, DiskModel, DiskPacer


class DiskFile(mfusepy.Operations):
    use_ns = True

    def __init__(self, image: str, counts: str) -> None:
        self.image = os.open(image, os.O_RDWR)
        self.shared = mmap.mmap(os.open(counts, os.O_RDWR), DiskCounts.LAYOUT.size)
        self.model = DiskModel()
        self.pacer = DiskPacer()
        # The time spent copying the writes that are still in the model's cache. It counts towards their write-back.
        self.caching_s = 0.0

    def getattr(self, path: str, handle: Any = None) -> dict[str, int]:
        status = os.fstat(self.image)
        return {"st_mode": status.st_mode, "st_size": status.st_size, "st_nlink": 1}

    def open(self, path: str, handle: Any) -> int:
        # The kernel would otherwise answer reads from its cache of this file.
        handle.direct_io = 1
        return 0

    def read(self, path: str, length: int, offset: int, handle: Any) -> bytes:
        began = time.monotonic()
        data = os.pread(self.image, length, offset)
        self.pay(self.model.read(offset, length), time.monotonic() - began)
        return data

    def write(self, path: str, data: bytes, offset: int, handle: Any) -> int:
        began = time.monotonic()
        written = os.pwrite(self.image, data, offset)
        self.caching_s += time.monotonic() - began
        if cost_s := self.model.write(offset, written):
            self.pay_write_back(cost_s)
        return written

    def fsync(self, path: str, datasync: int, handle: Any) -> int:
        # The image is never synced, so that the real disk adds no time.
        self.pay_write_back(self.model.flush())
        return 0

    def pay_write_back(self, cost_s: float) -> None:
        self.pay(cost_s, self.caching_s)
        self.caching_s = 0

    def pay(self, cost_s: float, spent_s: float) -> None:
        DiskCounts.LAYOUT.pack_into(self.shared, 0, *self.model.counts.fields())
        if pause_s := self.pacer.pause_after(cost_s, spent_s):
            began = time.monotonic()
            time.sleep(pause_s)
            self.pacer.credit(time.monotonic() - began)


if __name__ == "__main__":
    image, counts, mount_point = sys.argv[1:]
    mfusepy.FUSE(DiskFile(image, counts), mount_point, raw_fi=True, foreground=True, nothreads=True, fsname="spindle")
