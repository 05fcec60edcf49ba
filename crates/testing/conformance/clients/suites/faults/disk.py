"""What happens to disks: done to the ext4 file systems at some paths.

    disk.py fail PATH...     every call fails with EIO until it is mounted anew, and what was not synced is lost
    disk.py fill PATH...     a file of somebody else's takes all room that is left
    disk.py free PATH...     that file goes
"""

import errno
import fcntl
import os
import struct
import sys

FS_IOC_SHUTDOWN = 0x8004587D
WITHOUT_FLUSH = 2
SOMEBODYS = "somebodys-film.mkv"


def fail(path: str) -> None:
    folder = os.open(path, os.O_RDONLY | os.O_DIRECTORY)
    fcntl.ioctl(folder, FS_IOC_SHUTDOWN, struct.pack("I", WITHOUT_FLUSH))
    try:
        with open(os.path.join(path, SOMEBODYS), "w", encoding="ascii"):
            pass
    except OSError as error:
        assert error.errno == errno.EIO, error
    else:
        sys.exit("it does not fail")


def fill(path: str) -> None:
    with open(os.path.join(path, SOMEBODYS), "wb", buffering=0) as file:
        size, piece = 0, 64 << 20
        while piece >= 4096:
            try:
                os.posix_fallocate(file.fileno(), size, piece)
                size += piece
            except OSError as error:
                assert error.errno == errno.ENOSPC, error
                piece //= 2
    print(f"{size} bytes were left")


def free(path: str) -> None:
    os.remove(os.path.join(path, SOMEBODYS))


if __name__ == "__main__":
    for each in sys.argv[2:]:
        {"fail": fail, "fill": fill, "free": free}[sys.argv[1]](each)
