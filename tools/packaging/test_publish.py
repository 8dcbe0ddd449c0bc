"""Publishing, with the real clients and the registries of local_registries.py.

The packages are tiny ones, or those in the folder QUORUMLITE_DIST (make publish-rehearsal).
"""

import base64
import io
import json
import os
import shutil
import sys
import tarfile
from pathlib import Path

import android_package
import local_registries
import maven_central
import project
import publish
import pytest
import registries
from project import ROOT, PackagingError, run, write_zip

VERSION = project.version()
REAL_DIST = os.environ.get("QUORUMLITE_DIST")


def needs(program):
    """Skips a test without `program`, and lists that in the summary of the stages."""
    is_missing = not shutil.which(program)
    if is_missing:
        with open(os.environ.get("QUORUMLITE_SKIP_LOG", os.devnull), "a") as log:
            log.write(f"SKIPPED: tests that need {Path(program).name} (make publish-rehearsal)\n")
    return pytest.mark.skipif(is_missing, reason=f"needs {program}")


def write(path, text):
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(text)


def write_tar(path, files):
    path.parent.mkdir(parents=True, exist_ok=True)
    with tarfile.open(path, "w:gz") as archive:
        for name, text in files.items():
            entry = tarfile.TarInfo(name)
            entry.size = len(text)
            archive.addfile(entry, io.BytesIO(text.encode()))


def write_tiny_packages(dist):
    """All but the crates, which need a workspace."""
    metadata, stem = "Metadata-Version: 2.1\nName: quorumlite\nVersion: 1.0\n", "quorumlite-1.0"
    for platform in ("win_amd64", "macosx_11_0_arm64"):
        wheel = dist / f"python/{stem}-cp315-abi3-{platform}.whl"
        write_zip(wheel, {f"{stem}.dist-info/METADATA": metadata})
    sources = {f"{stem}/PKG-INFO": metadata, f"{stem}/pyproject.toml": ""}
    write_tar(dist / f"python/{stem}.tar.gz", sources)
    for name in ("quorumlite", "@quorumlite/darwin-arm64", "@quorumlite/win32-x64"):
        tarball = dist / f"npm/{name.lstrip('@').replace('/', '-')}-{VERSION}.tgz"
        write_tar(tarball, {"package/package.json": json.dumps({"name": name, "version": VERSION})})
    for name in ("Package.swift", "Sources/Node.swift"):
        write(dist / "swift/repository" / name, name)
    for name in ("swift/library.zip", "tool/quorumlite_1.0~rc.1.deb", "SHA256SUMS"):
        write(dist / name, name)

    # The AAR gets its pom, its sources and its documentation as in a release.
    jars, built = dist.parent / "jars", dist.parent / "android"
    for ending in ("-sources.jar", "-javadoc.jar"):
        write_zip(android_package.artifact(jars, "quorumlite", ending), {"Node": ending})
    aar = write_zip(android_package.artifact(built, "quorumlite-android", ".aar"), {"R.txt": ""})
    aar.with_suffix(".pom").write_text(android_package.published_pom())
    android_package.add_to_release(built, jars)
    shutil.rmtree(jars / "io/quorumlite/quorumlite")
    jars.rename(dist / "maven")


@pytest.fixture
def dist(tmp_path, monkeypatch):
    """A copy that a test may change. No client can reach an address that accepts uploads."""
    for name in ("https_proxy", "HTTPS_PROXY"):
        monkeypatch.setenv(name, "http://127.0.0.1:1")
    for name in ("no_proxy", "NO_PROXY"):
        monkeypatch.setenv(name, "127.0.0.1,index.crates.io,static.crates.io")
    if REAL_DIST:
        shutil.copytree(REAL_DIST, tmp_path / "dist")
    else:
        write_tiny_packages(tmp_path / "dist")
    return tmp_path / "dist"


@pytest.fixture
def served(tmp_path):
    (tmp_path / "served").mkdir()
    return tmp_path / "served"


def remaining(registry):
    return [file for _, files in publish.plan([registry]) for file in files]


def change(file):
    with file.open("ab") as opened:
        opened.write(b"\0")


