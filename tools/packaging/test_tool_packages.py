"""The archive and the Debian package, with a stand-in for the program."""

import shutil
import tarfile

import pytest
import tool_packages
from project import run
from targets import OLDEST_GLIBC, TARGETS

PROGRAM = """#!/bin/sh
if [ "$1" = man ]; then echo page >"$2/quorumlite.1"; else echo "$2"; fi
"""


def files_below(folder):
    files = (path for path in folder.rglob("*") if path.is_file())
    return {str(path.relative_to(folder)): path.read_bytes() for path in files}


@pytest.mark.skipif(not shutil.which("dpkg-deb"), reason="needs dpkg")
def test_the_debian_package_has_the_files_of_the_archive(tmp_path):
    program = tmp_path / "quorumlite"
    program.write_text(PROGRAM)
    program.chmod(0o755)
    extensions = [tmp_path / "glibc", tmp_path / "musl"]
    for path in extensions:
        path.write_text(path.name)
    target = TARGETS["aarch64-unknown-linux-musl"]
    tool_packages.pack(target, program, extensions, program, "notices of others", tmp_path)

    [deb] = tmp_path.glob("quorumlite_*_arm64.deb")
    assert (
        run("dpkg-deb", "--field", deb, "Depends", capture=True) == f"libc6 (>= {OLDEST_GLIBC})\n"
    )
    run("dpkg-deb", "--extract", deb, tmp_path / "root")
    installed = files_below(tmp_path / "root/usr")
    assert b"notices of others" in installed["share/doc/quorumlite/copyright"]
    assert installed.pop("lib/quorumlite.so") == b"glibc"
    assert installed.pop("share/doc/quorumlite/changelog.gz")
    assert installed.pop("share/lintian/overrides/quorumlite")

    [archive] = tmp_path.glob("*.tar.gz")
    with tarfile.open(archive) as opened:
        entries = [entry for entry in opened if entry.isfile()]
        packed = {
            entry.name.split("/", 1)[1]: opened.extractfile(entry).read() for entry in entries
        }
    assert packed == installed | {"bin/quorumlite.so": b"glibc", "musl/quorumlite.so": b"musl"}
