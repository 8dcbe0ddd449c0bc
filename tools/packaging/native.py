"""The native code of one target: its libraries, its wheels and the tool."""

import os
import shutil
import sys
import tempfile
import threading
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path

from project import ROOT, WORK, run, say
from targets import Target

BACKEND = ROOT / "bindings-python" / "backend"
CARGO = ROOT / "tools" / "packaging" / "cargo_for_targets.py"
PROFILE = os.environ.get("DIST_PROFILE", "dist")
# Compiled files, in one folder per target.
NATIVE = WORK / "native"
# Where maturin looks for licences.
WHEEL_LICENSES = ROOT / "bindings-python" / "LICENSE-THIRD-PARTY"


def folder(target):
    """The output folder for `target`."""
    return NATIVE / target.triple


def extension(target):
    """The SQLite extension for `target`, once it is compiled."""
    return folder(target) / target.library("quorumlite")


def backend(function, *arguments):
    """Calls a function of the Python package's build backend, in the folder that it expects."""
    call = f"import sys, quorumlite_build; quorumlite_build.{function}(*sys.argv[1:])"
    run(sys.executable, "-c", call, *arguments, cwd=BACKEND.parent, env={"PYTHONPATH": BACKEND})


@dataclass(frozen=True)
class Compiler:
    """Compiles for one target, with `built` as cargo's target directory."""

    target: Target
    built: Path

    def extension(self):
        self._build("quorumlite-extension", ["--lib"], [extension(self.target).name])

    def node(self):
        self._build("quorumlite-node", ["--lib"], [self.target.library("quorumlite_node")])

    def uniffi(self):
        files, kinds = [self.target.library("quorumlite_uniffi")], "cdylib"
        # Swift links statically. Apple's platforms get theirs from a Mac.
        if self.target.is_glibc:
            files, kinds = [*files, "libquorumlite_uniffi.a"], "cdylib,staticlib"
        self._build("quorumlite-uniffi", ["--lib", "--crate-type", kinds], files)

    def tool(self):
        """The command line tool as a static program, for a target with musl."""
        static = ["-Ctarget-feature=+crt-static", "-Clink-self-contained=no"]
        self._build("quorumlite-cli", ["--bin", "quorumlite"], ["quorumlite"], static)

    def wheel(self, out, interpreter=None):
        """One for CPython 3.15 and later; or one for `interpreter`, which has no GIL.

        The extension must have been compiled.
        """
        say(f"the wheel for {self.target.triple}" + (f" and {interpreter}" if interpreter else ""))
        options = [*self._options(), "--compression-level", "1"]
        if self.target.policy:
            options += ["--compatibility", self.target.policy, "--auditwheel", "check"]
        if interpreter:
            options += ["--interpreter", interpreter]
        env = {"CARGO": CARGO, "CARGO_TARGET_DIR": self.built, "MACOSX_DEPLOYMENT_TARGET": "11.0"}
        with tempfile.TemporaryDirectory() as made:
            run("maturin", "build", *options, "--out", made, cwd=BACKEND.parent, env=env)
            [wheel] = Path(made).iterdir()
            backend("add_extension", wheel, extension(self.target))
            shutil.copy(wheel, out)

    def _options(self):
        return ["--locked", "--profile", PROFILE, "--target", self.target.triple]

    def _build(self, package, what, files, flags=()):
        """Builds `what` of a package, and keeps `files`."""
        say(f"{package} for {self.target.triple}")
        options = [*self._options(), "--package", package, *what]
        run(CARGO, "rustc", *options, "--", *flags, env={"CARGO_TARGET_DIR": self.built})
        folder(self.target).mkdir(parents=True, exist_ok=True)
        for file in files:
            shutil.copy(self.built / self.target.triple / PROFILE / file, folder(self.target))


def in_parallel(targets, jobs, work):
    """Calls `work` with a compiler for each of `targets`, for `jobs` of them at a time.

    Most of a release is linking with LTO, which uses one core. Cargo lets one build at a time into
    a target directory, so each job has its own; and always the same targets, to find them built.
    After a failure no further target is begun.
    """
    failed = threading.Event()

    def job(number):
        for target in targets[number::jobs]:
            if failed.is_set():
                return
            try:
                work(Compiler(target, WORK / f"job-{number}"))
            except BaseException:
                failed.set()
                raise

    with ThreadPoolExecutor(jobs) as pool:
        list(pool.map(job, range(jobs)))


def free_threaded_python():
    return shutil.which(os.environ.get("FREE_THREADED_PYTHON", "python3.15t"))
