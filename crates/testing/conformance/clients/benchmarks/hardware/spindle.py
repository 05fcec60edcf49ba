"""XFS on a loop device on the FUSE file of a simulated spinning disk.

Each layer is detached as soon as the next one holds it, so the kernel removes all of them when XFS is unmounted. A
shell does that when its input closes, and therefore also after this process was killed.
"""

import contextlib
import ctypes.util
import importlib.util
import os
import shutil
import subprocess
import sys
from collections.abc import Iterable
from pathlib import Path

from benchmarks.hardware.disk_model import DiskCounts
from harness.common import GIB
from harness.feeds import LIMIT_S, wait_for

# The image is sparse.
IMAGE_BYTES = 64 * GIB
# A fill or a fork takes long at a large scale.
COMMAND_LIMIT_S = 3600
PACKAGES = {"mkfs.xfs": "xfsprogs", "losetup": "mount", "mount": "mount"}
# The server may still have files open, so the unmount is lazy. The FUSE file is left only by a failed start.
UNMOUNT = 'read -r _; umount --lazy "$1"; umount --lazy "$2"'


def missing_for_spindles() -> list[str]:
    """Names each thing that this machine lacks, and how to get it."""
    missing = [f"{tool} (apt-get install {package})" for tool, package in PACKAGES.items() if not shutil.which(tool)]
    if os.geteuid() != 0:
        missing.append("root (build first, then run this as root with --binary)")
    if not ctypes.util.find_library("fuse3"):
        missing.append("libfuse 3 (apt-get install fuse3)")
    if not importlib.util.find_spec("mfusepy"):
        missing.append("mfusepy (cargo xtask setup)")
    for device, module in [("/dev/fuse", "fuse"), ("/dev/loop-control", "loop")]:
        if not os.path.exists(device):
            missing.append(f"{device} (modprobe {module}, or a privileged container)")
    return missing


def output_of(*command: str | Path) -> str:
    done = subprocess.run(command, text=True, capture_output=True, timeout=COMMAND_LIMIT_S, check=False)
    assert done.returncode == 0, f"{' '.join(map(str, command))}: {done.stderr}"
    return done.stdout.strip()


class Spindle:
    """An empty file system at `mount_point`, until `stack` closes."""

    def __init__(self, stack: contextlib.ExitStack, folder: Path) -> None:
        self.mount_point = folder / "mount"
        self.mount_point.mkdir(parents=True)
        self.counts_file = folder / "counts"
        self.counts_file.write_bytes(bytes(DiskCounts.LAYOUT.size))
        image = folder / "image"
        image.touch()
        os.truncate(image, IMAGE_BYTES)
        file = folder / "file"
        file.touch()

        # Both have their own session, because Ctrl-C must not end them under a mounted file system.
        command = [sys.executable, "-B", "-m", "benchmarks.hardware.disk_file", image, self.counts_file, file]
        log = folder / "log"
        with log.open("wb") as errors:
            disk = subprocess.Popen(command, stdin=subprocess.DEVNULL, stderr=errors, start_new_session=True)
        stack.callback(disk.wait, LIMIT_S)
        command = ["sh", "-c", UNMOUNT, "sh", self.mount_point, file]
        guard = subprocess.Popen(command, stdin=subprocess.PIPE, stderr=subprocess.DEVNULL, start_new_session=True)
        stack.callback(guard.communicate, timeout=LIMIT_S)
        try:
            wait_for(lambda: disk.poll() is not None or file.stat().st_size, "the FUSE file")
        except BaseException:
            # It would mount its file after the guard has ended.
            disk.terminate()
            raise
        assert disk.poll() is None, f"the FUSE file cannot be mounted:\n{log.read_text()}"

        self.device = output_of("losetup", "--find", "--show", "--direct-io=on", file)
        # While the device is open, `--detach` only marks it to be detached at its last close.
        stack.enter_context(open(self.device, "rb"))
        output_of("losetup", "--detach", self.device)
        output_of("umount", "--lazy", file)
        # Programs that adapt to spinning disks read this.
        Path("/sys/block", Path(self.device).name, "queue/rotational").write_text("1")
        output_of("mkfs.xfs", "-q", "-K", self.device)
        self.mount()

    def mount(self) -> None:
        output_of("mount", "-t", "xfs", "-o", "noatime", self.device, self.mount_point)

    def remount(self) -> None:
        """Drops the cached inodes and directories too, as a reboot does."""
        output_of("umount", self.mount_point)
        self.mount()

    def counts(self) -> DiskCounts:
        return DiskCounts(*DiskCounts.LAYOUT.unpack(self.counts_file.read_bytes()))


def counts_of(spindles: Iterable[Spindle]) -> DiskCounts:
    return sum((spindle.counts() for spindle in spindles), DiskCounts())
