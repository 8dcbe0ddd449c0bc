"""The static command line tool and the SQLite extension, as an archive and as a Debian package."""

import email.utils
import gzip
import os
import shutil
import tarfile
import tempfile
from pathlib import Path

import project
from project import LICENSES, ROOT, run

COMPLETIONS = {
    "bash": "bash-completion/completions/quorumlite",
    "fish": "fish/vendor_completions.d/quorumlite.fish",
    "zsh": "zsh/vendor-completions/_quorumlite",
}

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
    with tempfile.TemporaryDirectory() as temporary:
        # Where cargo-deb looks for the result of a build.
        tree = Path(temporary, target.triple, "release")
        write(tree / "bin/quorumlite.so", for_glibc)
        write(tree / "musl/quorumlite.so", for_musl)
        shutil.copy(program, tree / "bin")
        describe(runnable, tree / "share")
        documents = tree / "share/doc/quorumlite"
        texts = [path.read_text() for path in LICENSES]
        either = "Quorumlite is licensed under either of these two, at your option.\n"
        write(documents / "copyright", "\n".join([either, *texts, third_party]).encode())
        write(documents / "NEWS.gz", gzipped((ROOT / "CHANGELOG.md").read_bytes()))
        pack_archive(target, tree, out)
        pack_deb(target, tree, out)


def pack_archive(target, tree, out):
    name = f"quorumlite-{project.version()}-{target.triple}"
    with (
        gzip.GzipFile(out / f"{name}.tar.gz", "wb", mtime=0) as file,
        tarfile.open(fileobj=file, mode="w") as archive,
    ):
        archive.add(tree, name, filter=neutral)


def pack_deb(target, tree, out):
    """Adds the files that only Debian needs. core/tool/cli/Cargo.toml describes the package."""
    # So that 1.0.0-rc.1 comes before 1.0.0.
    version = project.version().replace("-", "~")
    maintainer = os.environ.get("DEB_MAINTAINER") or "Quorumlite <team@quorumlite.example>"
    date = email.utils.formatdate(project.epoch())
    changelog = CHANGELOG.format(version=version, maintainer=maintainer, date=date)
    write(tree / "share/doc/quorumlite/changelog.gz", gzipped(changelog.encode()))
    write(tree / "share/lintian/overrides/quorumlite", LINTIAN.encode())
    options = ["--package", "quorumlite-cli", "--target", target.triple, "--no-build", "--no-strip"]
    options += ["--deb-version", version, "--maintainer", maintainer, "--output", out]
    env = {"CARGO_TARGET_DIR": tree.parents[1], "SOURCE_DATE_EPOCH": project.epoch()}
    run("cargo-deb", *options, env=env, capture=True)
