"""Splitting the Swift package, with its real manifest and stand-ins for the libraries."""

import re
import shutil
import zipfile

import checksums
import project
import swift_repository
from project import ROOT, run


def test_the_manifest_names_each_archive_by_its_url_and_checksum(tmp_path, monkeypatch):
    monkeypatch.setenv("QUORUMLITE_URL", "https://github.com/owner/quorumlite")
    package, out = tmp_path / "quorumlite-swift", tmp_path / "out"
    libraries = [package / swift_repository.FRAMEWORK, package / swift_repository.BUNDLE]
    for library in libraries:
        (library / "arm64").mkdir(parents=True)
        (library / "arm64/library.a").write_text(library.name)
    shutil.copy(ROOT / "bindings-uniffi/swift/Package.swift", package)
    run("tar", "-czf", "package.tar.gz", package.name, cwd=tmp_path)

    swift_repository.split(tmp_path / "package.tar.gz", out)

    assert list(checksums.digests(out / "repository")) == ["Package.swift"]
    manifest = (out / "repository/Package.swift").read_text()
    # SwiftPM refuses such flags in a dependency by version.
    assert "unsafeFlags" not in manifest
    release = f"https://github.com/owner/quorumlite/releases/download/{project.tag()}"
    archives = [out / f"{library.name}.zip" for library in libraries]
    assert re.findall(r'url: "(.+)",\s+checksum: "(.+)"', manifest) == [
        (f"{release}/{archive.name}", checksums.sha256(archive)) for archive in archives
    ]
    for archive in archives:
        with zipfile.ZipFile(archive) as opened:
            assert opened.namelist() == [f"{archive.stem}/arm64/library.a"]
