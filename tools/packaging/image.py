"""Builds the container image for `docker load` (make image; docs/guides/deployment.md)."""

import argparse
import os
import shutil
import sys
import tempfile
from pathlib import Path

import native
import notices
import project
from build import HOST_GLIBC, HOST_MUSL
from project import LICENSES, ROOT, PackagingError, run, say
from tool_packages import write

NAME = "localhost/quorumlite:latest"
# The certificate authorities that backups and webhooks trust, from Debian's ca-certificates.
# The bundle in /etc/ssl may also contain private authorities of the build machine.
AUTHORITIES = Path("/usr/share/ca-certificates/mozilla")
AUTHORITIES_LICENSE = Path("/usr/share/doc/ca-certificates/copyright")


def compile_files():
    os.environ["PATH"] = f"{Path(sys.executable).parent}{os.pathsep}{os.environ['PATH']}"
    native.in_parallel([HOST_MUSL], 1, native.Compiler.tool)
    native.in_parallel([HOST_GLIBC], 1, native.Compiler.extension)
    return native.folder(HOST_MUSL) / "quorumlite", native.extension(HOST_GLIBC)


def prepare_context(program, extension, context):
    if "INTERP" in run("readelf", "--program-headers", program, capture=True):
        raise PackagingError(f"{program} is linked dynamically, but the image has no libraries")
    authorities = sorted(AUTHORITIES.glob("*.crt"))
    files = {
        "usr/bin/quorumlite": program.read_bytes(),
        # For images that copy the tool from this one, to use `quorumlite run`.
        "usr/lib/quorumlite.so": extension.read_bytes(),
        "etc/ssl/certs/ca-certificates.crt": b"".join(path.read_bytes() for path in authorities),
        "usr/share/doc/ca-certificates/copyright": AUTHORITIES_LICENSE.read_bytes(),
        "usr/share/doc/quorumlite/LICENSE-THIRD-PARTY": notices.licenses([HOST_MUSL]).encode(),
        **{f"usr/share/doc/quorumlite/{path.name}": path.read_bytes() for path in LICENSES},
    }
    for name, content in files.items():
        write(context / "system" / name, content)
    (context / "system/usr/bin/quorumlite").chmod(0o755)
    for name, mode in [("data", 0o755), ("tmp", 0o1777)]:
        (context / "writable" / name).mkdir(parents=True)
        (context / "writable" / name).chmod(mode)
    shutil.copy(ROOT / "tools/packaging/container/Containerfile", context)


def build_image(program, extension, archive):
    with tempfile.TemporaryDirectory() as temporary:
        work = Path(temporary)
        prepare_context(program, extension, work / "context")
        # A temporary store with the vfs driver needs no mounts and leaves nothing behind.
        store = ["--storage-driver=vfs", "--root", work / "store", "--runroot", work / "run"]
        # The OCI format has no health checks.
        options = ["--format=docker", "--isolation=chroot", f"--timestamp={project.epoch()}"]
        options += [f"--label=org.opencontainers.image.version={project.version()}"]
        run("buildah", *store, "build", "--quiet", *options, "--tag", NAME, work / "context")
        archive.parent.mkdir(parents=True, exist_ok=True)
        archive.unlink(missing_ok=True)
        run("buildah", *store, "push", "--quiet", NAME, f"docker-archive:{archive}:{NAME}")


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("archive", type=Path)
    parser.add_argument(
        "program",
        type=Path,
        nargs="?",
        help="static, with quorumlite.so beside it; by default both are compiled",
    )
    args = parser.parse_args()
    if not shutil.which("buildah") or not AUTHORITIES.is_dir():
        raise PackagingError("tools are missing: apt-get install buildah ca-certificates")
    os.umask(0o022)
    files = (args.program, args.program.with_suffix(".so")) if args.program else compile_files()
    build_image(*(path.resolve() for path in files), args.archive.resolve())
    say(f"{NAME} is in {args.archive} ({args.archive.stat().st_size / 1e6:.1f} MB)")


if __name__ == "__main__":
    project.main(main)
