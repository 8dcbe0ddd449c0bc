"""Builds all that people download, into dist/ (make packages; docs/platforms.md)."""

import argparse
import hashlib
import json
import os
import platform
import shutil
import sys
from pathlib import Path

import native
import notices
import project
import release_check
import tool_packages
from native import NATIVE
from project import ROOT, TARGET, PackagingError, run, say
from targets import TARGETS

HOST_GLIBC = TARGETS.get(f"{platform.machine()}-unknown-linux-gnu")
HOST_MUSL = TARGETS.get(f"{platform.machine()}-unknown-linux-musl")


def compile_all(targets, kinds, jobs, wheels):
    """Compiles what the packages of `kinds` are made of. A wheel is whole with that."""

    def work(compiler):
        target = compiler.target
        if "python" in kinds:
            compiler.wheel(wheels)
        if "python" in kinds and target == HOST_GLIBC:
            if interpreter := native.free_threaded_python():
                compiler.wheel(wheels, interpreter)
            else:
                say("NOT BUILT: the free-threaded wheel, for which python3.14t must be here")
        if "npm" in kinds:
            compiler.node()
        if "maven" in kinds or ("swift" in kinds and target.is_glibc):
            compiler.uniffi()
        if "tool" in kinds and target.is_musl:
            compiler.tool()

    native.side_by_side(targets, jobs, work)
    # The manual pages of any tool come from one that runs here.
    if "tool" in kinds and HOST_MUSL not in targets and any(each.is_musl for each in targets):
        native.side_by_side([HOST_MUSL], 1, native.Compiler.tool)


def python(_targets, out, _):
    say("the source distribution")
    run("maturin", "sdist", "--out", out, cwd=ROOT / "bindings-python")


def npm(targets, out, _):
    say("the packages for npm")
    libraries = [
        f"{target.npm}={native.folder(target) / target.library('quorumlite_node')}"
        for target in targets
    ]
    options = ["--out", out, "--licenses", NATIVE / "THIRD-PARTY-LICENSES"]
    run("node", "bindings-node/scripts/release.mjs", *options, *libraries)


def maven(_targets, out, _):
    say("the jar")
    run("bindings-uniffi/kotlin/scripts/package.sh", NATIVE, out)


def swift(targets, out, _):
    if any(target.is_glibc for target in targets):
        say("the Swift package")
        run("bindings-uniffi/swift/package.sh", NATIVE, out)


def crates(_targets, out, _):
    say("the crates")
    # install_check.py compiles them, with the oldest supported Rust.
    metadata = json.loads(run("cargo", "metadata", "--no-deps", "--format-version=1", capture=True))
    names = [package["name"] for package in metadata["packages"] if package["publish"] != []]
    options = ["--locked", "--allow-dirty", "--no-verify"]
    run("cargo", "package", *options, *(f"--package={name}" for name in names))
    for name in names:
        shutil.copy(TARGET / "package" / f"{name}-{project.version()}.crate", out)


def tool(targets, out, third_party):
    for target in targets:
        if target.is_musl:
            program, runnable = (native.folder(each) / "quorumlite" for each in (target, HOST_MUSL))
            tool_packages.pack(target, program, runnable, third_party, out)


# Each has a folder of its name in dist/.
KINDS = {kind.__name__: kind for kind in [python, npm, maven, swift, crates, tool]}


def write_checksums(dist):
    files = sorted(path for path in dist.rglob("*") if path.is_file() and path.name != "SHA256SUMS")
    lines = [
        f"{hashlib.sha256(path.read_bytes()).hexdigest()}  {path.relative_to(dist)}\n"
        for path in files
    ]
    (dist / "SHA256SUMS").write_text("".join(lines))
    for path in files:
        if path.stat().st_size > 100_000:
            print(f"{path.stat().st_size / 1e6:6.1f} MB  {path.relative_to(dist)}")


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--targets", nargs="+", choices=TARGETS, default=list(TARGETS))
    parser.add_argument("--kinds", nargs="+", choices=KINDS, default=list(KINDS))
    parser.add_argument("--out", type=Path, default=ROOT / "dist")
    parser.add_argument(
        "--jobs", type=int, default=os.cpu_count(), help="targets at a time; each needs 3 GB"
    )
    args = parser.parse_args()
    if args.jobs < 1:
        parser.error("--jobs is at least 1")
    if sys.platform != "linux":
        raise PackagingError(
            "the packages of all platforms are built on Linux: see docs/platforms.md"
        )
    if problems := release_check.disagreements(ROOT):
        raise PackagingError("\n".join(problems))
    targets, dist = [TARGETS[triple] for triple in args.targets], args.out.resolve()

    os.umask(0o022)
    os.environ["SOURCE_DATE_EPOCH"] = str(project.epoch())
    os.environ["PATH"] = f"{Path(sys.executable).parent}{os.pathsep}{os.environ['PATH']}"
    os.environ.pop("PYO3_PYTHON", None)
    # Nothing of an earlier build gets into a package of this one.
    shutil.rmtree(NATIVE, ignore_errors=True)
    NATIVE.mkdir(parents=True)
    third_party = notices.licenses(TARGETS.values())
    (NATIVE / "THIRD-PARTY-LICENSES").write_text(third_party)

    for kind in args.kinds:
        shutil.rmtree(dist / kind, ignore_errors=True)
        (dist / kind).mkdir(parents=True)
    native.WHEEL_LICENSES.write_text(third_party)
    try:
        compile_all(targets, args.kinds, args.jobs, dist / "python")
    finally:
        native.WHEEL_LICENSES.unlink()
    for kind in args.kinds:
        KINDS[kind](targets, dist / kind, third_party)
    (dist / "quorumlite.cdx.json").write_text(notices.sbom(TARGETS.values()))
    warning = "" if native.PROFILE == "dist" else f"NO RELEASE: built as {native.PROFILE}.\n\n"
    (dist / "RELEASE-NOTES.md").write_text(warning + release_check.notes(ROOT))
    write_checksums(dist)


if __name__ == "__main__":
    project.main(main)
