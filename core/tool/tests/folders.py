"""What the tests of `run --files` share."""

import hashlib
import os
import stat
from pathlib import Path

from deployments import Deployment, Member, until_equal

OPTIONS = ("--database", "data/", "--files", "data")
KEPT = ".kept.quorumlite"


def describe(folder: Path) -> dict[str, tuple[object, ...]]:
    """The type, mode, time and content of all in `folder` but the databases and our own files."""
    found: dict[str, tuple[object, ...]] = {}
    for parent, folders, names in os.walk(folder):
        folders[:] = [name for name in folders if not name.endswith(".quorumlite")]
        for name in [*folders, *names]:
            path = Path(parent, name)
            if ".db" in name or name.endswith(".quorumlite") or name == "lost+found":
                continue
            try:
                status = path.lstat()
                content = None
                if stat.S_ISLNK(status.st_mode):
                    content = os.readlink(path)
                elif stat.S_ISREG(status.st_mode):
                    content = hashlib.sha256(path.read_bytes()).hexdigest()[:16]
            except FileNotFoundError:
                continue
            key = str(path.relative_to(folder))
            found[key] = (stat.filemode(status.st_mode), status.st_mtime_ns, content)
    return found


def until_mirrored(deployment: Deployment, folder: str = "data") -> None:
    """Wait until the standbys have the files of the active machine."""

    def differences(standby: Member) -> object:
        expected = describe(deployment.active.folder / folder).items()
        return sorted(expected ^ describe(standby.folder / folder).items(), key=str)

    for standby in deployment.standbys:
        until_equal(lambda: differences(standby), [], standby)  # noqa: B023


def kept(member: Member, folder: str = "data") -> dict[str, bytes]:
    """The files that `member` has set aside, by their original paths."""
    runs = (member.folder / folder / KEPT).glob("*")
    files = ((run, path) for run in runs for path in run.rglob("*") if path.is_file())
    return {str(path.relative_to(run)): path.read_bytes() for run, path in files}


def fail_over(deployment: Deployment) -> Member:
    """Kill the active machine, and return its successor."""
    deployment.active.kill()
    return deployment.find_active()