def check_completion(registry, file):
    """Publishes the rest. A further run has nothing to do, and fails once `file` has changed."""
    assert remaining(registry)
    publish.publish([registry])
    assert remaining(registry) == []
    change(file)
    with pytest.raises(PackagingError, match="already published with other content"):
        publish.publish([registry])


@needs(local_registries.PYPISERVER)
def test_pypi(dist, served, monkeypatch):
    monkeypatch.setenv("TWINE_USERNAME", "anyone")
    monkeypatch.setenv("TWINE_PASSWORD", "anything")
    with local_registries.pypiserver(served) as url:
        pypi = registries.PyPI(dist, f"{url}/simple", url, local_registries.TOOLS / "bin/python")
        first, *rest = remaining(pypi)
        assert rest[-1].name.endswith(".tar.gz")
        publish.upload(pypi, [first])
        assert remaining(pypi) == rest
        check_completion(pypi, first)
    assert {file.name for file in served.iterdir()} == set(os.listdir(dist / "python"))


@needs(local_registries.VERDACCIO)
def test_npm(dist, served, monkeypatch):
    with local_registries.verdaccio(served) as url:
        write(served / "npmrc", f"{url.removeprefix('http:')}/:_authToken=anything\n")
        monkeypatch.setenv("NPM_CONFIG_USERCONFIG", str(served / "npmrc"))
        npm = registries.Npm(dist, url)
        first, *rest = remaining(npm)
        assert rest[-1].name == f"quorumlite-{VERSION}.tgz"
        publish.upload(npm, [first])
        assert remaining(npm) == rest
        check_completion(npm, first)


@pytest.fixture
def workspace(dist, tmp_path):
    if REAL_DIST:
        return ROOT
    # In alphabetical order, the first crate would be published before its dependency.
    folder = tmp_path / "workspace"
    write(folder / "Cargo.toml", '[workspace]\nresolver = "3"\nmembers = ["quorumlite*"]\n')
    base = f'quorumlite-base = {{ path = "../quorumlite-base", version = "={VERSION}" }}'
    for name, dependencies in {"quorumlite": base, "quorumlite-base": ""}.items():
        package = f'[package]\nname = "{name}"\nversion = "{VERSION}"\nedition = "2024"\n'
        write(folder / name / "Cargo.toml", f"{package}[dependencies]\n{dependencies}\n")
        write(folder / name / "src/lib.rs", "")
    run("cargo", "generate-lockfile", "--offline", cwd=folder)
    run("cargo", "package", "--offline", "--no-verify", "--target-dir=target", cwd=folder)
    (dist / "crates").mkdir()
    for crate in folder.glob("target/package/*.crate"):
        shutil.copy(crate, dist / "crates")
    return folder


@pytest.fixture
def crates_io(workspace, served, tmp_path, monkeypatch):
    with local_registries.CratesIo(served) as server:
        # As in Cargo's own tests. A registry of another name would change the crates' bytes.
        index = f"sparse+{server.url}/index/"
        config = f'source.crates-io.replace-with = "local"\nregistries.local.index = "{index}"\n'
        write(tmp_path / "cargo/config.toml", config)
        monkeypatch.setenv("CARGO_HOME", str(tmp_path / "cargo"))
        monkeypatch.setenv("__CARGO_TEST_CRATES_IO_URL_DO_NOT_USE_THIS", index)
        monkeypatch.setenv("CARGO_REGISTRY_TOKEN", "anything")
        yield server


def test_crates_io(dist, workspace, crates_io):
    registry = registries.CratesIo(dist, f"{crates_io.url}/index", workspace)
    files = remaining(registry)
    crates_io.limit = len(files) // 2
    with pytest.raises(PackagingError, match="cargo publish"):
        publish.publish([registry])
    assert len(remaining(registry)) == len(files) - crates_io.limit
    crates_io.limit = None
    check_completion(registry, files[0])


def test_no_crate_is_published_if_cargo_would_upload_other_bytes(dist, workspace, crates_io):
    registry = registries.CratesIo(dist, f"{crates_io.url}/index", workspace)
    change(remaining(registry)[-1])
    with pytest.raises(PackagingError, match="that was tested"):
        publish.publish([registry])
    assert crates_io.names == []


