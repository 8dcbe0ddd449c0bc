"""Builds all that people download, into dist/ (make packages; docs/platforms.md)."""

import argparse
import hashlib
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


def python(targets, out, third_party):
    native.WHEEL_LICENSES.write_text(third_party)
    try:
        for target in targets:
            native.wheel(target, out)

        host = TARGETS.get(f"{platform.machine()}-unknown-linux-gnu")
        if host in targets and (interpreter := native.free_threaded_python()):
            native.wheel(host, out, interpreter)
        elif host in targets:
            say("NOT BUILT: the free-threaded wheel, for which python3.14t must be here")
    finally:
        native.WHEEL_LICENSES.unlink()
    say("the source distribution")
    run("maturin", "sdist", "--out", out, cwd=ROOT / "bindings-python")


def npm(targets, out, _):
    libraries = []
    for target in targets:
        native.node(target)
        library = NATIVE / target.triple / target.library("quorumlite_node")
        libraries.append(f"{target.npm}={library}")
    say("the packages for npm")
    options = ["--out", out, "--licenses", NATIVE / "THIRD-PARTY-LICENSES"]
    run("node", "bindings-node/scripts/release.mjs", *options, *libraries)


def maven(targets, out, _):
    for target in targets:
        native.uniffi(target)
    say("the jar")
    run("bindings-uniffi/kotlin/scripts/package.sh", NATIVE, out)


def swift(targets, out, _):
    linked = [target for target in targets if target.triple.endswith("linux-gnu")]
    for target in linked:
        native.uniffi(target)
    if linked:
        say("the Swift package")
        run("bindings-uniffi/swift/package.sh", NATIVE, out)


def crates(_targets, out, _):
    say("the crates")
    # That they compile is seen by the newcomer, with the oldest Rust that they name.
    options = ["--locked", "--allow-dirty", "--no-verify"]
    run("cargo", "package", *options, "--package", "quorumlite", "--package", "quorumlite-cli")
    for name in ["quorumlite", "quorumlite-cli"]:
        shutil.copy(TARGET / "package" / f"{name}-{project.version()}.crate", out)


def tool(targets, out, third_party):
    for target in targets:
        if target.is_musl:
            # Its manual pages come from the program itself.
            runnable = native.tool(TARGETS[f"{platform.machine()}-unknown-linux-musl"])
            tool_packages.pack(target, native.tool(target), runnable, third_party, out)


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
    args = parser.parse_args()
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
        KINDS[kind](targets, dist / kind, third_party)
    (dist / "quorumlite.cdx.json").write_text(notices.sbom(TARGETS.values()))
    warning = "" if native.PROFILE == "dist" else f"NO RELEASE: built as {native.PROFILE}.\n\n"
    (dist / "RELEASE-NOTES.md").write_text(warning + release_check.notes(ROOT))
    write_checksums(dist)


if __name__ == "__main__":
    project.main(main)
