"""Runs the commands of a new user, on this machine or in a chroot."""

import contextlib
import os
import shutil
import signal
import subprocess
import tempfile
from pathlib import Path

from project import PackagingError


class Machine:
    """An empty home directory with the release in `dist`, inside the chroot `root` if given."""

    def __init__(self, dist, root=None, env=None):
        self.root = root
        self.home = Path(tempfile.mkdtemp(prefix="quorumlite-home-", dir=root and root / "tmp"))
        shutil.copytree(dist, self.home / "dist")
        inside = Path("/", self.home.relative_to(root)) if root else self.home
        bare = {"PATH": "/usr/local/bin:/usr/bin:/bin", "HOME": str(inside), "LANG": "C.UTF-8"}
        outer = ("npm_", "PIP_", "MAKE", "MFLAGS", "VIRTUAL_ENV")
        ours = {name: value for name, value in os.environ.items() if not name.startswith(outer)}
        self.env = (bare if root else ours) | (env or {})
        self.inside = inside

    def __enter__(self):
        return self

    def __exit__(self, *_):
        shutil.rmtree(self.home)

    def start(self, script):
        """Starts `script` in the home directory, in its own process group."""
        command = ["sh", "-ec", f"cd '{self.inside}'\n{script}"]
        if self.root:
            # The mount ends with the command.
            enter = 'mount -t proc proc "$0/proc" && exec /usr/sbin/chroot "$0" "$@"'
            command = ["unshare", "--mount", "sh", "-c", enter, str(self.root), *command]
        return subprocess.Popen(
            command,
            env=self.env,
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            start_new_session=True,
        )

    def run(self, script, seconds=600):
        """Runs `script`, which must succeed, and returns its output."""
        shell = self.start(script)
        try:
            printed, _ = shell.communicate(timeout=seconds)
        except subprocess.TimeoutExpired:
            raise PackagingError(f"timed out after {seconds} s:\n{script}") from None
        finally:
            kill(shell)
        if shell.returncode != 0:
            raise PackagingError(f"{script}\nended with status {shell.returncode}:\n{printed}")
        return printed


def kill(shell):
    # macOS answers with a PermissionError for a group whose processes have ended.
    with contextlib.suppress(ProcessLookupError, PermissionError):
        if os.name == "nt":
            shell.kill()
        else:
            os.killpg(shell.pid, signal.SIGKILL)
    shell.wait()
