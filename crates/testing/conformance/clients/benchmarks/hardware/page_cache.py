"""Moves the contents of a server's files into the page cache, or out of it. Other files of the host stay as they are."""

import contextlib
import os
from collections.abc import Iterable, Iterator
from pathlib import Path

from harness.common import MIB


def files_in(drives: Iterable[Path]) -> Iterator[Path]:
    """Omits the server's sockets."""
    paths = (Path(folder, name) for drive in drives for folder, _, names in os.walk(drive) for name in names)
    return filter(Path.is_file, paths)


def evict(drives: Iterable[Path]) -> None:
    """Inodes and directories stay cached. No page of an object is dirty, because the servers sync them."""
    for path in files_in(drives):
        # The server deletes files meanwhile.
        with contextlib.suppress(FileNotFoundError), path.open("rb") as file:
            os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)


def preload(drives: Iterable[Path]) -> None:
    """Reads the files, because direct writes bypass the page cache."""
    for path in files_in(drives):
        with contextlib.suppress(FileNotFoundError), path.open("rb") as file:
            while file.read(MIB):
                pass
