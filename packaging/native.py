"""The native code of one target: libraries for Node.js, Kotlin and Swift, wheels, and the tool."""

import os
import shutil

from project import ROOT, TARGET, WORK, run, say

CARGO = ROOT / "packaging" / "cargo_for_targets.py"
PROFILE = os.environ.get("DIST_PROFILE", "dist")
# A folder for each target, with what the packages are made of.
NATIVE = WORK / "native"
# Where maturin looks for licences.
WHEEL_LICENSES = ROOT / "bindings-python" / "LICENSE-THIRD-PARTY"


def build(target, package, what, files, flags=()):
    """Builds `what` of a package, and keeps `files`."""
    say(f"{package} for {target.triple}")
    options = ["--locked", "--profile", PROFILE, "--target", target.triple, "--package", package]
    run(CARGO, "rustc", *options, *what, "--", *flags)
    folder = NATIVE / target.triple
    folder.mkdir(parents=True, exist_ok=True)
    for file in files:
        shutil.copy(TARGET / target.triple / PROFILE / file, folder)
    return folder


def node(target):
    build(target, "quorumlite-node", ["--lib"], [target.library("quorumlite_node")])


def uniffi(target):
    files, kinds = [target.library("quorumlite_uniffi")], "cdylib"
    # Swift links statically. Apple's platforms get theirs from a Mac.
    if target.triple.endswith("linux-gnu"):
        files, kinds = [*files, "libquorumlite_uniffi.a"], "cdylib,staticlib"
    build(target, "quorumlite-uniffi", ["--lib", "--crate-type", kinds], files)


def tool(target):
    """The command line tool as a static program, for a target with musl."""
    static = ["-Ctarget-feature=+crt-static", "-Clink-self-contained=no"]
    folder = build(target, "quorumlite-cli", ["--bin", "quorumlite"], ["quorumlite"], static)
    return folder / "quorumlite"


def wheel(target, out, interpreter=None):
    """One for CPython 3.10 and later; or one for `interpreter`, which has no GIL."""
    say(f"the wheel for {target.triple}" + (f" and {interpreter}" if interpreter else ""))
    options = ["--locked", "--profile", PROFILE, "--target", target.triple, "--out", out]
    options += ["--compression-level", "9"]
    if target.policy:
        options += ["--compatibility", target.policy, "--auditwheel", "check"]
    if interpreter:
        options += ["--interpreter", interpreter]
    env = {"CARGO": CARGO, "MACOSX_DEPLOYMENT_TARGET": "11.0"}
    run("maturin", "build", *options, cwd=ROOT / "bindings-python", env=env)


def free_threaded_python():
    return shutil.which(os.environ.get("FREE_THREADED_PYTHON", "python3.14t"))
