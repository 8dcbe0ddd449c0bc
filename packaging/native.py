"""The native code of one target: libraries for Node.js, Kotlin and Swift, wheels, and the tool."""

import os
import shutil
import threading
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path

from project import ROOT, WORK, run, say
from targets import Target

CARGO = ROOT / "packaging" / "cargo_for_targets.py"
PROFILE = os.environ.get("DIST_PROFILE", "dist")
# Compiled files, in one folder per target.
NATIVE = WORK / "native"
# Where maturin looks for licences.
WHEEL_LICENSES = ROOT / "bindings-python" / "LICENSE-THIRD-PARTY"


def folder(target):
    """The output folder for `target`."""
    return NATIVE / target.triple


@dataclass(frozen=True)
class Compiler:
    """Compiles for one target, with `built` as cargo's target directory."""

    target: Target
    built: Path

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
        """One for CPython 3.10 and later; or one for `interpreter`, which has no GIL."""
        say(f"the wheel for {self.target.triple}" + (f" and {interpreter}" if interpreter else ""))
        options = [*self._options(), "--out", out, "--compression-level", "9"]
        if self.target.policy:
            options += ["--compatibility", self.target.policy, "--auditwheel", "check"]
        if interpreter:
            options += ["--interpreter", interpreter]
        env = {"CARGO": CARGO, "CARGO_TARGET_DIR": self.built, "MACOSX_DEPLOYMENT_TARGET": "11.0"}
        run("maturin", "build", *options, cwd=ROOT / "bindings-python", env=env)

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
    return shutil.which(os.environ.get("FREE_THREADED_PYTHON", "python3.14t"))
