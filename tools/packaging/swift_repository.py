"""Splits the Swift package into the content of its Git repository and archives of its libraries.

GitHub refuses files of over 100 MB, and SwiftPM clones a package's whole history. The libraries are
therefore files of the GitHub release, which the manifest names by URL and checksum.
"""

import re
import shutil
import tempfile
from pathlib import Path

import checksums
import project
from project import run, write_zip

BUNDLE = "Generated/QuorumliteFFIFFI.artifactbundle"
FRAMEWORK = "QuorumliteFFIFFI.xcframework"
LOCAL_LIBRARIES = re.compile(r"// Libraries begin\.\n.*// Libraries end\.\n", re.S)
# Xcode evaluates the manifest on macOS, also for iOS.
DOWNLOADED_LIBRARIES = """\
#if os(macOS)
    {apple}
#elseif compiler(>=6.2)
    {linux}
#else
    #error("Before Swift 6.2, depend on the unpacked quorumlite-swift archive by path.")
#endif
var linking: [LinkerSetting] = []
"""
BINARY_TARGET = """\
let native = Target.binaryTarget(
        name: "QuorumliteFFIFFI",
        url: "{url}",
        checksum: "{checksum}")"""


def move_to_archive(library, out):
    """Replaces the folder `library` with an archive in `out`, and returns the Swift to get it."""
    if not library.exists():
        return f'#error("This package was built without {library.name}.")'
    files = {
        path.relative_to(library.parent).as_posix(): path.read_bytes()
        for path in library.rglob("*")
        if path.is_file()
    }
    archive = write_zip(out / f"{library.name}.zip", files)
    shutil.rmtree(library)
    url = f"{project.url()}/releases/download/{project.tag()}/{archive.name}"
    return BINARY_TARGET.format(url=url, checksum=checksums.sha256(archive))


def split(tarball, out):
    """Writes the folder `repository` and the archives into `out`."""
    with tempfile.TemporaryDirectory() as temporary:
        run("tar", "-xzf", tarball, "-C", temporary)
        package = Path(temporary, "quorumlite-swift")
        libraries = DOWNLOADED_LIBRARIES.format(
            apple=move_to_archive(package / FRAMEWORK, out),
            linux=move_to_archive(package / BUNDLE, out),
        )
        manifest = package / "Package.swift"
        before, after = LOCAL_LIBRARIES.split(manifest.read_text())
        manifest.write_text(before + libraries + after)
        shutil.copytree(package, out / "repository")
