"""File systems of a test's own, which can be small or lose power. They need root on Linux."""

import contextlib
import os
import struct
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

from machines import eventually
from skips import skip_without

EXT4_IOC_SHUTDOWN = 0x8004587D
EXT4_GOING_FLAGS_NOLOGFLUSH = 2


def succeeds(*command: str | Path) -> bool:
    try:
        return subprocess.run(command, capture_output=True, check=False).returncode == 0
    except FileNotFoundError:
        return False


@contextlib.contextmanager
def small_disk(folder: Path, megabytes: int) -> Iterator[None]:
    """Mount a tmpfs on `folder`, or skip the test."""
    if not succeeds("mount", "-t", "tmpfs", "-o", f"size={megabytes}m", "tmpfs", folder):
        skip_without("the right to mount a file system")
    try:
        yield
    finally:
        subprocess.run(["umount", "--lazy", folder], check=True)


class LoopDisk:
    """An ext4 file system in a file beside its mount point."""

    def __init__(self, folder: Path) -> None:
        self.folder = folder
        self.image = folder.with_suffix(".img")

    def create(self) -> bool:
        """Return whether this user could mount it."""
        self.folder.mkdir()
        return (
            sys.platform == "linux"
            and succeeds("mkfs.ext4", "-q", "-E", "lazy_journal_init=1", self.image, "2G")
            and self._mount()
        )

    def sync(self) -> None:
        assert succeeds("sync", "--file-system", self.folder)

    def cut_power(self) -> None:
        """Lose what has not reached the disk, and mount it again. Kill its users first."""
        import fcntl  # Windows has no such module.

        descriptor = os.open(self.folder, os.O_RDONLY)
        try:
            fcntl.ioctl(
                descriptor, EXT4_IOC_SHUTDOWN, struct.pack("I", EXT4_GOING_FLAGS_NOLOGFLUSH)
            )
        finally:
            os.close(descriptor)
        eventually(lambda: succeeds("umount", self.folder))
        assert self._mount()

    def unmount(self) -> None:
        succeeds("umount", "--lazy", self.folder)

    def _mount(self) -> bool:
        # `mount -o loop` would reuse the file system that was shut down, if a mount namespace that
        # another program has created meanwhile still has it.
        attach = ["losetup", "--find", "--show", str(self.image)]
        device = subprocess.run(attach, capture_output=True, text=True, check=False).stdout.strip()
        if not device:
            return False
        is_mounted = succeeds("mount", "-o", "noatime,noinit_itable", device, self.folder)
        # This takes effect when the device is unmounted.
        succeeds("losetup", "--detach", device)
        return is_mounted
