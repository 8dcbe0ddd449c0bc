"""The registries of a release: how to ask each what it has, and the tool that uploads to it.

Each tool finds its own credentials (docs/releasing.md). Maven Central is in maven_central.py.
"""

import hashlib
import json
import re
import sys
import tempfile
import urllib.error
import urllib.parse
import urllib.request
from dataclasses import dataclass, field
from pathlib import Path

import checksums
import npm_registry
import project
from project import ROOT, PackagingError, run


def request(url, data=None, headers=None):
    """Returns the body of the response, or None if a GET finds nothing."""
    headers = {"User-Agent": f"quorumlite-release ({project.url()})"} | (headers or {})
    try:
        with urllib.request.urlopen(urllib.request.Request(url, data, headers), timeout=600) as got:
            return got.read()
    except urllib.error.HTTPError as error:
        if error.code == 404 and data is None:
            return None
        raise PackagingError(f"{url}: {error}\n{error.read().decode(errors='replace')}") from None
    except OSError as error:
        raise PackagingError(f"{url}: {error}") from None


def download_digest(url):
    content = request(url)
    return None if content is None else hashlib.sha256(content).hexdigest()


def is_prerelease():
    return "-" in project.version()


@dataclass
class Registry:
    """A subclass adds three methods.

    `batches()` lists its files in groups, each of which must be public before the next is uploaded.
    `published(file)` returns the digest of the registry's copy, or None. `upload(files)` uploads.
    """

    dist: Path

    def digest(self, file):
        return checksums.sha256(file)


@dataclass
class PyPI(Registry):
    index: str = "https://pypi.org/simple"
    upload_url: str = "https://upload.pypi.org/legacy/"
    python: str | Path = sys.executable

    def batches(self):
        # While a version has only its source distribution, pip compiles it.
        return [sorted(self.dist.glob(f"python/*.{suffix}")) for suffix in ("whl", "tar.gz")]

    def published(self, file):
        page = (request(f"{self.index}/quorumlite/") or b"").decode()
        link = re.search(rf"/{re.escape(file.name)}#sha256=(\w+)", page)
        return link and link[1]

    def upload(self, files):
        options = ["--non-interactive", "--disable-progress-bar", "--repository-url"]
        run(self.python, "-m", "twine", "upload", *options, self.upload_url, *files)


@dataclass
class Npm(Registry):
    url: str = "https://registry.npmjs.org"

    def batches(self):
        # npm ignores a missing optional dependency, and would install a package that cannot load.
        main = self.dist / f"npm/quorumlite-{project.version()}.tgz"
        return [sorted(set(self.dist.glob("npm/*.tgz")) - {main}), [main]]

    def published(self, file):
        manifest = npm_registry.manifest(file)
        known = request(f"{self.url}/{urllib.parse.quote(manifest['name'], safe='@')}")
        version = json.loads(known or "{}").get("versions", {}).get(manifest["version"])
        return version and download_digest(version["dist"]["tarball"])

    def upload(self, files):
        tag = "next" if is_prerelease() else "latest"
        for file in files:
            run("npm", "publish", file, "--registry", self.url, "--tag", tag, "--loglevel=warn")


@dataclass
class CratesIo(Registry):
    index: str = "https://index.crates.io"
    workspace: Path = ROOT

    def batches(self):
        # Cargo orders them by their dependencies, and waits for each to appear in the index.
        return [sorted(self.dist.glob("crates/*.crate"))]

    def name(self, file):
        return file.stem.removesuffix(f"-{project.version()}")

    def published(self, file):
        name = self.name(file)
        lines = (request(f"{self.index}/{name[:2]}/{name[2:4]}/{name}") or b"").splitlines()
        digests = {entry["vers"]: entry["cksum"] for entry in map(json.loads, lines)}
        return digests.get(project.version())

    def upload(self, files):
        """Cargo cannot upload an existing file, so this first checks that it makes the same one."""
        with tempfile.TemporaryDirectory() as target:
            options = ["--locked", "--allow-dirty", "--no-verify", "--target-dir", target]
            options += ["--registry=crates-io", *(f"--package={self.name(it)}" for it in files)]
            run("cargo", "package", *options, cwd=self.workspace)
            for file in files:
                if self.digest(Path(target, "package", file.name)) != self.digest(file):
                    raise PackagingError(
                        f"cargo would not upload the {file.name} that was tested: "
                        "use the commit and the version of Rust that built it"
                    )
            run("cargo", "publish", *options, cwd=self.workspace)


@dataclass
class GitHubRelease(Registry):
    """It has what no registry takes, and the libraries that the Swift repository refers to."""

    url: str = field(default_factory=project.url)

    def batches(self):
        patterns = ["tool/*", "swift/*.tar.gz", "swift/*.zip", "*.cdx.json", checksums.LISTING]
        return [[file for pattern in patterns for file in sorted(self.dist.glob(pattern))]]

    def published(self, file):
        # GitHub renames the Debian package of a prerelease.
        name = file.name.replace("~", ".")
        return download_digest(f"{self.url}/releases/download/{project.tag()}/{name}")

    def upload(self, files):
        # gh keeps the release a draft until all of its files are there, so none can be missing.
        options = ["--repo", self.url, "--verify-tag", "--title", f"Quorumlite {project.version()}"]
        options += ["--notes-file", self.dist / "RELEASE-NOTES.md"]
        options += ["--prerelease"] if is_prerelease() else []
        run("gh", "release", "create", project.tag(), *files, *options)


@dataclass
class SwiftRepository(Registry):
    """A Git repository with a commit and a tag for each version. A digest is the ID of a tree."""

    url: str = field(default_factory=lambda: f"{project.url()}-swift.git")

    def batches(self):
        return [[self.dist / "swift/repository"]]

    def git(self, clone, *arguments):
        name, email = "The Quorumlite authors", "release@quorumlite.invalid"
        options = ["-c", f"user.name={name}", "-c", f"user.email={email}", "--git-dir", clone]
        return run("git", *options, *arguments, cwd=clone, capture=True).strip()

    def write_tree(self, clone, folder):
        self.git(clone, "--work-tree", folder, "add", "--all", "--force")
        return self.git(clone, "write-tree")

    def fetch(self, clone, reference):
        """Returns the commit that `reference` names in the repository, or None."""
        self.git(clone, "init", "--quiet", "--bare")
        if not self.git(clone, "ls-remote", self.url, reference):
            return None
        self.git(clone, "fetch", "--quiet", self.url, reference)
        return self.git(clone, "rev-parse", "FETCH_HEAD^{commit}")

    def digest(self, file):
        with tempfile.TemporaryDirectory() as clone:
            self.git(clone, "init", "--quiet", "--bare")
            return self.write_tree(clone, file)

    def published(self, file):
        with tempfile.TemporaryDirectory() as clone:
            commit = self.fetch(clone, f"refs/tags/{project.version()}")
            return commit and self.git(clone, "rev-parse", f"{commit}^{{tree}}")

    def upload(self, files):
        [folder], version = files, project.version()
        with tempfile.TemporaryDirectory() as clone:
            parent = self.fetch(clone, "refs/heads/main")
            options = ["-m", f"Release {version}", *(["-p", parent] if parent else [])]
            commit = self.git(clone, "commit-tree", self.write_tree(clone, folder), *options)
            references = [f"{commit}:refs/heads/main", f"{commit}:refs/tags/{version}"]
            self.git(clone, "push", "--quiet", "--atomic", self.url, *references)
