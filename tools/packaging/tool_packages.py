"""The static command line tool and the SQLite extension, as an archive and as a Debian package."""

import email.utils
import gzip
import hashlib
import os
import shutil
import tarfile
import tempfile
from pathlib import Path

import project
from project import LICENSES, ROOT, run
from targets import OLDEST_GLIBC

DEBIAN = {"x86_64": "amd64", "aarch64": "arm64"}
COMPLETIONS = {
    "bash": "bash-completion/completions/quorumlite",
    "fish": "fish/vendor_completions.d/quorumlite.fish",
    "zsh": "zsh/vendor-completions/_quorumlite",
}

CONTROL = """\
Package: quorumlite
Version: {version}
Architecture: {architecture}
Maintainer: {maintainer}
Installed-Size: {kilobytes}
Depends: libc6 (>= {glibc})
Recommends: ca-certificates
Section: database
Priority: optional
Description: shell and tools for Quorumlite, a replicated SQLite
 Quorumlite is SQLite that lives inside an application and keeps a quorum of
 copies. This program has a shell, makes and restores backups, checks data
 directories, and runs nodes. The SQLite extension lets other programs use
 those nodes.
"""

CHANGELOG = """\
quorumlite ({version}) unstable; urgency=medium

  * What has changed is in NEWS.gz.

 -- {maintainer}  {date}
"""

LINTIAN = """\
# One file for every distribution.
quorumlite: statically-linked-binary
# The file is that of the archive as well, which goes to other systems.
quorumlite: copyright-file-contains-full-apache-2-license
quorumlite: copyright-not-using-common-license-for-apache2
"""


def write(path, content):
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_bytes(content)


def gzipped(content):
    return gzip.compress(content, mtime=0)


def describe(program, share):
    """Manual pages and completions, as `program` makes them."""
    with tempfile.TemporaryDirectory() as pages:
        run(program, "man", pages, capture=True)
        for page in Path(pages).iterdir():
            write(share / "man/man1" / f"{page.name}.gz", gzipped(page.read_bytes()))
    for shell, place in COMPLETIONS.items():
        write(share / place, run(program, "completions", shell, capture=True).encode())


def neutral(entry):
    entry.uid = entry.gid = 0
    entry.uname = entry.gname = ""
    entry.mtime = project.epoch()
    return entry


def pack(target, program, extensions, runnable, third_party, out):
    """Packs `program` and its `extensions` for glibc and musl. `runnable` runs here."""
    for_glibc, for_musl = (path.read_bytes() for path in extensions)
    version = project.version()
    with tempfile.TemporaryDirectory() as temporary:
        tree = Path(temporary) / "tree"
        usr = tree / "usr"
        (usr / "bin").mkdir(parents=True)
        shutil.copy(program, usr / "bin")
        describe(runnable, usr / "share")
        documents = usr / "share/doc/quorumlite"
        texts = [path.read_text() for path in LICENSES]
        either = "Quorumlite is licensed under either of these two, at your option.\n"
        write(documents / "copyright", "\n".join([either, *texts, third_party]).encode())
        write(documents / "NEWS.gz", gzipped((ROOT / "CHANGELOG.md").read_bytes()))

        unpacked = shutil.copytree(usr, Path(temporary) / "archive")
        write(unpacked / "bin/quorumlite.so", for_glibc)
        write(unpacked / "musl/quorumlite.so", for_musl)
        name = f"quorumlite-{version}-{target.triple}"
        with (
            gzip.GzipFile(out / f"{name}.tar.gz", "wb", mtime=0) as file,
            tarfile.open(fileobj=file, mode="w") as archive,
        ):
            archive.add(unpacked, name, filter=neutral)
        # The dynamic linker searches this folder, so `.load quorumlite` needs no path.
        write(usr / "lib/quorumlite.so", for_glibc)
        pack_deb(tree, DEBIAN[target.processor], out)


def pack_deb(tree, architecture, out):
    version, usr = project.version(), tree / "usr"
    facts = {
        # So that 1.0.0-rc.1 comes before 1.0.0.
        "version": version.replace("-", "~"),
        "maintainer": os.environ.get("DEB_MAINTAINER", "Quorumlite <team@quorumlite.example>"),
    }
    changelog = CHANGELOG.format(**facts, date=email.utils.formatdate(project.epoch()))
    write(usr / "share/doc/quorumlite/changelog.gz", gzipped(changelog.encode()))
    write(usr / "share/lintian/overrides/quorumlite", LINTIAN.encode())
    files = sorted(path for path in usr.rglob("*") if path.is_file())
    kilobytes = sum(path.stat().st_size for path in files) // 1024
    control = CONTROL.format(
        **facts, architecture=architecture, kilobytes=kilobytes, glibc=OLDEST_GLIBC
    )
    write(tree / "DEBIAN/control", control.encode())
    sums = (f"{hashlib.md5(f.read_bytes()).hexdigest()}  {f.relative_to(tree)}\n" for f in files)
    write(tree / "DEBIAN/md5sums", "".join(sums).encode())
    deb = out / f"quorumlite_{version}_{architecture}.deb"
    run("dpkg-deb", "--root-owner-group", "-Zxz", "--build", tree, deb, capture=True)