@pytest.fixture
def central(dist, served, tmp_path_factory, monkeypatch):
    # The path of the agent's socket must be short.
    home = tmp_path_factory.mktemp("gpg")
    gpg = ["gpg", "--homedir", home, "--batch", "--quiet", "--pinentry-mode", "loopback"]
    gpg += ["--passphrase", "open sesame"]
    run(*gpg, "--quick-generate-key", "test@quorumlite.invalid", "ed25519")
    run(*gpg, "--output", home / "public.gpg", "--export")
    key = run(*gpg, "--armor", "--export-secret-keys", capture=True)
    run("gpgconf", "--homedir", home, "--kill", "gpg-agent")
    monkeypatch.setenv("MAVEN_SIGNING_KEY", key)
    monkeypatch.setenv("MAVEN_SIGNING_PASSPHRASE", "open sesame")
    monkeypatch.setenv("MAVEN_CENTRAL_USERNAME", "user")
    monkeypatch.setenv("MAVEN_CENTRAL_PASSWORD", "token")
    authorization = f"Bearer {base64.b64encode(b'user:token').decode()}"
    with local_registries.CentralPortal(served, authorization, home / "public.gpg") as server:
        yield maven_central.MavenCentral(dist, server.url, server.url)


@needs("gpg")
def test_maven_central(central):
    check_completion(central, remaining(central)[0])


@needs("gpg")
def test_the_reason_for_a_refused_bundle_is_reported(central):
    next(central.dist.glob("maven/**/*-javadoc.jar")).unlink()
    with pytest.raises(PackagingError, match=r"javadoc\.jar is missing"):
        publish.publish([central])


def test_the_github_release(dist, served, tmp_path, monkeypatch):
    """GitHub has no local equivalent, so a script takes the place of gh."""
    assets = served / "releases/download" / project.tag()
    assets.mkdir(parents=True)
    script = f"""#!{sys.executable}
import os, shutil, sys
for file in sys.argv[4 : sys.argv.index("--repo")]:
    shutil.copy(file, os.path.join("{assets}", os.path.basename(file).replace("~", ".")))
"""
    write(tmp_path / "bin/gh", script)
    (tmp_path / "bin/gh").chmod(0o755)
    monkeypatch.setenv("PATH", str(tmp_path / "bin"), prepend=os.pathsep)
    with local_registries.Files(served) as server:
        check_completion(registries.GitHubRelease(dist, server.url), dist / "SHA256SUMS")
    assert {file.name for file in dist.glob("swift/*.zip")} < set(os.listdir(assets))


@pytest.fixture
def swift(dist, served):
    run("git", "init", "--quiet", "--bare", served)
    return registries.SwiftRepository(dist, str(served))


def test_the_swift_repository_gets_a_commit_and_a_tag_for_each_version(swift, monkeypatch):
    folder = swift.dist / "swift/repository"
    write(folder / "Removed.swift", "")
    check_completion(swift, folder / "Package.swift")

    monkeypatch.setattr(project, "version", lambda: "98.7.6")
    (folder / "Removed.swift").unlink()
    publish.publish([swift])
    git = ["git", "--git-dir", swift.url]
    log = run(*git, "log", "--format=%s", "main", capture=True)
    assert log == f"Release 98.7.6\nRelease {VERSION}\n"
    changes = run(*git, "diff", "--name-status", VERSION, "98.7.6", capture=True)
    assert changes == "M\tPackage.swift\nD\tRemoved.swift\n"


@needs("gpg")
def test_a_difference_in_one_registry_prevents_uploads_to_all(central, swift):
    check_completion(swift, swift.dist / "swift/repository/Package.swift")
    before = remaining(central)
    with pytest.raises(PackagingError, match="other content"):
        publish.publish([central, swift])
    assert remaining(central) == before


def test_a_registry_that_cannot_be_reached_does_not_count_as_empty(dist):
    with pytest.raises(PackagingError, match="refused"):
        remaining(registries.PyPI(dist, "http://127.0.0.1:1"))


def test_the_command_refuses_packages_that_are_not_a_release(dist):
    write(dist / "RELEASE-NOTES.md", "NO RELEASE")
    write(dist / "SHA256SUMS", "")
    command = f"{sys.executable} {Path(publish.__file__)} --dist {dist} 2>&1"
    with pytest.raises(PackagingError, match="the packages are a trial"):
        run("sh", "-c", command, capture=True)
